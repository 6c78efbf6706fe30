//! Publish and deliver hooks that are slow at times, fail on some messages, and have regular outages.

use std::time::Duration;

use broker_core::codec::ReasonCode;
use broker_core::hooks::{EnabledHooks, HookCall, HookEvent, HookResult, Hooks, Ticket};
use broker_core::types::Millis;
use broker_core::validation::{HookReason, Memory};
use tokio::sync::mpsc;

use super::{DIVERTED, STEADY};
use crate::environment::{sleep, spawn};

/// The publish hook rejects the multiples of this number.
pub(super) const REJECTED_DIVISOR: u64 = 7;
/// The periods are coprime with the retry intervals, and with each other.
const PUBLISH_PERIOD_MILLIS: u64 = 7_001;
const DELIVER_PERIOD_MILLIS: u64 = 9_001;
const OUTAGE_MILLIS: u64 = 1_500;

/// The hooks fail on the multiples of this number for twice as long, while others pass.
const FAILING_DIVISOR: u64 = 5;

pub(super) fn is_hooked(topic: &str) -> bool {
    [STEADY, DIVERTED].contains(&topic)
}

/// A worker's hooks, with the channel for their deferred results.
#[derive(Debug)]
pub(crate) struct FlakyHooks(pub(crate) mpsc::Sender<(Ticket, HookResult)>);

impl FlakyHooks {
    pub(super) fn call(now: Millis, event: HookEvent<'_>) -> HookResult {
        let reason = |code| Box::new(HookReason::new("the hook".into(), code));
        let (publish, period, rejects) = match event {
            HookEvent::Publish(it) if is_hooked(it.topic) => (it, PUBLISH_PERIOD_MILLIS, true),
            HookEvent::Deliver(it) => (it, DELIVER_PERIOD_MILLIS, false),
            _ => return HookResult::Pass,
        };
        let number: u64 = String::from_utf8_lossy(publish.payload).parse().unwrap_or(1);
        if now.0 % period < OUTAGE_MILLIS << u8::from(number.is_multiple_of(FAILING_DIVISOR)) {
            HookResult::Failed(reason(ReasonCode::ImplementationSpecificError))
        } else if rejects && number.is_multiple_of(REJECTED_DIVISOR) {
            HookResult::Refused(reason(ReasonCode::PayloadFormatInvalid))
        } else {
            HookResult::Pass
        }
    }
}

impl Hooks for FlakyHooks {
    fn interest(&self) -> EnabledHooks {
        EnabledHooks { deliver: vec![STEADY.into(), DIVERTED.into()], ..EnabledHooks::default() }
    }

    fn sees(&self, topic: &str) -> bool {
        is_hooked(topic)
    }

    fn ask(&mut self, call: &HookCall<'_>, _: Option<&mut Memory>) -> (Option<HookResult>, u64) {
        let (result, ticket, results) =
            (Self::call(call.now, call.subject), call.ticket, self.0.clone());
        if !call.now.0.is_multiple_of(3) {
            return (Some(result), 1);
        }
        let delay = Duration::from_millis(call.now.0 % 100);
        spawn(async move {
            sleep(delay).await;
            let _ = results.send((ticket, result)).await;
        });
        (None, 1)
    }
}
