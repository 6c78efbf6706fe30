//! Validated peer discovery settings. Pure.

use std::path::PathBuf;

use crate::{SrvPeers, StaticPeer};

/// Peer discovery settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Discovery {
    /// A fixed list of brokers; each ignores its own entry.
    Static(Vec<StaticPeer>),
    /// The A and AAAA records of `host`, re-resolved until all peers are connected.
    Dns {
        /// Name that resolves to every broker.
        host: String,
        /// Port of the peers' listeners.
        port: u16,
    },
    /// The SRV records of a name.
    Srv(SrvPeers),
    /// The EndpointSlices of a Service.
    Kubernetes(KubernetesPeers),
    /// Brokers register themselves in etcd.
    Etcd(EtcdPeers),
}

/// Discovery through a Service's endpoints. Unset fields use the in-cluster defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KubernetesPeers {
    /// Name of the Service, a DNS label.
    pub service: String,
    /// Port of the peers' listeners.
    pub port: u16,
    /// Its namespace.
    pub namespace: Option<String>,
    /// The API server.
    pub server: Option<Server>,
    /// The bearer token file.
    pub token_file: Option<PathBuf>,
    /// Trust anchors of the API server.
    pub ca_file: Option<PathBuf>,
}

/// Settings for discovery through etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdPeers {
    /// The etcd endpoints; at least one.
    pub endpoints: Vec<Server>,
    /// The key prefix, with a trailing slash.
    pub prefix: String,
    /// The advertised `host:port`; `{name}` expands to the broker's name.
    pub advertise: String,
    /// The TTL of a broker's registration, in seconds.
    pub lease_seconds: u32,
    /// CA certificates; set if any endpoint uses TLS.
    pub ca_file: Option<PathBuf>,
    /// The client certificate and key.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// The username and password file.
    pub login: Option<(String, PathBuf)>,
}

/// The address of an HTTP server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// Whether to use TLS.
    pub is_tls: bool,
    /// Name or address.
    pub host: String,
    /// Port.
    pub port: u16,
}
