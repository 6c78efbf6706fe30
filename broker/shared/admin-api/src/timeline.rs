//! The past of clients' connections, and the bans.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Body of `POST /v1/clients/events`. An event must meet all conditions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ClientEventQuery {
    /// Only the events of this client identifier.
    pub client_id: Option<String>,
    /// Only the events of this user name.
    pub username: Option<String>,
    /// A part of the client identifier, user name, address or reason. A failed handshake has no
    /// names, so search for its address.
    pub search: String,
    /// Only refusals.
    pub only_refused: bool,
    /// The `next` of the page before.
    pub before: Option<String>,
    /// Most events: 1 to 1,000, by default 100.
    pub limit: Option<usize>,
}

/// A page of events, the newest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClientEventPage {
    /// The events.
    pub events: Vec<ClientEvent>,
    /// Whether older ones follow.
    pub more: bool,
    /// The `before` of the next page; `None` on the last one.
    pub next: Option<String>,
    /// From when on all brokers remember, Unix milliseconds. Older events may be gone, because a
    /// broker has restarted or needed the room.
    pub remembered_since_ms: u64,
}

/// What has happened to a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ClientEventKind {
    /// The client was let in.
    Connected,
    /// Its handshake failed, or its CONNECT was refused.
    Refused,
    /// Its connection has ended.
    Disconnected,
    /// Another connection with its client identifier has replaced it.
    TakenOver,
}

/// One event, with the earlier ones like it that are folded into it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClientEvent {
    /// When it last happened, Unix milliseconds.
    pub at_ms: u64,
    /// How often it has happened: 1, or more if repeats are folded into it.
    pub count: u32,
    /// When the first of these happened, Unix milliseconds.
    pub first_at_ms: u64,
    /// The broker that has seen it.
    pub broker: String,
    /// What has happened.
    pub kind: ClientEventKind,
    /// The client identifier; `None` before CONNECT. One above 256 bytes is cut.
    pub client_id: Option<String>,
    /// The user, or the name that a refused client gave. One above 256 bytes is cut.
    pub username: Option<String>,
    /// The client's address and port; `None` for a Unix socket.
    pub address: Option<String>,
    /// The cause in words, such as `wrong password`. Empty for `connected`.
    pub reason: String,
    /// The connection that has replaced it, if a broker still remembers that one.
    pub taken_over_by: Option<Successor>,
}

/// The connection that has taken over a client identifier.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Successor {
    /// Its broker.
    pub broker: String,
    /// Its address and port; `None` for a Unix socket.
    pub address: Option<String>,
}

/// Answer to `GET /v1/clients/flapping`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FlappingList {
    /// The clients, the most restless first.
    pub clients: Vec<FlappingClient>,
    /// Whether more clients flap than are listed.
    pub more: bool,
}

/// A client that connects again and again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FlappingClient {
    /// Its identifier. One above 256 bytes is cut.
    pub client_id: String,
    /// The user of its latest event.
    pub username: Option<String>,
    /// How often it was let in within the window, on all brokers.
    pub connects: u32,
    /// How often it was refused within the window.
    pub refusals: u32,
    /// The length of the window, which ends now.
    pub window_seconds: u32,
    /// Up to 8 of its addresses, without ports. Several suggest that devices share the identifier.
    pub addresses: Vec<String>,
    /// Why its latest connection has ended or was refused.
    pub last_reason: String,
    /// The time of its latest event, Unix milliseconds.
    pub last_at_ms: u64,
}

/// What a ban goes by.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BanKind {
    /// One client identifier.
    ClientId,
    /// One user name, from any source of identity.
    Username,
    /// One IP address, or a network such as `192.0.2.0/24`.
    Address,
}

/// Body of `POST /v1/bans`. It replaces a ban of the same kind and value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BanRequest {
    /// What the value is.
    pub kind: BanKind,
    /// The client identifier, user name, address or network.
    pub value: String,
    /// When the ban lapses, Unix seconds.
    pub until: i64,
    /// A note for other operators, of at most 256 bytes. Clients never see it.
    #[serde(default)]
    pub reason: String,
}

/// Body of `POST /v1/bans/remove`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UnbanRequest {
    /// What the value is.
    pub kind: BanKind,
    /// The client identifier, user name, address or network.
    pub value: String,
}

/// Answer to a [`BanRequest`] or an [`UnbanRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BanChanged {
    /// Whether every broker has confirmed the change, and has closed the banned connections.
    pub enforced: bool,
}

/// Answer to `GET /v1/bans`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BanList {
    /// All bans in force, the newest first. There are at most 1,000.
    pub bans: Vec<BanSummary>,
}

/// A ban in force.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BanSummary {
    /// What the value is.
    pub kind: BanKind,
    /// The client identifier, user name, address or network.
    pub value: String,
    /// When it lapses, Unix seconds.
    pub until: i64,
    /// The note of whoever made it.
    pub reason: String,
    /// When it was made, Unix seconds.
    pub created_at: i64,
}
