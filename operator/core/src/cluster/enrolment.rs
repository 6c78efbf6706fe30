//! Renders `spec.enrolment` as the `[enrolment]` table, an identity provider and a port. Pure.

use std::net::SocketAddr;
use std::path::PathBuf;

use broker_config as config;
use operator_api::cluster::{AuthenticationMethod, Enrolment, Listener};

use super::authentication::{CERTIFICATE, parse_seconds};
use super::configuration::Placement;
use super::secret_files::{Content, SecretFiles};
use super::{ClusterNames, Problem, ProblemReason, ValidatedCluster};
use crate::policy::check_external_group;
use crate::user::SecretData;

/// The name of the enrolment port, Service and identity provider.
pub const ENROLMENT: &str = "enrolment";

impl ClusterNames {
    /// The Secret with the operator-managed enrolment CA.
    #[must_use]
    pub fn enrolment_ca_secret(&self) -> String {
        format!("{}-ca", self.listener_service(ENROLMENT))
    }
}

impl ValidatedCluster {
    /// The device-facing ports: the listeners, and the enrolment port as a listener.
    #[must_use]
    pub fn public_ports(&self) -> Vec<Listener> {
        let enrolment = self.enrolment.iter().map(|spec| {
            let mut port = Listener::new(ENROLMENT, spec.port, spec.service.clone());
            (port.proxy, port.gateway) = (spec.proxy.clone(), spec.gateway.clone());
            port
        });
        self.listeners.iter().cloned().chain(enrolment).collect()
    }

    /// The Secret of the enrolment CA, if the operator manages it.
    #[must_use]
    pub fn managed_enrolment_ca(&self) -> Option<String> {
        let spec = self.enrolment.as_ref()?;
        spec.ca_secret_ref.is_none().then(|| self.names.enrolment_ca_secret())
    }
}

/// Finds settings that would lock out enrolled devices. The broker validates the rest.
pub(super) fn check(cluster: &ValidatedCluster) -> Vec<Problem> {
    let Some(spec) = &cluster.enrolment else { return Vec::new() };
    let mut advice: Vec<String> = Vec::new();
    if !cluster
        .listeners
        .iter()
        .any(|listener| listener.authentication_methods().contains(&AuthenticationMethod::X509))
    {
        advice.push("no listener accepts client certificates: allow x509 on a TLS listener".into());
    }
    if cluster.listeners.iter().any(|listener| listener.name == ENROLMENT) {
        advice.push(format!("its Service needs the name {ENROLMENT:?}: rename that listener"));
    }
    if cluster.authentication.iter().any(|source| source.name == ENROLMENT) {
        advice.push(format!("its identity provider needs the name {ENROLMENT:?}: rename that entry in authentication"));
    }
    let reserved = spec.groups.iter().filter(|group| group.starts_with('$'));
    advice
        .extend(reserved.map(|it| format!("groups that start with $ are reserved: rename {it:?}")));
    advice.extend(spec.groups.iter().filter_map(|group| check_external_group(group).err()));
    let problem =
        |advice| Problem::new(ProblemReason::InvalidValue, format!("enrolment: {advice}"));
    advice.into_iter().map(problem).collect()
}

