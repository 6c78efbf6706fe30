//! Backup and restore types. A backup is the replicated state at one Raft log index.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Member;

/// The metadata at the start of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupHeader {
    /// The ID of the source cluster.
    pub cluster_id: String,
    /// The broker that wrote the backup.
    pub written_by: String,
    /// That broker's version.
    pub broker_version: String,
    /// The creation time, in Unix seconds.
    pub created_at: i64,
    /// The index of the last Raft log entry included.
    pub log_index: u64,
    /// The term of that entry.
    pub log_term: u64,
    /// Always true: a backup contains password hashes, the cluster secret and messages.
    pub contains_secrets: bool,
}

/// Response to `POST /v1/cluster/restore`: the cluster was bootstrapped from a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Restored {
    /// The header of the restored backup.
    pub backup: BackupHeader,
    /// Log index of the new membership.
    pub membership_log_index: u64,
    /// The new membership: this broker.
    pub members: Vec<Member>,
}
