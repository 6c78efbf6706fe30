//! Recently changed filters, used to invalidate only the affected cached routes. Pure.

use std::sync::Arc;

use crate::interest::CHANGES_CHECKED_MAX as CHANGES_MAX;
use crate::topic::matches;

/// Numbers subscription and ACL changes, and stores the most recent.
#[derive(Debug)]
pub(super) struct Changes {
    /// The number of the latest change. Routes carry the number that they were made or checked at.
    epoch: u64,
    /// Filters by the number of their change.
    filters: Vec<Option<Arc<str>>>,
}

impl Default for Changes {
    fn default() -> Self {
        // A new route has epoch 0, which must not appear current.
        Self { epoch: 1, filters: vec![None; CHANGES_MAX] }
    }
}

impl Changes {
    pub(super) const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Invalidates the routes of topics that match this filter.
    pub(super) fn invalidate(&mut self, filter: Arc<str>) {
        self.epoch += 1;
        let place = self.ring_index(self.epoch);
        self.filters[place] = Some(filter);
    }

    /// Invalidates all routes.
    pub(super) fn invalidate_all(&mut self) {
        self.epoch += CHANGES_MAX as u64 + 1;
        self.filters.fill(None);
    }

    /// Whether this topic's route from `epoch` is still valid.
    pub(super) fn is_route_valid(&self, epoch: u64, topic: &str) -> bool {
        if epoch == 0 || self.epoch - epoch > CHANGES_MAX as u64 {
            return false;
        }
        (epoch + 1..=self.epoch).all(|number| {
            let filter = self.filters[self.ring_index(number)].as_deref();
            filter.is_some_and(|filter| !matches(filter, topic))
        })
    }

    const fn ring_index(&self, number: u64) -> usize {
        (number % CHANGES_MAX as u64) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_route_survives_only_changes_to_other_topics() {
        let mut changes = Changes::default();
        assert!(!changes.is_route_valid(0, "a"), "never made");
        let made = changes.epoch();
        assert!(changes.is_route_valid(made, "a"));
        changes.invalidate("b/+".into());
        changes.invalidate("c".into());
        assert!(changes.is_route_valid(made, "a") && changes.is_route_valid(made, "b"));
        assert!(!changes.is_route_valid(made, "b/x") && !changes.is_route_valid(made, "c"));
        assert!(changes.is_route_valid(changes.epoch(), "c"));
        changes.invalidate_all();
        assert!(!changes.is_route_valid(made, "a"));
    }

    #[test]
    fn a_cached_route_that_missed_too_many_changes_is_invalidated() {
        let mut changes = Changes::default();
        let made = changes.epoch();
        for _ in 0..CHANGES_MAX {
            changes.invalidate("b".into());
        }
        assert!(changes.is_route_valid(made, "a") && !changes.is_route_valid(made, "b"));
        changes.invalidate("b".into());
        assert!(!changes.is_route_valid(made, "a"));
        assert!(changes.is_route_valid(made + 1, "a"));
    }
}
