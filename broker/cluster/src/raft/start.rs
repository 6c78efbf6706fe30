//! Starts a Raft node.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::sync::watch;

use super::clock_sync::{ClockSync, NodeTime};
use super::config::{RaftConfig, RaftStartError, RaftTiming, raft_config};
use super::disk_pressure::{DiskMonitor, PeerDisks, measure_records};
use super::feature_level::{FeatureLevel, announce_level};
use super::file_repair::{FileScrubber, expire_quarantine};
use super::joint_consensus::finish_joint_consensus;
use super::maintenance::{
    expire_retained, generate_cluster_secret, maintain_sessions, track_leadership,
};
use super::message_repair::MessageRepairer;
use super::open_storage::Stores;
use super::payload_purge::{Compactor, expire_queued};
use super::proposer::Proposer;
use super::read_lease::ReadLeases;
use super::rejoin::ReplicaGuard;
use super::rpc_client::NetworkFactory;
use super::rpc_server::RaftService;
use super::scrub::scrub;
use super::sessions::SessionProposer;
use super::snapshot_timing::schedule_snapshots;
use super::state_checksums::{ChecksumVerifier, propose_checksums};
use super::status::StatusReader;
use super::type_config::Raft;
use super::vote_eligibility::AbstainReason;
use super::{Leadership, RaftGroup};
use crate::frame::FrameKind;
use crate::runtime_traits::{Environment, PeerLinks, spawn};
use crate::storage::{DataDirectory, LogWriterStats};
use crate::streams::loader::load_chunks;

impl<E: Environment> RaftGroup<E> {
    /// Counters of the write-ahead log.
    #[must_use]
    pub fn log_stats(&self) -> &LogWriterStats {
        self.stores.writer.stats()
    }

    /// Free disk space at the last check, if known.
    #[must_use]
    pub fn disk_free_bytes(&self) -> Option<u64> {
        self.stores.writer.free_bytes()
    }

    /// Recovers the node's state from disk and starts Raft on the current runtime. `links` has the
    /// node ID from [`super::load_identity`], and must not have been started yet. `clock` is
    /// shared with the workers.
    ///
    /// # Errors
    /// See [`RaftStartError`]. None is retryable.
    pub async fn start(
        config: RaftConfig,
        links: E::Links,
        directory: &DataDirectory,
        clock: E::Clock,
    ) -> Result<Self, RaftStartError> {
        let this = links.node_id();
        let (stores, start, voting) = Stores::<E>::recover(&config, this, directory)?;
        let (machine, state) = (stores.machine.clone(), stores.machine.state());
        let raft = start_raft(&config, &links, &stores, voting.abstain_reason).boxed().await?;
        let peer_disks = Arc::<PeerDisks>::default();
        let (proposer, proposals) =
            Proposer::new(raft.clone(), links.clone(), &stores, peer_disks.clone(), &config);
        spawn::<E>(proposer.run(machine.state()));
        let (sender, leadership) = watch::channel(Leadership::default());
        spawn::<E>(track_leadership(raft.clone(), links.clone(), sender));
        let (time, limits) = (NodeTime::new(clock, machine.state()), config.session_limits);
        let session_proposer =
            SessionProposer::new(this, start, limits, proposals.clone(), state, time.clone());
        let read_leases = ReadLeases::new(
            raft.clone(),
            links.clone(),
            machine.watch_applied(),
            peer_disks.clone(),
        );
        let guard = ReplicaGuard::new(
            raft.clone(),
            links.clone(),
            stores.clone(),
            leadership.clone(),
            voting,
        );
        let status =
            StatusReader::new(raft.clone(), &read_leases, time.clone(), guard.clone(), &config);
        let level = FeatureLevel {
            raft: raft.clone(),
            links: links.clone(),
            membership_lock: Arc::default(),
            current: machine.watch_feature_level(),
            interval: config.timing.feature_interval,
            level_max: config.feature_level_max,
            retained_limits: config.retained_limits,
        };
        let group = Self {
            raft,
            links,
            stores,
            machine,
            proposals,
            session_proposer,
            leadership,
            status: Arc::new(status),
            guard,
            read_leases,
            level: Arc::new(level.clone()),
            policy_barrier: Arc::default(),
            peer_disks,
            time,
            overdue_verdict: Arc::default(),
        };
        if config.uses_read_leases {
            group.state().require_confirmation();
            spawn::<E>(group.read_leases.clone().monitor_leader_quorum());
            spawn::<E>(group.read_leases.clone().keep_renewing(clock, group.state()));
        }
        group.spawn_maintenance(&config);
        spawn::<E>(announce_level::<E>(group.links.clone(), level.current.clone()));
        spawn::<E>(level.raise());
        group.manage_disk(config.timing.reclaim_delay);
        let kinds = FrameKind::CONSENSUS_FIRST..=FrameKind::CONSENSUS_LAST;
        group.links.serve(kinds, Arc::new(RaftService::new(group.clone())));
        Ok(group)
    }

