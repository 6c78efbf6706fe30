//! Recovery epochs, which separate a recovered cluster from its former members. Pure.
//!
//! A forced recovery may drop committed entries, so Raft must never compare logs from before and
//! after it. It therefore moves to a much higher range of terms, an epoch, and peer links exist only
//! within one epoch. As part of the term, the epoch needs no storage of its own.

use serde::{Deserialize, Serialize};

/// The terms in an epoch. Elections alone never exhaust them.
const TERMS: u64 = 10_000_000;

/// The start of 2025 in Unix seconds. Counting from here keeps terms exact as JSON numbers.
const ORIGIN: u64 = 1_735_689_600;

/// A broker's recovery epoch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Epoch {
    /// 0 until the first recovery.
    pub(crate) number: u64,
    /// Whether the broker has the recovered data. Only such a broker supersedes older replicas.
    pub(crate) has_data: bool,
}

impl Epoch {
    /// The epoch of a broker in `term`, whose membership was appended in `membership_term`.
    pub(crate) fn from_terms(term: u64, membership_term: Option<u64>) -> Self {
        let of_data = membership_term.map(|term| term / TERMS);
        let number = of_data.unwrap_or(0).max(term / TERMS);
        Self { number, has_data: of_data == Some(number) }
    }

    /// The epoch of a recovery at `unix_seconds`. The time orders two recoveries whose survivors
    /// were unaware of each other.
    pub(crate) fn next(self, unix_seconds: u64) -> Self {
        Self { number: unix_seconds.saturating_sub(ORIGIN).max(self.number + 1), has_data: false }
    }

    pub(crate) const fn first_term(self) -> u64 {
        self.number.saturating_mul(TERMS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovery_starts_a_later_epoch_even_if_the_clock_is_behind() {
        let original = Epoch::from_terms(9, Some(1));
        let (first, second) = (original.next(ORIGIN + 50), original.next(ORIGIN + 60));
        assert!(original < first && first < second && second < second.next(0));
        assert_eq!(
            Epoch::from_terms(first.first_term() + 9, Some(1)),
            first,
            "a learner that replays"
        );
        assert_eq!(
            Epoch::from_terms(0, Some(first.first_term())),
            Epoch { has_data: true, ..first }
        );
    }
}
