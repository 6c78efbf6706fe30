//! Retains a cluster's CA Secrets after deletion, so that device certificates remain valid if the
//! cluster is recreated. IO.
//!
//! Retained volumes co-own the CA Secret, which is deleted with the last of them. That Secret owns
//! the enrolment CA's Secret. [`operator_core::cluster::ca_retention`] determines the write order.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use kube::runtime::reflector::ObjectRef;
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::ca_retention::ca_owners;
use operator_core::cluster::pvc_ownership::{Claim, any_claim_has_ca};
use operator_pki::{Authority, is_authority_entry};
use serde_json::{Value, json};

use super::super::apply::{apply, ensure_controlled_by};
use super::super::error::{Error, api_error};
use super::super::scope::{ClusterKey, Scope};
use super::{cluster_secret, data_of, volumes};
use crate::reconcile::authority_secret;

/// Whether this Secret was retained from an earlier cluster.
pub(super) fn is_retained(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    secret: &Secret,
) -> bool {
    let (name, owners) = (secret.name_any(), secret.owner_references());
    let mut controllers = owners.iter().filter(|owner| owner.controller == Some(true));
    if name == cluster.names.enrolment_ca_secret() {
        // A restored copy references no existing owner.
        if controllers.all(|owner| owner.kind == "MqttCluster" && owner.name == cluster.name)
            && volumes::had_enrolment_ca(scope, key, cluster)
        {
            return true;
        }
        // It was retained with the CA Secret that this cluster has adopted.
        let keeper = ca_secret_owner(scope, cluster, None);
        return keeper.is_some_and(|keeper| owners.iter().any(|owner| owner.uid == keeper.uid));
    }
    if name != authority_secret(cluster) {
        return false;
    }
    if is_root_on_claims(&volumes::claims(scope, key), secret) {
        return true;
    }
    // After a rotation to or from an external CA, the claims own both CA Secrets but name one root.
    let claims = volumes::claims_of(scope, key, &cluster.cluster_id);
    let both = [cluster.names.ca_secret(), cluster.names.active_ca_secret()];
    let mut other =
        both.iter().filter(|it| **it != name).filter_map(|it| cached_secret(scope, key, it));
    controllers.all(|owner| owner.kind == "MqttCluster")
        && other.any(|other| is_root_on_claims(&claims, &other) && trusts_root_of(&other, secret))
}

/// Whether the CA bundle of `trusted` has the root of `other`. Unlike an owner reference, that
/// can't be forged by someone who may only create Secrets.
pub(super) fn trusts_root_of(trusted: &Secret, other: &Secret) -> bool {
    let read = |secret| Authority::from_secret_data(&data_of(secret));
    let both = read(trusted).zip(read(other));
    both.is_some_and(|(trusted, other)| trusted.root_bundle_pem().contains(other.root_pem()))
}

/// Whether a claim names the root in this Secret. Only an MqttCluster may control it: the deleted
/// one does until the garbage collector removes its owner reference.
fn is_root_on_claims(claims: &[Claim], secret: &Secret) -> bool {
    let mut controllers = secret.owner_references().iter().filter(|it| it.controller == Some(true));
    let root = secret.data.as_ref().and_then(|data| data.get("root.crt"));
    controllers.all(|owner| owner.kind == "MqttCluster")
        && root
            .and_then(|root| volumes::fingerprint(&root.0))
            .is_some_and(|root| any_claim_has_ca(claims, &root))
}

/// A cached operator-created Secret, regardless of its controller.
pub(super) fn cached_secret(scope: &Scope, key: &ClusterKey, name: &str) -> Option<Arc<Secret>> {
    scope.caches.own_secrets.get(&ObjectRef::new(name).within(&key.namespace))
}

/// The predecessor's Secret for an external CA, while its root is still in use.
pub(super) fn retained_external_ca(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
) -> Option<Arc<Secret>> {
    cached_secret(scope, key, &cluster.names.active_ca_secret()).filter(|secret| {
        ensure_controlled_by(&**secret, &cluster.uid).is_err()
            && is_root_on_claims(&volumes::claims_of(scope, key, &cluster.cluster_id), secret)
    })
}

