//! Live views: packet traces for a client or topic, and message watches for a topic filter.
//!
//! The caller chooses an `id` and polls any broker about twice per second, repeating the request
//! with the previous response's `cursor`. A view captures events from its first poll onwards.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Payload;

/// Starts or polls a trace. Specify either a client ID or a topic filter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TraceRequest {
    /// A caller-chosen ID for this view: 1 to 64 letters, digits, `-` or `_`.
    pub id: String,
    /// Shows every packet of this client. It need not be connected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// Shows the publishes, deliveries and drops of the topics that this filter matches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// Includes payloads. Requires the operator role, and is audited.
    #[serde(default)]
    pub payloads: bool,
    /// The cursor from the previous response; unset in the first poll.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The trace events since the cursor.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TracePage {
    /// The events, oldest first.
    pub events: Vec<TraceEvent>,
    /// The cursor for the next poll.
    pub cursor: String,
    /// Events omitted since the last poll because the rate was too high.
    pub dropped: u64,
    /// When the view reaches its time limit.
    pub ends_at: u64,
    /// Whether the view has expired and has no more data. Use a new `id` to start another.
    pub ended: bool,
}

/// A traced packet, or a message or connection event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TraceEvent {
    /// The time, according to the recording broker's clock.
    pub at_ms: u64,
    /// The broker's name.
    pub broker: String,
    /// The sending or receiving client; `null` for messages from a rule, a bridge or the broker.
    /// Like all long text in a trace, a long ID is truncated with `…`.
    pub client_id: Option<String>,
    /// That client's username.
    pub username: Option<String>,
    /// The direction, relative to the broker.
    pub direction: TraceDirection,
    /// The type of the packet.
    pub packet: TracePacket,
    /// The Topic Name, or one Topic Filter. A packet with several filters is several events.
    pub topic: Option<String>,
    /// The QoS of a message or a Subscription.
    pub qos: Option<u8>,
    /// The RETAIN flag of a message.
    pub retain: bool,
    /// The Packet Identifier.
    pub packet_id: Option<u16>,
    /// The size of a message's payload.
    pub bytes: Option<u64>,
    /// The outcome.
    pub verdict: TraceVerdict,
    /// A description of the reason, or of the packet's other fields. May be empty.
    pub why: String,
    /// The role whose ACL decided.
    pub role: Option<String>,
    /// Where that role is defined, such as a resource or file.
    pub origin: Option<String>,
    /// The payload, if requested. Never included for `$CONTROL` topics.
    pub payload: Option<Payload>,
}

/// The direction of a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TraceDirection {
    /// To the broker.
    In,
    /// To a client.
    Out,
}

/// The type of an MQTT packet, by its name in the specification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
#[allow(missing_docs, reason = "the names are those of MQTT 5.0 section 2.1.2")]
pub enum TracePacket {
    Connect,
    ConnAck,
    Publish,
    PubAck,
    PubRec,
    PubRel,
    PubComp,
    Subscribe,
    SubAck,
    Unsubscribe,
    UnsubAck,
    PingReq,
    PingResp,
    Disconnect,
    Auth,
    /// Not a packet: the connection closed.
    Close,
}

/// The outcome of a traced packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TraceVerdict {
    /// The client is authorised.
    Allowed,
    /// The client is not authorised, or violated a rule or limit.
    Refused,
    /// The message is queued in a session.
    Queued,
    /// The message is dropped, for this receiver or for all.
    Dropped,
    /// No decision was required.
    None,
}

impl std::fmt::Display for TracePacket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(&format!("{self:?}").to_uppercase())
    }
}

/// Starts or polls a watch on a topic filter. It is not visible to clients as a subscription.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WatchRequest {
    /// A caller-chosen ID for this view: 1 to 64 letters, digits, `-` or `_`.
    pub id: String,
    /// The Topic Filter.
    pub filter: String,
    /// The cursor from the previous response; unset in the first poll.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The messages that were accepted since the cursor.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WatchPage {
    /// The messages, oldest first.
    pub messages: Vec<WatchedMessage>,
    /// The cursor for the next poll.
    pub cursor: String,
    /// Messages omitted since the last poll because the rate was too high.
    pub dropped: u64,
    /// When the view reaches its time limit.
    pub ends_at: u64,
    /// Whether the view has expired and has no more data. Use a new `id` to start another.
    pub ended: bool,
}

/// A message, as it entered the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WatchedMessage {
    /// The time, according to the recording broker's clock.
    pub at_ms: u64,
    /// The broker that accepted the message.
    pub broker: String,
    /// The Topic Name, truncated with `…` if long.
    pub topic: String,
    /// The publisher's client ID; `null` for messages from a rule, a bridge or the broker.
    pub client_id: Option<String>,
    /// Its QoS.
    pub qos: u8,
    /// Its RETAIN flag.
    pub retain: bool,
    /// Its payload.
    pub payload: Payload,
    /// Its MQTT 5.0 properties.
    pub properties: WatchedProperties,
}

/// The properties of a message. Long values are truncated with `…`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WatchedProperties {
    /// The Content Type.
    pub content_type: Option<String>,
    /// The Response Topic.
    pub response_topic: Option<String>,
    /// The Correlation Data.
    pub correlation_data: Option<Payload>,
    /// The Message Expiry Interval.
    pub message_expiry_seconds: Option<u32>,
    /// The first User Properties, each as its name and its value.
    pub user_properties: Vec<[String; 2]>,
}
