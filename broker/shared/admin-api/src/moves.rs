//! A move: a broker that goes on serving disconnects some clients, so that they connect elsewhere.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::DrainRequest;

/// Disconnects some clients with 0x8B, at a pace. It replaces a move that is under way. The broker
/// stays ready. It takes its clients in turn, and ends early when it has looked at each once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveRequest {
    /// How many clients; 0 only ends the move that is under way.
    pub clients: u64,
    /// Clients disconnected a second, 1 to 100,000.
    #[serde(default = "DrainRequest::default_rate")]
    pub clients_per_second: u32,
    /// Also takes subscribers of QoS 1 or 2 whose session would end within a minute. They miss what is
    /// published while they are away.
    #[serde(default)]
    pub force: bool,
    /// A text of at most 1,024 bytes that the broker shows in [`MoveStatus::note`] until it restarts.
    /// The operator keeps its progress there. `None` leaves the text as it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

impl MoveRequest {
    /// Longest note taken.
    pub const NOTE_BYTES_MAX: usize = 1_024;
}

/// A broker's moves since its process started.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MoveStatus {
    /// Whether a move is under way.
    pub moving: bool,
    /// Clients that moves have disconnected.
    pub moved: u64,
    /// How often the broker has begun to send all its clients away: by a drain, or because it was cut off.
    pub absences: u64,
    /// The latest [`MoveRequest::note`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}
