//! Publish and deliver hooks whose service is down at regular intervals. Pure.

use broker_core::codec::ReasonCode;
use broker_core::hooks::{EnabledHooks, HookCall, HookEvent, HookResult, Hooks};
use broker_core::types::Millis;
use broker_core::validation::{HookReason, Memory};

use super::{DIVERTED, STEADY};

/// The publish hook rejects the multiples of this number.
pub(super) const REJECTED_DIVISOR: u64 = 7;
/// The periods are coprime with the retry intervals, and with each other.
const PUBLISH_PERIOD_MILLIS: u64 = 7_001;
const DELIVER_PERIOD_MILLIS: u64 = 9_001;
const OUTAGE_MILLIS: u64 = 1_500;

#[derive(Debug)]
pub(crate) struct FlakyHooks;

impl FlakyHooks {
    pub(super) fn call(now: Millis, event: HookEvent<'_>) -> HookResult {
        let reason = |code| Box::new(HookReason { text: "the hook".into(), code });
        let (period, number) = match event {
            HookEvent::Publish(it) if Self.sees(it.topic) => {
                (PUBLISH_PERIOD_MILLIS, String::from_utf8_lossy(it.payload).parse::<u64>().ok())
            }
            HookEvent::Deliver(_) => (DELIVER_PERIOD_MILLIS, None),
            _ => return HookResult::Pass,
        };
        match number {
            _ if now.0 % period < OUTAGE_MILLIS => {
                HookResult::Failed(reason(ReasonCode::ImplementationSpecificError))
            }
            Some(number) if number.is_multiple_of(REJECTED_DIVISOR) => {
                HookResult::Refused(reason(ReasonCode::PayloadFormatInvalid))
            }
            _ => HookResult::Pass,
        }
    }
}

impl Hooks for FlakyHooks {
    fn interest(&self) -> EnabledHooks {
        EnabledHooks { deliver: vec![STEADY.into(), DIVERTED.into()], ..EnabledHooks::default() }
    }

    fn sees(&self, topic: &str) -> bool {
        [STEADY, DIVERTED].contains(&topic)
    }

    fn ask(&mut self, call: &HookCall<'_>, _: Option<&mut Memory>) -> (Option<HookResult>, u64) {
        (Some(Self::call(call.now, call.subject)), 1)
    }
}
