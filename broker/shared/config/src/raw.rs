//! The file as it is written, and the tables that only make sense together. Pure.
//!
//! Scalars stand before tables in each struct so that the TOML rendering reads in one order.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::{
    AutoSubscription, Delayed, Durability, DurabilityRule, Limits, Log, Mqtt, PartitionPolicy,
    PolicyPaths, RawDiscovery, RawListener, RawSource, Redirect, Retained, Rewrite, Sessions, Sys,
};

/// `broker.toml` before its relations are checked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawConfig {
    /// Folder for identity, Raft log and state; made when it is missing.
    pub data_dir: PathBuf,
    /// Worker threads; 0 means one per core.
    #[serde(default)]
    pub workers: u16,
    /// File that the number of the process is written to while it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pid_file: Option<PathBuf>,
    /// User of the system that the broker becomes once its ports are bound and its files read, where
    /// the superuser starts it; absent: it stays who starts it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// When an acknowledgement of QoS 1 and 2 may leave.
    #[serde(default)]
    pub durability: Durability,
    /// The same for the topics that a filter matches; the first rule that matches decides.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub durability_rules: Vec<DurabilityRule>,
    /// What a broker without a quorum still serves.
    #[serde(default)]
    pub partition_policy: PartitionPolicy,
    /// Which cluster this broker belongs to; absent, with `peers` and `admin`: it stands alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<RawCluster>,
    /// Links between brokers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peers: Option<RawPeers>,
    /// The admin API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin: Option<RawAdmin>,
    /// Numbers and health of a broker that stands alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics: Option<RawMetrics>,
    /// Where certificates, keys and trust anchors lie; needed in a cluster and where a listener has
    /// TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<RawTls>,
    /// Who may connect and what they may do, for a broker that stands alone; in a cluster the
    /// operator says so. May be absent where every listener has a policy of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<PolicyPaths>,
    /// The commands that clients may publish below `$CONTROL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub control: Option<crate::Control>,
    /// The endpoint at which devices get their certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enrolment: Option<crate::Enrolment>,
    /// The console's port, and its logins.
    #[serde(default, skip_serializing_if = "is_default")]
    pub console: crate::Console,
    /// Where clients connect.
    pub listeners: Vec<RawListener>,
    /// Sources of identity, asked in this order after the broker's own users.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub authentication: Vec<RawSource>,
    /// Limits of a packet and of a Network Connection.
    #[serde(default)]
    pub mqtt: Mqtt,
    /// Limits of a Session.
    #[serde(default)]
    pub sessions: Sessions,
    /// Limits of the store of retained messages.
    #[serde(default)]
    pub retained: Retained,
    /// Limits of the whole process. An older broker doesn't know the table, so it is written only
    /// where it says something; as all that came later.
    #[serde(default, skip_serializing_if = "is_default")]
    pub limits: Limits,
    /// What the broker says of itself under `$SYS`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sys: Sys,
    /// Other topics in place of those that clients name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rewrites: Vec<Rewrite>,
    /// Subscriptions that every client is given.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub auto_subscriptions: Vec<AutoSubscription>,
    /// Messages that are published later.
    #[serde(default, skip_serializing_if = "is_default")]
    pub delayed: Delayed,
    /// Where clients are sent that this broker does not keep.
    #[serde(default, skip_serializing_if = "is_default")]
    pub redirect: Redirect,
    /// What is logged, and how.
    #[serde(default)]
    pub log: Log,
    /// The sinks of a broker that stands alone.
    #[serde(default, rename = "sink", skip_serializing_if = "Vec::is_empty")]
    pub sinks: Vec<crate::SinkSpec>,
    /// The rules of a broker that stands alone.
    #[serde(default, rename = "rule", skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<crate::RuleSpec>,
    /// The bridges of a broker that stands alone.
    #[serde(default, rename = "bridge", skip_serializing_if = "Vec::is_empty")]
    pub bridges: Vec<crate::BridgeSpec>,
    /// The schemas of a broker that stands alone.
    #[serde(default, rename = "schema", skip_serializing_if = "Vec::is_empty")]
    pub schemas: Vec<crate::SchemaSpec>,
    /// The extensions of a broker that stands alone.
    #[serde(default, rename = "extension", skip_serializing_if = "Vec::is_empty")]
    pub extensions: Vec<crate::ExtensionSpec>,
    /// The streams of a broker that stands alone.
    #[serde(default, rename = "stream", skip_serializing_if = "Vec::is_empty")]
    pub streams: Vec<crate::StreamSpec>,
}

