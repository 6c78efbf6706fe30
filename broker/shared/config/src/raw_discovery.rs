//! The unvalidated form of `[peers.discovery]`. Pure.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// `[peers.discovery]`: exactly one discovery method.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
pub enum RawDiscovery {
    /// `[[peers.discovery.static]]`: a fixed list of brokers; each ignores its own entry.
    Static(Vec<StaticPeer>),
    /// `[peers.discovery.dns]`: the A and AAAA records of one name.
    Dns(RawDnsPeers),
    /// `[peers.discovery.srv]`: the SRV records of one name.
    Srv(SrvPeers),
    /// `[peers.discovery.kubernetes]`: the EndpointSlices of a Service.
    Kubernetes(RawKubernetesPeers),
    /// `[peers.discovery.etcd]`: brokers register themselves in etcd.
    Etcd(RawEtcdPeers),
}

/// One entry of `[[peers.discovery.static]]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StaticPeer {
    /// The broker's name, as in its certificate.
    pub name: String,
    /// `host:port` of its peer listener.
    pub address: String,
}

/// `[peers.discovery.dns]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawDnsPeers {
    /// Name that resolves to every broker, for example a headless Service.
    pub host: String,
    /// Port of the peers' listeners.
    pub port: u16,
}

/// `[peers.discovery.srv]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SrvPeers {
    /// The name whose SRV records give each broker's host and peer port.
    pub name: String,
    /// DNS servers, as `ip:port`; default: from `/etc/resolv.conf`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nameservers: Vec<SocketAddr>,
}

/// `[peers.discovery.kubernetes]`. Optional keys default to the in-cluster configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawKubernetesPeers {
    /// Name of the Service.
    pub service: String,
    /// Port of the peers' listeners.
    pub port: u16,
    /// Namespace of the Service; default: the Pod's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The API server URL; default: the in-cluster address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// The token file, re-read for each request; default: the Pod's service account token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_file: Option<PathBuf>,
    /// The API server's CA certificates; default: from the Pod's service account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
}

/// `[peers.discovery.etcd]`: etcd's v3 API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawEtcdPeers {
    /// The etcd endpoint URLs, tried in order.
    pub endpoints: Vec<String>,
    /// The key prefix; default: `/dunlin/CLUSTER_NAME/brokers/`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The `host:port` advertised to peers; `{name}` expands to the broker's name. Default:
    /// `peers.listen`, if peers can connect to that address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advertise: Option<String>,
    /// The TTL of a broker's registration, 5 to 3,600; default: 30, which outlasts a restart.
    #[serde(default = "lease_seconds")]
    pub lease_seconds: u32,
    /// CA certificates for etcd; required with `https`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
    /// The client certificate for etcd.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_file: Option<PathBuf>,
    /// The certificate's private key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_file: Option<PathBuf>,
    /// The etcd username.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// The password file, re-read for each login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_file: Option<PathBuf>,
}

const fn lease_seconds() -> u32 {
    30
}
