//! The clients that send the most.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Body of `POST /v1/clients/senders`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SenderQuery {
    /// Whether to sort by bytes instead of messages.
    pub by_bytes: bool,
    /// Maximum number of clients: 1 to 1,000, default 100.
    pub limit: Option<usize>,
}

/// The connected clients that sent the most during one second, in descending order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SenderList {
    /// The clients. Those that sent no message are omitted.
    pub senders: Vec<Sender>,
}

/// A client's current traffic.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Sender {
    /// The client ID, truncated to 256 bytes.
    pub client_id: String,
    /// The broker that it is connected to.
    pub broker: String,
    /// PUBLISH packets per second, including rejected ones.
    pub messages_per_second: u64,
    /// Bytes per second, of all MQTT packets.
    pub bytes_per_second: u64,
}
