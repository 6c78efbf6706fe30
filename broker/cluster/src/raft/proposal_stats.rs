//! Raft proposal metrics. Pure.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::proposals::ProposeError;
use broker_process::latency::Latency;

/// This node's proposals since startup. Each may contain many session operations.
#[derive(Debug, Default)]
pub struct ProposalStats {
    /// Latency of committed proposals, until applied on the leader.
    pub committed: Latency,
    /// Failed proposals by reason.
    failed: [AtomicU64; ProposeError::REASONS.len()],
}

impl ProposalStats {
    /// Returns the failure counts by reason.
    #[must_use]
    pub fn failed(&self) -> [(&'static str, u64); ProposeError::REASONS.len()] {
        let mut read = ProposeError::REASONS.map(|reason| (reason, 0));
        for ((_, count), failed) in read.iter_mut().zip(&self.failed) {
            *count = failed.load(Ordering::Relaxed);
        }
        read
    }

    pub(super) fn record<T>(&self, result: &Result<T, ProposeError>, latency: Duration) {
        match result {
            Ok(_) => self.committed.record(latency),
            Err(error) => {
                if let Some(failed) = self.failed.get(error.reason_index()) {
                    failed.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }
}

impl ProposeError {
    /// Metric labels, indexed by [`Self::reason_index`].
    const REASONS: [&str; 5] = ["unavailable", "timed_out", "overloaded", "too_long", "invalid"];

    const fn reason_index(&self) -> usize {
        match self {
            Self::Unavailable => 0,
            Self::TimedOut => 1,
            Self::Overloaded => 2,
            Self::TooLong { .. } => 3,
            Self::Invalid { .. } => 4,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_proposals_are_counted_by_reason_and_excluded_from_latencies() {
        let stats = ProposalStats::default();
        let latency = Duration::from_millis(3);
        stats.record(&Ok(()), latency);
        stats.record::<()>(&Err(ProposeError::TimedOut), latency);
        stats.record::<()>(&Err(ProposeError::TimedOut), latency);
        stats.record::<()>(&Err(ProposeError::TooLong { bytes: 2, max: 1 }), latency);
        let committed = stats.committed.snapshot();
        assert_eq!((committed.count, committed.sum_micros), (1, 3_000));
        let failed = stats.failed();
        assert_eq!(failed[1], ("timed_out", 2));
        assert_eq!(failed[3], ("too_long", 1));
        assert_eq!(failed.iter().map(|(_, count)| count).sum::<u64>(), 3);
    }
}
