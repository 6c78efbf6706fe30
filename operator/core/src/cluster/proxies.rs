//! Renders the `proxy` field of listeners, the console and enrolment. Pure.

use broker_config::{ForwardedHeader, TrustedProxies};
use operator_api::cluster::Proxy;

use super::{Problem, ProblemReason, ValidatedCluster};
use crate::enum_conversion::ToConfig;

/// The broker's keys `proxy_protocol`, `forwarded_header` and `trusted_proxies`.
pub(super) fn proxy_settings(
    spec: Option<&Proxy>,
) -> (bool, Option<ForwardedHeader>, TrustedProxies) {
    // With an empty list the broker would trust every peer.
    let trusted = spec.and_then(|spec| TrustedProxies::try_from(spec.trusted.clone()).ok());
    let Some((spec, trusted)) = spec.zip(trusted.filter(|it| !it.is_empty())) else {
        return Default::default();
    };
    (spec.protocol, spec.forwarded_header.map(ToConfig::to_config), trusted)
}

/// Finds malformed networks. The broker's own checks cover the rest.
pub(super) fn check(cluster: &ValidatedCluster) -> impl Iterator<Item = Problem> {
    cluster.open_ports().into_iter().filter_map(|port| {
        let advice = TrustedProxies::try_from(port.proxy?.trusted).err()?;
        let message = format!("proxy.trusted of {:?}: {advice}", port.name);
        Some(Problem::new(ProblemReason::InvalidValue, message))
    })
}
