//! Queries and entries of the audit trail.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Query parameters of `GET /v1/audit`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AuditQuery {
    /// Returns the entries after this sequence number. If omitted, returns the latest entries.
    pub after: Option<u64>,
    /// Only entries at or after this time, in Unix seconds.
    pub since: Option<i64>,
    /// Only entries that contain this name as a whole word.
    pub name: Option<String>,
    /// If true, only rejected attempts; if false, only other entries.
    pub refused: Option<bool>,
    /// Maximum number of entries: 1 to 500, default 500.
    pub limit: Option<usize>,
}

impl AuditQuery {
    /// Maximum entries per response.
    pub const LIMIT_MAX: usize = 500;
}

/// A page of audit entries.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditPage {
    /// The entries, oldest first.
    pub entries: Vec<AuditLine>,
    /// The `after` of the next query.
    pub next: u64,
    /// The number of matching entries beyond the limit.
    pub more: u64,
    /// Entries between `after` and `next`, matching or not, that remain only in the log output.
    pub missed: u64,
}

/// An audit entry.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuditLine {
    /// The cluster-wide sequence number, starting at 1.
    pub number: u64,
    /// Unix seconds.
    pub time: i64,
    /// `created`, `changed`, `removed`, `action` or `refused`.
    pub event: String,
    /// `object`, `control`, `file`, `admin-api`, `mqtt` or `broker`.
    pub via: String,
    /// The actor's name. For a rejected login, the username that the client presented.
    pub actor: String,
    /// The actor's IP address.
    pub address: Option<String>,
    /// The actor's Client Identifier.
    pub client_id: Option<String>,
    /// The kind of record, or of rejected attempt.
    pub kind: String,
    /// The record's name, or the rejected topic, command or route.
    pub subject: String,
    /// The resource or file that defines the record.
    pub origin: String,
    /// A description of the change, or the reason for the rejection.
    pub detail: String,
    /// The number of occurrences.
    pub count: u64,
}
