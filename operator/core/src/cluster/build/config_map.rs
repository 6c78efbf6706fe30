//! The ConfigMap with the broker configuration and trust anchors. It contains no secrets. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ConfigMap;

use super::{BuildFacts, metadata};
use crate::cluster::ValidatedCluster;

/// A cluster's CA certificates in PEM. Brokers mount only those in [`super`]'s volume. All are
/// stored, so that certificates can be verified while the CA keys are unusable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrustAnchors {
    /// The root CA, which devices trust.
    pub root: String,
    /// The intermediate CA for MQTT client certificates.
    pub client: String,
    /// The intermediate CA for admin API client certificates.
    pub admin: String,
    /// The intermediate CA for peer certificates.
    pub peer: String,
    /// The intermediate CA for server certificates.
    pub server: String,
    /// The full CA state without keys, if the other fields are insufficient: during a rotation,
    /// when each is a bundle, and under a user-provided intermediate.
    pub record: Option<String>,
}

impl TrustAnchors {
    /// Reads the trust anchors from a cluster's ConfigMap; `None` if any is missing.
    #[must_use]
    pub fn of(config_map: &ConfigMap) -> Option<Self> {
        let entry = |name: &str| config_map.data.as_ref()?.get(name).cloned();
        Some(Self {
            root: entry(ROOT_CA)?,
            client: entry(CLIENT_CA)?,
            admin: entry(ADMIN_CA)?,
            peer: entry(PEER_CA)?,
            server: entry(SERVER_CA)?,
            record: entry(AUTHORITY),
        })
    }
}

pub(super) const BROKER_TOML: &str = "broker.toml";
pub(super) const CLIENT_CA: &str = "client-ca.crt";
pub(super) const ADMIN_CA: &str = "admin-ca.crt";
pub(super) const ROOT_CA: &str = "ca.crt";
const PEER_CA: &str = "peer-ca.crt";
const SERVER_CA: &str = "server-ca.crt";
const AUTHORITY: &str = "authority.json";
/// The entry with the spec that was last accepted ([`super::super::accepted_spec`]).
pub const ACCEPTED: &str = "accepted.json";

pub(super) fn build(cluster: &ValidatedCluster, facts: &BuildFacts) -> ConfigMap {
    let mut data = BTreeMap::from([
        (BROKER_TOML.to_owned(), facts.configuration.text.clone()),
        (CLIENT_CA.to_owned(), facts.trust.client.clone()),
        (ADMIN_CA.to_owned(), facts.trust.admin.clone()),
        (ROOT_CA.to_owned(), facts.trust.root.clone()),
        (PEER_CA.to_owned(), facts.trust.peer.clone()),
        (SERVER_CA.to_owned(), facts.trust.server.clone()),
        (ACCEPTED.to_owned(), facts.accepted.clone()),
    ]);
    data.extend(facts.trust.record.clone().map(|record| (AUTHORITY.to_owned(), record)));
    ConfigMap {
        metadata: metadata(cluster, cluster.names.config_map()),
        data: Some(data),
        ..ConfigMap::default()
    }
}
