//! For how long a broker that crashed is left alone. Pure.

use std::time::Duration;

/// At first; it doubles with every crash in a row.
const PAUSE_FIRST: Duration = Duration::from_millis(500);
/// And at most.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Crashes of one broker in a row: none of them served in between.
#[derive(Debug, Default)]
pub(super) struct Crashes {
    count: u32,
}

impl Crashes {
    /// The broker serves: what was before is forgiven.
    pub(super) fn forgive(&mut self) {
        self.count = 0;
    }

    /// It crashed; how long it is left alone.
    pub(super) fn add(&mut self) -> Duration {
        let pause = operator_core::backoff::delay(PAUSE_FIRST, PAUSE_MAX, self.count);
        self.count = self.count.saturating_add(1);
        pause
    }

    /// How many there were.
    pub(super) fn count(&self) -> u32 {
        self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_waits_longer_after_each_crash_until_it_has_served() {
        let mut crashes = Crashes::default();
        let pauses: Vec<u128> = (0..8).map(|_| crashes.add().as_millis()).collect();
        assert_eq!(pauses, [500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]);
        crashes.forgive();
        assert_eq!(crashes.add().as_millis(), 500);
        assert_eq!(crashes.count(), 1);
    }
}
