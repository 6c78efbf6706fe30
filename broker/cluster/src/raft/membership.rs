//! Raft membership changes, with precondition checks.

use std::collections::{BTreeMap, BTreeSet};

use broker_admin_api::PromoteRequest;
use broker_core::types::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, InitializeError, RaftError};
use openraft::raft::Precondition;
use openraft::{AsyncRuntime, ChangeMembers};

use super::RaftGroup;
use super::status::{GroupStatus, RaftMember, RaftRole};
use super::type_config::{MemberNode, TypeConfig};
use crate::runtime_traits::{Environment, PeerLinks};

type WriteError<E> = RaftError<TypeConfig<E>, ClientWriteError<TypeConfig<E>>>;

/// Why a membership change failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// Only the leader can change the membership.
    #[error("this broker does not lead the cluster")]
    NotLeader {
        /// The leader, if known.
        leader: Option<RaftMember>,
    },
    /// The node has Raft state: it was already bootstrapped, or has been a member.
    #[error("this broker already has Raft state: a cluster can be bootstrapped only once")]
    AlreadyInitialised,
    /// The membership has changed since the request was planned.
    #[error(
        "the membership is at log index {current}, but the change expects {expected}: read the \
         status and plan again"
    )]
    Changed {
        /// Log index of the expected membership.
        expected: u64,
        /// Log index of the current one.
        current: u64,
    },
    /// Another change is in progress.
    #[error("another membership change is in progress: wait and read the status again")]
    Unsettled,
    /// The node is not a member in the required role.
    #[error("node {node} is not {role}: read the status and plan again")]
    NotMember {
        /// The node.
        node: NodeId,
        /// The required role, with its article.
        role: &'static str,
    },
    /// The leader has no link to the node.
    #[error(
        "the leader has no link to node {node}: check that it is running, then check \
         peers.discovery and the network"
    )]
    NotLinked {
        /// The node.
        node: NodeId,
    },
    /// The node does not support the cluster's feature level.
    #[error(
        "node {node} supports feature levels up to {known}, the cluster is at {level}: upgrade it \
         to the version that the other brokers run"
    )]
    TooOld {
        /// The node.
        node: NodeId,
        /// Highest level that it supports.
        known: u16,
        /// The cluster's level.
        level: u16,
    },
    /// The node's log is too far behind.
    #[error("node {node} is {lag} entries behind, or unresponsive: wait until it has caught up")]
    NotCaughtUp {
        /// The node.
        node: NodeId,
        /// The lag in entries.
        lag: u64,
    },
    /// The node would not campaign, so a transfer would leave the cluster without a leader.
    #[error(
        "node {node} is repairing its data, or has a disk or network fault: wait, or choose another voter"
    )]
    CannotLead {
        /// The node.
        node: NodeId,
    },
    /// The cluster would be left without a voter, or without a quorum that can be reached.
    #[error(
        "without node {node} too few voters would be reachable: first restore the offline voters, \
         or promote another broker"
    )]
    WouldLoseQuorum {
        /// The node.
        node: NodeId,
    },
    /// Too few voters are reachable to commit any change.
    #[error("too few voters are reachable to commit the change: first restore the offline voters")]
    NoQuorum,
    /// The node is the leader.
    #[error("node {node} leads the cluster: transfer leadership first")]
    IsLeader {
        /// The node.
        node: NodeId,
    },
    /// The change was not committed in time; it may still take effect.
    #[error("the membership change was not confirmed in time; it may still take effect")]
    TimedOut,
    /// Raft has stopped on this node.
    #[error("Raft has stopped: {reason}")]
    Stopped {
        /// The cause.
        reason: String,
    },
}

type Change = ChangeMembers<u64, MemberNode>;

impl<E: Environment> RaftGroup<E> {
    /// Bootstraps the cluster with this node as its only voter.
    ///
    /// # Errors
    /// `AlreadyInitialised` when the node has ever voted or written a log entry.
    pub async fn bootstrap(&self) -> Result<GroupStatus, MembershipError> {
        let _lock = self.level.membership_lock.lock().await;
        if !self.stores.log.is_pristine() {
            return Err(MembershipError::AlreadyInitialised);
        }
        let node = MemberNode { name: self.links.name().to_owned() };
        let members = BTreeMap::from([(self.links.node_id().0, node)]);
        match self.raft.initialize(members).await {
            Ok(()) => Ok(self.status()),
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {
                Err(MembershipError::AlreadyInitialised)
            }
            Err(error) => Err(MembershipError::Stopped { reason: error.to_string() }),
        }
    }

