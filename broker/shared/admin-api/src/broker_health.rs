//! The health of a broker's stored data, disk and clock.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The health of a broker's stored data, disk and clock. The default is healthy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BrokerHealth {
    /// Repairs in progress, and the repairs and losses of the last 24 hours, oldest first.
    pub repairs: Vec<Repair>,
    /// Whether this broker does not vote because disk damage may have removed Raft log entries.
    pub abstains: bool,
    /// Whether this broker's disk has less free space than its reserve.
    pub disk_pressure: bool,
    /// Whether this broker's disk has completed no pending write for five seconds.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub disk_hung: bool,
    /// Whether this broker rejects new data because of its own or other brokers' disk pressure.
    pub rejects_data: bool,
    /// This broker's clock minus the cluster time, in milliseconds.
    pub clock_offset_ms: i64,
    /// Whether that offset exceeds the tolerance.
    pub clock_skewed: bool,
    /// The damaged messages that this broker's latest backup omits, because it had no quorum.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub backup_omissions: Vec<String>,
}

/// Damage to a broker's stored data, and its outcome.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Repair {
    /// `log`, `snapshot`, `identity`, `segment`, or `state` for a replica that has diverged.
    pub part: String,
    /// The file name; empty if the whole part is affected.
    pub name: String,
    /// The outcome so far.
    pub state: RepairState,
    /// What is damaged, or what was lost.
    pub detail: String,
    /// When it entered this state, in Unix seconds on the broker's clock.
    pub at: i64,
}

/// The outcome of a repair.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RepairState {
    /// The repair is in progress.
    Repairing,
    /// The data was restored.
    Repaired,
    /// No intact copy exists.
    Lost,
    /// An unrecognised state from a newer broker.
    #[default]
    #[serde(other)]
    Unknown,
}
