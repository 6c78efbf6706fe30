//! Decides when to report subscriptions that an edit has suspended. Pure.

use crate::rollout::Observed;

/// The number of a cluster's dormant subscriptions that this process has reported.
#[derive(Debug, Default)]
pub struct ReportedDormant(u64);

impl ReportedDormant {
    /// Returns a message whenever more subscriptions have become dormant.
    pub fn update(&mut self, brokers: &[Observed]) -> Option<String> {
        let statuses = brokers.iter().flat_map(|broker| &broker.status);
        self.update_count(statuses.filter_map(|it| it.dormant_subscriptions).map(u64::from).sum())
    }

    fn update_count(&mut self, count: u64) -> Option<String> {
        (count > std::mem::replace(&mut self.0, count)).then(|| {
            format!(
                "ACLs now deny existing subscriptions (count: {count}). They are dormant, and work \
                 again when they are allowed: see `kubectl mqtt why device/ID`"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_is_reported_whenever_it_rises() {
        let mut reported = ReportedDormant::default();
        let news = [0, 1, 1, 40, 39, 41, 0, 3].map(|it| reported.update_count(it).is_some());
        assert_eq!(news, [false, true, false, true, false, true, false, true]);
    }
}
