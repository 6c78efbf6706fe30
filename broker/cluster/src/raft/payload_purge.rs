//! Removes deleted and expired payloads from segments, the snapshot and the Raft log within a
//! bounded time, however little the log grows. See ADR 20.

use std::sync::Arc;
use std::time::Duration;

use broker_core::state::ReplicatedState;
use openraft::async_runtime::WatchReceiver;
use openraft::{AsyncRuntime, Instant};

use super::clock_sync::NodeTime;
use super::disk_pressure::PeerDisks;
use super::open_storage::Stores;
use super::proposals::InstantOf;
use super::sessions::SessionProposer;
use super::snapshot_timing::{SEGMENTS_PER_LOG, slowest_follower};
use super::state_machine::drop_in_background;
use super::status::StatusReader;
use super::type_config::Raft;
use crate::runtime_traits::Environment;

/// The periodic interval is this multiple of [`RaftTiming::reclaim_delay`](super::RaftTiming).
const PERIOD_DELAYS: u32 = 100;

/// After a compaction, a small gain waits for this many delays.
const COOLDOWN_DELAYS: u32 = 20;

/// A purge waits for the slowest follower for at most this many delays.
const FOLLOWER_DELAYS: u32 = 8;

/// Under disk pressure, this factor shortens the delay and raises the acceptable cost.
const URGENCY: u32 = 16;

/// Checks per delay while the log grows.
const CHECKS_PER_DELAY: u32 = 60;

/// The pause between scans for expired messages grows by this per session and queued message.
const SCAN_MICROS: u64 = 10;

/// The inputs that determine when to compact.
#[derive(Debug, Clone, Copy, Default)]
struct Usage {
    live_bytes: u64,
    /// The decrease from the peak since the last compaction.
    removed_bytes: u64,
    snapshot_bytes: u64,
    log_bytes: u64,
    /// Whether this node or a peer is under disk pressure.
    is_urgent: bool,
    is_cooling_down: bool,
}

impl Usage {
    /// Whether to compact before the period ends: if that writes little more than it frees.
    fn is_worthwhile(&self, log_segment_bytes: u64) -> bool {
        let cost = self.live_bytes + self.snapshot_bytes.saturating_sub(self.removed_bytes);
        let log = if self.log_bytes >= log_segment_bytes / 2 { self.log_bytes } else { 0 };
        let gain = match self.is_urgent {
            true => (self.removed_bytes + log) * u64::from(URGENCY),
            false => self.removed_bytes,
        };
        let small = log_segment_bytes / 8;
        let gain_min = if self.is_cooling_down && !self.is_urgent { small } else { 0 };
        gain > gain_min && gain + small >= cost
    }
}

/// Whether a follower needs entries up to `last`, and they cost less than a snapshot transfer.
fn is_log_needed(slowest: Option<u64>, last: u64, log_bytes: u64, segment_bytes: u64) -> bool {
    slowest.is_some_and(|index| index < last) && log_bytes < segment_bytes / SEGMENTS_PER_LOG
}

/// The task that replaces the files that contain removed data.
pub(super) struct Compactor<E: Environment> {
    raft: Raft<E>,
    status: Arc<StatusReader<E>>,
    stores: Arc<Stores<E>>,
    peers: Arc<PeerDisks>,
}

impl<E: Environment> Compactor<E> {
    pub(super) const fn new(
        raft: Raft<E>,
        status: Arc<StatusReader<E>>,
        stores: Arc<Stores<E>>,
        peers: Arc<PeerDisks>,
    ) -> Self {
        Self { raft, status, stores, peers }
    }

    /// Compacts periodically, and soon after much data was removed.
    pub(super) async fn run(self, delay: Duration) {
        let (mut pressure, mut metrics) =
            (self.stores.writer.watch_disk_low(), self.raft.metrics());
        // An earlier process may have stopped before it compacted.
        let mut peak = self.stores.segment_bytes();
        let (mut compacted_at, mut worthwhile_at) = (InstantOf::<E>::now(), None::<InstantOf<E>>);
        let mut cooldown = Duration::ZERO;
        loop {
            let live_bytes = self.live_bytes();
            peak = peak.max(live_bytes);
            let usage = Usage {
                live_bytes,
                removed_bytes: peak - live_bytes,
                snapshot_bytes: self.stores.machine.growth().snapshot_bytes,
                log_bytes: self.stores.log.bytes(),
                is_urgent: self.peers.is_any_low() | *pressure.borrow_and_update(),
                is_cooling_down: compacted_at.elapsed() < cooldown,
            };
            let is_worthwhile = usage.is_worthwhile(self.stores.log_segment_bytes());
            worthwhile_at =
                is_worthwhile.then(|| worthwhile_at.unwrap_or_else(InstantOf::<E>::now));
            let wait = if usage.is_urgent { delay / URGENCY } else { delay };
            let is_due = worthwhile_at.is_some_and(|at| at.elapsed() >= wait)
                || compacted_at.elapsed() >= delay * PERIOD_DELAYS + self.copy_time_allowance();
            if is_due && self.compact(delay).await.is_some() {
                (peak, compacted_at, worthwhile_at) = (live_bytes, InstantOf::<E>::now(), None);
                cooldown = delay * COOLDOWN_DELAYS;
                continue;
            }
            E::Runtime::sleep(delay / CHECKS_PER_DELAY).await;
            if !is_worthwhile {
                tokio::select! {
                    biased;
                    _ = metrics.changed() => {}
                    _ = pressure.changed() => {}
                    () = E::Runtime::sleep(delay) => {}
                }
            }
        }
    }

