//! Starts a Raft node.

use std::sync::Arc;

use futures::FutureExt as _;
use tokio::sync::watch;

use super::clock_sync::NodeTime;
use super::config::{RaftConfig, RaftStartError, RaftTiming, raft_config};
use super::disk_pressure::{DiskMonitor, PeerDisks};
use super::feature_level::{FeatureLevel, announce_level};
use super::joint_consensus::finish_joint;
use super::log_store::LogStore;
use super::maintenance::{
    expire_retained, generate_cluster_secret, maintain_sessions, track_leadership,
};
use super::message_repair::Repairer;
use super::open_storage::Stores;
use super::proposer::Proposer;
use super::read_lease::ReadLeases;
use super::rpc_client::NetworkFactory;
use super::rpc_server::{IncomingSnapshots, LeaderContact, RaftService};
use super::scrub::scrub;
use super::sessions::SessionProposer;
use super::snapshot_timing::make_snapshots;
use super::state_machine::StateMachine;
use super::type_config::Raft;
use super::vote_eligibility::AbstainReason;
use super::{Leadership, RaftGroup};
use crate::frame::FrameKind;
use crate::runtime_traits::{Environment, PeerLinks, spawn};
use crate::storage::{DataDirectory, LogWriterStats};
use crate::streams::loader::load_chunks;

/// Leader contact timeout, in multiples of the maximum election timeout. It outlasts an election,
/// so that a leader change is not reported as a lost leader.
const HEARD_ELECTIONS: u32 = 3;

impl<E: Environment> RaftGroup<E> {
    /// Counters of the write-ahead log.
    #[must_use]
    pub fn log_stats(&self) -> &LogWriterStats {
        self.writer.stats()
    }

    /// Free disk space at the last check, if known.
    #[must_use]
    pub fn disk_free_bytes(&self) -> Option<u64> {
        self.writer.free_bytes()
    }

