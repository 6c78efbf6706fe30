//! Types for inspecting retained and delayed messages, and for publishing through the admin API.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Payload;

/// A page of a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "{T}Listing")]
pub struct Listing<T> {
    /// The entries, in order. Use the last one for `after` in the next request.
    pub items: Vec<T>,
    /// Whether further entries follow.
    pub more: bool,
}

/// Selects retained messages. They are ordered by topic.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RetainedQuery {
    /// A Topic Filter that the topic matches.
    pub filter: Option<String>,
    /// A substring of the topic.
    pub search: Option<String>,
    /// The last topic of the previous page.
    pub after: Option<String>,
    /// Maximum number of entries: 1 to 1,000, default 100.
    pub limit: Option<usize>,
}

/// Identifies a retained message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RetainedRequest {
    /// The Topic Name.
    pub topic: String,
}

/// A message without its content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MessageSummary {
    /// The Topic Name.
    pub topic: String,
    /// The QoS that it was published with.
    pub qos: u8,
    /// The RETAIN flag.
    pub retain: bool,
    /// The length of the payload.
    pub payload_bytes: u64,
    /// When it expires, Unix seconds.
    pub expires_at: Option<i64>,
}

/// A message with its payload and its properties.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MessageContent {
    /// The fields that also appear in listings.
    #[serde(flatten)]
    pub summary: MessageSummary,
    /// The payload, up to 1 MiB.
    pub payload: Payload,
    /// The Content Type.
    pub content_type: Option<String>,
    /// The Response Topic.
    pub response_topic: Option<String>,
    /// The Correlation Data.
    pub correlation_data: Option<Payload>,
    /// The first 1,000 User Properties.
    pub user_properties: Vec<MessageProperty>,
}

/// A User Property.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MessageProperty {
    /// Its name. A name may repeat.
    pub name: String,
    /// Its value.
    pub value: String,
}

/// The result of a deletion.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EntryDeleted {
    /// False if it did not exist.
    pub deleted: bool,
}

/// Selects delayed messages, sorted by due time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DelayedQuery {
    /// A Topic Filter that matches the target topic.
    pub filter: Option<String>,
    /// A substring of the topic or the publisher's client ID.
    pub search: Option<String>,
    /// The last `id` of the previous page.
    pub after: Option<DelayedId>,
    /// Maximum number of entries: 1 to 1,000, default 100.
    pub limit: Option<usize>,
}

/// The unique ID of a delayed message. Pass it unchanged from a listing.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DelayedId {
    /// When the message is due, in Unix milliseconds.
    pub due_at_ms: u64,
    /// The sequence number within the worker or the replicated state.
    pub number: u64,
    /// The broker that stores it in memory; `null` if it is in the replicated state.
    pub broker: Option<String>,
    /// The worker of that broker; otherwise 0.
    pub worker: usize,
}

/// Identifies a delayed message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DelayedRequest {
    /// The ID from a listing.
    pub id: DelayedId,
}

/// A delayed message in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DelayedSummary {
    /// The ID, which includes the due time.
    pub id: DelayedId,
    /// The message, with its target topic.
    #[serde(flatten)]
    pub message: MessageSummary,
    /// The publisher's Client Identifier.
    pub client_id: String,
    /// The publisher's username.
    pub username: Option<String>,
}

/// A message to publish. ACLs and topic rewrites do not apply.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PublishRequest {
    /// The Topic Name.
    pub topic: String,
    /// The payload, in Base64.
    #[serde(default)]
    pub payload_base64: String,
    /// 0, 1 or 2.
    #[serde(default)]
    pub qos: u8,
    /// Whether to retain the message. An empty payload deletes the topic's retained message.
    #[serde(default)]
    pub retain: bool,
    /// The User Properties.
    #[serde(default)]
    pub user_properties: Vec<MessageProperty>,
    /// The Content Type.
    #[serde(default)]
    pub content_type: Option<String>,
    /// The Response Topic.
    #[serde(default)]
    pub response_topic: Option<String>,
    /// The Message Expiry Interval.
    #[serde(default)]
    pub expiry_seconds: Option<u32>,
}

/// The response to a publish request, sent once the message is committed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PublishAnswer {
    /// Describes the destinations that were full. All others received the message.
    pub warning: Option<String>,
}
