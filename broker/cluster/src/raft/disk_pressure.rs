//! Exchanges disk reports with the peers, and handles low disk space. See ADR 20.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_core::types::NodeId;
use broker_policy::Policy;
use broker_process::poison_free_lock::lock;
use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use openraft::{AsyncRuntime, Instant};
use tokio::sync::Notify;

use super::disk_reports::{DiskReport, Staleness, VoterDisks, WriteWatchdog};
use super::encoding::{decode_form, encode_form};
use super::open_storage::Stores;
use super::proposals::InstantOf;
use super::rejoin::ReplicaGuard;
use super::state_machine::StateMachine;
use super::status::StatusReader;
use super::type_config::Raft;
use super::{GroupStatus, RaftGroup};
use crate::frame::FrameKind;
use crate::link_types::{LinkEvent, PeerHandler};
use crate::replier::Replier;
use crate::runtime_traits::{Environment, PeerLinks};
use crate::storage::{DataDirectory, OpenMode, ballast_bytes, set_ballast};
use crate::storage_health::Part;

/// Minimum interval between checks, unless a disk's pressure changes.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Maximum interval between reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// How long a follower under disk pressure may make no progress before it replaces its replica.
const STUCK_MAX: Duration = Duration::from_secs(5);

/// Uncommitted payloads may take this fraction of the headroom and one log segment.
const BURST_SHARE: u64 = 8;

/// The latest report of each connected peer.
#[derive(Debug, Default)]
pub(super) struct PeerDisks {
    reports: Mutex<BTreeMap<NodeId, DiskReport>>,
    pressure_changed: Notify,
    /// Wakes the task that transfers leadership.
    pub(super) own_pressure_changed: Notify,
    /// See [`RaftGroup::is_replica_stale`].
    is_own_stale: AtomicBool,
}

impl PeerDisks {
    /// Whether any peer is under disk pressure.
    pub(super) fn is_any_low(&self) -> bool {
        lock(&self.reports).values().any(|report| report.headroom.is_none())
    }

    pub(super) fn report_for(&self, node: NodeId) -> DiskReport {
        lock(&self.reports).get(&node).copied().unwrap_or(DiskReport::UNKNOWN)
    }

    pub(super) fn is_own_stale(&self) -> bool {
        self.is_own_stale.load(Relaxed)
    }

    /// Detects a hung disk and a stale replica. Unlike [`DiskMonitor`], it never waits for the disk.
    /// It relays changes of disk pressure in a fixed order: a `watch` wakes its receivers in a random one.
    pub(super) async fn watch_own_disk<E: Environment>(
        self: Arc<Self>,
        status: Arc<StatusReader<E>>,
        stores: Arc<Stores<E>>,
    ) {
        let (writer, mut pressure) = (&stores.writer, stores.writer.watch_disk_low());
        let (mut watchdog, mut staleness) = (WriteWatchdog::default(), Staleness::default());
        let mut was_low = false;
        loop {
            let (is_low, mut interval) = (*pressure.borrow_and_update(), CHECK_INTERVAL_MIN);
            if std::mem::replace(&mut was_low, is_low) != is_low {
                self.pressure_changed.notify_one();
                self.own_pressure_changed.notify_one();
            }
            if is_low || writer.is_hung() || self.is_own_stale() {
                let status = status.get();
                let peers = status.members.iter().map(|it| self.report_for(it.node).applied);
                let is_stale = staleness.check(
                    status.last_applied_index.unwrap_or(0),
                    peers.max().unwrap_or(0),
                    writer.is_stalled(),
                    writer.free_bytes().is_some_and(|free| free < stores.log_segment_bytes()),
                );
                if self.is_own_stale.swap(is_stale, Relaxed) != is_stale {
                    self.pressure_changed.notify_one();
                }
                E::Runtime::sleep(interval).await;
            } else if E::Runtime::timeout(REPORT_INTERVAL, pressure.changed()).await.is_err() {
                interval = REPORT_INTERVAL;
            }
            let is_hung = watchdog.check(writer.pending_progress(), interval);
            match (writer.set_hung(is_hung), is_hung) {
                (false, true) => tracing::error!("the disk completes no writes: check the volume"),
                (true, false) => tracing::info!("the disk completes writes again"),
                _ => {}
            }
        }
    }
}