    /// Spawns a task that stops when Raft does.
    fn spawn_while_running(&self, task: impl Future<Output = ()> + Send + 'static) {
        // Unboxed, each wrapping future would hold another copy of both.
        let (guard, task) = (Box::new(self.guard.clone()), Box::pin(task));
        spawn::<E>(async move {
            tokio::select! {
                biased;
                _ = guard.wait_for_failure() => {}
                () = task => {}
            }
        });
    }

    fn manage_disk(&self, delay: Duration) {
        let Self { raft, links, status, stores, guard, machine, time, .. } = self.clone();
        let (peers, proposer) = (self.peer_disks.clone(), self.session_proposer.clone());
        let compactor = Compactor::new(raft.clone(), status.clone(), stores.clone(), peers.clone());
        self.spawn_while_running(compactor.run(delay));
        self.spawn_while_running(expire_queued(raft.clone(), self.state(), time, proposer, delay));
        self.spawn_while_running(peers.clone().watch_own_disk(status.clone(), stores.clone()));
        self.spawn_while_running(measure_records(machine));
        self.spawn_while_running(DiskMonitor::new(raft, links, status, stores, guard, peers).run());
    }

    fn spawn_maintenance(&self, RaftConfig { timing, is_standalone, .. }: &RaftConfig) {
        let Self { raft, machine, proposals, time, .. } = self;
        if !is_standalone {
            self.spawn_while_running(self.clone().step_down_when_impaired());
        }
        spawn::<E>(finish_joint_consensus(raft.clone()));
        spawn::<E>(generate_cluster_secret(raft.clone(), machine.secret(), proposals.clone()));
        spawn::<E>(schedule_snapshots(raft.clone(), self.stores.clone(), *timing));
        self.spawn_repair_tasks(timing);
        let clock_sync = ClockSync::new(
            time.clone(),
            self.links.clone(),
            self.status.clone(),
            machine.clone(),
            proposals.clone(),
            self.health().clone(),
        );
        self.spawn_while_running(clock_sync.run());
        self.spawn_while_running(expire_retained(
            raft.clone(),
            time.clone(),
            machine.retained(),
            proposals.clone(),
            timing.expiry_interval,
        ));
        self.spawn_while_running(maintain_sessions(
            raft.clone(),
            (self.links.clone(), Arc::clone(&self.peer_disks)),
            time.clone(),
            machine.clone(),
            self.session_proposer.clone(),
            timing.session_interval,
        ));
    }

    fn spawn_repair_tasks(&self, timing: &RaftTiming) {
        let Self { raft, links, status, stores, guard, proposals, read_leases, .. } = self.clone();
        let (proposer, batch) = (self.session_proposer.clone(), timing.sessions_at_once);
        let rejoin =
            guard.clone().resolve_abstentions(status.clone(), read_leases.clone(), *timing);
        self.spawn_while_running(rejoin);
        self.spawn_while_running(guard.clone().check_start_counter(proposer.clone(), read_leases));
        let has_quarantine = stores.directory.has_quarantine();
        self.spawn_while_running(expire_quarantine(status.clone(), stores.clone(), has_quarantine));
        self.spawn_while_running(load_chunks::<E>(self.state()));
        let repairer =
            MessageRepairer::new(stores.clone(), links.clone(), status.clone(), proposer, batch);
        self.spawn_while_running(repairer.run());
        let files = FileScrubber::new(raft.clone(), stores.clone(), guard.clone());
        self.spawn_while_running(scrub(self.messages().clone(), files, timing.scrub_interval));
        let verifier = ChecksumVerifier::new(&stores, links, status.clone(), guard);
        let interval = timing.checksum_interval;
        self.spawn_while_running(propose_checksums(raft, status, stores, proposals, interval));
        self.spawn_while_running(verifier.run(interval));
    }
}

async fn start_raft<E: Environment>(
    config: &RaftConfig,
    links: &E::Links,
    Stores { log, machine, .. }: &Stores<E>,
    abstain_reason: AbstainReason,
) -> Result<Raft<E>, RaftStartError> {
    let failed = |reason: String| RaftStartError::Raft { reason };
    let membership = log
        .membership_from(machine.applied_index().unwrap_or(0))
        .unwrap_or_else(|| machine.membership());
    let is_alone = membership.nodes().all(|(node, _)| *node == links.node_id().0);
    let is_trusted = abstain_reason == AbstainReason::None;
    let mut raft_config = raft_config(config, is_alone && is_trusted);
    raft_config.enable_elect = is_trusted;
    let raft_config = Arc::new(raft_config.validate().map_err(|e| failed(e.to_string()))?);
    let network = NetworkFactory {
        links: links.clone(),
        machine: machine.clone(),
        metrics: Arc::default(),
        heartbeat_timeout: Duration::from_millis(raft_config.election_timeout_min),
    };
    let (this, metrics) = (links.node_id().0, Arc::clone(&network.metrics));
    let raft = Raft::new(this, raft_config, network, log.clone(), machine.clone()).await;
    let raft = raft.map_err(|e| failed(e.to_string()))?;
    metrics.get_or_init(|| raft.metrics());
    machine.with_copies(true, |_| {}).await.map_err(|source| RaftStartError::State { source })?;
    Ok(raft)
}
