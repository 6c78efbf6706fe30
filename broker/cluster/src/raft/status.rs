//! One node's view of the Raft group. Derived from openraft's metrics.

use std::time::Duration;

use broker_core::types::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::{AsyncRuntime, Instant, ServerState};

use super::clock_sync::NodeTime;
use super::proposals::InstantOf;
use super::read_lease::ReadLeases;
use super::rejoin::ReplicaGuard;
use super::rpc_server::LeaderContact;
use super::type_config::{Raft, RaftMetrics, StoredMembership};
use super::{RaftConfig, STATUS_POLL};
use crate::runtime_traits::Environment;

/// Leader contact timeout, in multiples of the maximum election timeout. It outlasts an election,
/// so that a leader change is not reported as a lost leader.
const CONTACT_TIMEOUT_ELECTIONS: u32 = 3;

/// A node's Raft role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RaftRole {
    /// The elected leader.
    Leader,
    /// A follower or candidate.
    Follower,
    /// A member without a vote.
    Learner,
    /// Not a member.
    None,
}

/// A node's progress towards serving clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RaftPhase {
    /// Empty disk: waits to be bootstrapped or added.
    Uninitialised,
    /// Has state, but is not a member or has not caught up. Serves no clients.
    Joining,
    /// A member that has caught up with a leader.
    Serving,
}

/// A member of the group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftMember {
    /// The node.
    pub node: NodeId,
    /// Its broker's name when it was added.
    pub name: String,
    /// Whether it votes.
    pub is_voter: bool,
    /// On the leader: index of the last entry known to be in its log.
    pub matched_index: Option<u64>,
}

/// The group as this node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupStatus {
    /// This node's role.
    pub role: RaftRole,
    /// This node's phase.
    pub phase: RaftPhase,
    /// Current term; 0 before the first.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// On the leader: time since the last quorum acknowledgement.
    pub quorum_acknowledged: Option<Duration>,
    /// The effective membership, sorted by node ID.
    pub members: Vec<RaftMember>,
    /// Log index of that membership.
    pub membership_log_index: Option<u64>,
    /// Whether it is committed and uniform.
    pub is_membership_settled: bool,
    /// Index of the last entry in the log.
    pub last_log_index: Option<u64>,
    /// Index of the last applied entry.
    pub last_applied_index: Option<u64>,
    /// Index of the last purged entry.
    pub purged_index: Option<u64>,
    /// Whether this node is in contact with a leader, or is leader with a quorum.
    pub has_leader_contact: bool,
    /// Whether this node has leader contact and has applied all known commits.
    pub is_caught_up: bool,
    /// The fatal Raft error, if any. The broker must then be restarted.
    pub failure: Option<String>,
}

impl GroupStatus {
    /// Derives the status from the metrics. `is_in_contact` tests whether another node is a confirmed
    /// leader with heartbeats within `contact_timeout`. A local leader needs a quorum within that time.
    fn from_metrics<E: Environment>(
        metrics: &RaftMetrics<E>,
        contact_timeout: Duration,
        is_in_contact: impl Fn(NodeId) -> bool,
    ) -> Self {
        let this = metrics.id;
        let membership = &metrics.membership_config;
        let is_member = membership.get_node(&this).is_some();
        let members = members(metrics, membership);
        let role = match metrics.state {
            ServerState::Leader => RaftRole::Leader,
            _ if !is_member => RaftRole::None,
            ServerState::Learner => RaftRole::Learner,
            _ => RaftRole::Follower,
        };
        let leader = metrics.current_leader.map(NodeId);
        let quorum_acknowledged = match role {
            // A quorum of one needs no messages, so nothing refreshes its time.
            RaftRole::Leader if membership.voter_ids().all(|voter| voter == this) => {
                Some(Duration::ZERO)
            }
            RaftRole::Leader => metrics.last_quorum_acked.map(|instant| instant.elapsed()),
            RaftRole::Follower | RaftRole::Learner | RaftRole::None => None,
        };
        let has_leader_contact = match role {
            RaftRole::Leader => quorum_acknowledged.is_some_and(|ago| ago <= contact_timeout),
            _ => leader.is_some_and(is_in_contact),
        };
        let applied = metrics.last_applied.map(|id| id.index);
        let committed = metrics.cluster_committed.map(|id| id.index);
        let is_caught_up = has_leader_contact && committed.is_some() && applied >= committed;
        let committed_membership = &metrics.committed_membership_config;
        let is_settled = membership.log_id() == committed_membership.log_id()
            && membership.get_joint_config().len() == 1;
        let has_state = metrics.last_log_index.is_some() || metrics.current_term > 0;
        let phase = match (has_state, is_member && is_caught_up) {
            (false, _) => RaftPhase::Uninitialised,
            (true, false) => RaftPhase::Joining,
            (true, true) => RaftPhase::Serving,
        };
        Self {
            role,
            phase,
            term: metrics.current_term,
            leader,
            quorum_acknowledged,
            members,
            membership_log_index: membership.log_id().map(|id| id.index),
            is_membership_settled: is_settled,
            last_log_index: metrics.last_log_index,
            last_applied_index: applied,
            purged_index: metrics.purged.map(|id| id.index),
            has_leader_contact,
            is_caught_up,
            failure: metrics.running_state.as_ref().err().map(ToString::to_string),
        }
    }

