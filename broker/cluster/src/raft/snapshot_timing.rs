//! Decides when to snapshot and purge the Raft log. openraft's own policy counts only entries.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::WatchReceiver;

use super::open_storage::Stores;
use super::state_machine::{LogGrowth, StateMachine};
use super::type_config::{Raft, RaftMetrics};
use crate::runtime_traits::Environment;

/// Log growth that triggers a snapshot. These bytes must be replayed on restart.
const SNAPSHOT_BYTES: u64 = 64 << 20;

/// Log size above which snapshotted entries are not kept for lagging followers.
const KEPT_BYTES_MAX: u64 = 2 * SNAPSHOT_BYTES;

/// Replaces both thresholds while the disk is nearly full.
const DISK_PRESSURE_BYTES: u64 = 4 << 20;

/// Maximum snapshot overhead per queued message, when stored by reference and inline.
const REFERENCE_BYTES: u64 = 16;
const RECORD_BYTES: u64 = 40;

/// The snapshot size of a stream chunk, in message references.
const REFERENCES_PER_CHUNK: u64 = 4;

/// Overhead per log entry.
const ENTRY_BYTES: u64 = 128;

/// A snapshot walks all queued messages, so the log may grow by this for each.
const LOG_BYTES_PER_MESSAGE: u64 = 48;

/// A follower that falls behind a purge must copy all segments, so the leader first lets the log
/// grow to this fraction of their size.
pub(super) const SEGMENTS_PER_LOG: u64 = 4;

/// Interval between log size checks. Ten times shorter during a snapshot.
const SNAPSHOT_CHECK: Duration = Duration::from_millis(500);

/// The inputs of snapshot scheduling.
#[derive(Debug, Clone, Copy, Default)]
struct SnapshotInputs {
    growth: LogGrowth,
    /// Entry count that triggers a snapshot of a small state.
    snapshot_entries: u64,
    log_bytes: u64,
    segment_bytes: u64,
    queued_messages: u64,
    queued_bytes: u64,
    /// Peak queued bytes since the last snapshot.
    queued_bytes_peak: u64,
    is_disk_low: bool,
    is_compacting: bool,
    /// The last entry of the slowest follower, on a leader.
    slowest: Option<u64>,
}

impl SnapshotInputs {
    /// Keeps a snapshot's cost comparable to the space that it frees.
    fn is_snapshot_due(&self) -> bool {
        let LogGrowth { entries, bytes, snapshot_bytes, is_building_snapshot, .. } = self.growth;
        let delivered = self.queued_bytes_peak.saturating_sub(self.queued_bytes);
        let freed = delivered.min(self.segment_bytes);
        let cost = snapshot_bytes / 2 + self.queued_messages * LOG_BYTES_PER_MESSAGE;
        let is_log_long = (entries >= self.snapshot_entries || bytes >= SNAPSHOT_BYTES)
            && bytes + entries * ENTRY_BYTES >= cost;
        let are_queues_halved = freed >= SNAPSHOT_BYTES.max(cost) && delivered > self.queued_bytes;
        let needs_space = self.is_disk_low
            && (bytes >= DISK_PRESSURE_BYTES || freed >= DISK_PRESSURE_BYTES.max(cost));
        !is_building_snapshot
            && (is_log_long || are_queues_halved || needs_space || self.is_compacting)
    }

    /// The index to purge up to, retaining `kept_entries` for slightly lagging followers.
    fn purge_index(&self, kept_entries: u64) -> Option<u64> {
        let kept_max = if self.is_disk_low { DISK_PRESSURE_BYTES } else { KEPT_BYTES_MAX };
        let kept_entries = if self.log_bytes > kept_max { 0 } else { kept_entries };
        let index = self.growth.snapshot_index?.checked_sub(kept_entries)?;
        let covered_bytes = self.log_bytes.saturating_sub(self.growth.bytes);
        let waits = !self.is_disk_low && covered_bytes < self.segment_bytes / SEGMENTS_PER_LOG;
        Some(self.slowest.filter(|_| waits).map_or(index, |slowest| slowest.min(index)))
    }
}

