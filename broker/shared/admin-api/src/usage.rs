//! A broker's resource usage against its limits.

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
    /// The percentage used, rounded down, from 0 to 100; `None` if the limit is unknown.
    #[must_use]
    pub fn percent(self) -> Option<u64> {
        let percent = (u128::from(self.used.min(self.max)) * 100).checked_div(self.max.into())?;
        u64::try_from(percent).ok()
    }
}

/// A broker's usage of each limited resource.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Usage {
    /// Connections of the process or of one listener, whichever is closest to its limit.
    pub connections: Fill,
    /// Durable sessions of the cluster.
    pub sessions: Fill,
    /// Queued messages of durable or in-memory sessions, whichever is closer to its limit.
    pub queued_messages: Fill,
    /// Queued bytes of durable or in-memory sessions, whichever is closer to its limit.
    pub queued_bytes: Fill,
    /// Retained messages of the cluster.
    pub retained_messages: Fill,
    /// The size of the retained messages.
    pub retained_bytes: Fill,
    /// Resident memory against the memory budget, in bytes.
    pub memory: Fill,
    /// The data directory's file system, in bytes. Reported as full while the broker rejects
    /// messages for lack of disk space.
    pub disk: Fill,
}
