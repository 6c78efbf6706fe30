//! Validation of the settings that differ between clustered and stand-alone brokers. Pure.

use std::net::SocketAddr;
use std::path::PathBuf;

use crate::name::is_cluster_id;
use crate::validate::{check_dns_label, check_format, check_path, check_range};
use crate::validate_discovery::validate_discovery;
use crate::{
    Cluster, ClusterTlsPaths, ConfigError, PeerTlsPaths, Peers, PolicyPaths, RawConfig, RawMetrics,
    RawTls, TlsPaths,
};

/// Validates the cluster settings; `None` for a stand-alone broker.
pub(crate) fn validate_cluster(raw: &RawConfig) -> Result<Option<Cluster>, ConfigError> {
    let default = RawTls::default();
    let tls = raw.tls.as_ref().unwrap_or(&default);
    let (cluster, peers, admin) = match (&raw.cluster, &raw.peers, &raw.admin) {
        (Some(cluster), Some(peers), Some(admin)) => (cluster, peers, admin),
        (None, None, None) => return check_standalone_tls(tls).map(|()| None),
        (cluster, peers, admin) => {
            let sections = [
                ("cluster", cluster.is_some()),
                ("peers", peers.is_some()),
                ("admin", admin.is_some()),
            ];
            let find =
                |wanted| sections.iter().find(|(_, is)| *is == wanted).map(|(name, _)| *name);
            let (given, missing) = (find(true).unwrap_or(""), find(false).unwrap_or(""));
            return Err(ConfigError::HalfACluster { given, missing });
        }
    };
    check_dns_label("cluster.name", &cluster.name)?;
    let advice = "use 1 to 63 letters and digits";
    check_format(is_cluster_id(&cluster.id), "cluster.id", &cluster.id, advice)?;
    if let Some(level) = cluster.feature_level_max {
        check_range("cluster.feature_level_max", level, 1, u16::MAX)?;
    }
    Ok(Some(Cluster {
        name: cluster.name.clone(),
        id: cluster.id.clone(),
        feature_level_max: cluster.feature_level_max,
        peers: Peers {
            listen: peers.listen,
            discovery: validate_discovery(peers.clone(), &cluster.name)?,
        },
        admin_listen: admin.listen,
        metrics_need_viewer: admin.metrics_need_viewer,
        tls: ClusterTlsPaths {
            admin_ca: require_pem("tls.admin_ca", tls.admin_ca.clone())?,
            peer: PeerTlsPaths {
                certificate: require_pem("tls.peer_certificate", tls.peer_certificate.clone())?,
                key: require_pem("tls.peer_key", tls.peer_key.clone())?,
                ca: require_pem("tls.peer_ca", tls.peer_ca.clone())?,
            },
        },
    }))
}

/// Rejects cluster-only TLS files on a stand-alone broker.
fn check_standalone_tls(tls: &RawTls) -> Result<(), ConfigError> {
    let only_clustered = [
        ("tls.peer_certificate", &tls.peer_certificate),
        ("tls.peer_key", &tls.peer_key),
        ("tls.peer_ca", &tls.peer_ca),
        ("tls.admin_ca", &tls.admin_ca),
    ];
    match only_clustered.into_iter().find(|(_, path)| path.is_some()) {
        Some((given, _)) => Err(ConfigError::HalfACluster { given, missing: "cluster" }),
        None => Ok(()),
    }
}

fn require_pem(key: &'static str, file: Option<PathBuf>) -> Result<PathBuf, ConfigError> {
    let file = file.unwrap_or_default();
    check_path(key, Some(&file), "a PEM file").map(|()| file)
}

/// Returns the listeners' TLS files; `None` if none are set or needed.
pub(crate) fn validate_tls(raw: RawTls, is_needed: bool) -> Result<Option<TlsPaths>, ConfigError> {
    let is_named = raw.server_certificate.is_some() || raw.server_key.is_some();
    if !is_needed && !is_named && raw.named_certificates.is_empty() {
        return Ok(None);
    }
    let files = TlsPaths {
        server_certificate: raw.server_certificate.unwrap_or_default(),
        server_key: raw.server_key.unwrap_or_default(),
        client_ca: raw.client_ca,
        client_ca_folder: raw.client_ca_folder,
        client_crl: raw.client_crl,
        client_revocation: raw.client_revocation,
        ocsp_stapling: raw.ocsp_stapling,
        server_issuers: raw.server_issuers,
        tls13_only: raw.tls13_only,
        client_dates_ignored: raw.client_dates_ignored,
        named_certificates: raw.named_certificates,
    };
    files.validated("tls".into()).map(Some)
}

/// Validates a stand-alone broker's metrics address.
pub(crate) fn validate_metrics(
    raw: Option<&RawMetrics>,
    is_clustered: bool,
) -> Result<Option<SocketAddr>, ConfigError> {
    let Some(raw) = raw else { return Ok(None) };
    let address = raw.address;
    match (is_clustered, address.ip().to_canonical().is_loopback(), raw.acknowledge_plaintext) {
        (true, _, _) => Err(ConfigError::MetricsInCluster),
        (false, false, false) => Err(ConfigError::MetricsInPlaintext { address }),
        _ => Ok(Some(address)),
    }
}

/// Validates the policy files, which only a stand-alone broker has.
pub(crate) fn validate_policy(
    raw: Option<PolicyPaths>,
    is_clustered: bool,
    is_needed: bool,
) -> Result<Option<PolicyPaths>, ConfigError> {
    match raw {
        Some(_) if is_clustered => Err(ConfigError::PolicyInCluster),
        None if is_clustered => Ok(None),
        None if is_needed => Err(ConfigError::NoPolicy),
        None => Ok(Some(PolicyPaths::default())),
        Some(policy) => policy.validate("policy".into()).map(|()| Some(policy)),
    }
}
