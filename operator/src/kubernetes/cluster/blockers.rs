//! Finds volume and pod problems that block `Ready` and that the planners do not handle. IO: lists
//! Events, but only while a pod is missing.

use k8s_openapi::api::core::v1::Event;
use kube::api::ListParams;
use kube::runtime::reflector::ObjectRef;
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::workload_faults::{missing_pod_fault, volume_fault};
use operator_core::condition::Finding;
use operator_core::rollout::Observed;

use super::super::error::format_error;
use super::super::scope::{ClusterKey, Scope};
use super::plan::Plan;
use super::volumes;

/// `Ready` with the cause, if there is one.
pub(super) async fn find(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    plan: &Plan,
) -> Option<Finding> {
    let (brokers, mut claims) = (&plan.brokers, volumes::claims(scope, key));
    claims.retain(|it| {
        cluster.voters < 3 || plan.replacement.as_ref().is_none_or(|next| next.claim.uid != it.uid)
    });
    match volume_fault(cluster, &volumes::volume_ownership(scope, cluster, brokers), &claims) {
        None if !cluster.is_hibernated => pod_creation_fault(scope, cluster, brokers).await,
        found => found,
    }
}

async fn pod_creation_fault(
    scope: &Scope,
    cluster: &ValidatedCluster,
    brokers: &[Observed],
) -> Option<Finding> {
    let missing = brokers.iter().filter(|broker| broker.instance.is_none());
    let missing: Vec<&str> = missing.map(|broker| broker.name.as_str()).collect();
    missing.first()?;
    let at = ObjectRef::new(&cluster.names.stateful_set()).within(&cluster.namespace);
    let uid = scope.caches.stateful_sets.get(&at)?.metadata.uid.clone()?;
    let params = ListParams::default().fields(&format!("involvedObject.uid={uid}"));
    let events = scope.api::<Event>(&cluster.namespace).list(&params).await.inspect_err(|error| {
        tracing::debug!(error = format_error(error), "cannot read the StatefulSet's Events");
    });
    missing_pod_fault(&missing, &events.ok()?.items)
}
