//! The headless peer Service, and the Services for listeners and the console. Pure.

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use operator_api::cluster::Protocol;
use operator_api::latest::Listener;

use super::metadata;
use crate::cluster::names::{ADMIN_PORT, PEER_PORT};
use crate::cluster::{ValidatedCluster, console};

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
    let mut port = port(&listener.name, listener.port);
    port.node_port = listener.service.node_port;
    port.app_protocol = listener.protocol.is_http().then(|| listener.protocol.scheme().to_owned());
    if listener.protocol == Protocol::Ws && listener.gateway.is_some() {
        // Some Gateways upgrade to WebSocket only with this.
        port.app_protocol = Some("kubernetes.io/ws".into());
    }
    let spec = &listener.service;
    let families = Vec::from_iter(spec.ip_families.iter().map(api_name));
    Service {
        metadata,
        spec: Some(ServiceSpec {
            external_traffic_policy: spec.external_traffic_policy.map(api_name),
            load_balancer_class: spec.load_balancer_class.clone(),
            ip_family_policy: spec.ip_family_policy.map(api_name),
            ip_families: (!families.is_empty()).then_some(families),
            type_: Some(listener.service.type_.as_str().into()),
            selector: Some(cluster.names.selector_labels()),
            ports: Some(vec![port]),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}

/// The Service of an exposed console. It also leads to brokers that are not ready, because the console
/// is needed most when none is.
pub(super) fn build_for_console(cluster: &ValidatedCluster) -> Option<Service> {
    let mut service = build_for_listener(cluster, &cluster.console_port()?);
    let spec = service.spec.as_mut()?;
    spec.publish_not_ready_addresses = Some(true);
    spec.ports.as_mut()?.first_mut()?.app_protocol =
        cluster.console.as_ref().map(|spec| console::scheme(spec).to_owned());
    Some(service)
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