    /// The member with this id.
    #[must_use]
    pub fn member(&self, node: NodeId) -> Option<&RaftMember> {
        self.members.iter().find(|member| member.node == node)
    }
}

/// Tracks contact with the leader, and computes the [`GroupStatus`].
pub(super) struct StatusReader<E: Environment> {
    raft: Raft<E>,
    contact: LeaderContact<E>,
    contact_timeout: Duration,
    /// `None` if heartbeats count even from a leader without a quorum.
    read_leases: Option<ReadLeases<E>>,
    time: NodeTime<E>,
    guard: ReplicaGuard<E>,
}

impl<E: Environment> StatusReader<E> {
    pub(super) fn new(
        raft: Raft<E>,
        read_leases: &ReadLeases<E>,
        time: NodeTime<E>,
        guard: ReplicaGuard<E>,
        config: &RaftConfig,
    ) -> Self {
        let contact_timeout = config.timing.election_max * CONTACT_TIMEOUT_ELECTIONS;
        let read_leases = config.uses_read_leases.then(|| read_leases.clone());
        Self { raft, contact: LeaderContact::default(), contact_timeout, read_leases, time, guard }
    }

    /// Records that `leader` has sent entries, a heartbeat or part of a snapshot.
    pub(super) fn record_contact(&self, leader: NodeId) {
        self.contact.record(leader);
    }

    /// How long after its last contact a leader counts as lost.
    pub(super) const fn contact_timeout(&self) -> Duration {
        self.contact_timeout
    }

    pub(super) fn get(&self) -> GroupStatus {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let timeout = self.contact_timeout;
        let mut status = GroupStatus::from_metrics(&metrics, timeout, |leader| {
            self.read_leases.as_ref().is_none_or(|it| it.is_confirmed_leader(leader, timeout))
                && self.contact.is_recent(leader, timeout)
        });
        if status.phase == RaftPhase::Serving && !self.time.is_known() {
            status.phase = RaftPhase::Joining;
        }
        if status.phase == RaftPhase::Serving && self.guard.is_abstaining() {
            (status.phase, status.is_caught_up) = (RaftPhase::Joining, false);
        }
        status
    }

    /// Waits until the status satisfies `is_met`; false when it has not within `timeout`.
    pub(super) async fn wait_for(
        &self,
        timeout: Duration,
        is_met: impl Fn(&GroupStatus) -> bool,
    ) -> bool {
        let mut metrics = self.raft.metrics();
        let until = InstantOf::<E>::now() + timeout;
        while !is_met(&self.get()) {
            let left = until.saturating_duration_since(InstantOf::<E>::now());
            if left.is_zero() {
                return false;
            }
            // Link changes do not update the metrics, so poll as well.
            let pause = E::Runtime::timeout(left.min(STATUS_POLL), metrics.changed());
            tokio::select! {
                biased;
                _ = pause => {}
                () = self.time.wait_known(), if !self.time.is_known() => {}
            }
        }
        true
    }
}

fn members<E: Environment>(
    metrics: &RaftMetrics<E>,
    membership: &StoredMembership,
) -> Vec<RaftMember> {
    let voters: Vec<u64> = membership.voter_ids().collect();
    let matched = |node: u64| -> Option<u64> {
        if metrics.state != ServerState::Leader {
            return None;
        }
        if node == metrics.id {
            return metrics.last_log_index;
        }
        metrics.replication.as_ref()?.get(&node)?.as_ref().map(|id| id.index)
    };
    let mut members: Vec<RaftMember> = membership
        .nodes()
        .map(|(&node, member)| RaftMember {
            node: NodeId(node),
            name: member.name.clone(),
            is_voter: voters.contains(&node),
            matched_index: matched(node),
        })
        .collect();
    members.sort_by_key(|member| member.node);
    members
}
