//! The integration resources: sinks, rules and bridges. Pure.

pub mod bridge;
pub mod rule;
pub mod sink;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{meta_schema, schema};

/// Cluster-wide queue limits.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Queue {
    /// Maximum bytes, at least 1Ki; default: 1Gi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bytes")]
    pub bytes_max: Option<String>,
    /// Maximum messages; default: 1000000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000_000))]
    pub messages_max: Option<u64>,
    /// Which message a full queue drops.
    #[serde(default)]
    pub when_full: QueueWhenFull,
}

/// Which message a full queue drops.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum QueueWhenFull {
    /// The oldest message.
    #[default]
    DropOldest,
    /// The incoming message.
    DropNewest,
}

/// Whether a full queue drops or rejects messages.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhenFull {
    /// Drops the message that `queue.whenFull` selects.
    Drop,
    /// Rejects a new QoS 1 or 2 message, and drops one with QoS 0.
    Refuse,
}

/// The observed state of a sink, rule or bridge. A broker's share of `matched`, `delivered` and
/// `failed` resets when it restarts.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct IntegrationStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The abbreviated policy revision at which this generation first became Ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// Messages for which a rule's SQL returned a row.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub matched: Option<u64>,
    /// Messages that the targets accepted. A sink counts rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delivered: Option<u64>,
    /// Messages that were permanently rejected. A sink counts rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<u64>,
    /// Messages dropped because the queue was full.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dropped: Option<u64>,
    /// Messages in the queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting: Option<u64>,
    /// The arrival time of the oldest message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<meta_schema::Time>")]
    pub oldest_waiting: Option<Time>,
    /// Stream messages that the rule has not read yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream_lag: Option<u64>,
    /// Dead letters that can be sent again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letters: Option<u64>,
    /// The latest error, with its time. It stays after a recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// Ready, Compiled, Running and Connected. Rules and bridges add QueueHasRoom and QueuesFit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "meta_schema::conditions")]
    pub conditions: Vec<Condition>,
}
