//! Validates a `RawConfig` and converts it to a `Config`. Pure.

use std::net::SocketAddr;
use std::path::PathBuf;

use crate::authentication::validate_providers;
use crate::name::is_dns_label;
use crate::validate_cluster::{validate_cluster, validate_metrics, validate_policy, validate_tls};
use crate::validate_listener::validate_listeners;
use crate::{Bind, Config, ConfigError, KeyPath, Listener, Mqtt, RawConfig};

/// Maximum worker threads, limited by the forwarding destinations reserved for them.
pub(crate) const WORKERS_MAX: u16 = 32;

impl TryFrom<RawConfig> for Config {
    type Error = ConfigError;

    fn try_from(raw: RawConfig) -> Result<Self, ConfigError> {
        check_path("data_dir", Some(&raw.data_dir), "a directory")?;
        check_range("workers", raw.workers, 0, WORKERS_MAX)?;
        raw.mqtt.validate(raw.cluster.is_some())?;
        raw.sessions.validate(&raw.mqtt)?;
        if raw.sessions.rejects_when_full() && raw.durability == crate::Durability::Memory {
            return Err(ConfigError::RefuseInMemory);
        }
        raw.retained.validate()?;
        raw.limits.validate()?;
        crate::topic_rules::validate(&raw)?;
        raw.delayed.validate(&raw.mqtt)?;
        raw.devices.validate()?;
        raw.redirect.validate()?;
        raw.log.validate()?;
        raw.console.validate()?;
        let listeners = validate_listeners(&raw)?;
        check_distinct_addresses(&raw, &listeners)?;
        let uses_tls = |l: &Listener| l.protocol.is_tls() && l.tls.is_none();
        let serves_https = raw.cluster.is_some() || raw.enrolment.is_some() || raw.console.tls;
        let is_tls_needed = serves_https || listeners.iter().any(uses_tls);
        let is_policy_needed = listeners.iter().any(|listener| listener.policy.is_none());
        let cluster = validate_cluster(&raw)?;
        Ok(Self {
            integrations: (&raw).try_into()?,
            control: crate::control::validate_control(&raw)?,
            enrolment: crate::enrolment::validate_enrolment(&raw)?,
            metrics: validate_metrics(raw.metrics.as_ref(), cluster.is_some())?,
            policy: validate_policy(raw.policy, cluster.is_some(), is_policy_needed)?,
            tls: validate_tls(raw.tls.unwrap_or_default(), is_tls_needed)?,
            cluster,
            data_dir: raw.data_dir,
            workers: (raw.workers > 0).then_some(raw.workers),
            pid_file: raw.pid_file,
            user: raw.user,
            durability: raw.durability,
            partition_policy: raw.partition_policy,
            authentication: validate_providers(&raw.authentication, &listeners)?,
            listeners,
            mqtt: raw.mqtt,
            sessions: raw.sessions,
            retained: raw.retained,
            limits: raw.limits,
            durability_rules: raw.durability_rules,
            rewrites: raw.rewrites,
            auto_subscriptions: raw.auto_subscriptions,
            delayed: raw.delayed,
            devices: raw.devices,
            redirect: raw.redirect,
            sys: raw.sys,
            log: raw.log,
            console: raw.console,
        })
    }
}

pub(crate) fn check_range<N: Into<u64>>(
    path: impl Into<KeyPath>,
    value: N,
    min: N,
    max: N,
) -> Result<(), ConfigError> {
    let (value, min, max) = (value.into(), min.into(), max.into());
    if (min..=max).contains(&value) {
        return Ok(());
    }
    Err(ConfigError::Range { path: path.into(), value, min, max })
}

/// Rejects a string unless the condition is true.
pub(crate) fn check_format(
    holds: bool,
    path: impl Into<KeyPath>,
    value: &str,
    advice: &'static str,
) -> Result<(), ConfigError> {
    if holds {
        return Ok(());
    }
    Err(ConfigError::Malformed { path: path.into(), value: value.to_owned(), advice })
}

/// Rejects a name that is not a DNS label.
pub(crate) fn check_dns_label(path: &'static str, name: &str) -> Result<(), ConfigError> {
    let advice = "use 1 to 63 lower-case letters, digits and \"-\" between them";
    check_format(is_dns_label(name), path, name, advice)
}

/// Rejects a path that is set but empty.
pub(crate) fn check_path(
    path: impl Into<KeyPath>,
    file: Option<&PathBuf>,
    expected: &'static str,
) -> Result<(), ConfigError> {
    if file.is_some_and(|file| file.as_os_str().is_empty()) {
        return Err(ConfigError::Empty { path: path.into(), expected });
    }
    Ok(())
}

/// Rejects a byte limit below the maximum packet size.
pub(crate) fn check_size(path: &'static str, bytes: u64, mqtt: &Mqtt) -> Result<(), ConfigError> {
    let packet = mqtt.packet_bytes_max;
    if mqtt.is_strict() && bytes < u64::from(packet) {
        return Err(ConfigError::BelowPacket { path: path.into(), bytes, packet });
    }
    Ok(())
}

/// Rejects two sockets on one port, unless they have distinct, non-wildcard addresses.
fn check_distinct_addresses(raw: &RawConfig, listeners: &[Listener]) -> Result<(), ConfigError> {
    let mut taken: Vec<(String, SocketAddr)> = Vec::new();
    let peers = raw.peers.iter().map(|peers| ("peers.listen".to_owned(), peers.listen));
    let rest = peers
        .chain(raw.admin.iter().map(|admin| ("admin.listen".to_owned(), admin.listen)))
        .chain(raw.enrolment.iter().map(|own| ("enrolment.listen".to_owned(), own.listen)))
        .chain(raw.console.listen.map(|listen| ("console.listen".to_owned(), listen)))
        .chain(raw.metrics.iter().map(|own| ("metrics.address".to_owned(), own.address)))
        .chain(listeners.iter().filter_map(|listener| match listener.bind {
            Bind::Tcp(address) => Some((format!("listener {:?}", listener.name), address)),
            Bind::Unix(_) => None,
        }));
    for (second, address) in rest {
        let clash = taken.iter().find(|(_, other)| {
            other.port() != 0
                && other.port() == address.port()
                && (other.ip() == address.ip()
                    || other.ip().is_unspecified()
                    || address.ip().is_unspecified())
        });
        if let Some((first, _)) = clash {
            return Err(ConfigError::DuplicateAddress { first: first.clone(), second, address });
        }
        taken.push((second, address));
    }
    Ok(())
}
