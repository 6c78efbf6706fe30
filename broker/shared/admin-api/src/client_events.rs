//! Client connection history, flapping clients and bans.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Body of `POST /v1/clients/events`. An event must meet all conditions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ClientEventQuery {
    /// Only events for this client ID.
    pub client_id: Option<String>,
    /// Only events for this username.
    pub username: Option<String>,
    /// A substring of the client ID, username, address or reason. Failed handshakes have no client
    /// ID or username, so search for them by address.
    pub search: String,
    /// Only rejected connections.
    pub only_refused: bool,
    /// The `next` value of the previous page.
    pub before: Option<String>,
    /// Maximum number of events: 1 to 1,000, default 100.
    pub limit: Option<usize>,
}

/// A page of events, the newest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClientEventPage {
    /// The events.
    pub events: Vec<ClientEvent>,
    /// Whether older events follow.
    pub more: bool,
    /// The `before` of the next page; `null` on the last one.
    pub next: Option<String>,
    /// The time from which all brokers have a complete history, in Unix milliseconds. Older events
    /// may have been evicted, or lost in a restart.
    pub remembered_since_ms: u64,
}

/// The type of a connection event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ClientEventKind {
    /// The connection was accepted.
    Connected,
    /// The handshake failed, or CONNECT was rejected.
    Refused,
    /// The connection was closed.
    Disconnected,
    /// Another connection with the same client ID took over.
    TakenOver,
}

/// A connection event. Repeated events are merged into one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClientEvent {
    /// When it last happened, Unix milliseconds.
    pub at_ms: u64,
    /// The number of merged occurrences, at least 1.
    pub count: u32,
    /// The time of the first occurrence, in Unix milliseconds.
    pub first_at_ms: u64,
    /// The broker that recorded the event.
    pub broker: String,
    /// The event type.
    pub kind: ClientEventKind,
    /// The client ID, truncated to 256 bytes; `null` before CONNECT.
    pub client_id: Option<String>,
    /// The username, truncated to 256 bytes. For a rejected client, the name that it presented.
    pub username: Option<String>,
    /// The client's address and port; `null` for a Unix socket.
    pub address: Option<String>,
    /// The cause, such as `wrong password`. Empty for `connected`.
    pub reason: String,
    /// The connection that took over, if it is still in a broker's history.
    pub taken_over_by: Option<Successor>,
}

/// The connection that took over a client ID.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Successor {
    /// Its broker.
    pub broker: String,
    /// Its address and port; `null` for a Unix socket.
    pub address: Option<String>,
}

/// Response to `GET /v1/clients/flapping`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FlappingList {
    /// The clients, with the most connection attempts first.
    pub clients: Vec<FlappingClient>,
    /// Whether the list is truncated.
    pub more: bool,
}

/// A client that reconnects repeatedly.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FlappingClient {
    /// The client ID, truncated to 256 bytes.
    pub client_id: String,
    /// The username in its latest event.
    pub username: Option<String>,
    /// Accepted connections within the window, across all brokers.
    pub connects: u32,
    /// Rejected connections within the window.
    pub refusals: u32,
    /// The length of the window, which ends now.
    pub window_seconds: u32,
    /// Up to 8 source addresses, without ports. Several suggest that devices share the client ID.
    pub addresses: Vec<String>,
    /// Why its latest connection was closed or rejected.
    pub last_reason: String,
    /// The time of its latest event, Unix milliseconds.
    pub last_at_ms: u64,
}

/// The attribute that a ban matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BanKind {
    /// A client ID.
    ClientId,
    /// A username, from any identity provider.
    Username,
    /// One IP address, or a network such as `192.0.2.0/24`.
    Address,
}

/// Body of `POST /v1/bans`. It replaces a ban of the same kind and value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BanRequest {
    /// The attribute that `value` matches.
    pub kind: BanKind,
    /// The client ID, username, address or network.
    pub value: String,
    /// When the ban expires, in Unix seconds.
    pub until: i64,
    /// A note for other operators, of at most 256 bytes. Clients never see it.
    #[serde(default)]
    pub reason: String,
}

/// Body of `POST /v1/bans/remove`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UnbanRequest {
    /// The attribute that `value` matches.
    pub kind: BanKind,
    /// The client ID, username, address or network.
    pub value: String,
}

/// The result of adding or removing a ban.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BanChanged {
    /// Whether every broker has confirmed the change, and has closed the banned connections.
    pub enforced: bool,
}

/// Response to `GET /v1/bans`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BanList {
    /// All active bans, newest first; at most 1,000.
    pub bans: Vec<BanSummary>,
}

/// An active ban.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BanSummary {
    /// The attribute that `value` matches.
    pub kind: BanKind,
    /// The client ID, username, address or network.
    pub value: String,
    /// When the ban expires, in Unix seconds.
    pub until: i64,
    /// The note supplied with the ban.
    pub reason: String,
    /// When the ban was created, in Unix seconds.
    pub created_at: i64,
}
