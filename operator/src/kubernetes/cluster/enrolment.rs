//! The Secret with the enrolment CA that the operator makes. IO.
//!
//! The Secret of the cluster's authority owns it too, so it stays with retained volumes as long as
//! that one does. It also stays when `spec.enrolment` is removed: devices still hold its certificates.

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt as _;
use kube::runtime::reflector::ObjectRef;
use operator_core::cluster::ValidatedCluster;
use operator_pki::{SecretData, ensure_enrolment_ca};

use super::super::apply::ensure_controlled_by;
use super::super::backup::handover;
use super::super::error::Error;
use super::super::events;
use super::super::scope::{ClusterKey, Scope};
use super::certificates::{data_of, find};
use super::kept_authority::KeptAuthority;

/// Makes or renews the CA; `None` if the cluster needs none from the operator.
pub(super) async fn ensure(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
) -> Result<Option<SecretData>, Error> {
    let Some(name) = cluster.own_enrolment_ca() else { return Ok(None) };
    let keeper = keeper(scope, cluster);
    let secret = find(scope, key, &name).await?;
    if let Some(secret) = &secret
        && !keeper.as_ref().is_some_and(|keeper| is_left(secret, keeper))
    {
        ensure_controlled_by(secret, &cluster.uid)?;
    }
    let existing = handover::enrolment_ca(scope, cluster, secret.as_ref().map(data_of));
    let ensured = ensure_enrolment_ca(existing.as_ref(), &cluster.name, scope.now())
        .map_err(|source| Error::Certificate { secret: name.clone(), source })?;
    // The cache may be behind, and an owner that is left out would be removed.
    let mut before = secret.iter().flat_map(|secret| secret.owner_references());
    let keeper = keeper.or_else(|| before.find(|it| it.kind == "Secret").cloned());
    let kept = KeptAuthority::owned_by(secret, keeper.into_iter().collect());
    kept.store(scope, cluster, &name, ensured.value()).await?;
    if let Some(reason) = ensured.reason() {
        events::certificate_issued(scope, cluster, &name, reason).await;
    }
    Ok(Some(ensured.into_value()))
}

/// The Secret as it is, for a backup.
pub(in super::super) fn stored(scope: &Scope, cluster: &ValidatedCluster) -> Option<SecretData> {
    own(scope, cluster, &cluster.names.enrolment_ca_secret()).as_deref().map(data_of)
}

fn own(scope: &Scope, cluster: &ValidatedCluster, name: &str) -> Option<std::sync::Arc<Secret>> {
    let secret = scope.caches.own_secrets.get(&ObjectRef::new(name).within(&cluster.namespace))?;
    ensure_controlled_by(&*secret, &cluster.uid).is_ok().then_some(secret)
}

/// The Secret of the cluster's authority, as an owner.
fn keeper(scope: &Scope, cluster: &ValidatedCluster) -> Option<OwnerReference> {
    let name = crate::pass::rotation::secret_name(cluster);
    let uid = own(scope, cluster, &name)?.uid()?;
    let (api_version, kind) = ("v1".into(), "Secret".into());
    Some(OwnerReference { api_version, kind, name, uid, ..OwnerReference::default() })
}

/// Whether an earlier cluster has left it with the authority that this one has taken up.
fn is_left(secret: &Secret, keeper: &OwnerReference) -> bool {
    secret.owner_references().iter().any(|owner| owner.uid == keeper.uid)
}
