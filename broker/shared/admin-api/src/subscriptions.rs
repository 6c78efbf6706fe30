//! Subscriptions and shared groups of the whole cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::SubscriptionDetail;

/// Selects Subscriptions. They are ordered by Client Identifier and filter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SubscriptionQuery {
    /// Text that the filter, the Client Identifier or the user name contains.
    pub search: Option<String>,
    /// A Topic Name that the filter matches.
    pub topic: Option<String>,
    /// The last entry of the previous page.
    pub after: Option<SubscriptionKey>,
    /// Most entries, 1 to 1,000. The default is 100.
    pub limit: Option<usize>,
}

/// Names a Subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SubscriptionKey {
    /// The Client Identifier.
    pub client_id: String,
    /// The Topic Filter as the list has it: with share name and mount point, and after rewrites.
    pub filter: String,
}

/// The session that holds a Subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SubscriberSummary {
    /// The Client Identifier.
    pub client_id: String,
    /// The user; `None` for an anonymous client.
    pub username: Option<String>,
    /// The broker that has the connection, or the session in its memory.
    pub broker: Option<String>,
    /// Whether the client is connected.
    pub connected: bool,
    /// Whether the replicated state keeps the session.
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

/// Selects shared groups. They are ordered by their whole filter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SharedGroupQuery {
    /// Text that the whole filter contains.
    pub search: Option<String>,
    /// The last `filter` of the previous page.
    pub after: Option<String>,
    /// Most entries, 1 to 1,000. The default is 100.
    pub limit: Option<usize>,
}

/// The sessions that share a Subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SharedGroup {
    /// The whole filter: `$share/NAME/FILTER`.
    pub filter: String,
    /// The share name.
    pub name: String,
    /// The number of members.
    pub member_count: u64,
    /// The number of members whose clients are connected.
    pub connected_count: u64,
    /// The group's messages that wait for a member, or for its acknowledgement.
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
    /// Its part of the group's backlog.
    pub backlog: u64,
}
