//! Starts, tracks and deletes backup and restore Jobs. IO.

use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Resource, ResourceExt as _};
use operator_api::backup::Destination;
use operator_api::kinds::Namespaced;
use operator_core::backup::Failure;
use operator_core::backup::job::{self, JobKind, JobRequest, Progress};
use serde::de::DeserializeOwned;

use super::super::apply::{apply, delete};
use super::super::error::Error;
use super::super::scope::Scope;
use super::manual;

fn is_owned_by(object: &impl Resource, owner: &impl Resource) -> bool {
    object.owner_references().iter().any(|one| Some(&one.uid) == owner.meta().uid.as_ref())
}

/// The state of the Job of `owner` with this name; `None` if the cache has none.
pub(super) fn progress<T: DeserializeOwned>(
    scope: &Scope,
    owner: &impl Resource,
    name: &str,
) -> Option<Progress<T>> {
    let at = ObjectRef::new(name).within(&owner.namespace()?);
    let job = scope.caches.backups.jobs.get(&at).filter(|job| is_owned_by(&**job, owner))?;
    let pod = scope.caches.pods.find(|pod| is_owned_by(pod, &*job));
    Some(job::progress(&job, pod.as_deref(), scope.now()))
}

/// Fails unless the ServiceAccount that `destination` names, if any, may be used for it.
pub(super) async fn admit(
    scope: &Scope,
    namespace: &str,
    destination: &Destination,
) -> Result<(), Failure> {
    let Some((s3, name)) = destination.s3.as_ref().zip(destination.service_account()) else {
        return Ok(());
    };
    // The cache has only the operator's own accounts.
    job::admit(s3, name, manual::get(&scope.kube_client, namespace, name).await?.as_ref())
}

/// Creates a Job, after the objects that grant it access.
pub(super) async fn start(scope: &Scope, request: &JobRequest<'_>) -> Result<(), Error> {
    let caches = &scope.caches;
    if request.kind == JobKind::Fetch {
        let (account, role, binding) = job::import_rbac(request);
        ensure(scope, &caches.service_accounts, account).await?;
        ensure(scope, &caches.roles, role).await?;
        ensure(scope, &caches.role_bindings, binding).await?;
    } else {
        ensure(scope, &caches.network_policies, job::network_policy(request.cluster)).await?;
    }
    ensure(scope, &caches.backups.jobs, job::build(request)).await
}

async fn ensure<K: Namespaced + 'static>(
    scope: &Scope,
    cache: &Store<K>,
    built: K,
) -> Result<(), Error> {
    apply(scope, &built, cache.get(&ObjectRef::from_obj(&built)).as_deref()).await.map(drop)
}

/// Deletes the objects of `owner` whose names are `unwanted`.
pub(super) async fn remove<K: Namespaced + 'static>(
    scope: &Scope,
    cache: &Store<K>,
    owner: &impl Resource,
    unwanted: impl Fn(&str) -> bool,
) -> Result<(), Error> {
    let found = cache.state_filter(|object| {
        let stays = object.meta().deletion_timestamp.is_none();
        is_owned_by(object, owner) && stays && unwanted(&object.name_any())
    });
    for object in found {
        delete(scope, &*object).await?;
    }
    Ok(())
}
