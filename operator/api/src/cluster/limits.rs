//! Session limits, retained message limits and the partition policy. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema;

/// Session limits.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct Sessions {
    /// How long an offline session is kept at most.
    #[schemars(schema_with = "schema::duration")]
    pub expiry_max: String,
    /// Maximum in-flight messages to a client.
    #[schemars(range(min = 1, max = 65535))]
    pub inflight_max: u32,
    /// Maximum queued messages per session.
    #[schemars(range(min = 1, max = 100_000_000))]
    pub queued_messages_max: u32,
    /// Maximum queued bytes per session.
    #[schemars(schema_with = "schema::bytes")]
    pub queued_bytes_max: String,
    /// How a session's full queue handles a new message; default: `DropNewest`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub when_full: Option<SessionWhenFull>,
}

/// How a session's full queue handles a new message.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SessionWhenFull {
    /// Drops it for this session.
    #[default]
    DropNewest,
    /// Rejects it for all durable subscribers.
    Refuse,
}

impl Default for Sessions {
    fn default() -> Self {
        Self {
            expiry_max: "168h".into(),
            inflight_max: 1_024,
            queued_messages_max: 10_000,
            queued_bytes_max: "64Mi".into(),
            when_full: None,
        }
    }
}

/// Broker behaviour without a quorum.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum PartitionPolicy {
    /// Rejects clients until the quorum is restored.
    #[default]
    Fence,
    /// Continues to serve operations that need no quorum.
    Serve,
}

/// Cluster-wide retained message limits.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct Retained {
    /// Maximum number of retained messages.
    #[schemars(range(min = 1, max = 1_000_000_000))]
    pub messages_max: u32,
    /// Maximum total size; default: 15 % of a broker's memory budget, to avoid memory pressure.
    #[schemars(schema_with = "schema::bytes")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_max: Option<String>,
}

impl Default for Retained {
    fn default() -> Self {
        Self { messages_max: 1_000_000, bytes_max: None }
    }
}
