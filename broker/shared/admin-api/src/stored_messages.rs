//! Retained and delayed messages, and messages that an operator publishes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Payload;

/// A page of a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "{T}Listing")]
pub struct Listing<T> {
    /// The entries, in order. The last one gives the next request its `after`.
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
    /// Text that the topic contains.
    pub search: Option<String>,
    /// The last topic of the previous page.
    pub after: Option<String>,
    /// Most entries, 1 to 1,000. The default is 100.
    pub limit: Option<usize>,
}

/// Names a retained message.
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
    /// The flag RETAIN.
    pub retain: bool,
    /// The length of the payload.
    pub payload_bytes: u64,
    /// When it expires, Unix seconds.
    pub expires_at: Option<i64>,
}

/// A message with its payload and its properties.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MessageContent {
    /// The facts that a list has too.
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

/// The answer to a deletion.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EntryDeleted {
    /// False if it did not exist.
    pub deleted: bool,
}

/// Selects delayed messages. The one that is due first comes first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DelayedQuery {
    /// A Topic Filter that the real topic matches.
    pub filter: Option<String>,
    /// Text that the topic or the publisher's Client Identifier contains.
    pub search: Option<String>,
    /// The last `id` of the previous page.
    pub after: Option<DelayedId>,
    /// Most entries, 1 to 1,000. The default is 100.
    pub limit: Option<usize>,
}

/// Tells a delayed message from all others. Pass it on as a list gave it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DelayedId {
    /// When it is published, Unix milliseconds.
    pub due_at_ms: u64,
    /// Its number in the place that holds it.
    pub number: u64,
    /// The broker that holds it in memory; `None` if the replicated state keeps it.
    pub broker: Option<String>,
    /// The worker of that broker; otherwise 0.
    pub worker: usize,
}

/// Names a delayed message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DelayedRequest {
    /// As in the list.
    pub id: DelayedId,
}

/// A delayed message in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DelayedSummary {
    /// Names it, and says when it is due.
    pub id: DelayedId,
    /// The message, under its real topic.
    #[serde(flatten)]
    pub message: MessageSummary,
    /// The publisher's Client Identifier.
    pub client_id: String,
    /// The publisher's user.
    pub username: Option<String>,
}

/// A message to publish. No rights and no rewrites apply to it.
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
    /// Whether it becomes the topic's retained message. An empty payload removes that.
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

/// The answer to a [`PublishRequest`]: the message is committed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PublishAnswer {
    /// Says in words where the message found no room. Other receivers have it.
    pub warning: Option<String>,
}
