//! The NetworkPolicy that restricts ingress to broker ports. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::{
    IPBlock, NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort,
    NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::metadata;
use crate::cluster::names::{ADMIN_PORT, PEER_PORT};
use crate::cluster::{Platform, ValidatedCluster};

/// The label that Kubernetes puts on each namespace.
pub(crate) const NAMESPACE_NAME_LABEL: &str = "kubernetes.io/metadata.name";

/// The ports at which Istio's ambient mode and Linkerd receive all traffic for a pod.
const MESH_PORTS: [i32; 2] = [15008, 4143];
/// The link-local source addresses that Istio's ambient mode gives the kubelet's probes.
const MESH_PROBES: [&str; 2] = ["169.254.7.127/32", "fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128"];

/// Everybody reaches the listeners and an exposed console, brokers reach brokers, and the operator's
/// namespace reaches the admin API. The kubelet's probes are not subject to policies.
///
/// Through a mesh's port, only mutual TLS protects the peer port and the admin API.
pub(super) fn build(cluster: &ValidatedCluster) -> NetworkPolicy {
    let open = cluster.open_ports().into_iter().map(|listener| listener.port);
    let listeners = open.chain(MESH_PORTS).map(port).collect();
    let probes = MESH_PROBES.map(|cidr| NetworkPolicyPeer {
        ip_block: Some(IPBlock { cidr: cidr.into(), except: None }),
        ..NetworkPolicyPeer::default()
    });
    let brokers = NetworkPolicyPeer {
        pod_selector: Some(selector(cluster.names.selector_labels())),
        ..NetworkPolicyPeer::default()
    };
    let operator_namespace = match &cluster.platform {
        Platform::Kubernetes { operator_namespace, .. } => operator_namespace,
        Platform::Local => &cluster.namespace,
    };
    let operator = NetworkPolicyPeer {
        namespace_selector: Some(selector(BTreeMap::from([(
            NAMESPACE_NAME_LABEL.to_owned(),
            operator_namespace.clone(),
        )]))),
        ..NetworkPolicyPeer::default()
    };
    NetworkPolicy {
        metadata: metadata(cluster, cluster.names.stateful_set()),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(selector(cluster.names.selector_labels())),
            policy_types: Some(vec!["Ingress".into()]),
            ingress: Some(vec![
                NetworkPolicyIngressRule { from: None, ports: Some(listeners) },
                NetworkPolicyIngressRule {
                    from: Some(vec![brokers]),
                    ports: Some(vec![port(PEER_PORT.into())]),
                },
                NetworkPolicyIngressRule {
                    from: Some([operator].into_iter().chain(probes).collect()),
                    ports: Some(vec![port(ADMIN_PORT.into())]),
                },
            ]),
            egress: None,
        }),
    }
}

pub(crate) fn selector(labels: BTreeMap<String, String>) -> LabelSelector {
    LabelSelector { match_labels: Some(labels), ..LabelSelector::default() }
}

pub(crate) fn port(port: i32) -> NetworkPolicyPort {
    NetworkPolicyPort {
        port: Some(IntOrString::Int(port)),
        protocol: Some("TCP".into()),
        end_port: None,
    }
}
