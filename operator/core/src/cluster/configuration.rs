//! Renders `broker.toml` for a cluster. Pure.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::num::NonZeroU16;
use std::path::{Path, PathBuf};

use broker_config::{
    Config, DurabilityRule, ListenerHttp, ListenerLimits, ORDINAL_PLACEHOLDER, RawAdmin,
    RawCluster, RawConfig, RawDiscovery, RawDnsPeers, RawKubernetesPeers, RawListener, RawPeers,
    RawTls,
};
use data_encoding::HEXLOWER;
use operator_api::cluster as api;
use sha2::{Digest, Sha256};

use super::build::TOKEN_DIR;
use super::config_overlay::{apply_overlay, validation_problem};
use super::names::{ADMIN_PORT, PEER_PORT};
use super::{Problem, SecretFiles, ValidatedCluster, authentication};
use crate::enum_conversion::ToConfig;

/// The platform-specific file paths and bind addresses of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// Directory for the node ID, Raft log and state.
    pub data_dir: PathBuf,
    /// Directory with `tls.crt` and `tls.key` of the server certificate.
    pub server_tls_dir: PathBuf,
    /// Directory with the peer `tls.crt`, `tls.key` and `ca.crt`; may contain `{ordinal}`.
    pub peer_tls_dir: PathBuf,
    /// Directory with `client-ca.crt` and `admin-ca.crt`.
    pub trust_dir: PathBuf,
    /// Directory with the copies of [`SecretFiles`].
    pub copies_dir: PathBuf,
    /// Address and port for links from other brokers.
    pub peer_listen: SocketAddr,
    /// Address and port of the admin API.
    pub admin_listen: SocketAddr,
    /// Address and port of the console; `None`: it has no port of its own.
    pub console_listen: Option<SocketAddr>,
    /// The peer discovery method.
    pub discovery: RawDiscovery,
    /// Address to bind the listeners to.
    pub listener_address: IpAddr,
    /// Ports that differ from the spec's, by listener.
    pub listener_ports: BTreeMap<String, u16>,
}

impl Placement {
    /// The mount path of configuration and certificates in a pod.
    pub const KUBERNETES_DIR: &'static str = "/etc/dunlin";
    /// The mount path of the data volume in a pod.
    pub const KUBERNETES_DATA_DIR: &'static str = "/var/lib/dunlin";

    /// The placement of every broker of a cluster in Kubernetes.
    #[must_use]
    pub fn kubernetes(cluster: &ValidatedCluster) -> Self {
        let dir = PathBuf::from(Self::KUBERNETES_DIR);
        let any = IpAddr::V6(Ipv6Addr::UNSPECIFIED);
        let host = format!("{}.{}.svc", cluster.names.headless_service(), cluster.namespace);
        Self {
            data_dir: Self::KUBERNETES_DATA_DIR.into(),
            server_tls_dir: dir.join("tls/server"),
            peer_tls_dir: dir.join("tls/peer").join(ORDINAL_PLACEHOLDER),
            trust_dir: dir.join("tls/trust"),
            copies_dir: dir,
            peer_listen: SocketAddr::new(any, PEER_PORT),
            admin_listen: SocketAddr::new(any, ADMIN_PORT),
            console_listen: cluster
                .console_port()
                .map(|console| SocketAddr::new(any, u16::try_from(console.port).unwrap_or(0))),
            discovery: match cluster.discovery {
                api::Discovery::Dns => RawDiscovery::Dns(RawDnsPeers { host, port: PEER_PORT }),
                api::Discovery::Kubernetes => RawDiscovery::Kubernetes(RawKubernetesPeers {
                    service: cluster.names.headless_service(),
                    port: PEER_PORT,
                    namespace: Some(cluster.namespace.clone()),
                    server: None,
                    token_file: Some(Path::new(TOKEN_DIR).join("token")),
                    ca_file: Some(Path::new(TOKEN_DIR).join("ca.crt")),
                }),
            },
            listener_address: if cluster.is_fenced { Self::loopback() } else { any },
            listener_ports: BTreeMap::new(),
        }
    }

    /// The loopback address, for brokers on this machine.
    #[must_use]
    pub fn loopback() -> IpAddr {
        IpAddr::V4(Ipv4Addr::LOCALHOST)
    }
}

