//! Adopts a cluster's Secrets and ConfigMaps that have lost their owner reference. IO.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Resource as _;
use operator_api::MqttCluster;
use operator_core::cluster::ClusterNames;
use operator_core::cluster::adoption::{is_orphan, is_trusted};
use operator_core::cluster::names::{INSTANCE_LABEL, REPLICAS_MAX};

use super::super::apply::adopt;
use super::super::scope::{ClusterKey, Scope};

/// Returns whether any was adopted. One that was not is reported when it is applied.
pub(super) async fn adopt_all(scope: &Scope, key: &ClusterKey, cluster: &MqttCluster) -> bool {
    let Some(owner) = cluster.controller_owner_ref(&()) else { return false };
    let (names, is_provisioned) =
        (ClusterNames::new(&*key.name), cluster.status.as_ref().is_some_and(|it| it.founded));
    // The others outlive the cluster: the CAs with its volumes, and the revocations by themselves.
    let own = [
        names.ca_bundle_secret(),
        names.server_secret(),
        names.admin_secret(),
        names.copies_secret(),
        names.integration_secret(),
    ];
    let is_own = |name: &String| {
        own.contains(name) || (0..REPLICAS_MAX).any(|it| *name == names.peer_secret(it))
    };
    let is_due = |object: &ObjectMeta| {
        object.namespace.as_ref() == Some(&key.namespace)
            && is_orphan(object)
            && object.labels.as_ref().and_then(|all| all.get(INSTANCE_LABEL)) == Some(&key.name)
            && is_trusted(object, &cluster.metadata, is_provisioned)
    };
    let mut is_any = false;
    for secret in scope.caches.own_secrets.orphans(&key.name, |it| it == key.namespace) {
        is_any |= secret.metadata.name.as_ref().is_some_and(is_own)
            && is_due(&secret.metadata)
            && adopt(scope, &secret, owner.clone()).await.is_ok();
    }
    for map in scope.caches.config_maps.state_filter(|map| is_due(&map.metadata)) {
        is_any |= adopt(scope, &*map, owner.clone()).await.is_ok();
    }
    is_any
}
