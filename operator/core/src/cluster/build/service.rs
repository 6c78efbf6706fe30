//! The headless peer Service, and the Services for listeners and the console. Pure.

use std::iter::once;

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use operator_api::cluster::{Listener, Protocol};

use super::metadata;
use crate::cluster::names::{ADMIN_PORT, PEER_PORT};
use crate::cluster::{Problem, ProblemReason, ValidatedCluster, console};

/// The headless Service. It publishes unready brokers, which must discover each other to become
/// ready.
pub(super) fn build_headless(cluster: &ValidatedCluster) -> Service {
    Service {
        metadata: metadata(cluster, cluster.names.headless_service()),
        spec: Some(ServiceSpec {
            cluster_ip: Some("None".into()),
            publish_not_ready_addresses: Some(true),
            selector: Some(cluster.names.selector_labels()),
            ports: Some(vec![port("peer", PEER_PORT.into()), port("admin", ADMIN_PORT.into())]),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}

/// The Service in front of a listener: ready brokers only.
pub(super) fn build_for_listener(cluster: &ValidatedCluster, listener: &Listener) -> Service {
    let mut metadata = metadata(cluster, cluster.names.listener_service(&listener.name));
    if !listener.service.annotations.is_empty() {
        metadata.annotations = Some(listener.service.annotations.clone());
    }
    let own_labels = metadata.labels.take().into_iter().flatten();
    metadata.labels = Some(listener.service.labels.clone().into_iter().chain(own_labels).collect());
    let spec = &listener.service;
    let ranges = &spec.load_balancer_source_ranges;
    let families = Vec::from_iter(spec.ip_families.iter().map(api_name));
    Service {
        metadata,
        spec: Some(ServiceSpec {
            external_traffic_policy: spec.external_traffic_policy.map(api_name),
            load_balancer_class: spec.load_balancer_class.clone(),
            load_balancer_source_ranges: (!ranges.is_empty()).then(|| ranges.clone()),
            ip_family_policy: spec.ip_family_policy.map(api_name),
            ip_families: (!families.is_empty()).then_some(families),
            type_: Some(listener.service.type_.as_str().into()),
            selector: Some(cluster.names.selector_labels()),
            ports: Some(ports(cluster, listener)),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}

/// The Service of an exposed console. It also leads to brokers that are not ready, because the console
/// is needed most when none is.
pub(super) fn build_for_console(cluster: &ValidatedCluster) -> Option<Service> {
    let mut service = build_for_listener(cluster, &cluster.console_port()?);
    service.spec.as_mut()?.publish_not_ready_addresses = Some(true);
    Some(service)
}

/// The ports of a listener's Service: its own, and those that are shared with it.
fn ports(cluster: &ValidatedCluster, owner: &Listener) -> Vec<ServicePort> {
    let own = ServicePort { node_port: owner.service.node_port, ..client_port(cluster, owner) };
    let all = cluster.open_ports();
    let shared = all.iter().filter(|it| it.service.shared_with.as_ref() == Some(&owner.name));
    once(own).chain(shared.map(|it| client_port(cluster, it))).collect()
}

fn client_port(cluster: &ValidatedCluster, listener: &Listener) -> ServicePort {
    let app_protocol = match cluster.console.as_ref().filter(|_| listener.name == console::CONSOLE)
    {
        Some(spec) => Some(console::scheme(spec)),
        // Some Gateways upgrade to WebSocket only with this.
        None if listener.protocol == Protocol::Ws && listener.gateway.is_some() => {
            Some("kubernetes.io/ws")
        }
        None => listener.protocol.is_http().then(|| listener.protocol.scheme()),
    };
    ServicePort {
        port: listener.service_port(),
        app_protocol: app_protocol.map(str::to_owned),
        ..port(&listener.name, listener.port)
    }
}

/// Finds a `sharedWith` that names no other listener, and a port that a Service would have twice.
pub(in crate::cluster) fn check_services(cluster: &ValidatedCluster) -> Vec<Problem> {
    let check = |port: Listener| {
        let (name, number) = (port.service.shared_with.as_ref()?, port.service_port());
        let owner = cluster.listeners.iter().find(|it| it.name == *name && it.name != port.name);
        let advice = match owner.filter(|it| it.service.shared_with.is_none()) {
            None => format!("{name:?} must be another listener, without a sharedWith of its own"),
            Some(it) if ports(cluster, it).iter().filter(|it| it.port == number).count() > 1 => {
                format!("the Service of {name:?} already has port {number}: change service.port")
            }
            Some(_) => return None,
        };
        let message = format!("service.sharedWith of {:?}: {advice}", port.name);
        Some(Problem::new(ProblemReason::InvalidValue, message))
    };
    cluster.open_ports().into_iter().filter_map(check).collect()
}

/// The value of an enum in the Kubernetes API.
fn api_name(value: impl serde::Serialize) -> String {
    serde_json::json!(value).as_str().unwrap_or_default().to_owned()
}

fn port(name: &str, port: i32) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port,
        protocol: Some("TCP".into()),
        target_port: Some(IntOrString::Int(port)),
        ..ServicePort::default()
    }
}