    /// Adds a connected node as a learner. Does nothing if it is already a member.
    ///
    /// # Errors
    /// `NotLeader`, `NotLinked`, `TooOld`, `Changed`, `Unsettled`, `TimedOut`, `Stopped`.
    pub async fn add_learner(
        &self,
        node: NodeId,
        name: &str,
        expected: Option<u64>,
    ) -> Result<GroupStatus, MembershipError> {
        let _lock = self.level.membership_lock.lock().await;
        let status = self.status().ensure_leader(expected)?;
        if status.member(node).is_some() {
            return Ok(status);
        }
        let Some(known) = self.links.feature_level_max(node) else {
            return Err(MembershipError::NotLinked { node });
        };
        let level = *self.feature_level().borrow();
        if known < level {
            return Err(MembershipError::TooOld { node, known, level });
        }
        let member = MemberNode { name: name.to_owned() };
        let change = ChangeMembers::AddNodes(BTreeMap::from([(node.0, member)]));
        self.change_membership(change, false, &status).await
    }

    /// Promotes a learner to voter.
    ///
    /// An unreachable voter could cost the quorum permanently, so the learner must respond first. A
    /// quorum of voters must also be connected, to commit the change.
    ///
    /// # Errors
    /// As `add_learner`; `NotMember`; `NotCaughtUp` if the learner lags or does not respond in
    /// time; `NoQuorum`.
    pub async fn promote(
        &self,
        node: NodeId,
        expected: Option<u64>,
    ) -> Result<GroupStatus, MembershipError> {
        let _lock = self.level.membership_lock.lock().await;
        let status = self.status().ensure_leader(expected)?;
        let member = member_of(&status, node)?;
        if member.is_voter {
            return Ok(status);
        }
        let change = ChangeMembers::AddVoterIds(BTreeSet::from([node.0]));
        // A learner leads if it was elected before its demotion was committed.
        if node == self.links.node_id() {
            return self.change_membership(change, false, &status).await;
        }
        if !self.links.is_live(node) {
            return Err(MembershipError::NotLinked { node });
        }
        if !self.is_quorum_linked(&status, None) {
            return Err(MembershipError::NoQuorum);
        }
        let last = status.last_log_index.unwrap_or(0);
        let lag = last.saturating_sub(member.matched_index.unwrap_or(0));
        let recent_index = last.min(status.last_applied_index.unwrap_or(0));
        let recent_index = recent_index.saturating_sub(PromoteRequest::LAG_MAX);
        if lag > PromoteRequest::LAG_MAX
            || !self.read_leases.has_applied_soon(node, recent_index).await
        {
            return Err(MembershipError::NotCaughtUp { node, lag });
        }
        self.change_membership(change, false, &status).await
    }

    /// Removes a voter or learner. Does nothing if the node is not a member.
    ///
    /// # Errors
    /// `NotLeader`, `IsLeader`, `WouldLoseQuorum` if too few remaining voters are connected,
    /// `Changed`, `Unsettled`, `TimedOut`, `Stopped`.
    pub async fn remove(
        &self,
        node: NodeId,
        expected: Option<u64>,
    ) -> Result<GroupStatus, MembershipError> {
        let _lock = self.level.membership_lock.lock().await;
        let status = self.status().ensure_leader(expected)?;
        match status.member(node) {
            None => Ok(status),
            // The node is removed on commit, not retained as a learner.
            Some(member) if member.is_voter => self.demote_voter(&status, node, false).await,
            Some(_) if node == self.links.node_id() => Err(MembershipError::IsLeader { node }),
            Some(_) => {
                let change = ChangeMembers::RemoveNodes(BTreeSet::from([node.0]));
                self.change_membership(change, false, &status).await
            }
        }
    }

