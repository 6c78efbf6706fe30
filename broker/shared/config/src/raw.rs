//! The unvalidated form of `broker.toml`, including its interdependent tables. Pure.
//!
//! Scalars precede tables in each struct, to match the order of the rendered TOML.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::{
    AutoSubscription, Delayed, Durability, DurabilityRule, Limits, Log, Mqtt, PartitionPolicy,
    PolicyPaths, RawDiscovery, RawListener, RawProvider, Redirect, Retained, Rewrite, Sessions,
    Sys,
};

/// The contents of `broker.toml`, before validation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawConfig {
    /// Directory for the node identity, Raft log and state; created if missing.
    pub data_dir: PathBuf,
    /// Worker threads; 0 means one per core.
    #[serde(default)]
    pub workers: u16,
    /// The PID file, present while the broker runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pid_file: Option<PathBuf>,
    /// The system user to switch to after binding ports and reading files, when started as root;
    /// default: no change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// When QoS 1 and 2 messages are acknowledged.
    #[serde(default)]
    pub durability: Durability,
    /// Per-topic durability overrides; the first match applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub durability_rules: Vec<DurabilityRule>,
    /// The broker's behaviour without a quorum.
    #[serde(default)]
    pub partition_policy: PartitionPolicy,
    /// Cluster membership. Omit it, `peers` and `admin` for a stand-alone broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<RawCluster>,
    /// Links between brokers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peers: Option<RawPeers>,
    /// The admin API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin: Option<RawAdmin>,
    /// A stand-alone broker's metrics and health endpoints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics: Option<RawMetrics>,
    /// Certificate, key and CA files; required in a cluster and for TLS listeners.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<RawTls>,
    /// A stand-alone broker's access policy; in a cluster the operator supplies it. Optional if
    /// every listener has its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<PolicyPaths>,
    /// The `$CONTROL` APIs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub control: Option<crate::Control>,
    /// The certificate enrolment endpoint for devices.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enrolment: Option<crate::Enrolment>,
    /// The console's port and login settings.
    #[serde(default, skip_serializing_if = "is_default")]
    pub console: crate::Console,
    /// Client listeners.
    pub listeners: Vec<RawListener>,
    /// Identity providers, queried in order after the built-in users.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub authentication: Vec<RawProvider>,
    /// Packet and connection limits.
    #[serde(default)]
    pub mqtt: Mqtt,
    /// Session limits.
    #[serde(default)]
    pub sessions: Sessions,
    /// Retained message limits.
    #[serde(default)]
    pub retained: Retained,
    /// Process-wide limits.
    #[serde(default, skip_serializing_if = "is_default")]
    pub limits: Limits,
    /// Broker statistics under `$SYS`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sys: Sys,
    /// Topic rewrites.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rewrites: Vec<Rewrite>,
    /// Subscriptions added to every client.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub auto_subscriptions: Vec<AutoSubscription>,
    /// Delayed messages.
    #[serde(default, skip_serializing_if = "is_default")]
    pub delayed: Delayed,
    /// The device registry.
    #[serde(default, skip_serializing_if = "is_default")]
    pub devices: crate::Devices,
    /// Client redirection to another server.
    #[serde(default, skip_serializing_if = "is_default")]
    pub redirect: Redirect,
    /// Logging settings.
    #[serde(default)]
    pub log: Log,
    /// Sinks; stand-alone brokers only.
    #[serde(default, rename = "sink", skip_serializing_if = "Vec::is_empty")]
    pub sinks: Vec<crate::SinkSpec>,
    /// Rules; stand-alone brokers only.
    #[serde(default, rename = "rule", skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<crate::RuleSpec>,
    /// Bridges; stand-alone brokers only.
    #[serde(default, rename = "bridge", skip_serializing_if = "Vec::is_empty")]
    pub bridges: Vec<crate::BridgeSpec>,
    /// Schemas; stand-alone brokers only.
    #[serde(default, rename = "schema", skip_serializing_if = "Vec::is_empty")]
    pub schemas: Vec<crate::SchemaSpec>,
    /// Extensions; stand-alone brokers only.
    #[serde(default, rename = "extension", skip_serializing_if = "Vec::is_empty")]
    pub extensions: Vec<crate::ExtensionSpec>,
    /// Streams; stand-alone brokers only.
    #[serde(default, rename = "stream", skip_serializing_if = "Vec::is_empty")]
    pub streams: Vec<crate::StreamSpec>,
}

