//! Forced recovery from a lost quorum.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::NodeId;

/// Plans or performs a recovery. Fails with `Unavailable` while a quorum exists or can form, or if
/// no connected broker has data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RecoverRequest {
    /// The node ID of the plan's survivor, which must receive this request. If unset, the request
    /// only returns the plan.
    pub confirm: Option<NodeId>,
}

/// The plan of a recovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Recovery {
    /// The broker with the most recent Raft log, which becomes the only member.
    pub survivor: Replica,
    /// The other connected brokers. They discard their data before they rejoin.
    pub others: Vec<Replica>,
    /// What may be lost.
    pub warning: String,
    /// Whether the recovery was performed.
    pub recovered: bool,
}

impl Recovery {
    /// A plan that has not been performed.
    #[must_use]
    pub const fn new(survivor: Replica, others: Vec<Replica>, warning: String) -> Self {
        Self { survivor, others, warning, recovered: false }
    }
}

/// One broker's copy of the Raft log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Replica {
    /// The broker's name.
    pub name: String,
    /// Its node ID.
    pub node_id: NodeId,
    /// The term of its last entry.
    pub last_log_term: u64,
    /// The index of its last entry; `null` if it has no data.
    pub last_log_index: Option<u64>,
    /// The IDs and names of the voters: one set, or two during joint consensus.
    pub voters: Vec<Vec<(NodeId, String)>>,
    /// Whether it is in contact with a leader that has a quorum.
    pub has_leader: bool,
    /// Whether it does not vote because disk damage may have removed entries.
    pub abstains: bool,
}

impl Replica {
    /// A broker without data.
    #[must_use]
    pub fn new(name: &str, node_id: NodeId) -> Self {
        Self {
            name: name.to_owned(),
            node_id,
            last_log_term: 0,
            last_log_index: None,
            voters: Vec::new(),
            has_leader: false,
            abstains: false,
        }
    }
}
