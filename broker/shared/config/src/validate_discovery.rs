//! Validation of `[peers.discovery]`. Pure.

use std::path::PathBuf;

use crate::validate::{check_dns_label, check_format, check_range};
use crate::{
    ConfigError, Discovery, EtcdPeers, KubernetesPeers, RawDiscovery, RawDnsPeers, RawEtcdPeers,
    RawKubernetesPeers, RawPeers, Server, SrvPeers, StaticPeer,
};

/// Invalid peer discovery settings.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiscoveryError {
    /// An HTTPS endpoint has no CA file.
    #[error("{key} is missing: an https endpoint requires a CA file")]
    NoTrust {
        /// The key.
        key: &'static str,
    },
    /// Only one of two dependent keys is set.
    #[error("peers.discovery.etcd.{given} is set and {missing} is not: set both, or neither")]
    HalfAPair {
        /// The key that is set.
        given: &'static str,
        /// The missing key.
        missing: &'static str,
    },
    /// A password would be sent unencrypted.
    #[error(
        "peers.discovery.etcd.username is set and {endpoint:?} has no TLS: the password would be \
         sent unencrypted; use https"
    )]
    PasswordInPlaintext {
        /// The endpoint.
        endpoint: String,
    },
}

/// Validates the table. `cluster` is the cluster name.
pub(crate) fn validate_discovery(peers: RawPeers, cluster: &str) -> Result<Discovery, ConfigError> {
    match peers.discovery {
        RawDiscovery::Dns(raw) => validate_dns(raw),
        RawDiscovery::Srv(peers) => validate_srv(peers),
        RawDiscovery::Static(raw) => validate_static(raw),
        RawDiscovery::Kubernetes(raw) => validate_kubernetes(raw),
        RawDiscovery::Etcd(raw) => {
            let listens_anywhere = peers.listen.ip().is_unspecified();
            validate_etcd(raw, cluster, (!listens_anywhere).then(|| peers.listen.to_string()))
        }
    }
}

fn validate_dns(raw: RawDnsPeers) -> Result<Discovery, ConfigError> {
    if raw.host.is_empty() {
        let path = "peers.discovery.dns.host".into();
        return Err(ConfigError::Empty { path, expected: "a DNS name" });
    }
    check_range("peers.discovery.dns.port", raw.port, 1, u16::MAX)?;
    Ok(Discovery::Dns { host: raw.host, port: raw.port })
}

fn validate_srv(peers: SrvPeers) -> Result<Discovery, ConfigError> {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let is_name = peers.name.strip_suffix('.').unwrap_or(&peers.name).split('.').all(is_label);
    let advice = "must be a DNS name without a port, such as _peers._tcp.fleet.example";
    check_format(is_name, "peers.discovery.srv.name", &peers.name, advice)?;
    Ok(Discovery::Srv(peers))
}

fn validate_static(peers: Vec<StaticPeer>) -> Result<Discovery, ConfigError> {
    for (at, StaticPeer { name, address }) in peers.iter().cloned().enumerate() {
        check_dns_label("peers.discovery.static.name", &name)?;
        if peers[..at].iter().any(|peer| peer.name == name) {
            return Err(ConfigError::DuplicatePeer { name });
        }
        if !is_host_and_port(&address) {
            return Err(ConfigError::PeerAddress { name, address });
        }
    }
    Ok(Discovery::Static(peers))
}

fn validate_kubernetes(raw: RawKubernetesPeers) -> Result<Discovery, ConfigError> {
    check_dns_label("peers.discovery.kubernetes.service", &raw.service)?;
    raw.namespace
        .iter()
        .try_for_each(|name| check_dns_label("peers.discovery.kubernetes.namespace", name))?;
    check_range("peers.discovery.kubernetes.port", raw.port, 1, u16::MAX)?;
    let server = raw.server.map(|url| parse_server("peers.discovery.kubernetes.server", &url));
    Ok(Discovery::Kubernetes(KubernetesPeers {
        service: raw.service,
        port: raw.port,
        namespace: raw.namespace,
        server: server.transpose()?,
        token_file: raw.token_file,
        ca_file: raw.ca_file,
    }))
}

