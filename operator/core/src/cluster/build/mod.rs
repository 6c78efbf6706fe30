//! Builds the Kubernetes objects of a cluster. Pure.
//!
//! Secrets are excluded, because the certificate plan generates their keys. [`super::ClusterNames`]
//! has their names.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta, OwnerReference};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::configuration::Configuration;
use super::validate::ValidatedCluster;

mod config_map;
mod container;
pub(crate) mod network_policy;
mod peer_discovery;
pub mod pod_template;
mod requests;
mod security;
mod service;
mod stateful_set;
mod workers;

#[cfg(test)]
mod build_test;

pub use config_map::{ACCEPTED, TrustAnchors};
pub(crate) use container::CONTAINER_NAME;
pub(super) use peer_discovery::TOKEN_DIR;
pub use peer_discovery::{PeerDiscoveryRbac, has_token};
pub(crate) use security::pod_security;
pub(super) use service::check_services;

/// The inputs for the objects, other than the validated spec.
#[derive(Clone, Debug, PartialEq)]
pub struct BuildFacts {
    /// The current replica count. The membership planner decides when it changes.
    pub replicas: u16,
    /// The brokers' configuration file.
    pub configuration: Configuration,
    /// The certificates that brokers and devices trust.
    pub trust: TrustAnchors,
    /// The accepted spec, as serialised by [`super::accepted_spec::serialize`].
    pub accepted: String,
    /// The volume size in the existing StatefulSet, whose claim templates are immutable.
    pub existing_volume_size: Option<String>,
}

/// All objects of a cluster except its Secrets.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterResources {
    /// The brokers' ServiceAccount. Its only permissions are those of `peer_discovery`.
    pub service_account: ServiceAccount,
    /// The RBAC objects for peer discovery; `None` if brokers need no API access.
    pub peer_discovery: Option<PeerDiscoveryRbac>,
    /// Configuration and trust anchors.
    pub config_map: ConfigMap,
    /// The headless Service for peer discovery.
    pub headless_service: Service,
    /// A Service for each listener, and for an exposed console.
    pub listener_services: Vec<Service>,
    /// Preserves the quorum during node drains; `None` for a single broker.
    pub pod_disruption_budget: Option<PodDisruptionBudget>,
    /// Restricts ingress to the brokers.
    pub network_policy: NetworkPolicy,
    /// The brokers.
    pub stateful_set: StatefulSet,
}

/// Builds all objects of a cluster except its Secrets.
#[must_use]
pub fn build(cluster: &ValidatedCluster, facts: &BuildFacts) -> ClusterResources {
    ClusterResources {
        service_account: service_account(cluster),
        peer_discovery: peer_discovery::build(cluster),
        config_map: config_map::build(cluster, facts),
        headless_service: service::build_headless(cluster),
        listener_services: cluster
            .public_ports()
            .iter()
            .map(|listener| service::build_for_listener(cluster, listener))
            .chain(service::build_for_console(cluster))
            .collect(),
        pod_disruption_budget: pod_disruption_budget(cluster),
        network_policy: network_policy::build(cluster),
        stateful_set: stateful_set::build(cluster, facts),
    }
}

/// The brokers' ServiceAccount, whose token is not mounted automatically.
fn service_account(cluster: &ValidatedCluster) -> ServiceAccount {
    ServiceAccount {
        metadata: metadata(cluster, cluster.names.stateful_set()),
        automount_service_account_token: Some(false),
        ..ServiceAccount::default()
    }
}

/// Lets node drains take one broker at a time.
///
/// `None` for a single broker: a budget would only keep its node from ever being drained.
fn pod_disruption_budget(cluster: &ValidatedCluster) -> Option<PodDisruptionBudget> {
    (cluster.replicas >= 3).then(|| PodDisruptionBudget {
        metadata: metadata(cluster, cluster.names.stateful_set()),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(1)),
            selector: Some(LabelSelector {
                match_labels: Some(cluster.names.selector_labels()),
                ..LabelSelector::default()
            }),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    })
}

/// The metadata of an object of a cluster.
#[must_use]
pub fn metadata(cluster: &ValidatedCluster, name: String) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(cluster.namespace.clone()),
        labels: Some(cluster.names.labels()),
        owner_references: Some(vec![owner_reference(cluster)]),
        ..ObjectMeta::default()
    }
}

/// The owner reference to the cluster.
#[must_use]
pub fn owner_reference(cluster: &ValidatedCluster) -> OwnerReference {
    OwnerReference {
        api_version: format!("{}/{}", operator_api::GROUP, operator_api::VERSION),
        kind: "MqttCluster".into(),
        name: cluster.name.clone(),
        uid: cluster.uid.clone(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }
}