/// A configuration file that the broker's own parser accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Configuration {
    /// The file.
    pub text: String,
    /// Its SHA-256 in hex, as brokers report it.
    pub digest: String,
}

/// Renders the configuration file of a cluster's brokers.
///
/// # Errors
/// `InvalidConfiguration` if `brokerConfig` has a forbidden key, or the result is invalid.
pub fn render(cluster: &ValidatedCluster, placement: &Placement) -> Result<Configuration, Problem> {
    let mut raw = with_overlay(cluster, placement)?;
    super::enrolment::configure(&mut raw, cluster, placement);
    Config::try_from(raw.clone()).map_err(validation_problem)?;
    let text = raw.render();
    let digest = HEXLOWER.encode(&Sha256::digest(text.as_bytes()));
    Ok(Configuration { text, digest })
}

/// The settings that the brokers read from the rendered file; `None` where [`render`] fails.
pub(crate) fn effective_config(cluster: &ValidatedCluster) -> Option<Config> {
    Config::try_from(with_overlay(cluster, &Placement::kubernetes(cluster)).ok()?).ok()
}

/// The settings, overridden first by `brokerConfig` and then by the feature level hold.
fn with_overlay(cluster: &ValidatedCluster, placement: &Placement) -> Result<RawConfig, Problem> {
    let mut raw = apply_overlay(raw_config(cluster, placement), &cluster.broker_config)?;
    if let Some(table) = raw.cluster.as_mut().filter(|_| cluster.rollout.holds_level) {
        // A cap never lowers the level, so the lowest cap freezes any level, even an unknown one.
        table.feature_level_max = Some(1);
    }
    Ok(raw)
}

fn raw_config(cluster: &ValidatedCluster, placement: &Placement) -> RawConfig {
    let mut files = SecretFiles::in_dir(&placement.copies_dir);
    RawConfig {
        data_dir: placement.data_dir.clone(),
        durability: cluster.durability.to_config(),
        partition_policy: cluster.partition_policy.to_config(),
        cluster: Some(RawCluster {
            name: cluster.name.clone(),
            id: cluster.cluster_id.clone(),
            feature_level_max: None,
        }),
        peers: Some(RawPeers {
            listen: placement.peer_listen,
            discovery: placement.discovery.clone(),
        }),
        admin: Some(RawAdmin {
            listen: placement.admin_listen,
            metrics_need_viewer: cluster.metrics_token.is_some(),
        }),
        tls: Some(raw_tls(cluster, placement)),
        listeners: cluster.listeners.iter().map(|l| raw_listener(l, placement)).collect(),
        sessions: cluster.sessions,
        retained: cluster.retained,
        durability_rules: cluster
            .durability_rules
            .iter()
            .map(|rule| DurabilityRule {
                filter: rule.filter.clone(),
                durability: rule.durability.to_config(),
            })
            .collect(),
        authentication: authentication::provider_configs(cluster, &mut files),
        control: authentication::control_config(cluster, &mut files),
        console: super::console::console_config(cluster, placement),
        ..RawConfig::default()
    }
}

fn raw_tls(cluster: &ValidatedCluster, placement: &Placement) -> RawTls {
    let asks_for_certificates = cluster
        .listeners
        .iter()
        .any(|listener| listener.client_certificates() != api::ClientCertificates::None);
    RawTls {
        server_certificate: Some(placement.server_tls_dir.join("tls.crt")),
        server_key: Some(placement.server_tls_dir.join("tls.key")),
        peer_certificate: Some(placement.peer_tls_dir.join("tls.crt")),
        peer_key: Some(placement.peer_tls_dir.join("tls.key")),
        peer_ca: Some(placement.peer_tls_dir.join("ca.crt")),
        admin_ca: Some(placement.trust_dir.join("admin-ca.crt")),
        ocsp_stapling: super::revocation_checks::stapling(cluster),
        client_ca: asks_for_certificates.then(|| placement.trust_dir.join("client-ca.crt")),
        named_certificates: super::server_certificates::named_certificates(
            cluster,
            &mut SecretFiles::in_dir(&placement.copies_dir),
        ),
        ..RawTls::default()
    }
}

impl ValidatedCluster {
    /// The brokers don't raise the feature level above this.
    pub(crate) fn level_cap(&self) -> Option<u32> {
        effective_config(self)?.cluster?.feature_level_max.map(u32::from)
    }
}