impl PeerHandler for PeerDisks {
    fn peer_frame(&self, from: NodeId, _: u8, body: Bytes, _: Replier) {
        let report: DiskReport = decode_form("disk report", &body).unwrap_or(DiskReport::UNKNOWN);
        let before = lock(&self.reports).insert(from, report).unwrap_or(DiskReport::UNKNOWN);
        if before.headroom.is_some() != report.headroom.is_some() {
            self.pressure_changed.notify_one();
        }
    }

    fn link_event(&self, event: &LinkEvent) {
        if let LinkEvent::AcceptedClosed { node, .. } = event {
            lock(&self.reports).remove(node);
        }
    }
}

/// The task that acts on this node's and its peers' disk space.
pub(super) struct DiskMonitor<E: Environment> {
    raft: Raft<E>,
    links: E::Links,
    status: Arc<StatusReader<E>>,
    stores: Arc<Stores<E>>,
    guard: ReplicaGuard<E>,
    peers: Arc<PeerDisks>,
    state: MonitorState<E>,
}

#[derive(Default)]
struct MonitorState<E: Environment> {
    is_rejecting: bool,
    has_ballast: Option<bool>,
    sent: Option<(DiskReport, InstantOf<E>)>,
    refunded_at: Option<InstantOf<E>>,
    /// The applied index and the size of the segments, and since when this node is stuck there.
    stuck: Option<([u64; 2], InstantOf<E>)>,
}

impl<E: Environment> DiskMonitor<E> {
    pub(super) fn new(
        raft: Raft<E>,
        links: E::Links,
        status: Arc<StatusReader<E>>,
        stores: Arc<Stores<E>>,
        guard: ReplicaGuard<E>,
        peers: Arc<PeerDisks>,
    ) -> Self {
        links.serve(FrameKind::DISK..=FrameKind::DISK, Arc::<PeerDisks>::clone(&peers));
        Self { raft, links, status, stores, guard, peers, state: MonitorState::default() }
    }

    pub(super) async fn run(mut self) {
        let mut metrics = self.raft.metrics();
        loop {
            let (is_low, status) = (self.stores.is_disk_low(), self.status.get());
            let own = self.report(is_low, &status);
            let disks = self.voter_disks(own, &status);
            self.limit_new_data(own.headroom, disks.quorum_headroom(), status.members.len());
            if is_low {
                self.relieve_pressure(&status, &disks).await;
            } else if status.last_applied_index.is_some() {
                self.state.stuck = None;
                self.hold_ballast(true).await;
            }
            let activity = async {
                E::Runtime::sleep(CHECK_INTERVAL_MIN).await;
                let _ = metrics.changed().await;
            };
            tokio::select! {
                biased;
                () = self.peers.pressure_changed.notified() => {}
                () = activity => {}
                () = E::Runtime::sleep(REPORT_INTERVAL) => {}
            }
        }
    }

    /// Builds this node's report, and sends it to the peers if it has changed or is due.
    fn report(&mut self, is_low: bool, status: &GroupStatus) -> DiskReport {
        let Stores { writer, machine, log, .. } = &*self.stores;
        let reserve = writer.reserved_bytes() + 2 * self.stores.log_segment_bytes();
        let free = writer.free_bytes().unwrap_or(u64::MAX);
        let stored = machine.growth().snapshot_bytes + self.stores.segment_bytes();
        let report = DiskReport {
            headroom: (!is_low).then_some(free.saturating_sub(reserve)),
            applied: status.last_applied_index.unwrap_or(0),
            is_stale: self.peers.is_own_stale(),
            replica_bytes: stored + log.bytes() + self.stores.log_segment_bytes() + reserve,
        };
        if self
            .state
            .sent
            .is_none_or(|(sent, at)| sent != report || at.elapsed() >= REPORT_INTERVAL)
            && let Ok(body) = encode_form(&report)
        {
            self.state.sent = Some((report, InstantOf::<E>::now()));
            for peer in self.links.live() {
                let _ = self.links.send(peer, FrameKind::DISK, &body);
            }
        }
        report
    }

    fn voter_disks(&self, own: DiskReport, status: &GroupStatus) -> VoterDisks {
        let voters = status.members.iter().filter(|member| member.is_voter);
        let reports = voters.clone().filter_map(|voter| match voter.node == self.links.node_id() {
            true => Some(own),
            false => self.links.is_live(voter.node).then(|| self.peers.report_for(voter.node)),
        });
        VoterDisks { voters: voters.count(), reports: reports.collect() }
    }