/// `[cluster]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawCluster {
    /// The cluster's name, as users know it.
    pub name: String,
    /// Issued once by the operator; a broker whose data folder holds another one does not start.
    pub id: String,
    /// The cluster's feature level is not raised above this, so that its brokers can go back to a
    /// version that knows no higher one; absent: it is raised once every broker knows the next one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feature_level_max: Option<u16>,
}

/// `[peers]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawPeers {
    /// Address and port for links from other brokers.
    pub listen: SocketAddr,
    /// How the other brokers are found.
    pub discovery: RawDiscovery,
}

/// `[admin]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawAdmin {
    /// Address and port of the admin API.
    pub listen: SocketAddr,
    /// Whether `/metrics` needs the role viewer. It is open otherwise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub metrics_need_viewer: bool,
}

/// `[metrics]`: `/metrics`, `/healthz` and `/readyz` of a broker that stands alone, over plain HTTP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawMetrics {
    /// Address and port; port 0 takes a free one, which is then logged.
    pub address: SocketAddr,
    /// Must be `true` on an address that other machines reach: everybody there reads the numbers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub acknowledge_plaintext: bool,
}

/// `[tls]`: PEM files. `{ordinal}` in the peer paths stands for the number that ends the
/// broker's name, so that one file serves every broker of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawTls {
    /// Certificate chain of MQTT listeners and of the admin API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_certificate: Option<PathBuf>,
    /// Its private key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_key: Option<PathBuf>,
    /// Certificate chain of links between brokers; needed in a cluster, and only there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_certificate: Option<PathBuf>,
    /// Its private key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_key: Option<PathBuf>,
    /// Trust anchor of other brokers' certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_ca: Option<PathBuf>,
    /// Trust anchor of the admin API's callers; needed in a cluster, and only there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin_ca: Option<PathBuf>,
    /// Trust anchors of MQTT clients' certificates; needed where a listener asks for them. A file, or a
    /// folder of files, whatever their names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_ca: Option<PathBuf>,
    /// A folder with more of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_ca_folder: Option<PathBuf>,
    /// Revocation lists of the authorities that issue clients' certificates. With them a certificate
    /// whose issuer has no list here, or only one that is out of date, is refused too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_crl: Option<PathBuf>,
    /// Their lists by URL, what a stale list means, and their OCSP responder.
    #[serde(default, skip_serializing_if = "crate::raw::is_default")]
    pub client_revocation: crate::RevocationChecks,
    /// Where the OCSP responses for the server's certificates come from; absent: none is stapled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ocsp_stapling: Option<crate::OcspStapling>,
    /// Files and folders in which the intermediates are looked for that `server_certificate` leaves
    /// out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub server_issuers: Vec<PathBuf>,
    /// Clients with TLS 1.2 are refused too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls13_only: bool,
    /// Clients' certificates are taken although they have run out, or do not hold yet: for devices
    /// that can't be given new ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub client_dates_ignored: bool,
    /// More chains, for MQTT clients that ask for certain server names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named_certificates: Vec<crate::NamedCertificate>,
}

/// The keys of a table, also those that are left out while they have their default.
#[must_use]
pub fn keys_of<T: schemars::JsonSchema>() -> Vec<String> {
    let schema = schemars::schema_for!(T);
    let keys = schema.get("properties").and_then(|keys| keys.as_object());
    keys.into_iter().flat_map(|keys| keys.keys().cloned()).collect()
}

// An older broker refuses a key that it doesn't know. These leave a key out while it has its default.

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

pub(crate) const fn is_yes(value: &bool) -> bool {
    *value
}

pub(crate) const fn is_u16<const DEFAULT: u16>(value: &u16) -> bool {
    *value == DEFAULT
}

pub(crate) const fn is_u32<const DEFAULT: u32>(value: &u32) -> bool {
    *value == DEFAULT
}
