//! A grace period for deletions. Files are briefly missing or incomplete while they are written,
//! copied or checked out, and deleting a user destroys its password and key. Pure.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};

/// For how long something must be missing before it counts as deleted.
pub(crate) const BELIEVED_AFTER: SignedDuration = SignedDuration::from_secs(1);

/// Tracks when each item went missing.
#[derive(Debug)]
pub(super) struct GracePeriod<K>(BTreeMap<K, Timestamp>);

impl<K: Ord + Clone> GracePeriod<K> {
    pub(super) fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Whether a missing item is still within its grace period.
    pub(super) fn is_within_grace(&mut self, what: &K, now: Timestamp) -> bool {
        let since = self.0.entry(what.clone()).or_insert(now);
        // Restart the period if the clock went backwards.
        *since = (*since).min(now);
        let waits = now.duration_since(*since) < BELIEVED_AFTER;
        if !waits {
            self.0.remove(what);
        }
        waits
    }

    /// Drops items that have reappeared.
    pub(super) fn retain_missing(&mut self, is_missing: impl Fn(&K) -> bool) {
        self.0.retain(|what, _| is_missing(what));
    }

    /// Whether any grace period is running.
    pub(super) fn is_waiting(&self) -> bool {
        !self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_object_gets_a_one_second_grace_period_each_time() {
        let at = |millisecond| Timestamp::from_millisecond(millisecond).unwrap();
        let mut timeout = GracePeriod::new();
        assert!(timeout.is_within_grace(&"a", at(5_000)));
        assert!(timeout.is_within_grace(&"a", at(5_999)));
        assert!(!timeout.is_within_grace(&"a", at(6_000)));
        assert!(
            timeout.is_within_grace(&"a", at(6_001)),
            "it was there again and is missing once more"
        );
        timeout.retain_missing(|_| false);
        assert!(!timeout.is_waiting());
        assert!(timeout.is_within_grace(&"a", at(9_000)));
        assert!(timeout.is_within_grace(&"a", at(1_000)), "the clock was set back");
        assert!(!timeout.is_within_grace(&"a", at(2_000)));
    }
}
