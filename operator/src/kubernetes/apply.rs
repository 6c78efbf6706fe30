//! Server-side apply that skips objects that already match the cache. IO.
//!
//! Each applied object is annotated with the digest of its desired state. It is written again only
//! if that digest changes or a desired field has drifted in the live object, so a restarted
//! operator writes nothing.

use data_encoding::HEXLOWER;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::{Api, Resource, ResourceExt};
use operator_api::kinds::Namespaced;
use operator_core::cluster::adoption::is_orphaned_copy;
use operator_core::cluster::names::MANAGER;
use operator_core::drift;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::fmt::Debug;

use super::error::{Error, api_error, api_error_for_kind};
use super::scope::Scope;

/// The annotation with the digest of the applied object.
pub const APPLIED_ANNOTATION: &str = "mqtt.dunlin.io/applied";

/// Maximum number of remembered no-op applies. On overflow, each object is applied once more.
const UNCHANGEABLE_MAX: usize = 10_000;

/// The result of applying an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Applied {
    /// The live object already matches.
    Unchanged,
    /// The object was created or updated.
    Written,
}

/// Applies an object unless the cached live object already matches. On a cache miss, it first reads
/// the object from the API server.
///
/// # Errors
/// [`Error::NameTaken`] when the live object is owned by something else, [`Error::Kubernetes`].
pub(crate) async fn apply<K: Namespaced>(
    scope: &Scope,
    built: &K,
    live: Option<&K>,
) -> Result<Applied, Error> {
    let api = scope.api::<K>(&built.namespace().unwrap_or_default());
    apply_with(scope, (&api, &K::kind(&())), built, live).await
}

/// Like [`apply`], for a kind that may be known only at run time.
pub(crate) async fn apply_with<K>(
    scope: &Scope,
    (api, kind): (&Api<K>, &str),
    built: &K,
    live: Option<&K>,
) -> Result<Applied, Error>
where
    K: Resource + Clone + Debug + Serialize + DeserializeOwned,
{
    let name = built.name_any();
    let namespace = built.namespace().unwrap_or_default();
    let failed = |action| api_error_for_kind(action, kind, &namespace, &name);
    let mut body = serde_json::to_value(built).unwrap_or_default();
    let digest = digest(&body);
    body["metadata"]["annotations"][APPLIED_ANNOTATION] = digest.into();
    // An uncached object may still exist: one with another owner lacks the cache's label, and a
    // forced apply would take it over.
    let unseen = match live {
        Some(_) => None,
        None => api.get_opt(&name).await.map_err(failed("read"))?,
    };
    let write = async || {
        let params = PatchParams::apply(MANAGER).force();
        let written =
            api.patch(&name, &params, &Patch::Apply(&body)).await.map_err(failed("apply"))?;
        scope.metrics.writes.with_label_values(&[kind]).inc();
        Ok::<_, Error>(serde_json::to_value(written).unwrap_or_default())
    };
    if let Some(live) = live.or(unseen.as_ref()) {
        // The content of these two is read back, so adopting them needs more evidence.
        let may_adopt = !["Secret", "ConfigMap"].contains(&kind);
        if !(is_ours(built, live) || may_adopt && is_orphaned_copy(live.meta(), built.meta())) {
            return Err(Error::NameTaken { kind: kind.to_owned(), namespace, name });
        }
        let uid = live.uid().unwrap_or_default();
        let live = serde_json::to_value(live).unwrap_or_default();
        let Some(difference) = drift::first_difference(&live, &body) else {
            return Ok(Applied::Unchanged);
        };
        let before = drift::compared_fields(&live, &body);
        if scope.no_op_applies.is_no_op(&uid, &before, &body) {
            return Ok(Applied::Unchanged);
        }
        tracing::debug!(namespace, name, difference, "applying");
        let after = write().await?;
        if drift::compared_fields(&after, &body) == before {
            tracing::debug!(namespace, name, difference, "applying the object has no effect");
            scope.no_op_applies.record(uid, &before, &body);
            return Ok(Applied::Unchanged);
        }
        return Ok(Applied::Written);
    }
    write().await?;
    Ok(Applied::Written)
}

