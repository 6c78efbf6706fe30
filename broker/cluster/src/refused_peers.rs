//! Records refused peers and rate-limits their log lines. Pure: time is a parameter.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::link_types::{Refusal, RefusalKind};

/// Refusals kept for the status report, newest last.
const KEPT: usize = 16;

/// Maximum lines per [`LOG_WINDOW`], so that a peer that varies its identity cannot flood the log.
const LOGGED_MAX: u32 = 20;

/// The rate limit window.
const LOG_WINDOW: Duration = Duration::from_secs(60);

/// The refusals of this process.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    recent: VecDeque<Refusal>,
    counts: [u64; RefusalKind::ALL.len()],
    window: Option<(Instant, u32)>,
    /// Lines suppressed since the last logged one.
    suppressed: u64,
}

impl Refusals {
    /// Records a refusal. If it should be logged, returns the number of lines suppressed before it.
    /// Duplicates are not logged, because peers retry indefinitely.
    pub(super) fn record(&mut self, now: Instant, refusal: Refusal) -> Option<u64> {
        self.counts[refusal.kind as usize] += 1;
        // A dialling peer has a new port each time.
        let same = |other: &Refusal| {
            other.address.ip() == refusal.address.ip()
                && Refusal { address: refusal.address, ..other.clone() } == refusal
        };
        if self.recent.iter().any(same) {
            return None;
        }
        if self.recent.len() == KEPT {
            self.recent.pop_front();
        }
        self.recent.push_back(refusal);
        let (start, lines) = match self.window {
            Some((start, lines)) if now.saturating_duration_since(start) < LOG_WINDOW => {
                (start, lines)
            }
            _ => (now, 0),
        };
        if lines >= LOGGED_MAX {
            self.suppressed += 1;
            return None;
        }
        self.window = Some((start, lines + 1));
        Some(std::mem::take(&mut self.suppressed))
    }

    /// The recorded refusals, newest last.
    pub(super) fn recent(&self) -> Vec<Refusal> {
        self.recent.iter().cloned().collect()
    }

    /// Refusal counts by kind.
    pub(super) const fn counts(&self) -> [u64; RefusalKind::ALL.len()] {
        self.counts
    }
}

#[cfg(test)]
mod tests {
    use broker_core::types::NodeId;

    use super::*;

    fn refusal(port: u16, node: u64) -> Refusal {
        Refusal {
            address: ([127, 0, 0, 1], port).into(),
            common_name: Some("b".to_owned()),
            cluster_id: None,
            node_id: Some(NodeId(node)),
            name: None,
            kind: RefusalKind::NodeId,
            reason: "r".to_owned(),
        }
    }

    #[test]
    fn a_refusal_that_repeats_is_counted_and_logged_once() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        assert_eq!(refusals.record(now, refusal(1, 1)), Some(0));
        assert_eq!(refusals.record(now, refusal(2, 1)), None, "the same from another port");
        assert_eq!(refusals.record(now, refusal(3, 2)), Some(0));
        assert_eq!(refusals.counts()[RefusalKind::NodeId as usize], 3);
        assert_eq!(refusals.recent().len(), 2);
    }

    #[test]
    fn a_peer_with_varying_rejection_reasons_does_not_flood_the_log() {
        let (mut refusals, start) = (Refusals::default(), Instant::now());
        let logged = (0..1000).filter(|node| refusals.record(start, refusal(1, *node)).is_some());
        assert_eq!(logged.count(), LOGGED_MAX as usize);
        let left_out = 1000 - u64::from(LOGGED_MAX);
        assert_eq!(refusals.record(start + LOG_WINDOW, refusal(1, 5000)), Some(left_out));
        assert_eq!(refusals.recent().len(), KEPT);
    }

    #[test]
    fn refusal_kinds_are_listed_in_discriminant_order() {
        for (place, kind) in RefusalKind::ALL.into_iter().enumerate() {
            assert_eq!(kind as usize, place);
        }
    }
}