    fn live_bytes(&self) -> u64 {
        let state = self.stores.machine.state();
        let queued = state.queued_bytes() + state.feeds().totals().1 + state.streams().totals().1;
        let pending = state.totals().delayed_bytes + state.reassigned_bytes();
        queued + pending + self.stores.machine.retained().totals().bytes
    }

    /// A minute per GiB of segments, which a compaction or a lagging follower may have to copy.
    fn copy_time_allowance(&self) -> Duration {
        Duration::from_secs((self.stores.segment_bytes() * 60) >> 30)
    }

    /// Replaces every file that may contain removed data. `None` if entries are not being applied.
    async fn compact(&self, delay: Duration) -> Option<()> {
        self.status.get().has_leader_contact.then_some(())?;
        let Stores { writer, log, machine, .. } = &*self.stores;
        let pause = delay / CHECKS_PER_DELAY;
        // A new log file must not take the snapshot's space.
        let needed = writer.reserved_bytes() + self.stores.log_segment_bytes();
        if writer.free_bytes().is_none_or(|free| free >= needed) {
            writer.rotate();
            log.wait_synced().await.ok()?;
        }
        let last = self.status.get().last_log_index?;
        E::Runtime::timeout(delay, machine.wait_applied(last)).await.ok()?;
        machine.segments.compact_all();
        // Lagging followers get time to fetch the entries, unless this disk needs the space.
        let started = InstantOf::<E>::now();
        let grace = || match self.stores.is_disk_low() {
            true => delay / URGENCY,
            false => delay / URGENCY + self.copy_time_allowance(),
        };
        while machine.growth().snapshot_index < Some(last) || started.elapsed() < grace() {
            E::Runtime::sleep(pause).await;
        }
        let waiting_since = InstantOf::<E>::now();
        while waiting_since.elapsed() < delay * FOLLOWER_DELAYS && self.awaits_follower(last) {
            E::Runtime::sleep(pause).await;
        }
        self.raft.trigger().purge_log(last).await.ok()
    }

    /// Whether the leader should keep the entries up to `last` for its slowest follower.
    fn awaits_follower(&self, last: u64) -> bool {
        let is_urgent = self.peers.is_any_low() || self.stores.is_disk_low();
        let (log_bytes, segment_bytes) = (self.stores.log.bytes(), self.stores.segment_bytes());
        let slowest = slowest_follower(&self.raft.metrics().borrow_watched());
        !is_urgent && is_log_needed(slowest, last, log_bytes, segment_bytes)
    }
}

/// On the leader, removes expired messages from the queues of offline sessions. Every node also
/// releases its copies of reassigned messages.
pub(super) async fn expire_queued<E: Environment>(
    raft: Raft<E>,
    state: Arc<ReplicatedState>,
    time: NodeTime<E>,
    proposer: SessionProposer<E>,
    delay: Duration,
) {
    let (mut is_complete, mut released_at) = (true, InstantOf::<E>::now());
    loop {
        let size = state.totals().sessions + state.queued_messages();
        let pause = if is_complete { delay } else { delay / URGENCY };
        E::Runtime::sleep(pause + Duration::from_micros(size * SCAN_MICROS)).await;
        is_complete = true;
        if released_at.elapsed() >= delay {
            released_at = InstantOf::<E>::now();
            state.release_reassigned().into_iter().for_each(drop_in_background::<E>);
        }
        if raft.is_leader() && state.queued_messages() > 0 {
            let (state, now) = (Arc::clone(&state), time.now());
            for batch in E::blocking(move || Ok(state.find_expired(now))).await.unwrap_or_default()
            {
                // A scan covers only the front of a very long queue.
                is_complete = false;
                if proposer.propose_now(batch.into()).await.is_err() {
                    break;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_early_compaction_needs_a_gain_that_matches_its_cost() {
        let is_worthwhile = |live_bytes, removed_bytes, is_urgent| {
            Usage { live_bytes, removed_bytes, is_urgent, ..Usage::default() }.is_worthwhile(80)
        };
        assert!(is_worthwhile(9, 1, false) && !is_worthwhile(0, 0, true));
        assert!(is_worthwhile(900, 900, false) && !is_worthwhile(900, 100, false));
        assert!(is_worthwhile(900, 100, true) && !is_worthwhile(900, 10, true));
    }

    #[test]
    fn a_small_gain_waits_for_the_cooldown_except_under_disk_pressure() {
        let small = Usage { removed_bytes: 1, is_cooling_down: true, ..Usage::default() };
        assert!(!small.is_worthwhile(800));
        assert!(Usage { removed_bytes: 101, ..small }.is_worthwhile(800));
        assert!(Usage { is_urgent: true, ..small }.is_worthwhile(800));
    }

    #[test]
    fn a_purge_waits_for_a_lagging_follower_unless_a_snapshot_is_cheaper() {
        assert!(is_log_needed(Some(8), 9, 10, 900) && !is_log_needed(Some(8), 9, 500, 900));
        assert!(!is_log_needed(Some(9), 9, 10, 900) && !is_log_needed(None, 9, 10, 900));
    }
}
