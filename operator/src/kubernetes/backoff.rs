//! Per-object exponential backoff with jitter. IO: random numbers.

use std::collections::HashMap;
use std::time::Duration;

use broker_backoff::{delay, jittered};
use parking_lot::Mutex;

use crate::random;

const FIRST: Duration = Duration::from_millis(500);
const LONGEST: Duration = Duration::from_mins(2);

/// Consecutive failures per object.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    failures: Mutex<HashMap<String, u32>>,
}

impl Backoff {
    /// Records a failure and returns the delay.
    pub(crate) fn next_delay(&self, object: &str) -> Duration {
        self.next_delay_capped(object, LONGEST)
    }

    /// Like [`Backoff::next_delay`], capped at `longest` before jitter.
    pub(crate) fn next_delay_capped(&self, object: &str, longest: Duration) -> Duration {
        let mut failures = self.failures.lock();
        let count = failures.entry(object.to_owned()).or_default();
        let earlier = std::mem::replace(count, count.saturating_add(1));
        jittered(delay(FIRST, longest, earlier), 0.25, random::fraction())
    }

    /// The number of consecutive failures.
    pub(crate) fn failures(&self, object: &str) -> u32 {
        self.failures.lock().get(object).copied().unwrap_or(0)
    }

    /// Resets the failure count.
    pub(crate) fn reset(&self, object: &str) {
        self.failures.lock().remove(object);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_grow_to_a_bound_and_start_anew_after_a_success() {
        let backoff = Backoff::default();
        let first = backoff.next_delay("a");
        assert!(first < Duration::from_secs(1));
        let last = (0..20).map(|_| backoff.next_delay("a")).last().unwrap();
        assert!(last >= LONGEST.mul_f64(0.7) && last <= LONGEST.mul_f64(1.3));
        assert!(backoff.next_delay("b") < Duration::from_secs(1));
        let within = backoff.next_delay_capped("a", Duration::from_secs(4));
        assert!(within >= Duration::from_secs(3) && within <= Duration::from_secs(5));
        backoff.reset("a");
        assert!(backoff.next_delay("a") < Duration::from_secs(1));
    }
}
