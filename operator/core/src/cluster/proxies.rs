//! Renders the `proxy` field of listeners, the console and enrolment. Pure.

use broker_config::{ForwardedHeader, TrustedProxies};
use operator_api::cluster::Proxy;

use super::{Problem, ProblemReason, ValidatedCluster};
use crate::enum_conversion::ToConfig;
use crate::rollout::History;

/// The feature level required for `proxy`.
const LEVEL: u32 = 9;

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

impl ValidatedCluster {
    /// Removes every `proxy` while the brokers are too old for it.
    pub(super) fn hold_back_proxies(&mut self, history: &History) -> Option<Problem> {
        self.open_ports().iter().find(|port| port.proxy.is_some())?;
        let problem = self.too_old(history, LEVEL, &["proxy"])?;
        self.listeners.iter_mut().for_each(|it| it.proxy = None);
        self.console.iter_mut().for_each(|it| it.proxy = None);
        self.enrolment.iter_mut().for_each(|it| it.proxy = None);
        Some(problem)
    }
}
