//! Detects deleted or unbindable PVCs, and pods that the StatefulSet cannot create. Each keeps the
//! cluster from being `Ready`. Pure.

use k8s_openapi::api::core::v1::Event;

use super::ValidatedCluster;
use super::pvc_ownership::{Claim, VolumeOwnership};
use crate::condition::Finding;

/// Condition reason: a broker's PVC is being deleted.
pub const VOLUME_DELETED: &str = "VolumeDeleted";
/// Condition reason: an unbound PVC's storage class differs from the spec.
pub const STORAGE_CLASS_DIFFERS: &str = "StorageClassDiffers";
/// Condition reason: the StatefulSet cannot create a pod.
pub const POD_NOT_CREATED: &str = "PodNotCreated";
/// The Event type for failures.
const WARNING: &str = "Warning";

/// The `Ready` condition, if a current or desired broker has a faulty PVC.
#[must_use]
pub fn volume_fault(
    cluster: &ValidatedCluster,
    known: &VolumeOwnership<'_>,
    claims: &[Claim],
) -> Option<Finding> {
    let used = claims.iter().filter(|claim| known.broker(claim).is_some());
    let (deleted, mut others): (Vec<&Claim>, Vec<&Claim>) =
        used.partition(|claim| claim.is_terminating);
    others.retain(|claim| has_other_class(cluster, known, claim));
    terminating_pvc_fault(cluster, &deleted)
        .or_else(|| storage_class_fault(cluster, known, &others))
}

fn terminating_pvc_fault(cluster: &ValidatedCluster, claims: &[&Claim]) -> Option<Finding> {
    let (namespace, first) = (&cluster.namespace, cluster.names.broker(claims.first()?.ordinal));
    let then = match cluster.replicas {
        1 => "Then delete the MqttCluster, and restore the backup into a new one".to_owned(),
        _ => format!(
            "Then replace one pod at a time, each once all brokers are serving again, so that it \
             copies the data from the others: kubectl -n {namespace} delete pod {first}"
        ),
    };
    let message = format!(
        "Kubernetes deletes {} as soon as the broker's pod ends, and that can't be undone. Save the \
         data: kubectl mqtt -n {namespace} backup {name} -f {name}.backup. {then}",
        Vec::from_iter(claims.iter().map(|claim| claim.name.as_str())).join(", "),
        name = cluster.name
    );
    Some(Finding::new("Ready", false, VOLUME_DELETED, message))
}

/// A bound PVC works regardless of its storage class.
fn has_other_class(cluster: &ValidatedCluster, known: &VolumeOwnership<'_>, claim: &Claim) -> bool {
    let wanted = &cluster.storage.class_name;
    // Kubernetes fills in the default class, so only a failing leftover PVC is suspect then.
    let is_left = known.set_created.is_some_and(|created| claim.created < created);
    let fails = known.broker(claim).and_then(|it| it.instance.as_ref()?.failure.as_ref()).is_some();
    !claim.is_bound && claim.class_name != *wanted && (wanted.is_some() || is_left && fails)
}

fn storage_class_fault(
    cluster: &ValidatedCluster,
    known: &VolumeOwnership<'_>,
    claims: &[&Claim],
) -> Option<Finding> {
    let class = |name: &Option<String>| name.as_deref().unwrap_or("the default").to_owned();
    let message = format!(
        "the storage class of {} is {}, and that of the spec is {}. Such a claim was never bound and \
         holds no data, so replace it: {}",
        Vec::from_iter(claims.iter().map(|claim| claim.name.as_str())).join(", "),
        class(&claims.first()?.class_name),
        class(&cluster.storage.class_name),
        known.replace_command(claims, &cluster.namespace)
    );
    Some(Finding::new("Ready", false, STORAGE_CLASS_DIFFERS, message))
}

/// The `Ready` condition, if the StatefulSet's latest Event about a `missing` pod is a failure.
/// Only its `events` report this, not its status.
#[must_use]
pub fn missing_pod_fault(missing: &[&str], events: &[Event]) -> Option<Finding> {
    let is_failure = |event: &Event| event.type_.as_deref() == Some(WARNING);
    missing.iter().find_map(|pod| {
        let names_it = |text: &str| text.split(' ').any(|word| word == *pod);
        let about = events.iter().filter(|event| event.message.as_deref().is_some_and(names_it));
        let last = about.max_by_key(|event| (&event.last_timestamp, is_failure(event)))?;
        let (reason, why) = (last.reason.as_ref()?, last.message.as_ref()?);
        let message = format!("{pod} has no pod: {reason}: {why}");
        is_failure(last).then(|| Finding::new("Ready", false, POD_NOT_CREATED, message))
    })
}
