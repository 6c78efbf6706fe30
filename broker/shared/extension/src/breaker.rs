//! Pauses an extension that keeps failing, and lets one call try it again.

use std::time::Duration;

/// Failures in a row before the first pause.
const FAILURES_MAX: u32 = 5;
const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The failures since the last success.
#[derive(Debug, Default)]
pub(crate) struct Breaker {
    failures: u32,
    pauses: u32,
    /// No call begins before this time, in milliseconds.
    until: u64,
    /// The client that has caused all of the failures, if it is only one.
    culprit: Option<Box<[u8]>>,
}

impl Breaker {
    pub(crate) const fn is_paused(&self) -> bool {
        self.pauses > 0
    }

    /// Whether its pause has ended long ago, and no call has come to try it.
    pub(crate) const fn is_untried(&self, now: u64) -> bool {
        self.is_paused() && now > self.until + PAUSE_MAX.as_millis() as u64
    }

    /// Whether a call may begin; otherwise when to ask again. One client's failures pause only that
    /// client, so that no device can switch an extension off for the others.
    pub(crate) fn admit(&mut self, now: u64, client: Option<&[u8]>) -> Result<(), u64> {
        let is_innocent = self.culprit.is_some() && self.culprit.as_deref() != client;
        if !self.is_paused() || is_innocent {
            return Ok(());
        }
        if now < self.until {
            return Err(self.until);
        }
        // This call is the trial. The others wait for its end.
        self.until = now + PAUSE_FIRST.as_millis() as u64;
        self.failures = FAILURES_MAX - 1;
        Ok(())
    }

    /// Notes a failure, and gives the pause that it begins. Calls that were under way prolong none.
    pub(crate) fn fail(&mut self, now: u64, client: Option<&[u8]>) -> Option<Duration> {
        if self.failures == 0 {
            self.culprit = client.map(Box::from);
        } else if self.culprit.as_deref() != client {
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
        let mut breaker = Breaker::default();
        let pauses: Vec<_> = [A, B, A, B, A, B].map(|client| breaker.fail(0, client)).into();
        assert_eq!(pauses, [None, None, None, None, Some(PAUSE_FIRST), None]);
        assert_eq!((breaker.admit(999, A), breaker.admit(999, None)), (Err(1_000), Err(1_000)));
        assert_eq!((breaker.admit(1_000, A), breaker.admit(1_000, B)), (Ok(()), Err(2_000)));
        assert_eq!(breaker.fail(1_500, A), Some(PAUSE_FIRST * 2));
        assert_eq!(breaker.admit(3_499, B), Err(3_500));
        assert!(!breaker.is_untried(33_500) && breaker.is_untried(33_501));
    }

    #[test]
    fn the_failures_of_one_client_pause_no_other() {
        let mut breaker = Breaker::default();
        (0..5).for_each(|_| _ = breaker.fail(0, A));
        assert_eq!((breaker.admit(1, A), breaker.admit(1, B)), (Err(1_000), Ok(())));
        breaker.fail(2, B);
        assert_eq!(breaker.admit(3, Some(b"c")), Err(1_000));
    }
}