/// Adds `[enrolment]` and its identity provider to the broker configuration.
pub(super) fn configure(
    raw: &mut config::RawConfig,
    cluster: &ValidatedCluster,
    placement: &Placement,
) {
    let Some(spec) = &cluster.enrolment else { return };
    let paths = paths(cluster, spec, &mut SecretFiles::in_dir(&placement.copies_dir));
    let port = placement.listener_ports.get(ENROLMENT).copied();
    let port = port.unwrap_or_else(|| u16::try_from(spec.port).unwrap_or(0));
    let (limits, usual) = (&spec.limits, config::EnrolmentLimits::default());
    let certificates =
        config::CertificateSource { ca_file: paths.trusted.clone(), ..Default::default() };
    raw.authentication.push(config::RawProvider {
        name: ENROLMENT.into(),
        groups: spec.groups.clone(),
        certificates: Some(certificates),
        ..Default::default()
    });
    let (proxy_protocol, _, trusted_proxies) = super::proxies::proxy_settings(spec.proxy.as_ref());
    raw.enrolment = Some(config::Enrolment {
        proxy_protocol,
        trusted_proxies,
        listen: SocketAddr::new(placement.listener_address, port),
        ca_certificate: paths.certificate,
        ca_key: paths.key,
        previous_ca_file: Some(paths.trusted),
        token_file: paths.tokens,
        factory_ca_file: paths.factory,
        factory_crl_file: paths.factory_lists,
        names: spec.names.clone(),
        lifetime_seconds: parse_seconds(&spec.lifetime),
        line_breaks: spec.line_breaks,
        limits: config::EnrolmentLimits {
            per_name_per_hour: limits.per_name_per_hour.unwrap_or(usual.per_name_per_hour),
            failures_per_address_per_minute: limits
                .failures_per_address_per_minute
                .unwrap_or(usual.failures_per_address_per_minute),
            per_second: limits.per_second.unwrap_or(usual.per_second),
            connections: limits.connections.unwrap_or(usual.connections),
        },
    });
}

/// Registers the Secret entries that brokers read for enrolment.
pub(super) fn register_files(cluster: &ValidatedCluster, files: &mut SecretFiles) {
    if let Some(spec) = &cluster.enrolment {
        paths(cluster, spec, files);
        files.made_by_operator = cluster.managed_enrolment_ca();
    }
}

/// The copies that the brokers read.
struct Paths {
    certificate: PathBuf,
    key: PathBuf,
    trusted: PathBuf,
    tokens: Option<PathBuf>,
    factory: Option<PathBuf>,
    factory_lists: Option<PathBuf>,
}

fn paths(cluster: &ValidatedCluster, spec: &Enrolment, files: &mut SecretFiles) -> Paths {
    files.field = ENROLMENT.into();
    let given = spec.ca_secret_ref.as_ref().map(|secret| secret.name.clone());
    let ca = given.unwrap_or_else(|| cluster.names.enrolment_ca_secret());
    let (factory, lists) = (&spec.factory_ca_secret_ref, &spec.factory_crl_secret_ref);
    Paths {
        certificate: files.register(&ca, "tls.crt", CERTIFICATE),
        key: files.register(&ca, "tls.key", Content::Pem("PRIVATE KEY")),
        trusted: files.register(&ca, "previous.crt", Content::EnrolmentCas),
        tokens: spec
            .tokens_secret_ref
            .as_ref()
            .map(|at| files.add_ref(at, "tokens", Content::Tokens)),
        factory: factory.as_ref().map(|at| files.add_ref(at, "ca.crt", Content::ClientCas)),
        factory_lists: lists.as_ref().map(|at| files.add_ref(at, "ca.crl", Content::Pem("CRL"))),
    }
}

/// The CAs trusted for login: the first in `tls.crt`, and those under `key`. The rest of `tls.crt`
/// are its issuers, which sign other certificates too. The error describes the missing content.
pub(super) fn trusted_cas(data: &SecretData, key: &str) -> Result<Vec<u8>, String> {
    const END: &str = "-----END CERTIFICATE-----";
    let text = |key: &str| String::from_utf8_lossy(data.get(key).map_or(&[][..], Vec::as_slice));
    let lack = |key: &str| format!("a CERTIFICATE in PEM under the key {key:?}");
    let (chain, previous) = (text("tls.crt"), text(key));
    let (first, _) = chain.split_once(END).ok_or_else(|| lack("tls.crt"))?;
    let previous = previous.trim_start_matches('\u{feff}');
    if !previous.trim().is_empty() && !previous.contains(END) {
        return Err(lack(key));
    }
    Ok(format!("{first}{END}\n{previous}").into_bytes())
}

/// A token file that the brokers accept. An empty one withdraws all tokens.
pub(super) fn tokens(data: &SecretData, key: &str) -> Result<Vec<u8>, String> {
    let value = data.get(key).ok_or_else(|| format!("tokens under the key {key:?}"))?;
    match config::token_lines(&String::from_utf8_lossy(value)) {
        Ok(_) => Ok(value.clone()),
        Err(error) => Err(format!("a change under the key {key:?}, {error}")),
    }
}