fn raw_listener(listener: &api::Listener, placement: &Placement) -> RawListener {
    let port = placement.listener_ports.get(&listener.name).copied();
    let (proxy_protocol, forwarded_header, trusted_proxies) =
        super::proxies::proxy_settings(listener.proxy.as_ref());
    RawListener {
        name: listener.name.clone(),
        protocol: listener.protocol.to_config(),
        address: placement.listener_address,
        more_addresses: Vec::new(),
        port: Some(port.unwrap_or_else(|| u16::try_from(listener.port).unwrap_or(0))),
        unix_socket: None,
        proxy_protocol,
        forwarded_header,
        trusted_proxies,
        proxy_tls: false,
        http_dir: None,
        http_publish: listener.protocol.is_http(),
        authentication: listener
            .authentication_methods()
            .iter()
            .map(|method| method.to_config())
            .collect(),
        anonymous: None,
        client_certificates: Some(listener.client_certificates().to_config()),
        websocket_origins: Vec::new(),
        certificate_username: Default::default(),
        certificate_identity: None,
        tls_record_bytes_max: listener.tls_record_bytes_max,
        tls_session_tickets: listener.tls_session_tickets.filter(|is_on| !is_on),
        http: ListenerHttp {
            idle_timeout_seconds: listener
                .http_idle_timeout_seconds
                .and_then(NonZeroU16::new)
                .unwrap_or(ListenerHttp::default().idle_timeout_seconds),
            always_200: listener.http_always_200,
        },
        tls: None,
        policy: None,
        mqtt: Default::default(),
        acknowledge_plaintext: listener.acknowledge_plaintext && !listener.protocol.is_tls(),
        limits: ListenerLimits {
            connections: listener.limits.connections,
            connections_per_second: listener.limits.connections_per_second,
            ..ListenerLimits::default()
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::fixture::{cluster, facts, validated};
    use crate::cluster::{ClusterFacts, validate};

    #[test]
    fn the_broker_parses_the_rendered_configuration() {
        let cluster = validated("{version: 0.1.0}");
        let rendered = render(&cluster, &Placement::kubernetes(&cluster)).unwrap();
        let config = Config::parse(&rendered.text).unwrap();
        assert_eq!(config.cluster.unwrap().id, "01KABCDEF");
        assert_eq!(config.listeners[0].bind.to_string(), "[::]:8883");
        insta::assert_snapshot!(rendered.text);
    }

    #[test]
    fn a_hold_caps_the_level_of_a_bootstrapped_cluster_regardless_of_its_broker_config() {
        let cap = |spec: &str, is_bootstrapped| {
            let facts = ClusterFacts { is_bootstrapped, ..facts() };
            validate(&cluster(spec), &facts).unwrap().level_cap()
        };
        let held = "{version: 0.1.0, rollout: {holdFeatureLevel: true}}";
        assert_eq!((cap(held, true), cap(held, false)), (Some(1), None));
        let both =
            held.replace("rollout", "brokerConfig: {cluster: {feature_level_max: 9}}, rollout");
        assert_eq!((cap(&both, true), cap(&both, false)), (Some(1), Some(9)));
    }

    #[test]
    fn durability_by_topic_is_in_the_order_of_the_spec() {
        let cluster = validated(
            "{version: 0.1.0, durabilityRules: [
                {filter: telemetry/alarms/#, durability: quorum},
                {filter: telemetry/#, durability: memory}]}",
        );
        let rendered = render(&cluster, &Placement::kubernetes(&cluster)).unwrap();
        let rules = Config::parse(&rendered.text).unwrap().durability_rules;
        let rules: Vec<_> = rules.iter().map(|rule| (&*rule.filter, rule.durability)).collect();
        let (quorum, memory) =
            (broker_config::Durability::Quorum, broker_config::Durability::Memory);
        assert_eq!(rules, [("telemetry/alarms/#", quorum), ("telemetry/#", memory)]);
        let mut twice = cluster;
        twice.broker_config = serde_yaml::from_str("{durability_rules: []}").unwrap();
        let refused = render(&twice, &Placement::kubernetes(&twice)).unwrap_err();
        assert!(refused.message.contains("write all rules in durabilityRules"), "{refused}");
    }
}
