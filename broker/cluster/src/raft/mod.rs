//! The cluster-wide Raft group, which replicates policy, retained messages and durable sessions.
//!
//! Runs on the cluster thread. Only an explicit [`RaftGroup::bootstrap`] or [`RaftGroup::restore`]
//! creates a cluster; a node with an empty disk waits to be added.

mod backup_restore;
mod barriers;
mod batching;
mod clock_sync;
mod config;
mod disk_pressure;
mod disk_reports;
mod encoding;
mod feature_level;
mod fetch_intact_messages;
mod file_repair;
mod identify;
mod intake;
mod joint_consensus;
mod leadership_transfer;
mod log_repair;
mod log_store;
mod log_tail;
mod maintenance;
mod membership;
mod message_repair;
mod open_storage;
mod payload_purge;
mod policy_barrier;
mod proposal_results;
mod proposal_stats;
mod proposals;
mod proposer;
mod quorum_recovery;
mod read_lease;
mod record_edits;
mod refusal;
mod rejoin;
mod rpc_client;
mod rpc_server;
mod scrub;
mod sessions;
mod snapshot_builder;
mod snapshot_timing;
mod start;
mod state_checksums;
mod state_machine;
mod status;
mod type_config;
mod vote_eligibility;
mod wills;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_core::cluster_state::{Command, RetainedLimits, RetainedStore, SharedSecret};
use broker_core::engine::CommitLevel;
use broker_core::state::{ReplicatedState, SessionLimits};
use broker_core::types::{Millis, NodeId};
use bytes::Bytes;
use openraft::AsyncRuntime;
use tokio::sync::watch;

pub use backup_restore::{CheckError, CheckedState, StateCopy};
pub use config::{RaftConfig, RaftStartError, RaftTiming};
pub use identify::load_identity;
pub use membership::MembershipError;
pub use policy_barrier::LEADERLESS_MILLIS_MAX;
pub use proposal_stats::ProposalStats;
pub use proposals::{COMMAND_BYTES_MAX, PROPOSE_TIMEOUT, ProposeError, Proposed};
pub use sessions::{SessionEvents, SessionUpdates, SessionsProposed};
pub use state_machine::AppliedPolicy;
pub use status::{GroupStatus, RaftMember, RaftPhase, RaftRole};

use super::runtime_traits::{Environment, PeerLinks, Process};
use crate::storage_health::{Health, Part};
use feature_level::FeatureLevel;
use leadership_transfer::successors;
use open_storage::Stores;
use policy_barrier::PolicyBarrier;
use proposals::ProposalQueue;
use read_lease::ReadLeases;
use rejoin::ReplicaGuard;
use sessions::SessionProposer;
use state_machine::StateMachine;
use status::StatusReader;
use type_config::Raft;

/// Polling interval while waiting for a status.
const STATUS_POLL: Duration = Duration::from_millis(50);

/// Timeout for the leadership transfer at shutdown.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum wait for the validation of wills and delayed messages.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(3);

/// The current term and leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The term, which has at most one leader.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<NodeId>,
}

/// A node's handle to the Raft group. Cheap to clone.
#[derive(Clone)]
pub struct RaftGroup<E: Environment = Process> {
    raft: Raft<E>,
    links: E::Links,
    stores: Arc<Stores<E>>,
    machine: StateMachine<E>,
    proposals: ProposalQueue<E>,
    session_proposer: SessionProposer<E>,
    leadership: watch::Receiver<Leadership>,
    status: Arc<StatusReader<E>>,
    guard: ReplicaGuard<E>,
    read_leases: ReadLeases<E>,
    level: Arc<FeatureLevel<E>>,
    policy_barrier: Arc<PolicyBarrier<E>>,
    peer_disks: Arc<disk_pressure::PeerDisks>,
    time: clock_sync::NodeTime<E>,
    /// The last will or delayed message that [`Self::wait_verdicts_applied`] has waited for in vain.
    overdue_verdict: Arc<AtomicU64>,
}

