//! An extension whose publish and deliver hooks have regular outages, and one fault that the seed
//! selects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use broker_core::codec::ReasonCode;
use broker_core::hook_retry::{FailureKind, Passes, Suspect};
use broker_core::hooks::{HookEvent, HookResult};
use broker_core::types::Millis;
use broker_core::validation::HookReason;

use super::{DIVERTED, STEADY};
use crate::cluster::Cluster;
use crate::counters::Count;
use crate::environment::sleep;
use crate::random::Random;

/// The publish hook rejects the multiples of this number.
pub(super) const REJECTED_DIVISOR: u64 = 7;
/// The hooks fail on the multiples of this number for twice as long, while others pass.
const FAILING_DIVISOR: u64 = 5;
const OUTAGE_MILLIS: u64 = 1_500;

/// How one hook fails.
struct Hook {
    /// The period of its outages, coprime with the retry intervals and with the other hook's.
    period_millis: u64,
    /// With [`HookFault::Poison`], it always fails on the multiples of this number.
    poison_divisor: u64,
}

const PUBLISH: Hook = Hook { period_millis: 7_001, poison_divisor: 13 };
const DELIVER: Hook = Hook { period_millis: 9_001, poison_divisor: 11 };

/// A fault of the extension, besides its outages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HookFault {
    /// Some messages always fail.
    Poison,
    /// Every call fails for up to 20 seconds at a time.
    Paused,
    /// Every call fails until the end of the run.
    NeverLoaded,
}

/// A shared handle to the extension of all brokers.
#[derive(Debug, Clone)]
pub(crate) struct Extension {
    fault: Option<HookFault>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    is_unavailable: bool,
    passes: u64,
    suspects: BTreeMap<u64, Suspect>,
    dead_letters: BTreeSet<u64>,
    /// The messages that the deliver hook has passed.
    delivered: BTreeSet<u64>,
}

pub(super) fn is_hooked(topic: &str) -> bool {
    [STEADY, DIVERTED].contains(&topic)
}

impl Extension {
    pub(crate) fn new(fault: Option<HookFault>) -> Self {
        let is_unavailable = fault == Some(HookFault::NeverLoaded);
        Self { fault, state: Arc::new(Mutex::new(State { is_unavailable, ..State::default() })) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_poison(&self, hook: &Hook, number: u64) -> bool {
        self.fault == Some(HookFault::Poison) && number.is_multiple_of(hook.poison_divisor)
    }

    pub(super) fn call(&self, now: Millis, event: HookEvent<'_>) -> HookResult {
        let (publish, hook, is_delivery) = match event {
            HookEvent::Publish(it) if is_hooked(it.topic) => (it, PUBLISH, false),
            HookEvent::Deliver(it) => (it, DELIVER, true),
            _ => return HookResult::Pass,
        };
        let number: u64 = String::from_utf8_lossy(publish.payload).parse().unwrap_or(1);
        let reason = |code| Box::new(HookReason::new("the hook".into(), code));
        let mut failure = reason(ReasonCode::ImplementationSpecificError);
        let outage = OUTAGE_MILLIS << u8::from(number.is_multiple_of(FAILING_DIVISOR));
        let mut state = self.state();
        if state.is_unavailable || now.0 % hook.period_millis < outage {
            return HookResult::Failed(failure);
        }
        if self.is_poison(&hook, number) {
            let passes = Passes { any: state.passes, with_service: 0 };
            let suspect = state.suspects.entry(number).or_insert(Suspect::new(now, passes));
            if !suspect.record_failure(now, passes, FailureKind::Module) {
                return HookResult::Failed(failure);
            }
            state.dead_letters.insert(number);
            failure.is_dead_letter = true;
            return HookResult::Refused(failure);
        }
        state.passes += 1;
        if is_delivery {
            state.delivered.insert(number);
        } else if number.is_multiple_of(REJECTED_DIVISOR) {
            return HookResult::Refused(reason(ReasonCode::PayloadFormatInvalid));
        }
        HookResult::Pass
    }

    /// Whether a message that has arrived cannot have passed both hooks.
    pub(super) fn is_bypassed(&self, number: u64) -> bool {
        number.is_multiple_of(REJECTED_DIVISOR)
            || self.is_poison(&PUBLISH, number)
            || !self.state().delivered.contains(&number)
    }

    pub(super) fn is_dead_letter(&self, number: u64) -> bool {
        self.state().dead_letters.contains(&number)
    }
}

/// Pauses and resumes the extension, and makes it available at the end of the run.
pub(super) async fn control(cluster: Cluster, mut random: Random) {
    let extension = &cluster.extension;
    let Some(fault) = extension.fault else { return };
    cluster.history.count(match fault {
        HookFault::Poison => Count::HookPoisoned,
        HookFault::Paused => Count::HookPaused,
        HookFault::NeverLoaded => Count::HookNeverLoaded,
    });
    let mut seconds_left = 1 + random.below(10);
    while !cluster.is_ending() {
        sleep(Duration::from_secs(1)).await;
        seconds_left -= 1;
        if seconds_left == 0 {
            seconds_left = 1 + random.below(20);
            extension.state().is_unavailable ^= fault == HookFault::Paused;
        }
    }
    extension.state().is_unavailable = false;
}
