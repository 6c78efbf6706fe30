//! A place where clients connect, as the broker uses it. Pure.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{CertificateIdentity, ListenerLimits, ListenerMqtt, PolicyPaths, TlsPaths};

/// A place where clients connect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// Unique name, a DNS label.
    pub name: String,
    /// Transport.
    pub protocol: Protocol,
    /// Where it is bound.
    pub bind: Bind,
    /// Addresses on the same port beside that one, as far as the machine has them.
    pub more_addresses: Vec<IpAddr>,
    /// Whether a PROXY protocol header comes before each connection.
    pub proxy_protocol: bool,
    /// Whether the proxy ends TLS, and its header stands in for the client's certificate.
    pub proxy_tls: bool,
    /// Ways by which a client may prove who it is; at least one, each once.
    pub authentication: Vec<Authentication>,
    /// Whether clients without a user name may come in, where the policy has a group for them.
    pub anonymous: bool,
    /// Whether clients present certificates.
    pub client_certificates: ClientCertificates,
    /// Web pages that may connect by WebSocket, as in `Origin`; empty: any.
    pub websocket_origins: Vec<String>,
    /// The folder whose files an HTTP listener serves.
    pub http_dir: Option<PathBuf>,
    /// Whether an HTTP listener takes messages, in place of serving Mosquitto's HTTP API.
    pub http_publish: bool,
    /// What in a certificate is the user name.
    pub certificate_username: CertificateUsername,
    /// Overrides `certificate_username`.
    pub certificate_identity: Option<CertificateIdentity>,
    /// The most plaintext in a TLS record that the broker sends; `None`: the limit of TLS.
    pub tls_record_bytes_max: Option<u32>,
    /// Whether TLS session tickets are issued and accepted.
    pub tls_session_tickets: bool,
    /// Files of its own; `None`: those of all.
    pub tls: Option<TlsPaths>,
    /// Users and rights of its own; `None`: those of all.
    pub policy: Option<ListenerPolicy>,
    /// What of the protocol its clients may use.
    pub mqtt: ListenerMqtt,
    /// How many clients.
    pub limits: ListenerLimits,
}

/// A listener's own users and rights.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerPolicy {
    /// The name under which they are told apart from others: that of the first listener whose policy
    /// comes from the same files.
    pub realm: Arc<str>,
    /// The files.
    pub paths: PolicyPaths,
}

/// A version of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema)]
pub enum ProtocolVersion {
    /// MQTT 3.1, protocol name `MQIsdp`.
    #[serde(rename = "3.1")]
    V31,
    /// MQTT 3.1.1.
    #[serde(rename = "3.1.1")]
    V311,
    /// MQTT 5.0.
    #[serde(rename = "5.0")]
    V5,
}

impl ProtocolVersion {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::V31, Self::V311, Self::V5];
}

/// What in a client's certificate is its user name.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum CertificateUsername {
    /// The first Common Name of the subject.
    #[default]
    CommonName,
    /// The subject as RFC 2253 writes it: `CN=pump,OU=field,O=Works`.
    Subject,
}

impl Listener {
    /// Whether the source of identity is meant for this listener.
    #[must_use]
    pub fn asks(&self, source: &crate::Source) -> bool {
        source.listeners.is_empty() || source.listeners.contains(&self.name)
    }

    /// Whether anything is said on a connection before MQTT.
    pub fn has_handshake(&self) -> bool {
        self.protocol != Protocol::Mqtt || self.proxy_protocol
    }

    /// Whether it serves Mosquitto's HTTP API, whose connections reach no worker.
    pub fn serves_http_api(&self) -> bool {
        self.protocol.is_http() && !self.http_publish
    }

    /// Whether this way of proving an identity is open here.
    pub fn allows(&self, authentication: Authentication) -> bool {
        self.authentication.contains(&authentication)
    }
}

/// Where a listener is bound.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Bind {
    /// Address and port; port 0 takes a free one.
    Tcp(SocketAddr),
    /// Path of a Unix socket.
    Unix(PathBuf),
}

impl std::fmt::Display for Bind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => write!(f, "unix:{}", path.display()),
        }
    }
}

/// Transport of a listener.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// MQTT over TCP, readable by whoever is on the way.
    Mqtt,
    /// MQTT over TLS.
    #[default]
    Mqtts,
    /// MQTT over WebSocket. Spec: MQTT 5.0 section 6.
    Ws,
    /// MQTT over WebSocket over TLS.
    Wss,
    /// HTTP: messages with `http_publish`, or else Mosquitto's HTTP API and the files of `http_dir`.
    Http,
    /// The same over TLS.
    Https,
}

impl Protocol {
    /// Whether the transport is TLS.
    pub fn is_tls(self) -> bool {
        matches!(self, Self::Mqtts | Self::Wss | Self::Https)
    }

    /// Whether it speaks HTTP in place of MQTT.
    pub fn is_http(self) -> bool {
        matches!(self, Self::Http | Self::Https)
    }

    /// Whether packets travel in WebSocket messages.
    pub fn is_websocket(self) -> bool {
        matches!(self, Self::Ws | Self::Wss)
    }

    /// The word in the file.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Mqtt => "mqtt",
            Self::Mqtts => "mqtts",
            Self::Ws => "ws",
            Self::Wss => "wss",
            Self::Http => "http",
            Self::Https => "https",
        }
    }
}

/// A way by which a client proves who it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Authentication {
    /// User name and password in CONNECT.
    Password,
    /// The common name of the client's certificate is the user name.
    X509,
    /// The user name in CONNECT is believed. For a broker that stands alone.
    Believed,
    /// The user name in CONNECT is ignored: every client is anonymous. For a broker that stands
    /// alone.
    Anonymous,
}

/// Whether clients present certificates on a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ClientCertificates {
    /// Not asked for.
    None,
    /// Asked for; a client without one goes on and needs another proof.
    Optional,
    /// A client without one fails in the handshake.
    Required,
}
