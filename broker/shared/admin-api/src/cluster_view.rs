//! Read-only views of the cluster's Raft membership and shards.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{NodeId, Role};

/// Response to `GET /v1/cluster` on any broker. Only the leader reports replication progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterView {
    /// The cluster ID.
    pub cluster_id: String,
    /// The responding broker.
    pub answered_by: String,
    /// Current term.
    pub term: u64,
    /// The current leader, if known.
    pub leader: Option<NodeId>,
    /// Log index of the membership.
    pub membership_log_index: Option<u64>,
    /// Whether that membership is committed and uniform (no joint configuration).
    pub membership_settled: bool,
    /// Index of the last entry in the responding broker's Raft log.
    pub last_log_index: Option<u64>,
    /// Index of the last entry that it has applied.
    pub last_applied_index: Option<u64>,
    /// The feature level that the cluster has agreed on.
    pub feature_level: u32,
    /// The number of voters that can fail without losing quorum.
    pub losses_tolerated: u64,
    /// The members, sorted by name.
    pub members: Vec<MemberView>,
}

/// A member of the Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberView {
    /// The node ID.
    pub node_id: NodeId,
    /// Its broker's name.
    pub name: String,
    /// Leader, follower or learner.
    pub role: Role,
    /// Whether it is a voter.
    pub voter: bool,
    /// Whether the responding broker has a peer link to it; true for that broker itself.
    pub linked: bool,
    /// On the leader: index of the last entry known to be in its log.
    pub matched_index: Option<u64>,
    /// On the leader: the replication lag, in log entries.
    pub lag: Option<u64>,
}

/// Response to `GET /v1/shards`: per-shard statistics of this broker's replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ShardsView {
    /// The replica's last applied Raft log index when the first shard was read.
    pub last_applied_index: Option<u64>,
    /// The shards, by number.
    pub shards: Vec<ShardView>,
}

/// One shard of the durable sessions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ShardView {
    /// Its number.
    pub shard: u16,
    /// The Raft group that replicates the shard.
    pub group: String,
    /// That group's leader, if known.
    pub leader: Option<NodeId>,
    /// Durable sessions.
    pub sessions: u64,
    /// Durable sessions whose client is connected to any broker.
    pub connected: u64,
    /// Subscriptions of the durable sessions.
    pub subscriptions: u64,
    /// Messages that are queued or unacknowledged.
    pub queued_messages: u64,
    /// Bytes of those messages, each counted in every queue that it is in.
    pub queued_bytes: u64,
}