impl<E: Environment> RaftGroup<E> {
    /// Commits a command within [`PROPOSE_TIMEOUT`], forwarding it to the leader if necessary. It
    /// is queued immediately, so a node's proposals commit in call order. Dropping the future does
    /// not cancel the command.
    ///
    /// # Errors
    /// `Unavailable` and `TimedOut` without a quorum, `Overloaded`, `TooLong`.
    pub fn propose(
        &self,
        command: &Command,
    ) -> impl Future<Output = Result<Proposed, ProposeError>> + Send + use<E> {
        self.proposals.propose(command)
    }

    /// Like [`Self::propose`], for durable session operations. They are also queued in call order,
    /// once this node knows the cluster time. Earlier calls wait for it, and ignore `now`.
    ///
    /// # Errors
    /// As [`Self::propose`].
    pub fn propose_sessions(
        &self,
        now: Millis,
        operations: Bytes,
    ) -> impl Future<Output = Result<SessionsProposed, ProposeError>> + Send + use<E> {
        self.propose_operations(now, operations, CommitLevel::AppliedHere)
    }

    /// Like [`Self::propose_sessions`], but a low `level` lets the operations wait to share a log entry.
    ///
    /// # Errors
    /// As [`Self::propose`].
    pub fn propose_operations(
        &self,
        now: Millis,
        operations: Bytes,
        level: CommitLevel,
    ) -> impl Future<Output = Result<SessionsProposed, ProposeError>> + Send + use<E> {
        self.session_proposer.propose(now, operations, level)
    }

    /// The data directory's start counter for this process.
    #[must_use]
    pub const fn process_start(&self) -> u64 {
        self.session_proposer.start()
    }

    /// The limits of durable sessions that this node's proposals carry.
    #[must_use]
    pub const fn session_limits(&self) -> SessionLimits {
        self.session_proposer.limits
    }

    /// The limits of retained messages that this node's log entries carry.
    #[must_use]
    pub fn retained_limits(&self) -> RetainedLimits {
        self.level.retained_limits
    }

    /// Statistics of this node's proposals.
    #[must_use]
    pub fn proposal_stats(&self) -> &ProposalStats {
        self.proposals.stats()
    }

    /// Waits until this node has applied a log entry.
    pub async fn wait_applied(&self, log_index: u64) {
        self.machine.wait_applied(log_index).await;
    }

    /// Waits until every node has applied a log entry or lost its read lease. An unresponsive node
    /// delays this by one second.
    pub async fn wait_applied_everywhere(&self, log_index: u64) {
        let here = self.wait_applied(log_index);
        futures::future::join(here, self.read_leases.wait_applied_by_others(log_index)).await;
    }

    /// Waits up to three seconds for pending wills and delayed messages to be validated.
    pub async fn wait_verdicts_applied(&self) {
        let state = self.state();
        // While a hook is failing, only the engines wait, and only for a client's own will.
        let is_new =
            |(first, _): &(u64, u64)| *first > self.overdue_verdict.load(Ordering::Relaxed);
        let Some((_, last)) = state.unvalidated_numbers().filter(is_new) else { return };
        let are_evaluated = || state.unvalidated_numbers().is_none_or(|(first, _)| first > last);
        if E::Runtime::timeout(
            VERDICT_TIMEOUT,
            self.machine.watch_applied().wait_until(are_evaluated),
        )
        .await
        .is_err()
        {
            self.overdue_verdict.store(last, Ordering::Relaxed);
        }
    }

    /// This node's record of damage, repairs and its clock offset.
    #[must_use]
    pub fn health(&self) -> &Health {
        &self.stores.health
    }

    /// This node's identity.
    #[must_use]
    pub fn node_id(&self) -> NodeId {
        self.links.node_id()
    }

    /// The replicated state as of the last applied entry; may be read from any thread.
    #[must_use]
    pub fn state(&self) -> Arc<ReplicatedState> {
        self.machine.state()
    }

