//! Cluster-wide and per-topic durability settings. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema;

/// When QoS 1 and 2 messages and persistent sessions count as stored; default: quorum, or local
/// with one voter. With several voters, local is equivalent to quorum.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// Once on disk on a majority of voters.
    Quorum,
    /// Once on the receiving broker's disk.
    Local,
    /// Once in memory. Sessions are lost with their broker; retained messages are still persisted.
    Memory,
}

/// A per-topic durability override.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct DurabilityRule {
    /// The topic filter, at most 512 characters.
    #[schemars(schema_with = "schema::topic_filter")]
    pub filter: String,
    /// quorum and local work as they do cluster-wide; memory acknowledges without waiting for
    /// storage.
    pub durability: Durability,
}
