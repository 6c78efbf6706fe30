//! Poison-message detection: distinguishes a bad message from a failing target. Pure.
//!
//! A message is poison only if it fails both before and after another succeeds. While all messages
//! fail, they stay queued. Rules and bridges count their target's successes, and keep a
//! [`PoisonDetector`] for each rejected message.

/// The failure history of one message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PoisonDetector {
    failures: u8,
    /// The target's success count at the last failure.
    successes: u64,
    is_witnessed: bool,
}

impl PoisonDetector {
    /// The state after one failure followed by another message's success.
    pub const WITNESSED: Self = Self { failures: 1, successes: 0, is_witnessed: true };

    /// Records a failure of this message on its own. `passes` is the target's success count.
    pub const fn record_failure(&mut self, passes: u64) {
        self.is_witnessed |= self.failures > 0 && passes > self.successes;
        (self.failures, self.successes) = (self.failures.saturating_add(1), passes);
    }

    /// How often it has failed.
    #[must_use]
    pub const fn failures(self) -> u8 {
        self.failures
    }

    /// Whether the message is poison. `tries` is 2 for a deterministic target, and higher if
    /// failures may be intermittent.
    #[must_use]
    pub const fn is_poison(self, tries: u8) -> bool {
        self.is_witnessed && self.failures >= tries
    }

    /// Whether a decision requires another message to succeed first.
    #[must_use]
    pub const fn needs_other_success(self, passes: u64) -> bool {
        self.failures > 0 && !self.is_witnessed && passes == self.successes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_success_between_two_failures_proves_a_poison_message() {
        let mut detector = PoisonDetector::default();
        for _ in 0..300 {
            detector.record_failure(9);
            assert!(!detector.is_poison(2) && detector.needs_other_success(9));
        }
        assert!(!detector.is_poison(2) && !detector.needs_other_success(10));
        detector.record_failure(10);
        assert!(detector.is_poison(2));
    }
}
