//! Cluster-wide listings of subscriptions and shared subscription groups.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::SubscriptionDetail;

/// Selects Subscriptions. They are ordered by Client Identifier and filter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SubscriptionQuery {
    /// A substring of the filter, client ID or username.
    pub search: Option<String>,
    /// A Topic Name that the filter matches.
    pub topic: Option<String>,
    /// The last entry of the previous page.
    pub after: Option<SubscriptionKey>,
    /// Maximum number of entries: 1 to 1,000, default 100.
    pub limit: Option<usize>,
}

/// Identifies a subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SubscriptionKey {
    /// The Client Identifier.
    pub client_id: String,
    /// The topic filter as listed: after rewrites, and including share name and mount point.
    pub filter: String,
}

/// The session that owns a subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SubscriberSummary {
    /// The Client Identifier.
    pub client_id: String,
    /// The user; `null` for an anonymous client.
    pub username: Option<String>,
    /// The broker that hosts the connection or the in-memory session.
    pub broker: Option<String>,
    /// Whether the client is connected.
    pub connected: bool,
    /// Whether the session is stored in the replicated state.
    pub durable: bool,
}

/// A Subscription in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SubscriptionSummary {
    /// Its session.
    #[serde(flatten)]
    pub subscriber: SubscriberSummary,
    /// Its filter and options.
    #[serde(flatten)]
    pub subscription: SubscriptionDetail,
}

/// Selects shared subscription groups, sorted by full filter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SharedGroupQuery {
    /// A substring of the full filter.
    pub search: Option<String>,
    /// The last `filter` of the previous page.
    pub after: Option<String>,
    /// Maximum number of entries: 1 to 1,000, default 100.
    pub limit: Option<usize>,
}

/// The sessions that share a Subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SharedGroup {
    /// The full filter: `$share/NAME/FILTER`.
    pub filter: String,
    /// The share name.
    pub name: String,
    /// The number of members.
    pub member_count: u64,
    /// The number of members whose clients are connected.
    pub connected_count: u64,
    /// The group's queued and unacknowledged messages.
    pub backlog: u64,
    /// Up to 100 members, the largest backlog first.
    pub members: Vec<SharedGroupMember>,
}

/// A member of a shared group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SharedGroupMember {
    /// Its session.
    #[serde(flatten)]
    pub subscriber: SubscriberSummary,
    /// The Maximum QoS.
    pub qos: u8,
    /// This member's share of the group's backlog.
    pub backlog: u64,
}
