//! Live views of packets and messages: the trace of a client or a topic, and the watch of a filter.
//!
//! A view is polled. The caller makes up an `id`, and sends the same request with the last answer's
//! `cursor` about twice a second, to any broker. A view shows what happens after its first poll.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Payload;

/// Starts a trace, or reads on in it. It names either a client or a Topic Filter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TraceRequest {
    /// The caller's name for this view: 1 to 64 letters, digits, `-` or `_`.
    pub id: String,
    /// Shows every packet of this client. It need not be connected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// Shows the publishes, deliveries and drops of the topics that this filter matches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// Adds payloads. It needs the role operator, and is audited.
    #[serde(default)]
    pub payloads: bool,
    /// The last answer's cursor; `None` in the first poll.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// What a trace has seen since the cursor.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TracePage {
    /// The oldest first.
    pub events: Vec<TraceEvent>,
    /// For the next poll.
    pub cursor: String,
    /// Events since the last poll that are not shown, because they came too fast.
    pub dropped: u64,
    /// When the view reaches its time limit.
    pub ends_at: u64,
    /// Whether it has reached it, and has nothing more to show. Another `id` starts a new view.
    pub ended: bool,
}

/// One packet, or one thing that happened to a message or a connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TraceEvent {
    /// When, by its broker's clock.
    pub at_ms: u64,
    /// The broker's name.
    pub broker: String,
    /// The client that sent it, or that it was for. `None` for a message of a rule, a bridge or the
    /// broker. A long name ends in `…`, like any long text here.
    pub client_id: Option<String>,
    /// That client's user.
    pub username: Option<String>,
    /// Seen from the broker.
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
    /// What became of it.
    pub verdict: TraceVerdict,
    /// The reason, or the packet's other fields, in words. It may be empty.
    pub why: String,
    /// The role whose rule decided.
    pub role: Option<String>,
    /// Where that role comes from, such as a resource or a file.
    pub origin: Option<String>,
    /// Only if it was asked for, and never of a `$CONTROL` topic.
    pub payload: Option<Payload>,
}

/// The way of a packet.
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
    /// No packet: the connection ends.
    Close,
}

/// What became of a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TraceVerdict {
    /// The client has the right.
    Allowed,
    /// The client lacks the right, or has broken a rule or a limit.
    Refused,
    /// The message waits in a session's queue.
    Queued,
    /// The message is lost, for this receiver or for all.
    Dropped,
    /// There was nothing to decide.
    None,
}

impl std::fmt::Display for TracePacket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(&format!("{self:?}").to_uppercase())
    }
}

/// Starts to watch the messages of a filter, or reads on. No client sees it as a Subscription.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WatchRequest {
    /// The caller's name for this view: 1 to 64 letters, digits, `-` or `_`.
    pub id: String,
    /// The Topic Filter.
    pub filter: String,
    /// The last answer's cursor; `None` in the first poll.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The messages that were accepted since the cursor.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WatchPage {
    /// The oldest first.
    pub messages: Vec<WatchedMessage>,
    /// For the next poll.
    pub cursor: String,
    /// Messages since the last poll that are not shown, because they came too fast.
    pub dropped: u64,
    /// When the view reaches its time limit.
    pub ends_at: u64,
    /// Whether it has reached it, and has nothing more to show. Another `id` starts a new view.
    pub ended: bool,
}

/// A message, as it entered the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WatchedMessage {
    /// When, by its broker's clock.
    pub at_ms: u64,
    /// The broker that took it.
    pub broker: String,
    /// The Topic Name. A long one ends in `…`.
    pub topic: String,
    /// Its publisher; `None` for a message of a rule, a bridge or the broker.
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

/// The properties of a message. Long texts end in `…`.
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