    /// Recovers the node's state from disk and starts Raft on the current runtime. `links` has the
    /// node ID from [`identify`](super::identify()), and must not have been started yet. `clock` is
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
        let Stores { writer, log, messages, machine, start, voting } =
            Stores::<E>::recover(&config, this, directory)?;
        let raft =
            start_raft(&config, &links, &log, &machine, voting.abstain_reason).boxed().await?;
        let peer_disks = Arc::<PeerDisks>::default();
        let disk = (writer.clone(), Arc::clone(&peer_disks));
        let (proposer, proposals) =
            Proposer::new(raft.clone(), links.clone(), messages.clone(), disk, &config);
        spawn::<E>(proposer.run(machine.state()));
        let (sender, leadership) = watch::channel(Leadership::default());
        spawn::<E>(track_leadership(raft.clone(), links.clone(), sender));
        let session_proposer = SessionProposer::new(
            this,
            start,
            config.session_limits,
            proposals.clone(),
            machine.state(),
        );
        let read_leases = ReadLeases::new(raft.clone(), links.clone(), machine.watch_applied());
        let level = FeatureLevel {
            raft: raft.clone(),
            links: links.clone(),
            membership_lock: Arc::default(),
            current: machine.watch_feature_level(),
            interval: config.timing.feature_interval,
            highest: config.feature_level_max,
            retained_limits: config.retained_limits,
        };
        let meta = Self {
            time: NodeTime::new(clock, machine.state()),
            raft,
            links,
            log,
            writer,
            messages,
            machine,
            proposals,
            session_proposer,
            leadership,
            leader_contact: LeaderContact::default(),
            contact_timeout: config.timing.election_max * HEARD_ELECTIONS,
            read_leases,
            uses_read_leases: config.uses_read_leases,
            membership_lock: Arc::clone(&level.membership_lock),
            level: Arc::new(level.clone()),
            policy_barrier: Arc::default(),
            directory: directory.share(),
            voting: watch::Sender::new(voting),
            overdue_verdict: Arc::default(),
            stopped: watch::Sender::default(),
            health: config.health.clone(),
            peer_disks,
        };
        if config.uses_read_leases {
            let replicated = meta.state();
            replicated.require_confirmation();
            spawn::<E>(meta.read_leases.clone().monitor_leader_quorum());
            spawn::<E>(meta.read_leases.clone().keep_renewing(clock, replicated));
        }
        meta.spawn_maintenance(&config.timing);
        spawn::<E>(announce_level::<E>(meta.links.clone(), level.current.clone()));
        spawn::<E>(level.raise());
        meta.manage_disk(directory, &config.timing);
        meta.register_rpc_service();
        Ok(meta)
    }

    fn register_rpc_service(&self) {
        let service = RaftService {
            raft: self.raft.clone(),
            messages: self.messages.clone(),
            proposals: self.proposals.clone(),
            incoming: IncomingSnapshots::new(&self.machine),
            leader_contact: self.leader_contact.clone(),
            read_leases: self.read_leases.clone(),
            group: Arc::new(self.clone()),
            policy_barrier: Arc::clone(&self.policy_barrier),
        };
        let kinds = FrameKind::CONSENSUS_FIRST..=FrameKind::CONSENSUS_LAST;
        self.links.serve(kinds, Arc::new(service));
    }

    /// Spawns a task that stops when Raft does.
    fn spawn_while_running(&self, task: impl Future<Output = ()> + Send + 'static) {
        // Unboxed, each wrapping future would hold another copy of both.
        let (meta, task) = (Box::new(self.clone()), Box::pin(task));
        spawn::<E>(async move {
            tokio::select! {
                biased;
                _ = meta.wait_for_failure() => {}
                () = task => {}
            }
        });
    }

    fn manage_disk(&self, directory: &DataDirectory, timing: &RaftTiming) {
        let (root, peers) = (directory.root().clone(), Arc::clone(&self.peer_disks));
        let (sizes, delay) = (root.file_system().sizes(), timing.reclaim_delay);
        self.spawn_while_running(self.clone().reclaim_space(Arc::clone(&peers), sizes, delay));
        self.spawn_while_running(self.clone().expire_queued(delay));
        self.spawn_while_running(self.clone().watch_staleness(sizes.log_segment_bytes));
        self.spawn_while_running(self.clone().measure_records());
        self.spawn_while_running(DiskMonitor::new(self.clone(), root, peers).run());
    }

    fn spawn_maintenance(&self, timing: &RaftTiming) {
        let (raft, machine) = (&self.raft, &self.machine);
        spawn::<E>(finish_joint(raft.clone()));
        spawn::<E>(generate_cluster_secret(raft.clone(), machine.secret(), self.proposals.clone()));
        let (log, writer) = (self.log.clone(), self.writer.clone());
        spawn::<E>(make_snapshots(raft.clone(), machine.clone(), log, writer, *timing));
        self.spawn_while_running(self.clone().resolve_abstentions(*timing));
        self.spawn_while_running(self.clone().check_start_counter());
        self.spawn_while_running(self.clone().expire_quarantine(self.directory.has_quarantine()));
        self.spawn_while_running(load_chunks::<E>(self.state()));
        self.spawn_while_running(Repairer::run(self.clone(), timing.sessions_at_once));
        self.spawn_while_running(scrub(self.clone(), timing.scrub_interval));
        self.spawn_while_running(self.clone().propose_checksums(timing.checksum_interval));
        self.spawn_while_running(self.clone().compare_checksums(timing.checksum_interval));
        self.spawn_while_running(self.clone().run_clock_sync());
        self.spawn_while_running(expire_retained(
            raft.clone(),
            self.time.clone(),
            machine.retained(),
            self.proposals.clone(),
            timing.expiry_interval,
        ));
        self.spawn_while_running(maintain_sessions(
            raft.clone(),
            (self.links.clone(), Arc::clone(&self.peer_disks)),
            self.time.clone(),
            machine.clone(),
            self.session_proposer.clone(),
            timing.session_interval,
        ));
    }
}

async fn start_raft<E: Environment>(
    config: &RaftConfig,
    links: &E::Links,
    log: &LogStore<E>,
    machine: &StateMachine<E>,
    uncertainty: AbstainReason,
) -> Result<Raft<E>, RaftStartError> {
    let failed = |reason: String| RaftStartError::Raft { reason };
    let membership = log
        .membership_from(machine.applied_index().unwrap_or(0))
        .unwrap_or_else(|| machine.membership());
    let is_alone = membership.nodes().all(|(node, _)| *node == links.node_id().0);
    let is_trusted = uncertainty == AbstainReason::None;
    let mut raft_config = raft_config(config, is_alone && is_trusted);
    raft_config.enable_elect = is_trusted;
    let raft_config = Arc::new(raft_config.validate().map_err(|e| failed(e.to_string()))?);
    let network =
        NetworkFactory { links: links.clone(), machine: machine.clone(), metrics: Arc::default() };
    let (this, metrics) = (links.node_id().0, Arc::clone(&network.metrics));
    let raft = Raft::new(this, raft_config, network, log.clone(), machine.clone()).await;
    let raft = raft.map_err(|e| failed(e.to_string()))?;
    metrics.get_or_init(|| raft.metrics());
    machine.with_copies(true, |_| {}).await.map_err(|source| RaftStartError::State { source })?;
    Ok(raft)
}
