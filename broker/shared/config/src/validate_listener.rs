//! Validation of `[[listeners]]`, individually and against each other. Pure.

use std::net::SocketAddr;
use std::sync::Arc;

use crate::validate::{check_dns_label, check_path, check_range};
use crate::{
    Authentication, Bind, CertificateUsername, ClientCertificates, ConfigError, KeyPath, Listener,
    ListenerError, ListenerPolicy, Protocol, RawConfig, RawListener, Step,
};

/// Maximum listeners per broker.
pub(crate) const LISTENERS_MAX: usize = 16;

pub(crate) fn validate_listeners(raw: &RawConfig) -> Result<Vec<Listener>, ConfigError> {
    if raw.listeners.is_empty() {
        return Err(ConfigError::NoListener);
    }
    if raw.listeners.len() > LISTENERS_MAX {
        let count = raw.listeners.len();
        return Err(ConfigError::TooManyListeners { count, max: LISTENERS_MAX });
    }
    let mut listeners: Vec<Listener> = Vec::with_capacity(raw.listeners.len());
    for entry in &raw.listeners {
        let mut listener = validate_listener(entry, raw)?;
        if let Some(own) = &mut listener.policy {
            let policies = listeners.iter().filter_map(|other| other.policy.as_ref());
            if let Some(same) = policies.into_iter().find(|other| other.paths == own.paths) {
                own.realm = Arc::clone(&same.realm);
            }
        }
        if listeners.iter().any(|other| other.name == listener.name) {
            return Err(ConfigError::DuplicateListener { name: listener.name });
        }
        listeners.push(listener);
    }
    Ok(listeners)
}

fn validate_listener(raw: &RawListener, config: &RawConfig) -> Result<Listener, ConfigError> {
    let (name, is_alone) = (&raw.name, config.cluster.is_none());
    check_dns_label("listeners.name", name)?;
    let at = KeyPath::from("listeners").join(Step::Entry(name.clone()));
    let fault = |fault: ListenerError| fault.for_listener(name);
    check_plaintext(raw).map_err(fault)?;
    let client_certificates = client_certificates(raw, config).map_err(fault)?;
    let authentication = validate_auth_methods(raw, is_alone).map_err(fault)?;
    check_path(at.join("unix_socket"), raw.unix_socket.as_ref(), "a path")?;
    check_path(at.join("http_dir"), raw.http_dir.as_ref(), "a directory")?;
    let bind = validate_bind(raw).map_err(fault)?;
    check_specific_keys(raw, is_alone).map_err(fault)?;
    let tls = raw.tls.clone().map(|tls| tls.validated(at.join("tls"))).transpose()?;
    raw.policy.iter().try_for_each(|policy| policy.validate(at.join("policy")))?;
    raw.mqtt.validate(name, &at)?;
    raw.limits.validate(&at)?;
    if let Some(bytes) = raw.tls_record_bytes_max {
        check_range(at.join("tls_record_bytes_max"), bytes, 512, 16_384)?;
    }
    let listener = Listener {
        name: name.clone(),
        protocol: raw.protocol,
        bind,
        more_addresses: raw.more_addresses.clone(),
        proxy_protocol: raw.proxy_protocol,
        proxy_tls: raw.proxy_tls,
        forwarded_header: raw.forwarded_header,
        trusted_proxies: raw.trusted_proxies.clone(),
        authentication,
        anonymous: raw.anonymous.unwrap_or(!is_alone),
        client_certificates,
        websocket_origins: raw.websocket_origins.clone(),
        http_dir: raw.http_dir.clone(),
        http_publish: raw.http_publish,
        certificate_username: raw.certificate_username,
        certificate_identity: raw.certificate_identity.clone(),
        tls_record_bytes_max: raw.tls_record_bytes_max,
        tls_session_tickets: raw.tls_session_tickets.unwrap_or(true),
        http: raw.http,
        tls,
        policy: raw.policy.clone().map(|paths| ListenerPolicy { realm: name[..].into(), paths }),
        mqtt: raw.mqtt.clone(),
        limits: raw.limits,
    };
    let advice = listener.proxy().validation_error(raw.protocol.is_websocket() || raw.http_publish);
    advice.map_or(Ok(listener), |advice| Err(fault(ListenerError::Proxy { advice })))
}

/// Returns the authentication methods, without duplicates.
fn validate_auth_methods(
    raw: &RawListener,
    is_alone: bool,
) -> Result<Vec<Authentication>, ListenerError> {
    let mut authentication = Vec::new();
    for way in &raw.authentication {
        if !authentication.contains(way) {
            authentication.push(*way);
        }
    }
    if authentication.is_empty() {
        return Err(ListenerError::NoAuthentication);
    }
    let unproven =
        [(Authentication::Believed, "believed"), (Authentication::Anonymous, "anonymous")];
    if let Some((_, way)) = unproven.into_iter().find(|(way, _)| authentication.contains(way))
        && !is_alone
    {
        return Err(ListenerError::UnprovenInCluster { way });
    }
    let names_subject = raw.certificate_username != CertificateUsername::default();
    if names_subject && !authentication.contains(&Authentication::X509) {
        return Err(ListenerError::SubjectWithoutX509);
    }
    if raw.proxy_tls && (!raw.proxy_protocol || raw.protocol.is_tls() || names_subject) {
        return Err(ListenerError::ProxyTls);
    }
    let advice = raw.certificate_identity.as_ref().and_then(|identity| {
        match raw.protocol.is_tls() && authentication.contains(&Authentication::X509) {
            true => identity.validation_error(raw.certificate_username),
            false => Some("use a protocol with TLS and authentication \"x509\", or remove it"),
        }
    });
    advice.map_or(Ok(authentication), |advice| Err(ListenerError::CertificateIdentity { advice }))
}

