//! Exponential backoff after consecutive failures. Pure.

use std::time::Duration;

/// `first`, doubled for each of the `earlier` failures, and at most `longest`.
#[must_use]
pub fn delay(first: Duration, longest: Duration, earlier: u32) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(earlier)).min(longest)
}

/// Varies a delay by up to `share` in each direction. Both `share` and `random` are from 0 to 1.
#[must_use]
pub fn jittered(delay: Duration, share: f64, random: f64) -> Duration {
    delay.mul_f64(1.0 + share * (2.0 * random - 1.0))
}

/// Counts consecutive failures and returns the [`delay`] after each.
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    /// The failures since the last success. Set it to 0 after a success.
    pub failures: u32,
}

impl Backoff {
    /// Creates a backoff with no recorded failures.
    #[must_use]
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, failures: 0 }
    }

    /// Records a failure and returns the delay before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        let pause = delay(self.first, self.longest, self.failures);
        self.failures = self.failures.saturating_add(1);
        pause
    }
}

#[test]
fn the_delay_doubles_up_to_its_maximum_and_resets_on_success() {
    let mut backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));
    let pauses: Vec<u128> = (0..8).map(|_| backoff.next_delay().as_millis()).collect();
    assert_eq!(pauses, [500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]);
    backoff.failures = u32::MAX;
    assert_eq!(backoff.next_delay().as_millis(), 30_000);
    backoff.failures = 0;
    assert_eq!((backoff.next_delay().as_millis(), backoff.failures), (500, 1));
}