/// `listen` is the peer listen address, if it can be advertised.
fn validate_etcd(
    raw: RawEtcdPeers,
    cluster: &str,
    listen: Option<String>,
) -> Result<Discovery, ConfigError> {
    const ENDPOINTS: &str = "peers.discovery.etcd.endpoints";
    if raw.endpoints.is_empty() {
        let expected = "at least one etcd endpoint URL";
        return Err(ConfigError::Empty { path: ENDPOINTS.into(), expected });
    }
    let endpoints = raw.endpoints.iter().map(|url| parse_server(ENDPOINTS, url));
    let endpoints: Vec<Server> = endpoints.collect::<Result<_, _>>()?;
    let (is_tls, plain) = (
        endpoints.iter().any(|endpoint| endpoint.is_tls),
        raw.endpoints.iter().zip(&endpoints).find(|(_, endpoint)| !endpoint.is_tls),
    );
    if is_tls && raw.ca_file.is_none() {
        return Err(DiscoveryError::NoTrust { key: "peers.discovery.etcd.ca_file" }.into());
    }
    if let (Some(_), Some((endpoint, _))) = (&raw.username, plain) {
        let endpoint = endpoint.clone();
        return Err(DiscoveryError::PasswordInPlaintext { endpoint }.into());
    }
    check_range("peers.discovery.etcd.lease_seconds", raw.lease_seconds, 5, 3_600)?;
    let prefix = raw.prefix.unwrap_or_else(|| format!("/dunlin/{cluster}/brokers/"));
    let is_prefix = prefix.starts_with('/') && prefix.len() <= 256;
    let advice = "must start with \"/\" and be at most 256 bytes";
    check_format(is_prefix, "peers.discovery.etcd.prefix", &prefix, advice)?;
    let advertise =
        raw.advertise.or(listen.filter(|own| is_host_and_port(own))).unwrap_or_default();
    let advice = "specify the HOST:PORT at which peers reach this broker; \"{name}\" expands to \
        its name";
    check_format(
        is_host_and_port(&advertise),
        "peers.discovery.etcd.advertise",
        &advertise,
        advice,
    )?;
    Ok(Discovery::Etcd(EtcdPeers {
        endpoints,
        prefix: if prefix.ends_with('/') { prefix } else { prefix + "/" },
        advertise,
        lease_seconds: raw.lease_seconds,
        ca_file: raw.ca_file,
        identity: both_or_neither(
            ("certificate_file", raw.certificate_file),
            ("key_file", raw.key_file),
        )?,
        login: both_or_neither(("username", raw.username), ("password_file", raw.password_file))?,
    }))
}

fn both_or_neither<A>(
    (one_key, one): (&'static str, Option<A>),
    (other_key, other): (&'static str, Option<PathBuf>),
) -> Result<Option<(A, PathBuf)>, ConfigError> {
    match (one, other) {
        (Some(one), Some(other)) => Ok(Some((one, other))),
        (None, None) => Ok(None),
        (Some(_), None) => {
            Err(DiscoveryError::HalfAPair { given: one_key, missing: other_key }.into())
        }
        (None, Some(_)) => {
            Err(DiscoveryError::HalfAPair { given: other_key, missing: one_key }.into())
        }
    }
}

/// Parses an `http` or `https` URL with a host and port, and no path.
fn parse_server(key: &'static str, url: &str) -> Result<Server, ConfigError> {
    let advice = "must be \"https://HOST:PORT\", or \"http://HOST:PORT\" without TLS";
    let failed = || ConfigError::Malformed { path: key.into(), value: url.to_owned(), advice };
    let (is_tls, rest) = match (url.strip_prefix("https://"), url.strip_prefix("http://")) {
        (Some(rest), _) => (true, rest),
        (None, Some(rest)) => (false, rest),
        (None, None) => return Err(failed()),
    };
    let rest = rest.strip_suffix('/').unwrap_or(rest);
    let (host, port) = rest.rsplit_once(':').ok_or_else(failed)?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let port = port.parse().map_err(|_| failed())?;
    if host.is_empty() || host.contains('/') || port == 0 {
        return Err(failed());
    }
    Ok(Server { is_tls, host: host.to_owned(), port })
}

fn is_host_and_port(address: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0)
    })
}
