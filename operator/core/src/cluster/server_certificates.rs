//! Renders `spec.tls.serverCertificates` and other issuer fields as broker configuration. Pure.

use broker_config::NamedCertificate;
use operator_api::MqttCluster;

use super::secret_files::{Content, SecretFiles};
use super::{ClusterFacts, Platform, ValidatedCluster};
use crate::cert_manager::cluster as cert_manager;
use crate::user::SecretData;

const ENTRIES: [&str; 2] = ["tls.crt", "tls.key"];

/// A certificate chain that brokers select by SNI.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerChain {
    /// The spec field that refers to the chain.
    pub field: String,
    /// The Secret with the chain and its key.
    pub secret: String,
    /// Whether cert-manager writes that Secret.
    pub is_from_cert_manager: bool,
    /// The server names that select it; empty for those in the certificate.
    pub server_names: Vec<String>,
}

impl ServerChain {
    /// `tls.crt` and `tls.key` as the brokers have them, from the cluster's copies.
    #[must_use]
    pub fn find_copy(&self, copies: &SecretData) -> Option<SecretData> {
        let copy = |key: &str| {
            let file = SecretFiles::default().register(&self.secret, key, Content::Checked);
            Some((key.to_owned(), copies.get(file.to_str()?)?.clone()))
        };
        ENTRIES.into_iter().map(copy).collect()
    }
}

/// Whether cert-manager can be available. Local mode ignores issuer fields.
fn supports_issuers(facts: &ClusterFacts) -> bool {
    facts.platform != Platform::Local
}

/// The Secret in which cert-manager keeps the cluster's CA, if it does.
pub(super) fn cert_manager_ca_secret(
    cluster: &MqttCluster,
    facts: &ClusterFacts,
) -> Option<String> {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let is_ordered = cluster.spec.tls.authority.issuer_ref.is_some() && supports_issuers(facts);
    is_ordered.then(|| cert_manager::authority_secret(name))
}

/// The chains of a spec.
pub(super) fn chains(cluster: &MqttCluster, facts: &ClusterFacts) -> Vec<ServerChain> {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let specs = cluster.spec.tls.server_certificates.iter().enumerate();
    let specs = specs.filter(|(_, spec)| spec.secret_ref.is_some() || supports_issuers(facts));
    let chains = specs.map(|(at, spec)| ServerChain {
        field: format!("tls.serverCertificates[{at}]"),
        secret: match &spec.secret_ref {
            Some(secret) => secret.name.clone(),
            None => cert_manager::server_secret(name, spec),
        },
        is_from_cert_manager: spec.secret_ref.is_none(),
        server_names: cert_manager::dns_names(spec)
            .into_iter()
            .chain(spec.server_names.iter().find(|name| name.is_empty()).cloned())
            .collect(),
    });
    chains.collect()
}

/// `[[tls.named_certificates]]`.
pub(super) fn named_certificates(
    cluster: &ValidatedCluster,
    files: &mut SecretFiles,
) -> Vec<NamedCertificate> {
    let named = cluster.server_chains.iter().map(|chain| {
        files.field.clone_from(&chain.field);
        let [certificate, key] =
            ENTRIES.map(|key| files.register(&chain.secret, key, Content::Checked));
        NamedCertificate { certificate, key, server_names: chain.server_names.clone() }
    });
    named.collect()
}
