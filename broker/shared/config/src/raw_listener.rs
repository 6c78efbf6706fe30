//! The unvalidated form of `[[listeners]]`, with its defaults. Pure.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::raw::is_default;
use crate::{
    Authentication, CertificateIdentity, CertificateUsername, ClientCertificates, ListenerLimits,
    ListenerMqtt, PolicyPaths, Protocol, TlsPaths,
};

/// A `[[listeners]]` entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawListener {
    /// Unique name, a DNS label.
    pub name: String,
    /// Transport.
    #[serde(default)]
    pub protocol: Protocol,
    /// Address to bind; default: every address, IPv6 and IPv4.
    #[serde(default = "default_address")]
    pub address: std::net::IpAddr,
    /// Additional addresses to bind on the same port. Unavailable addresses are skipped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_addresses: Vec<std::net::IpAddr>,
    /// Port to bind; 0 selects a free port and logs it. Omit with `unix_socket`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// Unix socket to bind instead of an address and port. It does not require
    /// `acknowledge_plaintext`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unix_socket: Option<PathBuf>,
    /// Whether `trusted_proxies` must send a PROXY protocol header, version 1 or 2. Their connections
    /// without one are closed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub proxy_protocol: bool,
    /// Whether the proxy terminates TLS. Its version 2 header must report TLS, and the client
    /// certificate details in it are trusted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub proxy_tls: bool,
    /// The header in which `trusted_proxies` report the client's address, for WebSocket and HTTP publishing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forwarded_header: Option<crate::ForwardedHeader>,
    /// Addresses or CIDRs of the proxies that may report a client's address. Other peers are direct
    /// clients. If empty, every peer must send a PROXY protocol header, and is trusted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub trusted_proxies: crate::TrustedProxies,
    /// Allowed authentication methods.
    #[serde(default = "default_authentication")]
    pub authentication: Vec<Authentication>,
    /// Whether clients may connect without a username. Default: in a cluster, if the policy has an
    /// anonymous group; stand-alone, no.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anonymous: Option<bool>,
    /// Whether clients present certificates; default: `optional` on TLS when x509 is allowed,
    /// else `none`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_certificates: Option<ClientCertificates>,
    /// Allowed WebSocket `Origin` values, such as `https://plant.example`. Empty (default): any, as
    /// in Mosquitto, because access control is per user.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub websocket_origins: Vec<String>,
    /// The static file directory of an `http` or `https` listener.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http_dir: Option<PathBuf>,
    /// Whether an `http` or `https` listener serves `POST /topics/TOPIC` and `GET /retained/TOPIC`
    /// instead of Mosquitto's read-only HTTP API.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub http_publish: bool,
    /// The username for x509 authentication: the common name (default) or the whole subject.
    #[serde(default, skip_serializing_if = "is_default")]
    pub certificate_username: CertificateUsername,
    /// Takes the username from a Subject Alternative Name, or from one of several Common Names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_identity: Option<CertificateIdentity>,
    /// Maximum plaintext size of outgoing TLS records, 512 to 16,384 bytes (default). Clients can
    /// negotiate less.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_record_bytes_max: Option<u32>,
    /// Whether TLS session tickets are issued and accepted. Default: `true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_session_tickets: Option<bool>,
    /// Settings for HTTP publishing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub http: crate::ListenerHttp,
    /// Must be `true` without TLS, because passwords and messages are sent unencrypted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub acknowledge_plaintext: bool,
    /// Overrides `[tls]` for this listener.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsPaths>,
    /// Overrides `[policy]` for this listener; stand-alone brokers only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<PolicyPaths>,
    /// MQTT features available on this listener.
    #[serde(default, skip_serializing_if = "is_default")]
    pub mqtt: ListenerMqtt,
    /// Connection and rate limits.
    #[serde(default)]
    pub limits: ListenerLimits,
}

fn default_address() -> std::net::IpAddr {
    std::net::IpAddr::V6(std::net::Ipv6Addr::UNSPECIFIED)
}

fn default_authentication() -> Vec<Authentication> {
    vec![Authentication::Password]
}
