//! How full a broker is.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An amount and its limit, in the same unit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Fill {
    /// The amount in use. It can exceed the limit.
    pub used: u64,
    /// The limit; 0 if it is unknown.
    pub max: u64,
}

impl Fill {
    /// The share in use, rounded down, from 0 to 100; `None` if the limit is unknown.
    #[must_use]
    pub fn percent(self) -> Option<u64> {
        let percent = (u128::from(self.used.min(self.max)) * 100).checked_div(self.max.into())?;
        u64::try_from(percent).ok()
    }
}

/// A broker's use of everything that can run out.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Usage {
    /// Connections of the process or of one listener, whichever is fullest.
    pub connections: Fill,
    /// Durable sessions of the cluster.
    pub sessions: Fill,
    /// Messages in the queues of durable sessions or of the other sessions, whichever are fuller.
    pub queued_messages: Fill,
    /// The same for their bytes.
    pub queued_bytes: Fill,
    /// Retained messages of the cluster.
    pub retained_messages: Fill,
    /// Their bytes.
    pub retained_bytes: Fill,
    /// Resident memory against the memory budget, in bytes.
    pub memory: Fill,
    /// The data directory's file system, in bytes. It counts as full while the broker refuses
    /// messages for lack of room.
    pub disk: Fill,
}
