//! `[[listeners]]` as it is written: every key, its type and its default. Pure.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::raw::is_default;
use crate::{
    Authentication, CertificateIdentity, CertificateUsername, ClientCertificates, ListenerLimits,
    ListenerMqtt, PolicyPaths, Protocol, TlsPaths,
};

/// One of `[[listeners]]`.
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
    /// Addresses to bind beside it, on the same port. One that this machine does not have is left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_addresses: Vec<std::net::IpAddr>,
    /// Port to bind; 0 takes a free one, which is then logged. Absent with `unix_socket`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// Unix socket to bind in place of address and port, for programs of this machine. What is
    /// said there crosses no network, so `mqtt` and `ws` need no acknowledgement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unix_socket: Option<PathBuf>,
    /// Whether a proxy stands in front that puts a PROXY protocol header, version 1 or 2, before
    /// each connection; one without it is closed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub proxy_protocol: bool,
    /// Whether that proxy ends TLS. Its header of version 2 must say that the client used TLS, and what it
    /// says of the client's certificate is believed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub proxy_tls: bool,
    /// Ways by which a client may prove who it is.
    #[serde(default = "default_authentication")]
    pub authentication: Vec<Authentication>,
    /// Whether clients without a user name may come in. Default in a cluster: where the policy has
    /// a group for them; default of a broker that stands alone: no.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anonymous: Option<bool>,
    /// Whether clients present certificates; default: `optional` on TLS when x509 is allowed,
    /// else `none`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_certificates: Option<ClientCertificates>,
    /// Web pages that may connect on a WebSocket listener, as browsers name them in `Origin`, for
    /// example `https://plant.example`. Empty (default): any, as in Mosquitto, since who may do
    /// what is decided by user, not by page.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub websocket_origins: Vec<String>,
    /// The folder whose files a listener with protocol `http` or `https` serves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http_dir: Option<PathBuf>,
    /// Whether a listener with protocol `http` or `https` takes `POST /topics/TOPIC` and
    /// `GET /retained/TOPIC`. Without it, the listener serves Mosquitto's HTTP API, which only reads.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub http_publish: bool,
    /// What in a certificate is the user name, where x509 is allowed: its common name (default), or
    /// its whole subject.
    #[serde(default, skip_serializing_if = "is_default")]
    pub certificate_username: CertificateUsername,
    /// Takes the user name from a Subject Alternative Name, or from one of several Common Names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_identity: Option<CertificateIdentity>,
    /// The most plaintext in a TLS record that the broker sends, from 512 to 16,384 bytes (default).
    /// A client can ask for less.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_record_bytes_max: Option<u32>,
    /// Whether TLS session tickets are issued and accepted. Default: `true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_session_tickets: Option<bool>,
    /// Must be `true` on a listener without TLS: passwords and messages cross the network readable.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub acknowledge_plaintext: bool,
    /// Files of its own in place of those of `[tls]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsPaths>,
    /// Users and rights of its own in place of those of `[policy]`, for a broker that stands alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<PolicyPaths>,
    /// What of the protocol its clients may use.
    #[serde(default, skip_serializing_if = "is_default")]
    pub mqtt: ListenerMqtt,
    /// How many clients.
    #[serde(default)]
    pub limits: ListenerLimits,
}

fn default_address() -> std::net::IpAddr {
    std::net::IpAddr::V6(std::net::Ipv6Addr::UNSPECIFIED)
}

fn default_authentication() -> Vec<Authentication> {
    vec![Authentication::Password]
}