/// The volumes that co-own a CA Secret. The root is recorded on them first.
pub(super) async fn volume_owners(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    authority: &Authority,
) -> Result<Vec<OwnerReference>, Error> {
    let owners = ca_owners(cluster, &volumes::claims(scope, key));
    volumes::record_root_on_claims(scope, cluster, &owners, authority).await?;
    Ok(owners)
}

/// Whether the cache shows this Secret as an owner of the enrolment CA's.
pub(super) fn owns_enrolment_ca(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    secret: &Secret,
) -> bool {
    let is_it = |owner: &OwnerReference| secret.metadata.uid.as_ref() == Some(&owner.uid);
    // While enrolment is off, a recreated cluster does not adopt that Secret.
    cached_secret(scope, key, &cluster.names.enrolment_ca_secret())
        .is_some_and(|enrolment| enrolment.owner_references().iter().any(is_it))
}

/// An owner reference to the CA Secret. The cache may lag, and an omitted owner would be removed,
/// so this falls back to the reference on the `live` Secret.
pub(super) fn ca_secret_owner(
    scope: &Scope,
    cluster: &ValidatedCluster,
    live: Option<&Secret>,
) -> Option<OwnerReference> {
    let name = authority_secret(cluster);
    let Some(uid) = cluster_secret(scope, cluster, &name).and_then(|secret| secret.uid()) else {
        return live?.owner_references().iter().find(|owner| owner.kind == "Secret").cloned();
    };
    let (api_version, kind) = ("v1".into(), "Secret".into());
    Some(OwnerReference { api_version, kind, name, uid, ..OwnerReference::default() })
}

/// Writes a Secret with further owners, where it differs from the `live` one.
///
/// # Errors
/// [`Error::Kubernetes`].
pub(super) async fn write_secret(
    scope: &Scope,
    cluster: &ValidatedCluster,
    mut wanted: Secret,
    further: Vec<OwnerReference>,
    live: Option<&Secret>,
) -> Result<(), Error> {
    remove_entries(scope, &wanted, live).await?;
    let owners = wanted.owner_references_mut();
    owners.extend(further);
    // Keep the live order: any other would cause a write on every reconcile.
    let kept = live.map_or(&[][..], |live| live.owner_references());
    owners.sort_by_key(|owner| {
        kept.iter().position(|kept| kept.uid == owner.uid).unwrap_or(kept.len())
    });
    let mut live = live.cloned();
    if let Some(live) = &mut live
        && ensure_controlled_by(live, &cluster.uid).is_err()
    {
        // Adopted: this cluster now owns it.
        live.metadata.owner_references.clone_from(&wanted.metadata.owner_references);
        // It is written even if nothing else differs.
        live.data = None;
    }
    apply(scope, &wanted, live.as_ref()).await.map(drop)
}

/// Removes obsolete rotation entries and writes the rest in one request. Server-side apply would
/// not remove entries from a Secret that was restored from a copy.
async fn remove_entries(
    scope: &Scope,
    wanted: &Secret,
    live: Option<&Secret>,
) -> Result<(), Error> {
    let found = live.iter().flat_map(|live| live.data.iter().flatten());
    let mut gone: Vec<String> = found.map(|(entry, _)| entry.clone()).collect();
    let is_wanted = |entry: &str| wanted.data.as_ref().is_some_and(|data| data.contains_key(entry));
    gone.retain(|entry| is_authority_entry(entry) && !is_wanted(entry));
    if gone.is_empty() {
        return Ok(());
    }
    let mut change = json!({"data": wanted.data});
    for entry in gone {
        change["data"][entry] = Value::Null;
    }
    let (namespace, name) = (wanted.namespace().unwrap_or_default(), wanted.name_any());
    let api = scope.api::<Secret>(&namespace);
    let patched = api.patch(&name, &PatchParams::default(), &Patch::Merge(change)).await;
    patched.map_err(api_error::<Secret>("patch", &namespace, &name))?;
    scope.metrics.writes.with_label_values(&["Secret"]).inc();
    Ok(())
}