    /// Limits the new data that this node proposes.
    fn limit_new_data(&mut self, own: Option<u64>, quorum: Option<u64>, brokers: usize) {
        let (state, headroom) = (self.stores.machine.state(), own.min(quorum));
        let burst = headroom.unwrap_or(0).saturating_add(self.stores.log_segment_bytes());
        state.set_burst_bytes_max(burst / BURST_SHARE);
        // Rejecting clients would not protect a minority's disks, which store the others' data too.
        state.measure_allowance(quorum, brokers, self.stores.machine.retained().totals().bytes);
        if self.state.refunded_at.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL) {
            self.state.refunded_at = Some(InstantOf::<E>::now());
            state.allowance().refund_unused();
        }
        if std::mem::replace(&mut self.state.is_rejecting, headroom.is_none()) != headroom.is_none()
        {
            state.set_disk_low(headroom.is_none());
        }
    }

    async fn hold_ballast(&mut self, is_held: bool) {
        if self.state.has_ballast.replace(is_held) != Some(is_held) {
            let set = move |directory: &DataDirectory| {
                set_ballast(directory.root(), is_held);
                Ok(())
            };
            let _ = self.stores.on_disk(set).await;
        }
    }

    /// Acts on this node's own disk pressure.
    async fn relieve_pressure(&mut self, status: &GroupStatus, disks: &VoterDisks) {
        let Stores { writer, machine, directory, .. } = &*self.stores;
        let stats = Arc::clone(machine.segments.stats());
        // A snapshot first writes the cached messages, which must not use up the ballast in vain.
        if machine.growth().is_building_snapshot
            && writer.free_bytes().is_some_and(|free| free < self.stores.log_segment_bytes())
            && stats.cached_bytes.load(Relaxed) < ballast_bytes(directory.root())
        {
            self.hold_ballast(false).await;
        }
        // The entries that free space may lie beyond more data than this disk can hold.
        let applied = status.last_applied_index.unwrap_or(0);
        let needed = disks.replacement_bytes(applied, status.last_log_index.unwrap_or(0));
        let position = [applied, stats.disk_bytes.load(Relaxed)];
        self.state.stuck.take_if(|(at, _)| *at != position || needed.is_none());
        let (_, since) = *self.state.stuck.get_or_insert((position, InstantOf::<E>::now()));
        if let Some(needed) = needed.filter(|_| since.elapsed() >= STUCK_MAX)
            && self.stores.on_disk(capacity).await.is_ok_and(|bytes| bytes >= needed)
        {
            self.hold_ballast(false).await;
            self.guard.rebuild(Part::Log, "the disk was too full to catch up with the leader");
        }
    }
}

/// The free space that the disk would have without the replica.
fn capacity(directory: &DataDirectory) -> io::Result<u64> {
    let mut bytes = directory.root().free_bytes()?;
    for name in ["log", "snapshots", "segments"] {
        for file in directory.root().join(name).list()? {
            bytes += file.open(OpenMode::Read)?.size()?;
        }
    }
    Ok(bytes)
}

/// Tracks the size of the records, which each snapshot contains.
pub(super) async fn measure_records<E: Environment>(machine: StateMachine<E>) {
    let (mut applied, mut measured) = (machine.watch_policy(), Arc::<Policy>::default());
    loop {
        let after = Arc::clone(&applied.borrow_and_update().policy);
        let before = std::mem::replace(&mut measured, Arc::clone(&after));
        let growth = E::blocking(move || Ok(crate::records::size_change(&before, &after))).await;
        machine.state().allowance().add_record_bytes(growth.unwrap_or(0));
        if applied.changed().await.is_err() {
            return;
        }
    }
}

impl<E: Environment> RaftGroup<E> {
    /// Whether a full or hung disk keeps this node from applying entries that its peers have applied. It
    /// then acts as if partitioned: it is fenced, proposes nothing, and the leader publishes its wills.
    pub(crate) fn is_replica_stale(&self) -> bool {
        self.peer_disks.is_own_stale()
    }

    /// This node's repairs, clock offset and disk faults.
    #[must_use]
    pub fn health_report(&self) -> broker_admin_api::BrokerHealth {
        let mut report = self.health().report();
        report.disk_pressure = self.stores.is_disk_low();
        report.disk_hung = self.stores.writer.is_hung();
        report.rejects_data = self.state().is_disk_low();
        report
    }
}
