//! The addresses of a cluster's load balancers, and their condition. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Service;
use operator_api::cluster::{Listener, ServiceType};

use super::ValidatedCluster;
use crate::condition::Finding;

/// The condition. It is a warning, because the brokers serve clients inside Kubernetes anyway.
pub const LOAD_BALANCER_READY: &str = "LoadBalancerReady";

/// The host names and IP addresses of load balancers, by the name of their Service.
pub type LoadBalancerHosts = BTreeMap<String, Vec<String>>;

/// The host names and IP addresses in a Service's status.
#[must_use]
pub fn hosts_of(service: &Service) -> Vec<String> {
    let ingress = service.status.as_ref().and_then(|it| it.load_balancer.as_ref()?.ingress.clone());
    let hosts = ingress.into_iter().flatten().flat_map(|it| [it.hostname, it.ip]);
    hosts.flatten().filter(|host| !host.is_empty()).collect()
}

impl ValidatedCluster {
    /// The LoadBalancer Services that have this port: its own, and the one that it shares.
    fn load_balancers_of(&self, port: &Listener) -> Vec<String> {
        let shared =
            self.listeners.iter().filter(|it| port.service.shared_with.as_ref() == Some(&it.name));
        let all = std::iter::once(port).chain(shared);
        let balanced = all.filter(|it| it.service.type_ == ServiceType::LoadBalancer);
        balanced.map(|it| self.names.listener_service(&it.name)).collect()
    }

    /// The hosts at which clients outside Kubernetes reach a port.
    pub(crate) fn external_hosts(
        &self,
        port: &Listener,
    ) -> impl Iterator<Item = &String> + use<'_> {
        let services = self.load_balancers_of(port).into_iter();
        services.filter_map(|name| self.load_balancer_hosts.get(&name)).flatten()
    }

    /// The same, each with the Service's port.
    pub(crate) fn external_addresses(&self, port: &Listener) -> Vec<String> {
        let address = |host: &String| match host.contains(':') {
            true => format!("[{host}]:{}", port.service_port()),
            false => format!("{host}:{}", port.service_port()),
        };
        self.external_hosts(port).map(address).collect()
    }
}

/// The condition; `None` without a LoadBalancer Service.
pub(super) fn condition(cluster: &ValidatedCluster) -> Option<Finding> {
    let mut services =
        Vec::from_iter(cluster.open_ports().iter().flat_map(|it| cluster.load_balancers_of(it)));
    services.first()?;
    services.retain(|name| cluster.load_balancer_hosts.get(name).is_none_or(Vec::is_empty));
    services.sort();
    services.dedup();
    if services.is_empty() {
        let message = "every load balancer has an address";
        return Some(Finding::new(LOAD_BALANCER_READY, true, "AddressAssigned", message));
    }
    let message = format!(
        "the load balancer of {} has no address yet: check the Service's Events, and that a load \
         balancer controller is installed",
        services.join(", ")
    );
    Some(Finding::new(LOAD_BALANCER_READY, false, "AddressPending", message))
}
