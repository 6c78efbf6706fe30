//! The audit trail.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The query of [`crate::path::AUDIT`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AuditQuery {
    /// The oldest entries with a higher number. Without it, the latest entries.
    pub after: Option<u64>,
    /// Only entries of this time or later, in Unix seconds.
    pub since: Option<i64>,
    /// Only entries that hold this name as a whole word.
    pub name: Option<String>,
    /// Only refusals, or only the other entries.
    pub refused: Option<bool>,
    /// Most entries: 1 to [`Self::LIMIT_MAX`], which is the default.
    pub limit: Option<usize>,
}

impl AuditQuery {
    /// Most entries of one answer.
    pub const LIMIT_MAX: usize = 500;
}

/// The answer to an [`AuditQuery`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditPage {
    /// The oldest first.
    pub entries: Vec<AuditLine>,
    /// The `after` of the next query.
    pub next: u64,
    /// Matching entries that the limit left out.
    pub more: u64,
    /// Entries between `after` and `next`, matching or not, that only the log has by now.
    pub missed: u64,
}

/// One entry of the trail.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuditLine {
    /// Counts the entries of the cluster from 1.
    pub number: u64,
    /// Unix seconds.
    pub time: i64,
    /// `created`, `changed`, `removed`, `action` or `refused`.
    pub event: String,
    /// `object`, `control`, `file`, `admin-api`, `mqtt` or `broker`.
    pub via: String,
    /// The name of the actor. After a refused login, it is the name that the client claimed.
    pub actor: String,
    /// The actor's IP address.
    pub address: Option<String>,
    /// The actor's Client Identifier.
    pub client_id: Option<String>,
    /// The kind of the record, or of the refused attempt.
    pub kind: String,
    /// The name of the record, or the topic, command or route that was refused.
    pub subject: String,
    /// The object or file that the record comes from.
    pub origin: String,
    /// The difference, or the reason of the refusal.
    pub detail: String,
    /// The number of times that it happened.
    pub count: u64,
}
