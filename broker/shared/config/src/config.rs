//! The validated broker configuration. Pure.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::name::{ORDINAL_PLACEHOLDER, ordinal_of};
use crate::{
    AutoSubscription, Delayed, Discovery, DurabilityRule, Limits, Listener, Log, Mqtt, PolicyPaths,
    ProviderConfig, Redirect, Retained, Rewrite, Sessions, Sys, TlsPaths,
};

/// A fully validated configuration, created by [`Config::parse`] or from a [`crate::RawConfig`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Cluster membership. `None` for a stand-alone broker, which bootstraps a single-node cluster
    /// without peers or an admin port.
    pub cluster: Option<Cluster>,
    /// A stand-alone broker's plain HTTP address for `/metrics`, `/healthz` and `/readyz`.
    pub metrics: Option<SocketAddr>,
    /// Access policy files, unless a listener overrides them. `None` in a cluster, where the
    /// operator supplies the policy.
    pub policy: Option<PolicyPaths>,
    /// Directory for the node identity, Raft log and state.
    pub data_dir: PathBuf,
    /// Worker threads; `None`: one per core.
    pub workers: Option<u16>,
    /// The PID file.
    pub pid_file: Option<PathBuf>,
    /// The user to switch to when started as root; `None` keeps the current user.
    pub user: Option<String>,
    /// When QoS 1 and 2 messages are acknowledged.
    pub durability: Durability,
    /// Per-topic durability overrides; the first match applies.
    pub durability_rules: Vec<DurabilityRule>,
    /// The broker's behaviour without a quorum.
    pub partition_policy: PartitionPolicy,
    /// The default TLS files for listeners; `None` if no listener needs them.
    pub tls: Option<TlsPaths>,
    /// The `$CONTROL` APIs, if enabled.
    pub control: Option<crate::Control>,
    /// The certificate enrolment endpoint, if enabled.
    pub enrolment: Option<crate::Enrolment>,
    /// The console's port and login settings.
    pub console: crate::Console,
    /// Client listeners: at least one, with unique names.
    pub listeners: Vec<Listener>,
    /// Identity providers, queried in order after the built-in users.
    pub authentication: Vec<ProviderConfig>,
    /// A stand-alone broker's rules, sinks, bridges and schemas.
    pub integrations: crate::Integrations,
    /// Packet and connection limits.
    pub mqtt: Mqtt,
    /// Session limits.
    pub sessions: Sessions,
    /// Retained message limits.
    pub retained: Retained,
    /// Process-wide limits.
    pub limits: Limits,
    /// Broker statistics under `$SYS`.
    pub sys: Sys,
    /// Topic rewrites; the first match applies.
    pub rewrites: Vec<Rewrite>,
    /// Subscriptions added to every client.
    pub auto_subscriptions: Vec<AutoSubscription>,
    /// Limits for `$delayed` messages.
    pub delayed: Delayed,
    /// The device registry.
    pub devices: crate::Devices,
    /// Client redirection to another server.
    pub redirect: Redirect,
    /// Logging settings.
    pub log: Log,
}

/// The cluster this broker belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    /// The user-visible cluster name.
    pub name: String,
    /// Issued once by the operator: 1 to 63 ASCII letters and digits.
    pub id: String,
    /// Caps the feature level; `None` allows the highest that all brokers support.
    pub feature_level_max: Option<u16>,
    /// Links between brokers.
    pub peers: Peers,
    /// Address and port of the admin API.
    pub admin_listen: SocketAddr,
    /// Whether `/metrics` requires the viewer role.
    pub metrics_need_viewer: bool,
    /// PEM files for the admin API and peer links.
    pub tls: ClusterTlsPaths,
}

impl Cluster {
    /// The DNS name in every peer certificate of this cluster. Connecting brokers verify it, so a
    /// link to another cluster fails in the handshake.
    pub fn peer_server_name(&self) -> String {
        format!("{}.peer.dunlin", self.id.to_ascii_lowercase())
    }
}

/// Links between brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peers {
    /// Address and port for links from other brokers.
    pub listen: SocketAddr,
    /// Peer discovery settings.
    pub discovery: Discovery,
}

/// PEM files used only by cluster members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterTlsPaths {
    /// CA certificate for admin API clients.
    pub admin_ca: PathBuf,
    /// Path templates of the PEM files for peer links.
    pub peer: PeerTlsPaths,
}

/// PEM files for peer links; the paths may contain [`ORDINAL_PLACEHOLDER`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTlsPaths {
    /// Certificate chain.
    pub certificate: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
    /// CA certificate for verifying peers.
    pub ca: PathBuf,
}

impl PeerTlsPaths {
    /// Returns the paths with the ordinal of `broker_name` substituted.
    ///
    /// `None` when a path needs an ordinal and the name does not end in `-` and a number.
    pub fn for_broker(&self, broker_name: &str) -> Option<Self> {
        let put = |path: &PathBuf| -> Option<PathBuf> {
            let text = path.to_string_lossy();
            if !text.contains(ORDINAL_PLACEHOLDER) {
                return Some(path.clone());
            }
            let ordinal = ordinal_of(broker_name)?;
            Some(PathBuf::from(text.replace(ORDINAL_PLACEHOLDER, &ordinal.to_string())))
        };
        Some(Self {
            certificate: put(&self.certificate)?,
            key: put(&self.key)?,
            ca: put(&self.ca)?,
        })
    }
}

/// When a QoS 1 or 2 message for a persistent session is acknowledged. Must be the same on all
/// brokers of a cluster.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// Once it is on disk on a majority of voters.
    #[default]
    Quorum,
    /// Once it is on this broker's disk, as on a stand-alone broker. In a cluster, equivalent to
    /// `quorum`.
    Local,
    /// Once it is in memory. Sessions are lost with their broker; retained messages are still
    /// persisted.
    Memory,
}

/// A broker's behaviour when partitioned from the quorum.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum PartitionPolicy {
    /// Disconnects all clients and rejects new ones.
    #[default]
    Fence,
    /// Continues to serve QoS 0 and non-persistent sessions, which need no quorum.
    Serve,
}