/// Validates keys that apply only to some listeners.
fn check_specific_keys(raw: &RawListener, is_alone: bool) -> Result<(), ListenerError> {
    let protocol = raw.protocol.as_str();
    if !raw.websocket_origins.is_empty() && !raw.protocol.is_websocket() {
        return Err(ListenerError::OriginsWithoutWebSocket { protocol });
    }
    if let Some(value) = raw.websocket_origins.iter().find(|value| !is_origin(value)) {
        return Err(ListenerError::Origin { value: value.clone() });
    }
    if raw.http_dir.is_some() && !raw.protocol.is_http() {
        return Err(ListenerError::FolderWithoutHttp { protocol });
    }
    if raw.http_publish && (!raw.protocol.is_http() || raw.http_dir.is_some()) {
        return Err(ListenerError::HttpPublish);
    }
    let is_for_mqtt = raw.proxy_protocol || raw.authentication.contains(&Authentication::X509);
    if raw.protocol.is_http() && !raw.http_publish && is_for_mqtt {
        return Err(ListenerError::NotForHttp);
    }
    if raw.tls.is_some() && !raw.protocol.is_tls() {
        return Err(ListenerError::FilesWithoutTls { protocol });
    }
    let has_tls_settings = raw.tls_record_bytes_max.is_some() || raw.tls_session_tickets.is_some();
    if has_tls_settings && !raw.protocol.is_tls() {
        return Err(ListenerError::SettingsWithoutTls);
    }
    if raw.policy.is_some() && !is_alone {
        return Err(ListenerError::PolicyInCluster);
    }
    Ok(())
}

/// Whether `value` is a browser origin: scheme, host and any non-default port, or `null`.
#[must_use]
pub fn is_origin(value: &str) -> bool {
    match value.split_once("://") {
        Some((scheme, host)) => {
            let is_host = |c: char| !(c == '/' || c.is_whitespace() || c.is_control());
            !scheme.is_empty() && !host.is_empty() && host.chars().all(is_host)
        }
        None => value == "null",
    }
}

/// An address and a port, or a Unix socket.
fn validate_bind(raw: &RawListener) -> Result<Bind, ListenerError> {
    match (raw.port, &raw.unix_socket) {
        (Some(port), None) => Ok(Bind::Tcp(SocketAddr::new(raw.address, port))),
        (None, Some(_)) if raw.proxy_protocol => Err(ListenerError::ProxyOnUnixSocket),
        (None, Some(path)) => Ok(Bind::Unix(path.clone())),
        (Some(_), Some(_)) => Err(ListenerError::PortAndUnixSocket),
        (None, None) => Err(ListenerError::NoPort),
    }
}

/// Requires `acknowledge_plaintext` for unencrypted network listeners.
fn check_plaintext(raw: &RawListener) -> Result<(), ListenerError> {
    let protocol = raw.protocol.as_str();
    let crosses_network = raw.unix_socket.is_none();
    let secure = match raw.protocol {
        Protocol::Mqtt | Protocol::Mqtts => "mqtts",
        Protocol::Ws | Protocol::Wss => "wss",
        Protocol::Http | Protocol::Https => "https",
    };
    match (raw.protocol.is_tls(), raw.acknowledge_plaintext) {
        (false, false) if crosses_network => Err(ListenerError::Plaintext { protocol, secure }),
        (true, true) => Err(ListenerError::NeedlessAcknowledgement { protocol }),
        _ => Ok(()),
    }
}

fn client_certificates(
    raw: &RawListener,
    config: &RawConfig,
) -> Result<ClientCertificates, ListenerError> {
    let x509 = raw.authentication.contains(&Authentication::X509);
    let asked = raw.client_certificates.unwrap_or(if x509 {
        ClientCertificates::Optional
    } else {
        ClientCertificates::None
    });
    let mode = match asked {
        ClientCertificates::None if x509 => {
            return Err(ListenerError::X509WithoutCertificates);
        }
        ClientCertificates::None => return Ok(asked),
        _ if raw.proxy_tls => return Ok(asked),
        ClientCertificates::Optional => "optional",
        ClientCertificates::Required => "required",
    };
    if !raw.protocol.is_tls() {
        let protocol = raw.protocol.as_str();
        return Err(ListenerError::CertificatesWithoutTls { protocol, mode });
    }
    let client_ca = match &raw.tls {
        Some(own) => own.client_ca.as_ref().or(own.client_ca_folder.as_ref()),
        None => config.tls.as_ref().and_then(|tls| {
            let dir = tls.client_ca_folder.as_ref();
            tls.client_ca.as_ref().or(dir)
        }),
    };
    let has_source = x509
        && config.authentication.iter().any(|source| {
            source.certificates.is_some()
                && (source.listeners.is_empty() || source.listeners.contains(&raw.name))
        });
    if client_ca.is_none() && !has_source {
        return Err(ListenerError::NoClientCa { mode });
    }
    Ok(asked)
}
