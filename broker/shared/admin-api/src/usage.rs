//! A broker's resource usage against its limits.

use std::fmt;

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

/// A limit that clients share, and that is reached or nearly reached.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NearLimit {
    /// What it limits, such as `queued bytes` or `retained messages`.
    pub limit: String,
    /// The namespace, if this is a team's quota.
    pub team: Option<String>,
    /// Its use.
    pub usage: Fill,
    /// Up to three users, the largest first.
    pub largest: Vec<LimitUser>,
}

impl NearLimit {
    /// The use from which a limit is nearly reached.
    pub const PERCENT: u64 = 90;

    /// Creates the report of one limit.
    #[must_use]
    pub fn new(limit: &str, team: Option<&str>, usage: Fill, largest: Vec<LimitUser>) -> Self {
        Self { limit: limit.to_owned(), team: team.map(str::to_owned), usage, largest }
    }

    /// The largest users as one line of text.
    #[must_use]
    pub fn largest_text(&self) -> String {
        Vec::from_iter(self.largest.iter().map(ToString::to_string)).join(", ")
    }
}

/// A user's part of a shared limit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LimitUser {
    /// `null` for anonymous clients, and for an unknown owner of retained messages.
    pub username: Option<String>,
    /// One of its clients: the one that holds more than half, if there is one.
    pub client_id: Option<String>,
    /// The topic of one of that client's retained messages, or one of the user's consumer groups.
    pub topic: Option<String>,
    /// The amount, in the unit of the limit. A queued message counts for each of its sessions.
    pub used: u64,
}

impl fmt::Display for LimitUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.username, &self.client_id) {
            (Some(username), _) => write!(f, "user {username:?}"),
            (None, Some(_)) => f.write_str("anonymous clients"),
            (None, None) => f.write_str("a user"),
        }?;
        let examples = [("client", &self.client_id), ("topic", &self.topic)].into_iter();
        let examples =
            examples.filter_map(|(kind, name)| Some(format!("{kind} {:?}", name.as_ref()?)));
        write!(f, " with {} ({})", self.used, Vec::from_iter(examples).join(", "))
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