    /// Demotes a voter to learner. Does nothing for a learner.
    ///
    /// # Errors
    /// As `remove`, and `NotMember`.
    pub async fn demote(
        &self,
        node: NodeId,
        expected: Option<u64>,
    ) -> Result<GroupStatus, MembershipError> {
        let _lock = self.level.membership_lock.lock().await;
        let status = self.status().ensure_leader(expected)?;
        match member_of(&status, node)?.is_voter {
            true => self.demote_voter(&status, node, true).await,
            false => Ok(status),
        }
    }

    /// Removes another node's vote. A quorum of the remaining voters must be connected.
    async fn demote_voter(
        &self,
        status: &GroupStatus,
        node: NodeId,
        is_retained: bool,
    ) -> Result<GroupStatus, MembershipError> {
        if node == self.links.node_id() {
            return Err(MembershipError::IsLeader { node });
        }
        if !self.is_quorum_linked(status, Some(node)) {
            return Err(MembershipError::WouldLoseQuorum { node });
        }
        let change = ChangeMembers::RemoveVoters(BTreeSet::from([node.0]));
        self.change_membership(change, is_retained, status).await
    }

    /// Whether a quorum of the voters, excluding `without`, is reachable.
    fn is_quorum_linked(&self, status: &GroupStatus, without: Option<NodeId>) -> bool {
        let this = self.links.node_id();
        let voters = || status.members.iter().filter(|m| m.is_voter && Some(m.node) != without);
        let linked = voters().filter(|m| m.node == this || self.links.is_live(m.node)).count();
        linked * 2 > voters().count()
    }

    /// Applies a change only if the membership is still the one that was checked.
    async fn change_membership(
        &self,
        change: Change,
        is_retained: bool,
        checked: &GroupStatus,
    ) -> Result<GroupStatus, MembershipError> {
        let last_membership_log_id =
            *self.raft.metrics().borrow_watched().membership_config.log_id();
        let current = last_membership_log_id.map(|id| id.index);
        if current != checked.membership_log_index {
            return Err(MembershipError::Changed {
                expected: checked.membership_log_index.unwrap_or(0),
                current: current.unwrap_or(0),
            });
        }
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id };
        let changed = self.raft.change_membership_if(change, is_retained, [unchanged]);
        match E::Runtime::timeout(super::proposals::PROPOSE_TIMEOUT, changed).await {
            Ok(Ok(_)) => Ok(self.status()),
            Ok(Err(error)) => Err(to_membership_error(error, &self.status(), self.node_id())),
            Err(_) => Err(MembershipError::TimedOut),
        }
    }
}

impl GroupStatus {
    /// Checks that this node leads, with a settled membership at the `expected` log index.
    pub(super) fn ensure_leader(self, expected: Option<u64>) -> Result<Self, MembershipError> {
        if let Some(reason) = self.failure {
            return Err(MembershipError::Stopped { reason });
        }
        if self.role != RaftRole::Leader {
            return Err(self.not_leader_error());
        }
        let current = self.membership_log_index.unwrap_or(0);
        match expected {
            Some(expected) if expected != current => {
                Err(MembershipError::Changed { expected, current })
            }
            _ if !self.is_membership_settled => Err(MembershipError::Unsettled),
            _ => Ok(self),
        }
    }

    fn not_leader_error(&self) -> MembershipError {
        MembershipError::NotLeader { leader: self.leader.and_then(|it| self.member(it).cloned()) }
    }
}

fn to_membership_error<E: Environment>(
    error: WriteError<E>,
    status: &GroupStatus,
    this: NodeId,
) -> MembershipError {
    match error {
        RaftError::APIError(
            ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_),
        ) => status.not_leader_error(),
        RaftError::APIError(ClientWriteError::PreconditionFailed(_)) => MembershipError::Unsettled,
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => match error {
            ChangeMembershipError::LearnerNotFound(error) => {
                MembershipError::NotMember { node: NodeId(error.node_id), role: "a learner" }
            }
            ChangeMembershipError::EmptyMembership(_) => {
                MembershipError::WouldLoseQuorum { node: this }
            }
            error => {
                tracing::debug!(%error, "membership change rejected");
                MembershipError::Unsettled
            }
        },
        RaftError::Fatal(error) => MembershipError::Stopped { reason: error.to_string() },
    }
}

fn member_of(status: &GroupStatus, node: NodeId) -> Result<&RaftMember, MembershipError> {
    status.member(node).ok_or(MembershipError::NotMember { node, role: "a member" })
}
