//! Tells a bad message from a target that is out of order, by experiment. Pure.
//!
//! A message is at fault only if it fails both before and after another one has passed. While all
//! fail alike, they wait. Rules and bridges count the messages that their target has taken, and keep a
//! [`Suspicion`] for each one that it has turned down.

/// The evidence against one message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Suspicion {
    failures: u8,
    /// The target's count of passes at the last failure.
    passes: u64,
    is_witnessed: bool,
}

impl Suspicion {
    /// For a message that has failed once, after which another has passed.
    pub const WITNESSED: Self = Self { failures: 1, passes: 0, is_witnessed: true };

    /// Notes a failure that is this message's own. The target has taken `passes` messages so far.
    pub const fn fail(&mut self, passes: u64) {
        self.is_witnessed |= self.failures > 0 && passes > self.passes;
        (self.failures, self.passes) = (self.failures.saturating_add(1), passes);
    }

    /// How often it has failed.
    #[must_use]
    pub const fn failures(self) -> u8 {
        self.failures
    }

    /// Whether the message is at fault. `tries` is 2 if the target's answer is always the same, and
    /// more if it may fail by chance.
    #[must_use]
    pub const fn is_proved(self, tries: u8) -> bool {
        self.is_witnessed && self.failures >= tries
    }

    /// Whether only the success of another message can settle the matter.
    #[must_use]
    pub const fn needs_witness(self, passes: u64) -> bool {
        self.failures > 0 && !self.is_witnessed && passes == self.passes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pass_between_two_failures_proves_a_fault() {
        let mut suspicion = Suspicion::default();
        for _ in 0..300 {
            suspicion.fail(9);
            assert!(!suspicion.is_proved(2) && suspicion.needs_witness(9));
        }
        assert!(!suspicion.is_proved(2) && !suspicion.needs_witness(10));
        suspicion.fail(10);
        assert!(suspicion.is_proved(2));
    }
}
