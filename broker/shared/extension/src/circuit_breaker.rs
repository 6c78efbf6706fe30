//! A circuit breaker that pauses a hook for each client whose calls keep failing.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use crate::{Event, Field, Hook};

/// Consecutive failures before the first pause.
const FAILURES_MAX: u32 = 5;
const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Failures are forgotten after this time without another one.
const MEMORY_MILLIS: u64 = 60_000;
/// Further causes replace an earlier one.
const CAUSES_MAX: usize = 10_000;
const LOWER_HALF: u64 = u32::MAX as u64;

/// The recent failures of one hook.
#[derive(Debug, Default)]
pub(crate) struct CircuitBreaker {
    by_cause: BTreeMap<u64, Circuit>,
    /// The failures of all causes since the last success.
    consecutive: u32,
}

#[derive(Debug, Default)]
struct Circuit {
    failures: u32,
    pauses: u32,
    failed_at: u64,
    /// No call starts before this time, in milliseconds.
    until: u64,
}

/// A hash of the client, address or topic to which a failure is attributed. For `publish`, the
/// upper half identifies the client, and the lower half the topic.
pub(crate) fn cause_hash(event: &Event) -> u64 {
    let (mut hasher, topic) = (DefaultHasher::new(), event.get(Field::Topic));
    let client = (event.get(Field::ClientId), event.get(Field::Username));
    match (event.hook(), event.address) {
        // Subscribers are not responsible for a message's content.
        (Hook::Deliver, _) => topic.hash(&mut hasher),
        // An unauthenticated client can choose any client ID.
        (Hook::Authenticate, Some(address)) => address.ip().hash(&mut hasher),
        // A gateway, bridge or backend publishes for many devices.
        (Hook::Publish, _) => {
            client.hash(&mut hasher);
            let upper = hasher.finish() & !LOWER_HALF;
            topic.hash(&mut hasher);
            return upper | hasher.finish() & LOWER_HALF;
        }
        _ => client.hash(&mut hasher),
    }
    hasher.finish()
}

impl CircuitBreaker {
    /// Whether all recent calls have failed.
    pub(crate) const fn is_down(&self) -> bool {
        self.consecutive >= FAILURES_MAX
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_cause.is_empty()
    }

    /// Whether the cause, or the same client on another topic, has failed.
    pub(crate) fn has_failed(&self, cause: u64) -> bool {
        self.by_cause.range(cause & !LOWER_HALF..=cause | LOWER_HALF).next().is_some()
    }

    /// Whether a call may start.
    pub(crate) fn admit(&mut self, now: u64, cause: u64) -> bool {
        let Some(circuit) = self.by_cause.get_mut(&cause).filter(|it| it.pauses > 0) else {
            return true;
        };
        if now < circuit.until {
            return false;
        }
        // This call is the probe. The cause's other calls stay paused meanwhile.
        (circuit.until, circuit.failures) =
            (now + PAUSE_FIRST.as_millis() as u64, FAILURES_MAX - 1);
        true
    }

    /// Records a failure and returns any new pause. In-flight calls do not extend a pause.
    pub(crate) fn record_failure(
        &mut self,
        now: u64,
        cause: u64,
        may_pause: bool,
    ) -> Option<Duration> {
        if self.by_cause.len() >= CAUSES_MAX && !self.by_cause.contains_key(&cause) {
            self.by_cause.pop_first();
        }
        self.consecutive = self.consecutive.saturating_add(1);
        let circuit = self.by_cause.entry(cause).or_default();
        (circuit.failures, circuit.failed_at) =
            (circuit.failures.saturating_add(may_pause.into()), now);
        (may_pause && circuit.failures == FAILURES_MAX).then(|| {
            let pause = broker_backoff::delay(PAUSE_FIRST, PAUSE_MAX, circuit.pauses);
            (circuit.pauses, circuit.until) = (circuit.pauses + 1, now + pause.as_millis() as u64);
            pause
        })
    }

    pub(crate) fn record_success(&mut self, cause: u64) {
        self.consecutive = 0;
        self.by_cause.remove(&cause);
    }

    /// Forgets old failures, so that an idle hook is not reported as down.
    pub(crate) fn expire(&mut self, now: u64) {
        self.by_cause.retain(|_, circuit| now <= circuit.failed_at + MEMORY_MILLIS);
        if self.is_empty() {
            self.consecutive = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn five_failures_pause_a_cause_and_each_failed_probe_doubles_the_pause() {
        let mut breaker = CircuitBreaker::default();
        assert_eq!(
            [(); 6].map(|()| breaker.record_failure(0, 7, true)),
            [None, None, None, None, Some(PAUSE_FIRST), None]
        );
        assert_eq!([999, 1_000, 1_000].map(|now| breaker.admit(now, 7)), [false, true, false]);
        assert_eq!(breaker.record_failure(1_500, 7, true), Some(PAUSE_FIRST * 2));
        breaker.expire(3_499);
        assert!(!breaker.admit(3_499, 7) && breaker.is_down());
        breaker.expire(61_501);
        assert!(breaker.is_empty() && !breaker.is_down());
    }

    #[test]
    fn any_number_of_failing_clients_pause_no_other() {
        let mut breaker = CircuitBreaker::default();
        (0..100_000).for_each(|call| _ = breaker.record_failure(0, 1 + call / 5, true));
        assert_eq!((breaker.admit(1, 0), breaker.admit(1, 20_000)), (true, false));
        assert_eq!(breaker.by_cause.len(), CAUSES_MAX);
    }

    #[test]
    fn a_pause_applies_to_one_hook_and_only_to_the_origin_of_the_failing_input() {
        let event = |hook, client_id: &str, place: u8| {
            let mut event = Event::new(hook);
            event.set(Field::ClientId, Some(client_id));
            event.set(Field::Topic, Some(&place.to_string()));
            event.address = Some(([10, 0, 0, place], 1).into());
            event
        };
        for (hook, others) in [
            (Hook::Deliver, [false, true]),
            (Hook::Authenticate, [false, true]),
            (Hook::Subscribe, [true, false]),
            (Hook::Publish, [true, true]),
        ] {
            let journal = crate::SharedState::default();
            (0..5).for_each(|_| _ = journal.record_failure(0, &event(hook, "a", 1), "no", true));
            assert!(
                journal.admit(1, &event(Hook::Connect, "a", 1))
                    && !journal.admit(1, &event(hook, "a", 1))
            );
            assert_eq!(
                [("b", 1), ("a", 2)].map(|(id, place)| journal.admit(1, &event(hook, id, place))),
                others,
                "{hook}"
            );
        }
    }
}
