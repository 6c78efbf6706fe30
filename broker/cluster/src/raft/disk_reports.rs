//! Decisions based on the voters' disk space. Pure.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// What a broker tells its peers about its disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DiskReport {
    /// Free bytes beyond the reserve; `None` under disk pressure.
    pub(super) headroom: Option<u64>,
    /// The index of its last applied entry.
    pub(super) applied: u64,
    /// The space that a follower needs to catch up from this broker.
    pub(super) replica_bytes: u64,
    /// Whether its full or hung disk keeps it behind the other brokers.
    pub(super) is_stale: bool,
}

impl DiskReport {
    /// A broker that sends no reports is assumed to have space.
    pub(super) const UNKNOWN: Self =
        Self { headroom: Some(u64::MAX), applied: 0, replica_bytes: 0, is_stale: false };
}

/// Checks for which a full replica may lag while its log is writable. It may need a snapshot.
const LAGGING_CHECKS_MAX: u32 = 10;

/// How long a disk may complete no write before it counts as hung.
const HUNG_AFTER: Duration = Duration::from_secs(5);

/// Detects a hung disk.
#[derive(Debug, Default)]
pub(super) struct WriteWatchdog {
    progress: Option<u64>,
    waited: Duration,
}

impl WriteWatchdog {
    /// Whether the disk is hung. It adds up the intervals, so a frozen process is not mistaken for one.
    pub(super) fn check(&mut self, progress: Option<u64>, interval: Duration) -> bool {
        let is_stuck = progress.is_some() && progress == self.progress;
        self.waited = if is_stuck { self.waited + interval } else { Duration::ZERO };
        self.progress = progress;
        self.waited >= HUNG_AFTER
    }
}

/// Detects a replica that a full or hung disk keeps behind its peers.
#[derive(Debug, Default)]
pub(super) struct Staleness {
    /// The index to apply, and the number of checks that it has been outstanding for.
    target: u64,
    checks: u32,
    is_stale: bool,
}

impl Staleness {
    /// Whether the replica is stale. `newest` is the highest index that a peer has applied.
    pub(super) fn check(
        &mut self,
        applied: u64,
        newest: u64,
        is_stalled: bool,
        is_full: bool,
    ) -> bool {
        if applied >= self.target.min(newest) {
            *self = Self { target: newest, ..Self::default() };
        }
        self.checks = self.checks.saturating_add(1);
        if applied < newest && (is_stalled || is_full && self.checks > LAGGING_CHECKS_MAX) {
            (self.target, self.is_stale) = (newest, true);
        }
        self.is_stale
    }
}

/// The voters' disks.
pub(super) struct VoterDisks {
    /// The number of voters.
    pub(super) voters: usize,
    /// The reports of those that are reachable.
    pub(super) reports: Vec<DiskReport>,
}

impl VoterDisks {
    /// The headroom that a majority has; `None` if every quorum includes a disk under pressure.
    pub(super) fn quorum_headroom(&self) -> Option<u64> {
        let mut all: Vec<_> = self.reports.iter().map(|report| report.headroom).collect();
        all.sort_unstable();
        let smallest = all.len().saturating_sub(self.voters / 2 + 1);
        all.get(smallest).copied().unwrap_or(Some(u64::MAX))
    }

    /// The space that a full follower needs to replace its replica. `None` unless a majority with
    /// free space is ahead of it, and has every committed entry in its log.
    pub(super) fn replacement_bytes(&self, applied: u64, last_log_index: u64) -> Option<u64> {
        let committed = self.reports.iter().map(|report| report.applied).max()?;
        let needed = committed.min(last_log_index).max(applied + 1);
        let ahead = self.reports.iter().filter(|it| it.headroom.is_some() && it.applied >= needed);
        let is_majority = ahead.clone().count() > self.voters / 2;
        ahead.map(|report| report.replica_bytes).max().filter(|_| is_majority)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reports from their headroom, 0 for pressure, and their applied index.
    fn disks(voters: usize, reports: &[(u64, u64)]) -> VoterDisks {
        let report = |&(free, applied): &(u64, u64)| DiskReport {
            headroom: (free > 0).then_some(free),
            applied,
            replica_bytes: 7,
            is_stale: false,
        };
        VoterDisks { voters, reports: reports.iter().map(report).collect() }
    }

    #[test]
    fn data_is_accepted_only_while_a_reachable_majority_has_its_reserve() {
        for (voters, free, expected) in [
            (3, &[9, 0, 5][..], Some(5)),
            (3, &[9, 0, 0], None),
            (3, &[9, 0], None),
            (3, &[9], Some(9)),
            (2, &[9, 0], None),
            (5, &[9, 0, 5, 0, 3], Some(3)),
            (5, &[9, 0, 5, 0], None),
        ] {
            let reports = Vec::from_iter(free.iter().map(|free| (*free, 0)));
            assert_eq!(disks(voters, &reports).quorum_headroom(), expected, "{free:?}");
        }
    }

    #[test]
    fn a_full_replica_is_stale_from_the_first_missed_entry_until_it_has_caught_up() {
        let mut staleness = Staleness::default();
        let steps = [(5, 5, true), (5, 6, true), (5, 9, true), (8, 9, false), (9, 10, false)];
        let found =
            steps.map(|(applied, newest, full)| staleness.check(applied, newest, full, full));
        assert_eq!(found, [false, true, true, true, false]);
        assert!((10..50).all(|applied| !staleness.check(applied, applied + 1, false, true)));
        assert!((0..=LAGGING_CHECKS_MAX).any(|_| staleness.check(50, 99, false, true)));
    }

    #[test]
    fn a_disk_is_hung_only_while_a_pending_write_makes_no_progress() {
        let (mut watchdog, interval) = (WriteWatchdog::default(), HUNG_AFTER / 2);
        let pending = [None, None, None, Some(1), Some(1), Some(2), Some(2), Some(2), Some(3)];
        let found = pending.map(|it| watchdog.check(it, interval));
        assert_eq!(found, [false, false, false, false, false, false, false, true, false]);
    }

    #[test]
    fn a_replica_is_replaced_only_if_a_healthy_majority_has_its_entries() {
        let bytes = |third| disks(3, &[(0, 10), (9, 30), third]).replacement_bytes(10, 20);
        assert_eq!([(9, 20), (9, 19), (0, 30)].map(bytes), [Some(7), None, None]);
        assert_eq!(disks(3, &[(0, 10), (9, 30)]).replacement_bytes(10, 20), None);
        assert_eq!(disks(3, &[(0, 10), (9, 10), (9, 10)]).replacement_bytes(10, 10), None);
    }
}
