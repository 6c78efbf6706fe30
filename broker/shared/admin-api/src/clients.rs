//! Clients and their sessions. Client IDs are arbitrary text, so they are sent in request bodies,
//! never in paths.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::CertificateSummary;

/// One session in a list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClientSummary {
    /// The Client Identifier.
    pub client_id: String,
    /// The user; `null` for an anonymous client.
    pub username: Option<String>,
    /// The user's identity provider; unset for built-in users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The broker that hosts the connection or the in-memory session.
    pub broker: Option<String>,
    /// Whether the client is connected.
    pub connected: bool,
    /// The client's remote address.
    pub address: Option<String>,
    /// Whether the session is stored in the replicated state.
    pub durable: bool,
    /// The number of Subscriptions.
    pub subscriptions: u64,
    /// Messages that are queued or unacknowledged.
    pub queued_messages: u64,
    /// The stored size of those messages.
    pub queued_bytes: u64,
    /// The total of the client's dropped messages.
    pub dropped_messages: u64,
    /// Arrival time of the oldest queued message, in Unix seconds. Its age is the client's delay.
    pub waiting_since: Option<i64>,
    /// When the current connection was established, in Unix seconds.
    pub connected_at: Option<i64>,
    /// When the session expires unless the client reconnects, in Unix seconds.
    pub expires_at: Option<i64>,
}

/// Identifies a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClientRequest {
    /// The Client Identifier.
    pub client_id: String,
}

/// The details of a session, without payloads.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClientDetail {
    /// The fields that also appear in listings.
    #[serde(flatten)]
    pub summary: ClientSummary,
    /// The Session Expiry Interval; 4294967295 means never.
    pub session_expiry_seconds: u32,
    /// The topic of the Will Message.
    pub will_topic: Option<String>,
    /// The connection, if the client is connected to the responding broker.
    pub connection: Option<ConnectionDetail>,
    /// The subscriptions: at most 1,000, with at most 1 MiB of topic filters.
    pub filters: Vec<SubscriptionDetail>,
    /// The oldest queued messages, at most 20.
    pub queue: Vec<QueuedMessage>,
    /// The dropped messages, by reason.
    #[serde(default)]
    pub drops: ClientDrops,
    /// The user's groups. An anonymous client is in the anonymous group, if there is one.
    #[serde(default)]
    pub groups: Vec<String>,
}

/// The result of a cluster-wide client lookup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FoundClient {
    /// The session; `null` if no responding broker has it.
    pub client: Option<ClientDetail>,
}

/// Counts of dropped messages to or from a client. They are not persisted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClientDrops {
    /// The session's queue was full.
    pub queue_full: u64,
    /// The client was too slow to receive QoS 0 messages.
    pub slow_consumer: u64,
    /// The messages expired in the queue.
    pub expired: u64,
    /// The messages exceeded the client's Maximum Packet Size.
    pub too_large: u64,
    /// The client was not authorised to publish the messages.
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

/// Traffic counters for the lifetime of a connection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClientCounters {
    /// PUBLISH packets from the client, including rejected ones.
    pub messages_in: u64,
    /// PUBLISH packets to the client, including retransmissions.
    pub messages_out: u64,
    /// Bytes of all MQTT packets from the client.
    pub bytes_in: u64,
    /// Bytes of all MQTT packets to the client.
    pub bytes_out: u64,
}

impl ClientDetail {
    /// Maximum subscriptions per response.
    pub const FILTERS_MAX: usize = 1_000;
    /// Maximum bytes of topic filters per response.
    pub const FILTER_BYTES_MAX: usize = 1 << 20;
    /// Maximum queued messages per response.
    pub const QUEUE_MAX: usize = 20;
}

/// A client's Network Connection.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConnectionDetail {
    /// The MQTT version: `3.1`, `3.1.1` or `5.0`.
    pub protocol: String,
    /// The listener's name.
    pub listener: Option<String>,
    /// The authentication method: `password`, `scram`, `certificate` or `none`.
    pub authentication: String,
    /// The Keep Alive; 0 for none.
    pub keep_alive_seconds: u32,
    /// Seconds since the client's last packet.
    pub idle_seconds: u64,
    /// Messages sent but not yet acknowledged.
    pub in_flight: u64,
    /// The maximum number of in-flight messages.
    pub in_flight_max: u16,
    /// Bytes not yet written to the socket.
    pub unsent_bytes: u64,
    /// Messages and bytes in both directions.
    #[serde(default)]
    pub counters: ClientCounters,
    /// The certificate that the client presented.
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
    /// The No Local option.
    pub no_local: bool,
    /// The Retain As Published option.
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

/// Disconnects a client with 0x98 (Administrative action). A persistent session is kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DisconnectRequest {
    /// The Client Identifier.
    pub client_id: String,
    /// Whether the Will Message is discarded instead of published.
    #[serde(default)]
    pub drop_will: bool,
}

/// The result of disconnecting a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Disconnected {
    /// Whether the client was connected to a queried broker.
    pub disconnected: bool,
}

/// The result of deleting a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SessionDeleted {
    /// Whether the session existed on a responding broker.
    pub deleted: bool,
}
