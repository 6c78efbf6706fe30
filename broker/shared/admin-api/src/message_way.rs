//! What would become of a message, if a client published it now.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::IntegrationKind;

/// A message that is not sent. Asking changes nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WayRequest {
    /// The publisher's user; `None` for an anonymous client.
    #[serde(default)]
    pub username: Option<String>,
    /// The publisher's Client Identifier.
    pub client_id: String,
    /// The publisher's listener. The default is the one that it is connected to, or else the first.
    #[serde(default)]
    pub listener: Option<String>,
    /// The Topic Name, as the client would send it.
    pub topic: String,
    /// 0, 1 or 2.
    #[serde(default)]
    pub qos: u8,
    /// The flag RETAIN.
    #[serde(default)]
    pub retain: bool,
    /// The payload, in Base64. Without it no SQL runs, and sizes are those of a payload of one byte.
    #[serde(default)]
    pub payload_base64: Option<String>,
    /// Lists only receivers whose Client Identifier or group contains this text.
    #[serde(default)]
    pub search: Option<String>,
    /// Most sessions among the receivers, 1 to 1,000. The default is 100.
    #[serde(default)]
    pub limit: Option<usize>,
}

/// The way of a message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MessageWay {
    /// The listener whose limits were applied.
    pub listener: Option<String>,
    /// The topic after the mount point, rewrites and `$delayed`, if it is another one.
    pub rewritten_topic: Option<String>,
    /// Whether the client may publish there.
    pub right: WayRight,
    /// What the topic's schemas make of the message, in words; `null` if it has none.
    #[serde(default)]
    pub schemas: Option<String>,
    /// The extensions whose hook `publish` sees the message, in their order.
    #[serde(default)]
    pub extensions: Vec<WayExtension>,
    /// The extensions whose hook `deliver` has the last word for each receiver. They are not asked.
    #[serde(default)]
    pub deliver_hooks: Vec<String>,
    /// Why nobody gets or keeps the message, in words.
    pub drop_reason: Option<String>,
    /// How long the message is held. Everything below is as if it were due now.
    pub delay_seconds: Option<u32>,
    /// What happens to the topic's retained message.
    pub retained: Option<WayRetained>,
    /// The rules, bridges and streams whose filters match.
    pub integrations: Vec<WayIntegration>,
    /// Shared groups, then sessions. Sessions that don't get the message come first.
    pub receivers: Vec<WayReceiver>,
    /// Whether receivers are left out.
    pub more: bool,
    /// All receivers by outcome, whatever the search. A group counts once.
    pub counts: WayCounts,
}

/// The right to publish.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WayRight {
    /// The decision.
    pub allowed: bool,
    /// What decided, in words.
    pub why: String,
}

/// An extension that sees the message as it enters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WayExtension {
    /// Its name.
    pub name: String,
    /// Whether the message goes on.
    pub passes: bool,
    /// What it does, in words.
    pub why: String,
}

/// What a message with RETAIN does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WayRetained {
    /// It becomes the topic's retained message.
    Stored,
    /// Its payload is empty, so the topic has no retained message afterwards.
    Removed,
    /// The retained messages are at their limit.
    Refused,
}

/// A rule, a bridge or a stream whose filter matches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WayIntegration {
    /// Rule, bridge or stream.
    pub kind: IntegrationKind,
    /// Its name.
    pub name: String,
    /// What it does with the message.
    pub outcome: WayIntegrationOutcome,
    /// The same in words.
    pub why: String,
}

/// What a rule, a bridge or a stream does with a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WayIntegrationOutcome {
    /// Its queue takes the message. No SQL has run.
    Queued,
    /// The rule's SQL gives rows, so its actions run.
    Matched,
    /// The rule's SQL gives no row.
    NotMatched,
    /// The rule's SQL fails, so the message becomes a dead letter.
    Failed,
    /// Its queue is full.
    Dropped,
    /// The stream keeps the message.
    Stored,
    /// The stream is full, so the publisher is refused.
    Refused,
}

/// A session, or a shared group, whose filter matches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WayReceiver {
    /// The Client Identifier; `None` for a group in which several members could be chosen.
    pub client_id: Option<String>,
    /// The broker that has the connection, or the session in its memory.
    pub broker: Option<String>,
    /// The matching filter with the highest QoS. A group's is whole: `$share/NAME/FILTER`.
    pub filter: String,
    /// The share name, for a group.
    pub group: Option<String>,
    /// The number of members of which one is chosen; 1 for a session.
    pub candidates: u64,
    /// Whether the client is connected.
    pub connected: bool,
    /// Whether the replicated state keeps the session.
    pub durable: bool,
    /// The QoS of the delivery.
    pub qos: u8,
    /// What becomes of the message.
    pub outcome: WayOutcome,
    /// The reason, in words.
    pub why: String,
}

/// What becomes of a message at one receiver, the worst first.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum WayOutcome {
    /// The client lacks the right to receive it.
    Denied,
    /// The client never gets it.
    Dropped,
    /// It waits in the session.
    Queued,
    /// It is sent at once.
    Delivered,
}

/// Receivers by outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WayCounts {
    /// It is sent to so many at once.
    pub delivered: u64,
    /// It waits for so many.
    pub queued: u64,
    /// So many never get it.
    pub dropped: u64,
    /// So many lack the right.
    pub denied: u64,
}
