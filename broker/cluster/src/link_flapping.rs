//! Detects flapping peer links. Pure.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// Closures within [`WINDOW`] that mark a link as unstable. A rollout causes only one.
const CLOSINGS_MIN: usize = 10;
const WINDOW: Duration = Duration::from_secs(300);

/// Recent link closure times per peer, oldest first.
#[derive(Default)]
pub(super) struct FlapDetector(BTreeMap<String, VecDeque<Instant>>);

impl FlapDetector {
    pub(super) fn record_close(&mut self, now: Instant, peer: &str) {
        self.0.retain(|_, times| times.back().is_some_and(|last| now - *last < WINDOW));
        let times = self.0.entry(peer.to_owned()).or_default();
        times.push_back(now);
        times.drain(..times.len().saturating_sub(CLOSINGS_MIN));
    }

    pub(super) fn unstable_peers(&self, now: Instant) -> Vec<String> {
        let is_unstable =
            |times: &VecDeque<Instant>| times.len() == CLOSINGS_MIN && now - times[0] < WINDOW;
        self.0
            .iter()
            .filter(|(_, times)| is_unstable(times))
            .map(|(peer, _)| peer.clone())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_unstable_from_its_tenth_close_until_the_closes_are_five_minutes_old() {
        let (mut closings, start) = (FlapDetector::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        closings.record_close(at(0), "once");
        (0..9).for_each(|second| closings.record_close(at(second), "often"));
        assert_eq!(closings.unstable_peers(at(9)), [""; 0]);
        (9..20).for_each(|second| closings.record_close(at(second), "often"));
        assert_eq!(closings.unstable_peers(at(309)), ["often"]);
        assert_eq!(closings.unstable_peers(at(310)), [""; 0]);
    }
}
