//! Connection rebalancing: a serving broker disconnects some clients so that they reconnect to
//! other brokers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::DrainRequest;

/// Disconnects some clients with 0x8B at a limited rate, replacing any move in progress. The broker
/// stays ready. It selects clients round-robin, and stops early after one full round.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveRequest {
    /// The number of clients to move; 0 cancels the move in progress.
    pub clients: u64,
    /// Disconnections per second: 1 to 100,000.
    #[serde(default = "DrainRequest::default_rate")]
    pub clients_per_second: u32,
    /// Also moves QoS 1 and 2 subscribers whose session would expire within a minute. They miss
    /// messages published while they are offline.
    #[serde(default)]
    pub force: bool,
    /// Up to 1,024 bytes that the broker reports as `note` in its move status until it restarts.
    /// The operator stores its progress here. If omitted, the note is unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

impl MoveRequest {
    /// Maximum length of `note`.
    pub const NOTE_BYTES_MAX: usize = 1_024;
}

/// A broker's rebalancing activity since it started.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MoveStatus {
    /// Whether a move is in progress.
    pub moving: bool,
    /// Clients disconnected by moves.
    pub moved: u64,
    /// How many times the broker started disconnecting all clients, due to a drain or isolation.
    pub absences: u64,
    /// The latest `note` from a move request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}
