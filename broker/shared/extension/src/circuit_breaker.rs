//! A circuit breaker that pauses a repeatedly failing hook, then probes it with one call.

use std::borrow::Cow;
use std::time::Duration;

use crate::abi::{Field, Hook};
use crate::event::Event;

/// Consecutive failures before the first pause.
const FAILURES_MAX: u32 = 5;
const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The failures since the last success.
#[derive(Debug, Default)]
pub(crate) struct CircuitBreaker {
    failures: u32,
    pauses: u32,
    /// No call starts before this time, in milliseconds.
    until: u64,
    /// The [`cause`] shared by all the failures, if any.
    culprit: Option<Box<[u8]>>,
}

/// The client, address or topic to which a failure is attributed.
pub(crate) fn cause(event: &Event) -> Option<Cow<'_, [u8]>> {
    match (event.hook(), event.address) {
        // Subscribers are not responsible for a message's content.
        (Hook::Deliver, _) => event.get(Field::Topic).map(Cow::from),
        // An unauthenticated client can choose any client ID.
        (Hook::Authenticate, Some(address)) => Some(address.ip().to_string().into_bytes().into()),
        _ => event.get(Field::ClientId).map(Cow::from),
    }
}

impl CircuitBreaker {
    pub(crate) const fn is_paused(&self) -> bool {
        self.pauses > 0
    }

    /// Whether the pause expired long ago without a probe call.
    pub(crate) const fn is_untried(&self, now: u64) -> bool {
        self.is_paused() && now > self.until + PAUSE_MAX.as_millis() as u64
    }

    /// Whether a call may start. Failures with a single cause pause only that cause, so one device
    /// cannot disable an extension for all others.
    pub(crate) fn admit(&mut self, now: u64, cause: Option<&[u8]>) -> bool {
        let is_innocent = self.culprit.is_some() && self.culprit.as_deref() != cause;
        if !self.is_paused() || is_innocent {
            return true;
        }
        if now < self.until {
            return false;
        }
        // This call is the probe. The hook stays paused for other calls meanwhile.
        self.until = now + PAUSE_FIRST.as_millis() as u64;
        self.failures = FAILURES_MAX - 1;
        true
    }

    /// Records a failure and returns any new pause. In-flight calls do not extend a pause.
    pub(crate) fn fail(&mut self, now: u64, cause: Option<&[u8]>) -> Option<Duration> {
        if self.failures == 0 {
            self.culprit = cause.map(Box::from);
        } else if self.culprit.as_deref() != cause {
            self.culprit = None;
        }
        self.failures = self.failures.saturating_add(1);
        (self.failures == FAILURES_MAX).then(|| {
            let pause = broker_backoff::delay(PAUSE_FIRST, PAUSE_MAX, self.pauses);
            (self.pauses, self.until) = (self.pauses + 1, now + pause.as_millis() as u64);
            pause
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Option<&[u8]> = Some(b"a");
    const B: Option<&[u8]> = Some(b"b");

    #[test]
    fn five_failures_pause_it_and_each_failed_trial_doubles_the_pause() {
        let mut breaker = CircuitBreaker::default();
        let pauses: Vec<_> = [A, B, A, B, A, B].map(|client| breaker.fail(0, client)).into();
        assert_eq!(pauses, [None, None, None, None, Some(PAUSE_FIRST), None]);
        assert_eq!((breaker.admit(999, A), breaker.admit(999, None)), (false, false));
        assert_eq!((breaker.admit(1_000, A), breaker.admit(1_000, B)), (true, false));
        assert_eq!(breaker.fail(1_500, A), Some(PAUSE_FIRST * 2));
        assert!(!breaker.admit(3_499, B));
        assert!(!breaker.is_untried(33_500) && breaker.is_untried(33_501));
    }

    #[test]
    fn the_failures_of_one_client_pause_no_other() {
        let mut breaker = CircuitBreaker::default();
        (0..5).for_each(|_| _ = breaker.fail(0, A));
        assert_eq!((breaker.admit(1, A), breaker.admit(1, B)), (false, true));
        breaker.fail(2, B);
        assert!(!breaker.admit(3, Some(b"c")));
    }

    #[test]
    fn a_pause_is_for_one_hook_and_blames_whoever_has_chosen_its_input() {
        let event = |hook, client_id: usize, place: u8| {
            let mut event = Event::new(hook);
            event.set(Field::ClientId, Some(&client_id.to_string()));
            event.set(Field::Topic, Some(&place.to_string()));
            event.address = Some(([10, 0, 0, place], client_id as u16).into());
            event
        };
        for (hook, is_other_admitted) in
            [(Hook::Deliver, true), (Hook::Authenticate, true), (Hook::Subscribe, false)]
        {
            let journal = crate::SharedState::default();
            (0..5).for_each(|client_id| _ = journal.fail(0, &event(hook, client_id, 1), "no"));
            assert!(journal.admit(1, &event(Hook::Publish, 0, 1)));
            journal.recover(Hook::Publish);
            assert!(!journal.admit(1, &event(hook, 7, 1)), "{hook}");
            assert_eq!(journal.admit(1, &event(hook, 7, 2)), is_other_admitted, "{hook}");
        }
    }
}
