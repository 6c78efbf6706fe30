//! Validated listener settings. Pure.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{CertificateIdentity, ListenerLimits, ListenerMqtt, PolicyPaths, TlsPaths};

/// A validated client listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// Unique name, a DNS label.
    pub name: String,
    /// Transport.
    pub protocol: Protocol,
    /// The bind address.
    pub bind: Bind,
    /// Additional addresses on the same port, bound if the machine has them.
    pub more_addresses: Vec<IpAddr>,
    /// Whether connections start with a PROXY protocol header.
    pub proxy_protocol: bool,
    /// Whether the proxy terminates TLS and reports the client certificate in its header.
    pub proxy_tls: bool,
    /// The header in which trusted proxies report the client's address.
    pub forwarded_header: Option<crate::ForwardedHeader>,
    /// The proxies that may report a client's address.
    pub trusted_proxies: crate::TrustedProxies,
    /// Allowed authentication methods; at least one, without duplicates.
    pub authentication: Vec<Authentication>,
    /// Whether anonymous clients may connect, if the policy has an anonymous group.
    pub anonymous: bool,
    /// Whether clients present certificates.
    pub client_certificates: ClientCertificates,
    /// Allowed WebSocket `Origin` values; empty: any.
    pub websocket_origins: Vec<String>,
    /// The static file directory of an HTTP listener.
    pub http_dir: Option<PathBuf>,
    /// Whether an HTTP listener accepts publishes instead of serving Mosquitto's HTTP API.
    pub http_publish: bool,
    /// The certificate field used as the username.
    pub certificate_username: CertificateUsername,
    /// Overrides `certificate_username`.
    pub certificate_identity: Option<CertificateIdentity>,
    /// Maximum plaintext size of outgoing TLS records; `None`: the TLS limit.
    pub tls_record_bytes_max: Option<u32>,
    /// Whether TLS session tickets are issued and accepted.
    pub tls_session_tickets: bool,
    /// Settings for HTTP publishing.
    pub http: crate::ListenerHttp,
    /// Overrides the broker-wide TLS files.
    pub tls: Option<TlsPaths>,
    /// Overrides the broker-wide access policy.
    pub policy: Option<ListenerPolicy>,
    /// MQTT features available on this listener.
    pub mqtt: ListenerMqtt,
    /// Connection and rate limits.
    pub limits: ListenerLimits,
}

/// A per-listener access policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerPolicy {
    /// Identifies the policy: the name of the first listener that uses the same files.
    pub realm: Arc<str>,
    /// The files.
    pub paths: PolicyPaths,
}

/// An MQTT protocol version.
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
    /// All versions.
    pub const ALL: [Self; 3] = [Self::V31, Self::V311, Self::V5];
}

/// The certificate field used as the username.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum CertificateUsername {
    /// The first Common Name of the subject.
    #[default]
    CommonName,
    /// The subject in RFC 2253 format: `CN=pump,OU=field,O=Works`.
    Subject,
}

impl Listener {
    /// Whether this listener uses the identity provider.
    #[must_use]
    pub fn uses_provider(&self, source: &crate::ProviderConfig) -> bool {
        source.listeners.is_empty() || source.listeners.contains(&self.name)
    }

    /// The proxy settings.
    #[must_use]
    pub const fn proxy(&self) -> crate::Proxy<'_> {
        let (protocol, trusted) = (self.proxy_protocol, &self.trusted_proxies);
        crate::Proxy { protocol, forwarded_header: self.forwarded_header, trusted }
    }

    /// Whether a handshake or header precedes MQTT on a connection.
    pub fn has_handshake(&self) -> bool {
        self.protocol != Protocol::Mqtt || self.proxy_protocol
    }

    /// Whether it serves Mosquitto's HTTP API, whose connections reach no worker.
    pub fn serves_http_api(&self) -> bool {
        self.protocol.is_http() && !self.http_publish
    }

    /// Whether the listener allows this authentication method.
    pub fn allows(&self, authentication: Authentication) -> bool {
        self.authentication.contains(&authentication)
    }
}

/// A listener's bind address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Bind {
    /// Address and port; port 0 selects a free port.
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
    /// MQTT over TCP, unencrypted.
    Mqtt,
    /// MQTT over TLS.
    #[default]
    Mqtts,
    /// MQTT over WebSocket. Spec: MQTT 5.0 section 6.
    Ws,
    /// MQTT over WebSocket over TLS.
    Wss,
    /// HTTP: publishing with `http_publish`, otherwise Mosquitto's HTTP API and `http_dir`.
    Http,
    /// Like `http`, over TLS.
    Https,
}

impl Protocol {
    /// Whether the transport is TLS.
    pub fn is_tls(self) -> bool {
        matches!(self, Self::Mqtts | Self::Wss | Self::Https)
    }

    /// Whether the protocol is HTTP or HTTPS.
    pub fn is_http(self) -> bool {
        matches!(self, Self::Http | Self::Https)
    }

    /// Whether the transport is WebSocket.
    pub fn is_websocket(self) -> bool {
        matches!(self, Self::Ws | Self::Wss)
    }

    /// Returns the value as spelt in `broker.toml`.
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

/// A client authentication method.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Authentication {
    /// Username and password in CONNECT.
    Password,
    /// The common name of the client's certificate is the username.
    X509,
    /// Trusts the CONNECT username without verification. Stand-alone brokers only.
    Believed,
    /// Ignores the CONNECT username: all clients are anonymous. Stand-alone brokers only.
    Anonymous,
}

/// Whether clients present certificates on a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ClientCertificates {
    /// Not requested.
    None,
    /// Requested; clients without one need another authentication method.
    Optional,
    /// The handshake fails without a certificate.
    Required,
}
