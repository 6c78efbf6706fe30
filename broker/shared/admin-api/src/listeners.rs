//! What a client needs in order to connect.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The responding broker's MQTT listeners on TCP ports.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ListenerList {
    /// The listeners, in the order of the configuration.
    pub listeners: Vec<ListenerSummary>,
}

/// An MQTT listener.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ListenerSummary {
    /// Its name.
    pub name: String,
    /// `mqtt`, `mqtts`, `ws` or `wss`.
    pub protocol: String,
    /// The port that the broker listens on. A Service or proxy may use another.
    pub port: u16,
    /// Whether clients can log in with a password.
    pub accepts_passwords: bool,
    /// The names and addresses in its server certificate; empty without TLS.
    pub hosts: Vec<String>,
    /// The root CA of that certificate, in PEM; `null` if the broker does not have it.
    pub ca_pem: Option<String>,
}
