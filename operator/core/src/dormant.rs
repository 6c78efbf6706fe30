//! Decides when to report subscriptions that an edit has suspended. Pure.

use crate::rollout::Observed;

/// The number of a cluster's dormant subscriptions that this process has reported.
#[derive(Debug, Default)]
pub struct ReportedDormant(u64);

impl ReportedDormant {
    /// Returns a message when the first subscriptions become dormant, and when their number doubles.
    pub fn update(&mut self, brokers: &[Observed]) -> Option<String> {
        let statuses = brokers.iter().flat_map(|broker| &broker.status);
        self.count(statuses.filter_map(|it| it.dormant_subscriptions).map(u64::from).sum())
    }

    fn count(&mut self, count: u64) -> Option<String> {
        let is_news = count > 0 && count / 2 >= self.0;
        self.0 = if is_news { count } else { self.0.min(count) };
        is_news.then(|| {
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
    fn a_count_is_reported_when_it_appears_and_when_it_doubles() {
        let mut reported = ReportedDormant::default();
        let news = [0, 1, 1, 40, 79, 80, 0, 3].map(|it| reported.count(it).is_some());
        assert_eq!(news, [false, true, false, true, false, true, false, true]);
    }
}
