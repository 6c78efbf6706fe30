//! Session limits, retained message limits and the partition policy. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use crate::released::Sessions;
use crate::schema;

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