    /// The queued messages.
    #[must_use]
    pub const fn messages(&self) -> &Arc<crate::storage::Segments> {
        &self.machine.segments
    }

    /// Watches whether disk space is so low that optional proposals should be rejected.
    #[must_use]
    pub fn watch_disk_low(&self) -> watch::Receiver<bool> {
        self.stores.writer.watch_disk_low()
    }

    /// The cluster's secret, once it has one; may be read from any thread.
    #[must_use]
    pub fn secret(&self) -> SharedSecret {
        self.machine.secret()
    }

    /// The effects of applied entries on local workers.
    #[must_use]
    pub fn session_events(&self) -> Arc<SessionEvents> {
        self.machine.session_events()
    }

    /// The group as this node sees it now.
    #[must_use]
    pub fn status(&self) -> GroupStatus {
        self.status.get()
    }

    /// Watches the current leader.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Watches the applied policy.
    #[must_use]
    pub fn policy(&self) -> watch::Receiver<AppliedPolicy> {
        self.machine.watch_policy()
    }

    /// Watches the cluster's feature level.
    #[must_use]
    pub fn feature_level(&self) -> watch::Receiver<u16> {
        self.machine.watch_feature_level()
    }

    /// The retained messages as of the last applied entry; may be read from any thread.
    #[must_use]
    pub fn retained(&self) -> Arc<RetainedStore> {
        self.machine.retained()
    }

    /// Waits until the status satisfies `is_met`; false when it has not within `timeout`.
    pub async fn wait_for(&self, timeout: Duration, is_met: impl Fn(&GroupStatus) -> bool) -> bool {
        self.status.wait_for(timeout, is_met).await
    }

    /// Waits for a fatal Raft error (damage, a disk failure or a bug) and returns it. The broker must then
    /// stop, because it cannot uphold its guarantees.
    pub async fn wait_for_failure(&self) -> String {
        self.guard.wait_for_failure().await
    }

    /// Whether the [`wait_for_failure`](Self::wait_for_failure) is one that a restart repairs.
    #[must_use]
    pub fn needs_restart(&self) -> bool {
        self.guard.is_restarting() || self.stores.log.has_read_failed()
    }

    /// Whether this node may have lost entries, and withholds its vote until it has caught up.
    #[must_use]
    pub fn is_abstaining(&self) -> bool {
        self.guard.is_abstaining()
    }

    /// Stops this replica, which is damaged or has diverged. The next start quarantines its data
    /// and fetches the leader's. The only voter has no other source, and continues.
    pub fn rebuild(&self, part: Part, reason: &str) {
        self.guard.rebuild(part, reason);
    }

    /// Stops without notifying peers, like a crash, but flushes queued writes. Used in tests and
    /// after a disk failure.
    pub async fn abandon(&self) {
        if self.raft.shutdown().await.is_err() {
            tracing::error!("the Raft task panicked");
        }
        let writer = self.stores.writer.clone();
        let closed = E::blocking(move || {
            writer.close();
            Ok(())
        });
        if closed.await.is_err() {
            tracing::error!("cannot close the write-ahead log");
        }
    }

    /// Shuts down gracefully: transfers leadership, stops, and flushes queued writes. The links
    /// must still be up.
    pub async fn shutdown(&self) {
        let status = self.status();
        if status.role == RaftRole::Leader && !successors(&self.links, &status).is_empty() {
            let this = self.links.node_id();
            match self.transfer_leader(None).await {
                Ok(to) => {
                    let is_transferred = |status: &GroupStatus| {
                        status.role != RaftRole::Leader
                            && status.leader.is_some_and(|leader| leader != this)
                    };
                    if !self.wait_for(TRANSFER_TIMEOUT, is_transferred).await {
                        tracing::warn!(node_id = %to, "leadership transfer timed out");
                    }
                }
                Err(error) => tracing::warn!(%error, "cannot transfer leadership"),
            }
        }
        self.abandon().await;
    }
}
