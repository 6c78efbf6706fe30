//! Orphans: stored data whose definition was removed.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A stream, a consumer group, a queue or a user's sessions, kept in case the definition returns.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Orphan {
    /// Its kind and name, such as `stream/plant`, `group/plant/billing`, `rule/hot`, `bridge/cloud`,
    /// `dead/rule/hot` or `user/pump-7`.
    pub name: String,
    /// The stored messages, or a consumer group's lag.
    pub messages: u64,
    /// The stored bytes; 0 for a consumer group.
    pub bytes: u64,
    /// When its definition was removed, or its backup was restored.
    pub orphaned_at: i64,
    /// When it will be deleted.
    pub expires_at: i64,
}

/// The response of `GET /v1/orphans`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OrphanList {
    /// All orphans, sorted by name.
    pub orphans: Vec<Orphan>,
}
