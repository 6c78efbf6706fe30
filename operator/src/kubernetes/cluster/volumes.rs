//! The brokers' PersistentVolumeClaims: ownership records and volume expansion. IO.

use std::cmp::Ordering;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{Patch, PatchParams};
use kube::runtime::reflector::ObjectRef;
use operator_core::cluster::ca_retention::{CaSecrets, pending_annotations};
use operator_core::cluster::pvc_ownership::{
    BlockingVolumes, Claim, NEXT_AUTHORITY_ANNOTATION, VolumeOwnership,
};
use operator_core::cluster::{ClusterNames, ValidatedCluster};
use operator_core::rollout::Observed;
use operator_pki::{Authority, CertificateFacts};
use serde_json::{Value, json};

use super::super::apply::Applied;
use super::super::error::{Error, api_error};
use super::super::scope::{ClusterKey, Scope};
use super::apply::Outcome;
use super::{ca_retention, cluster_secret, lookup};
use crate::reconcile::authority_secret;

/// The claims that match a cluster's name, by ordinal, regardless of owner.
pub(super) fn claims(scope: &Scope, key: &ClusterKey) -> Vec<Claim> {
    let find =
        |name: &str| scope.caches.volume_claims.get(&ObjectRef::new(name).within(&key.namespace));
    Claim::all(&ClusterNames::new(&*key.name), find)
}

/// The claims that contain data of this cluster ID and are not being deleted.
pub(super) fn claims_of(scope: &Scope, key: &ClusterKey, cluster_id: &str) -> Vec<Claim> {
    let mut all = claims(scope, key);
    all.retain(|claim| claim.cluster_id.as_deref() == Some(cluster_id) && !claim.is_terminating);
    all
}

/// Whether the cluster's volumes were used with an operator-managed enrolment CA.
pub(super) fn had_enrolment_ca(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
) -> bool {
    claims_of(scope, key, &cluster.cluster_id).iter().any(|claim| claim.enrolment_ca.is_some())
}

/// The root certificate's fingerprint, which identifies a CA on the claims.
pub(super) fn fingerprint(root_pem: &[u8]) -> Option<String> {
    Some(CertificateFacts::from_pem(root_pem).ok()?.fingerprint)
}

/// Volumes of an earlier cluster that keep brokers from starting.
pub(super) fn blocking_volumes(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    brokers: &[Observed],
) -> Option<BlockingVolumes> {
    volume_ownership(scope, cluster, brokers).blocking_volumes(&claims(scope, key), &key.namespace)
}

/// The facts that distinguish the cluster's own volumes from others.
pub(super) fn volume_ownership<'a>(
    scope: &Scope,
    cluster: &'a ValidatedCluster,
    brokers: &'a [Observed],
) -> VolumeOwnership<'a> {
    VolumeOwnership {
        cluster_id: &cluster.cluster_id,
        set_created: lookup::set_created(scope, cluster),
        brokers,
        names: &cluster.names,
    }
}

/// Records ownership on the cluster's volumes, and expands any that are smaller than the spec.
pub(super) async fn reconcile_claims(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    authority: &Authority,
    brokers: &[Observed],
    outcome: &mut Outcome,
) {
    let known = volume_ownership(scope, cluster, brokers);
    let root = fingerprint(authority.root_pem().as_bytes());
    let secret = cluster_secret(scope, cluster, &authority_secret(cluster));
    let secret = secret.as_deref();
    let secrets = CaSecrets {
        root: root.as_deref(),
        owners: secret.map(kube::ResourceExt::owner_references).unwrap_or_default(),
        owns_enrolment_ca: secret
            .is_some_and(|secret| ca_retention::owns_enrolment_ca(scope, key, cluster, secret)),
    };
    for claim in claims(scope, key) {
        if claim.is_terminating {
            continue;
        }
        let due = pending_annotations(cluster, &claim, secrets);
        if known.is_own(&claim) && !due.is_empty() {
            outcome.record(annotate(scope, key, &claim, &json!(due)).await);
        }
        let is_small = claim.compare_size(cluster.storage.size_bytes) == Some(Ordering::Less);
        if claim.ordinal < cluster.replicas && is_small {
            expand_claim(scope, key, &claim, &cluster.storage.size, outcome).await;
        }
    }
}

/// Records a root on the claims among `owners` before it is written to their Secret. A later
/// cluster adopts no other root.
pub(super) async fn record_root_on_claims(
    scope: &Scope,
    cluster: &ValidatedCluster,
    owners: &[OwnerReference],
    authority: &Authority,
) -> Result<(), Error> {
    let Some(root) = fingerprint(authority.root_pem().as_bytes()) else { return Ok(()) };
    let key = ClusterKey { namespace: cluster.namespace.clone(), name: cluster.name.clone() };
    for claim in claims(scope, &key) {
        if owners.iter().any(|owner| owner.uid == claim.uid) && !claim.has_root_fingerprint(&root) {
            annotate(scope, &key, &claim, &json!({NEXT_AUTHORITY_ANNOTATION: root})).await?;
        }
    }
    Ok(())
}

async fn annotate(
    scope: &Scope,
    key: &ClusterKey,
    claim: &Claim,
    annotations: &Value,
) -> Result<Applied, Error> {
    patch(scope, key, claim, &json!({"metadata": {"annotations": annotations}}))
        .await
        .map_err(api_error::<PersistentVolumeClaim>("annotate", &key.namespace, &claim.name))
}

/// Expands a claim. If the StorageClass forbids it, reports how to roll back.
async fn expand_claim(
    scope: &Scope,
    key: &ClusterKey,
    claim: &Claim,
    wanted: &str,
    outcome: &mut Outcome,
) {
    let change = json!({"spec": {"resources": {"requests": {"storage": wanted}}}});
    match patch(scope, key, claim, &change).await {
        Err(kube::Error::Api(status)) if matches!(status.code, 403 | 422) => {
            let (name, has, why) = (&claim.name, &claim.size, &status.message);
            outcome.expansion_problem.get_or_insert_with(|| {
                format!(
                    "cannot expand {name} from {has} to {wanted}: set spec.storage.size back to \
                     {has}, or enable volume expansion in its StorageClass; the API server \
                     reports: {why}"
                )
            });
        }
        done => outcome.record(done.map_err(api_error::<PersistentVolumeClaim>(
            "grow",
            &key.namespace,
            &claim.name,
        ))),
    }
}

async fn patch(
    scope: &Scope,
    key: &ClusterKey,
    claim: &Claim,
    change: &Value,
) -> Result<Applied, kube::Error> {
    let api = scope.api::<PersistentVolumeClaim>(&key.namespace);
    api.patch(&claim.name, &PatchParams::default(), &Patch::Merge(change)).await?;
    scope.metrics.writes.with_label_values(&["PersistentVolumeClaim"]).inc();
    Ok(Applied::Written)
}
