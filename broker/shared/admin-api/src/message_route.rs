//! Dry run of a publish: how a message would be authorised, validated and routed.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::IntegrationKind;

/// A hypothetical message to route. Nothing is published.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WayRequest {
    /// The publisher's username; `null` for an anonymous client.
    #[serde(default)]
    pub username: Option<String>,
    /// The publisher's Client Identifier.
    pub client_id: String,
    /// The publisher's listener. Defaults to the one that it is connected to, or else the first.
    #[serde(default)]
    pub listener: Option<String>,
    /// The Topic Name, as the client would send it.
    pub topic: String,
    /// 0, 1 or 2.
    #[serde(default)]
    pub qos: u8,
    /// The RETAIN flag.
    #[serde(default)]
    pub retain: bool,
    /// The payload, in Base64. If omitted, no SQL runs and size checks assume one byte.
    #[serde(default)]
    pub payload_base64: Option<String>,
    /// Lists only receivers whose Client Identifier or group contains this text.
    #[serde(default)]
    pub search: Option<String>,
    /// Maximum number of sessions in `receivers`: 1 to 1,000, default 100.
    #[serde(default)]
    pub limit: Option<usize>,
}

/// The route that a message would take.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MessageWay {
    /// The listener whose limits were applied.
    pub listener: Option<String>,
    /// The topic after applying the mount point, rewrites and `$delayed`, if it differs.
    pub rewritten_topic: Option<String>,
    /// Whether the client is authorised to publish to the topic.
    pub right: WayRight,
    /// A description of the schema validation result; `null` if the topic has no schema.
    #[serde(default)]
    pub schemas: Option<String>,
    /// The extensions whose `publish` hook receives the message, in execution order.
    #[serde(default)]
    pub extensions: Vec<WayExtension>,
    /// The extensions whose `deliver` hook would run for each receiver. They are not called.
    #[serde(default)]
    pub deliver_hooks: Vec<String>,
    /// Why the message would be neither delivered nor stored.
    pub drop_reason: Option<String>,
    /// The publish delay. The routing results assume that the delay has just elapsed.
    pub delay_seconds: Option<u32>,
    /// The effect on the topic's retained message.
    pub retained: Option<WayRetained>,
    /// The rules, bridges and streams whose filters match.
    pub integrations: Vec<WayIntegration>,
    /// Shared groups, then sessions. Sessions that would not receive the message come first.
    pub receivers: Vec<WayReceiver>,
    /// Whether `receivers` is truncated.
    pub more: bool,
    /// Receiver counts by outcome, ignoring `search`. A group counts once.
    pub counts: WayCounts,
}

/// The authorisation result for the publish.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WayRight {
    /// Whether the publish is allowed.
    pub allowed: bool,
    /// The reason for the decision.
    pub why: String,
}

/// The result of an extension's `publish` hook.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WayExtension {
    /// Its name.
    pub name: String,
    /// Whether the hook accepts the message.
    pub passes: bool,
    /// A description of the result.
    pub why: String,
}

/// The effect of a message with the RETAIN flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WayRetained {
    /// It becomes the topic's retained message.
    Stored,
    /// The payload is empty, so the topic's retained message is deleted.
    Removed,
    /// The retained message limit has been reached.
    Refused,
}

/// A rule, a bridge or a stream whose filter matches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WayIntegration {
    /// Rule, bridge or stream.
    pub kind: IntegrationKind,
    /// Its name.
    pub name: String,
    /// How the message would be handled.
    pub outcome: WayIntegrationOutcome,
    /// A description of the outcome.
    pub why: String,
}

/// How a rule, bridge or stream would handle a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WayIntegrationOutcome {
    /// The message is queued. No SQL was evaluated.
    Queued,
    /// The rule's SQL returns rows, so its actions run.
    Matched,
    /// The rule's SQL returns no rows.
    NotMatched,
    /// The rule's SQL fails, so the message becomes a dead letter.
    Failed,
    /// The queue is full.
    Dropped,
    /// The stream stores the message.
    Stored,
    /// The stream is full, so the publish is rejected.
    Refused,
}

/// A session, or a shared group, whose filter matches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WayReceiver {
    /// The Client Identifier; `null` for a group in which several members could be chosen.
    pub client_id: Option<String>,
    /// The broker that hosts the connection or the in-memory session.
    pub broker: Option<String>,
    /// The matching filter with the highest QoS. For a group, the full `$share/NAME/FILTER`.
    pub filter: String,
    /// The share name, for a group.
    pub group: Option<String>,
    /// The number of eligible group members; 1 for a session.
    pub candidates: u64,
    /// Whether the client is connected.
    pub connected: bool,
    /// Whether the session is stored in the replicated state.
    pub durable: bool,
    /// The QoS of the delivery.
    pub qos: u8,
    /// The delivery outcome.
    pub outcome: WayOutcome,
    /// The reason for the outcome.
    pub why: String,
}

/// The delivery outcome for one receiver, ordered from worst to best.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum WayOutcome {
    /// The client is not authorised to receive the message.
    Denied,
    /// The message is dropped.
    Dropped,
    /// The message is queued in the session.
    Queued,
    /// The message is sent immediately.
    Delivered,
}

/// Receiver counts by outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WayCounts {
    /// Receivers that are sent the message immediately.
    pub delivered: u64,
    /// Receivers for which the message is queued.
    pub queued: u64,
    /// Receivers for which the message is dropped.
    pub dropped: u64,
    /// Receivers that are not authorised.
    pub denied: u64,
}
