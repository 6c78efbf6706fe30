//! Raft membership changes and leadership transfer. Each request makes one change, and is rejected
//! if its precondition fails.
//!
//! The operator plans from a status that it has read, and sends that
//! [`crate::RaftStatus::membership_log_index`] as `expected_membership_log_index`. If the
//! membership has since changed, the leader returns `MembershipChanged` and the operator replans.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Member, NodeId};

/// Bootstraps the cluster with this broker as the only voter. Fails with `AlreadyInitialised` if
/// the data directory has Raft state, or `InvalidField` if the cluster or node ID differs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BootstrapRequest {
    /// Must match the broker's configured cluster ID.
    pub cluster_id: String,
    /// Must match the broker's node ID, so a request for a replaced disk is rejected.
    pub node_id: NodeId,
}

/// Adds a broker as a learner. It must have a peer link to the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddLearnerRequest {
    /// The node ID from the broker's status.
    pub node_id: NodeId,
    /// The name from the broker's status.
    pub name: String,
    /// The Raft log index of the membership that this change is based on.
    #[serde(default)]
    pub expected_membership_log_index: Option<u64>,
}

/// Promotes a learner to voter. Fails with `NotCaughtUp` if it lags by more than 100 log entries or
/// is unresponsive, or `Unavailable` if the leader has no link to it or to enough voters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PromoteRequest {
    /// The learner.
    pub node_id: NodeId,
    /// The Raft log index of the membership that this change is based on.
    #[serde(default)]
    pub expected_membership_log_index: Option<u64>,
}

impl PromoteRequest {
    /// Maximum lag, in Raft log entries, at which a learner can be promoted.
    pub const LAG_MAX: u64 = 100;
}

/// Removes a voter or learner. Fails with `WouldLoseQuorum` for the last voter, or `IsLeader` for
/// the leader: transfer leadership first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoveRequest {
    /// The member.
    pub node_id: NodeId,
    /// The Raft log index of the membership that this change is based on.
    #[serde(default)]
    pub expected_membership_log_index: Option<u64>,
}

/// Demotes a voter to learner. Fails with `WouldLoseQuorum` if too few of the remaining voters are
/// reachable, or `IsLeader` for the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DemoteRequest {
    /// The voter.
    pub node_id: NodeId,
    /// The Raft log index of the membership that this change is based on.
    #[serde(default)]
    pub expected_membership_log_index: Option<u64>,
}

/// Transfers leadership to another voter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferRequest {
    /// The new leader; `null` selects the voter with the most up-to-date log.
    #[serde(default)]
    pub to: Option<NodeId>,
}

/// A committed membership change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MembershipChanged {
    /// Log index of the new membership.
    pub membership_log_index: u64,
    /// The new membership, sorted by node id.
    pub members: Vec<Member>,
}

/// A leadership transfer has started. The broker status reports the outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TransferAccepted {
    /// The voter that was asked to start an election.
    pub to: NodeId,
}