/// Makes `owner` the controller of an orphan, unless it has changed since. Returns the result.
///
/// # Errors
/// [`Error::Kubernetes`].
pub(crate) async fn adopt<K: Namespaced>(
    scope: &Scope,
    orphan: &K,
    owner: OwnerReference,
) -> Result<K, Error> {
    let (name, namespace) = (orphan.name_any(), orphan.namespace().unwrap_or_default());
    let owners = [orphan.owner_references(), &[owner]].concat();
    let metadata = json!({"ownerReferences": owners, "resourceVersion": orphan.resource_version()});
    let patch = Patch::Merge(json!({"metadata": metadata}));
    let adopted = scope.api::<K>(&namespace).patch(&name, &PatchParams::default(), &patch).await;
    let adopted = adopted.map_err(api_error::<K>("adopt", &namespace, &name))?;
    scope.metrics.writes.with_label_values(&[K::kind(&()).as_ref()]).inc();
    Ok(adopted)
}

/// Objects that still differ from the desired state after an apply, because the API server
/// normalises a value or another manager added to a list. They are not reapplied.
#[derive(Debug, Default)]
pub(crate) struct NoOpApplies {
    /// The digest of the live and desired objects, by UID.
    known: Mutex<HashMap<String, String>>,
}

impl NoOpApplies {
    fn is_no_op(&self, uid: &str, found: &Value, built: &Value) -> bool {
        let known = self.known.lock();
        known.get(uid).is_some_and(|known| *known == digest(&json!([found, built])))
    }

    fn record(&self, uid: String, found: &Value, built: &Value) {
        let mut known = self.known.lock();
        if known.len() >= UNCHANGEABLE_MAX {
            known.clear();
        }
        known.insert(uid, digest(&json!([found, built])));
    }
}

/// Deletes an observed object. Succeeds if it has since been deleted or replaced.
///
/// # Errors
/// [`Error::Kubernetes`].
pub(crate) async fn delete<K: Namespaced>(scope: &Scope, live: &K) -> Result<(), Error> {
    delete_with(scope, live, DeleteParams::background()).await
}

/// Like [`delete`], with another propagation policy.
pub(crate) async fn delete_with<K: Namespaced>(
    scope: &Scope,
    live: &K,
    params: DeleteParams,
) -> Result<(), Error> {
    let (name, namespace) = (live.name_any(), live.namespace().unwrap_or_default());
    let params = DeleteParams {
        preconditions: Some(Preconditions { uid: live.uid(), resource_version: None }),
        ..params
    };
    match scope.api::<K>(&namespace).delete(&name, &params).await {
        Ok(_) => {
            scope.metrics.writes.with_label_values(&[K::kind(&()).as_ref()]).inc();
            Ok(())
        }
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        Err(error) => Err(api_error::<K>("delete", &namespace, &name)(error)),
    }
}

/// Writes the status of a custom resource, with every field that its CRD has.
///
/// # Errors
/// [`Error::Kubernetes`]; a resource that is gone is no error.
pub(crate) async fn write_status<K: Namespaced>(
    scope: &Scope,
    object: &K,
    status: &impl Serialize,
) -> Result<(), Error> {
    let (name, namespace) = (object.name_any(), object.namespace().unwrap_or_default());
    match scope.status_writer.write(&scope.api(&namespace), object, status).await {
        Ok(false) => Ok(()),
        Ok(true) => {
            let kind = format!("{}/status", K::kind(&()));
            scope.metrics.writes.with_label_values(&[kind.as_str()]).inc();
            Ok(())
        }
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        Err(error) => Err(api_error::<K>("write the status of", &namespace, &name)(error)),
    }
}

pub(super) fn digest(body: &Value) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, body.to_string().as_bytes());
    HEXLOWER.encode(&digest.as_ref()[..16])
}

/// Checks that the object with this UID controls `live`, before its content is trusted. Otherwise
/// anyone who may create an object of that name could inject data.
///
/// # Errors
/// [`Error::NameTaken`] when something else, or nothing, controls it.
pub(crate) fn ensure_controlled_by<K: Namespaced>(live: &K, uid: &str) -> Result<(), Error> {
    if controller(live).is_some_and(|owner| !owner.is_empty() && owner == uid) {
        return Ok(());
    }
    let (namespace, name) = (live.namespace().unwrap_or_default(), live.name_any());
    Err(Error::NameTaken { kind: K::kind(&()).into_owned(), namespace, name })
}

/// Whether the live object has the desired object's owner.
fn is_ours<K: Resource>(built: &K, live: &K) -> bool {
    controller(built).is_none_or(|wanted| controller(live) == Some(wanted))
}

/// The UID of an object's controller.
fn controller<K: Resource>(object: &K) -> Option<&str> {
    let owners = object.owner_references();
    owners.iter().find(|owner| owner.controller == Some(true)).map(|owner| owner.uid.as_str())
}
