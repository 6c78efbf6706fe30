//! Clients and their sessions. Client Identifiers are any text, so they travel in bodies and never
//! in paths.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::CertificateSummary;

/// One session in a list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClientSummary {
    /// The Client Identifier.
    pub client_id: String,
    /// The user; `None` for an anonymous client.
    pub username: Option<String>,
    /// The user's source of identity; `None` for the cluster's own users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The broker that has the connection, or the session in its memory.
    pub broker: Option<String>,
    /// Whether the client is connected.
    pub connected: bool,
    /// The address that the client connects from.
    pub address: Option<String>,
    /// Whether the replicated state keeps the session.
    pub durable: bool,
    /// The number of Subscriptions.
    pub subscriptions: u64,
    /// Messages that wait for the client, or for its acknowledgement.
    pub queued_messages: u64,
    /// The bytes that are kept of these messages.
    pub queued_bytes: u64,
    /// The sum of the client's [`ClientDrops`].
    pub dropped_messages: u64,
    /// When the oldest of the queued messages arrived, Unix seconds. Its age is the client's delay.
    pub waiting_since: Option<i64>,
    /// When the present connection began, Unix seconds.
    pub connected_at: Option<i64>,
    /// When the session ends unless its client returns, Unix seconds.
    pub expires_at: Option<i64>,
}

/// Asks for one client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClientRequest {
    /// The Client Identifier.
    pub client_id: String,
}

/// One session in full. It holds no payload.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClientDetail {
    /// The facts that a list has too.
    #[serde(flatten)]
    pub summary: ClientSummary,
    /// The Session Expiry Interval; `u32::MAX` for never.
    pub session_expiry_seconds: u32,
    /// The topic of the Will Message.
    pub will_topic: Option<String>,
    /// The connection, if the broker that answers has it.
    pub connection: Option<ConnectionDetail>,
    /// The Subscriptions, up to [`Self::FILTERS_MAX`] and [`Self::FILTER_BYTES_MAX`].
    pub filters: Vec<SubscriptionDetail>,
    /// The oldest queued messages, up to [`Self::QUEUE_MAX`].
    pub queue: Vec<QueuedMessage>,
    /// The dropped messages, by reason.
    #[serde(default)]
    pub drops: ClientDrops,
    /// The groups of the user. A client without a user has the group for such clients, if any.
    #[serde(default)]
    pub groups: Vec<String>,
}

/// The answer of all brokers to a [`ClientRequest`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FoundClient {
    /// The session; `None` if no broker that answered knows it.
    pub client: Option<ClientDetail>,
}

/// Messages for a client, or from it, that were dropped. The counts are kept in memory only.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClientDrops {
    /// The session's queue was full.
    pub queue_full: u64,
    /// They had QoS 0, and the client did not keep up.
    pub slow_consumer: u64,
    /// They expired while they waited.
    pub expired: u64,
    /// They were larger than the client's Maximum Packet Size.
    pub too_large: u64,
    /// The client published them without the right.
    pub publish_denied: u64,
}

impl ClientDrops {
    /// No message was dropped.
    pub const NONE: Self =
        Self { queue_full: 0, slow_consumer: 0, expired: 0, too_large: 0, publish_denied: 0 };

    /// The sum of all reasons.
    #[must_use]
    pub const fn total(&self) -> u64 {
        self.queue_full + self.slow_consumer + self.expired + self.too_large + self.publish_denied
    }
}

/// The traffic of a connection since it began.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClientCounters {
    /// PUBLISH packets from the client, refused ones included.
    pub messages_in: u64,
    /// PUBLISH packets to the client, repeated ones included.
    pub messages_out: u64,
    /// Bytes of all MQTT packets from the client.
    pub bytes_in: u64,
    /// Bytes of all MQTT packets to the client.
    pub bytes_out: u64,
}

impl ClientDetail {
    /// Most Subscriptions in an answer.
    pub const FILTERS_MAX: usize = 1_000;
    /// Most bytes of Topic Filters in an answer.
    pub const FILTER_BYTES_MAX: usize = 1 << 20;
    /// Most queued messages in an answer.
    pub const QUEUE_MAX: usize = 20;
}

/// A client's Network Connection.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConnectionDetail {
    /// The version of MQTT: `3.1`, `3.1.1` or `5.0`.
    pub protocol: String,
    /// The listener's name.
    pub listener: Option<String>,
    /// The client's proof: `password`, `scram`, `certificate` or `none`.
    pub authentication: String,
    /// The Keep Alive; 0 for none.
    pub keep_alive_seconds: u32,
    /// Seconds since the client's last packet.
    pub idle_seconds: u64,
    /// Messages that were sent and are not acknowledged.
    pub in_flight: u64,
    /// The most messages that may be in flight.
    pub in_flight_max: u16,
    /// Bytes that wait for the socket.
    pub unsent_bytes: u64,
    /// Messages and bytes in both directions.
    #[serde(default)]
    pub counters: ClientCounters,
    /// The certificate that the client has shown.
    #[serde(default)]
    pub certificate: Option<CertificateSummary>,
}

/// A Subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SubscriptionDetail {
    /// The Topic Filter.
    pub filter: String,
    /// The Maximum QoS.
    pub qos: u8,
    /// The option No Local.
    pub no_local: bool,
    /// The option Retain As Published.
    pub retain_as_published: bool,
}

/// A queued message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QueuedMessage {
    /// The Topic Name.
    pub topic: String,
    /// The QoS of the delivery.
    pub qos: u8,
    /// The length of the payload.
    pub payload_bytes: u64,
    /// When the message expires, Unix seconds.
    pub expires_at: Option<i64>,
}

/// Ends a client's connection with 0x98 (Administrative action). A session with an expiry stays.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DisconnectRequest {
    /// The Client Identifier.
    pub client_id: String,
    /// Whether the Will Message is discarded instead of published.
    #[serde(default)]
    pub drop_will: bool,
}

/// The answer to a [`DisconnectRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Disconnected {
    /// Whether a broker that was asked had the connection.
    pub disconnected: bool,
}

/// The answer to the deletion of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SessionDeleted {
    /// Whether a broker that answered had the session.
    pub deleted: bool,
}