/// Takes snapshots, purges the log and removes unreferenced segments.
pub(super) async fn schedule_snapshots<E: Environment>(
    raft: Raft<E>,
    stores: Arc<Stores<E>>,
    timing: super::RaftTiming,
) {
    let Stores { machine, log, writer, .. } = &*stores;
    let (mut is_low, mut metrics) = (writer.watch_disk_low(), raft.metrics());
    let (state, stats) = (machine.state(), Arc::clone(machine.segments.stats()));
    let (mut peak, mut pause) = (0, SNAPSHOT_CHECK);
    loop {
        E::Runtime::sleep(pause).await;
        pause = SNAPSHOT_CHECK / 10;
        let (slowest, purged) = {
            let metrics = metrics.borrow_watched();
            if metrics.running_state.is_err() {
                return;
            }
            (slowest_follower(&metrics), metrics.purged.map(|purged| purged.index))
        };
        let (feed_messages, feed_bytes) = state.feeds().totals();
        let (chunks, stream_bytes) = state.streams().totals();
        let queued_bytes = state.queued_bytes() + feed_bytes + stream_bytes;
        let inputs = SnapshotInputs {
            growth: machine.growth(),
            snapshot_entries: timing.snapshot_entries,
            log_bytes: log.bytes(),
            segment_bytes: stores.segment_bytes(),
            queued_messages: state.queued_messages()
                + feed_messages
                + chunks * REFERENCES_PER_CHUNK,
            queued_bytes,
            queued_bytes_peak: queued_bytes.max(peak),
            is_disk_low: *is_low.borrow_and_update(),
            is_compacting: machine.segments.is_compacting(),
            slowest,
        };
        writer.reserve(space_needed(machine, &inputs) + state.allowance().will_bytes());
        let is_due = state.has_reached_floor() && inputs.is_snapshot_due();
        peak = if is_due { queued_bytes } else { inputs.queued_bytes_peak };
        if is_due && raft.trigger().snapshot().await.is_err() {
            return;
        }
        let LogGrowth { repaired_index, snapshot_index, .. } = inputs.growth;
        let repaired = repaired_index.filter(|_| repaired_index <= snapshot_index);
        if let Some(index) = inputs
            .purge_index(timing.kept_entries)
            .max(repaired)
            .filter(|index| Some(*index) > purged)
            && raft.trigger().purge_log(index).await.is_err()
        {
            return;
        }
        let segments = Arc::clone(&machine.segments);
        if stats.segments.load(Ordering::Relaxed) > 0
            && let Err(error) = E::blocking(move || segments.remove_unused_files()).await
        {
            tracing::warn!(%error, "cannot remove a segment until the next start");
        }
        // There is nothing to check until an entry is written or applied, or a snapshot ends.
        if !is_due && !inputs.growth.is_building_snapshot {
            pause = SNAPSHOT_CHECK;
            tokio::select! {
                biased;
                () = machine.segments.wait_snapshot_requested() => {}
                _ = metrics.changed() => {}
                _ = is_low.changed() => {}
            }
        }
    }
}

/// On the leader, the last index that the slowest follower has acknowledged.
pub(super) fn slowest_follower<E: Environment>(metrics: &RaftMetrics<E>) -> Option<u64> {
    metrics.replication.iter().flatten().map(|(_, last)| last.map_or(0, |last| last.index)).min()
}

/// Estimates the maximum disk space needed by the next snapshot.
fn space_needed<E: Environment>(machine: &StateMachine<E>, inputs: &SnapshotInputs) -> u64 {
    let (replicated, growth) = (machine.state(), inputs.growth);
    let totals = replicated.totals();
    let rest =
        totals.delayed_bytes + replicated.metadata_bytes() + machine.retained().totals().bytes;
    let whole = rest + inputs.queued_bytes + inputs.queued_messages * RECORD_BYTES;
    let grown = growth.snapshot_bytes + growth.bytes;
    let references = inputs.queued_messages * REFERENCE_BYTES;
    // Messages may still be stored in the last snapshot.
    let state = (rest.min(grown) + references).max(whole.min(growth.snapshot_bytes));
    let streams = replicated.streams();
    state + streams.tail_bytes() + streams.referenced_bytes() + machine.segments.space_needed()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inputs(entries: u64, bytes: u64, snapshot_bytes: u64) -> SnapshotInputs {
        let growth = LogGrowth { entries, bytes, snapshot_bytes, ..LogGrowth::default() };
        SnapshotInputs { growth, snapshot_entries: 5000, ..SnapshotInputs::default() }
    }

    #[test]
    fn a_snapshot_is_due_by_entries_or_bytes_but_not_for_a_fraction_of_the_state() {
        assert!(!inputs(4999, 1 << 20, 0).is_snapshot_due());
        assert!(inputs(5000, 1 << 20, 0).is_snapshot_due());
        assert!(inputs(10, SNAPSHOT_BYTES, 0).is_snapshot_due());
        assert!(!inputs(500_000, 1 << 20, 1 << 30).is_snapshot_due());
        assert!(!inputs(10, SNAPSHOT_BYTES, 1 << 30).is_snapshot_due());
        assert!(inputs(5000, 1 << 29, 1 << 30).is_snapshot_due());
        assert!(inputs(5_000_000, 1 << 20, 1 << 30).is_snapshot_due());
        let mut due = inputs(5000, SNAPSHOT_BYTES, 0);
        assert!(!SnapshotInputs { queued_messages: 5_000_000, ..due }.is_snapshot_due());
        due.growth.is_building_snapshot = true;
        assert!(!due.is_snapshot_due());
    }

    #[test]
    fn space_of_delivered_messages_is_reclaimed_without_a_long_log() {
        let full = SnapshotInputs {
            segment_bytes: 1 << 30,
            queued_bytes_peak: 1 << 30,
            ..inputs(9, 999, 0)
        };
        let is_due = |megabytes: u64, is_disk_low| {
            SnapshotInputs { queued_bytes: megabytes << 20, is_disk_low, ..full }.is_snapshot_due()
        };
        assert!(!is_due(1024, true) && !is_due(600, false));
        assert!(is_due(500, false) && is_due(1000, true));
    }

    #[test]
    fn the_log_waits_for_a_follower_while_that_is_cheaper_than_a_copy_of_the_segments() {
        let growth = LogGrowth { snapshot_index: Some(9_000), ..LogGrowth::default() };
        let small = SnapshotInputs {
            growth,
            log_bytes: 1 << 20,
            slowest: Some(70),
            ..SnapshotInputs::default()
        };
        assert_eq!(small.purge_index(1_000), Some(8_000));
        let large = SnapshotInputs { log_bytes: 1 << 30, segment_bytes: 30 << 30, ..small };
        assert_eq!(large.purge_index(1_000), Some(70));
        assert_eq!(SnapshotInputs { log_bytes: 8 << 30, ..large }.purge_index(1_000), Some(9_000));
        assert_eq!(SnapshotInputs { is_disk_low: true, ..large }.purge_index(1_000), Some(9_000));
    }
}