/// `[cluster]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawCluster {
    /// The user-visible cluster name.
    pub name: String,
    /// The cluster ID, issued once by the operator. It must match the data directory's.
    pub id: String,
    /// Caps the feature level, to allow a rollback to an older version. If unset, the level rises
    /// once all brokers support the next.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feature_level_max: Option<u16>,
}

/// `[peers]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawPeers {
    /// Address and port for links from other brokers.
    pub listen: SocketAddr,
    /// Peer discovery settings.
    pub discovery: RawDiscovery,
}

/// `[admin]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawAdmin {
    /// Address and port of the admin API.
    pub listen: SocketAddr,
    /// Whether `/metrics` requires the viewer role. Otherwise it is unauthenticated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub metrics_need_viewer: bool,
}

/// `[metrics]`: a stand-alone broker's `/metrics`, `/healthz` and `/readyz`, over plain HTTP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawMetrics {
    /// The listen address; port 0 selects a free port and logs it.
    pub address: SocketAddr,
    /// Must be `true` for a non-loopback address, which exposes metrics without authentication.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub acknowledge_plaintext: bool,
}

/// `[tls]`: PEM files. In peer paths, `{ordinal}` expands to the number at the end of the broker's
/// name, so all brokers can share one configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawTls {
    /// Certificate chain of MQTT listeners and of the admin API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_certificate: Option<PathBuf>,
    /// The certificate's private key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_key: Option<PathBuf>,
    /// Certificate chain for peer links. Clusters only; required.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_certificate: Option<PathBuf>,
    /// The certificate's private key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_key: Option<PathBuf>,
    /// CA certificate for verifying peers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_ca: Option<PathBuf>,
    /// CA certificate for admin API clients. Clusters only; required.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin_ca: Option<PathBuf>,
    /// CA certificates for verifying MQTT clients; required if a listener requests client
    /// certificates. A file, or a directory whose files are all read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_ca: Option<PathBuf>,
    /// A directory of additional client CA certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_ca_folder: Option<PathBuf>,
    /// CRLs of the client CAs. If set, a certificate is also rejected when its issuer's CRL is
    /// missing or stale.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_crl: Option<PathBuf>,
    /// CRL download, stale CRL and OCSP settings for client CAs.
    #[serde(default, skip_serializing_if = "crate::raw::is_default")]
    pub client_revocation: crate::RevocationChecks,
    /// OCSP stapling for server certificates; default: disabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ocsp_stapling: Option<crate::OcspStapling>,
    /// Files and directories searched for intermediates missing from `server_certificate`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub server_issuers: Vec<PathBuf>,
    /// Whether to require TLS 1.3.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls13_only: bool,
    /// Accepts expired and not yet valid client certificates, for devices that cannot renew.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub client_dates_ignored: bool,
    /// Additional certificate chains, selected by SNI.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named_certificates: Vec<crate::NamedCertificate>,
}

/// Returns all keys of a table, including those not serialised at their default.
#[must_use]
pub fn keys_of<T: schemars::JsonSchema>() -> Vec<String> {
    let schema = schemars::schema_for!(T);
    let keys = schema.get("properties").and_then(|keys| keys.as_object());
    keys.into_iter().flat_map(|keys| keys.keys().cloned()).collect()
}

// Older brokers reject unknown keys, so these helpers omit keys that have their default.

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

pub(crate) const fn is_yes(value: &bool) -> bool {
    *value
}

pub(crate) const fn is_u16<const DEFAULT: u16>(value: &u16) -> bool {
    *value == DEFAULT
}
