//! Transfers CAs and credentials between the operator and its Jobs, split across Secrets. IO.

use std::collections::HashMap;
use std::sync::Arc;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::api::{Patch, PatchParams};
use kube::runtime::reflector::ObjectRef;
use kube::{Api, Client, ResourceExt as _};
use operator_api::MqttCluster;
use operator_core::backup::job::{PART_ENTRY, PARTS_MAX, import_secret_name, owned};
use operator_core::backup::{Failure, IdentityImport, Reason};
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::build::owner_reference;
use operator_core::cluster::names::{INSTANCE_LABEL, MANAGER};
use parking_lot::Mutex;

use super::super::apply::{delete, ensure_controlled_by};
use super::super::cluster::admin_client_registry::PreparedCluster;
use super::super::cluster::data_of;
use super::super::error::{Error, api_error};
use super::super::events;
use super::super::scope::Scope;
use crate::backup::archive::{from_gzipped_json, gzip};

/// A Secret holds at most 1 MiB.
const PART_BYTES: usize = 768 << 10;

/// The entry in the first Secret that lists the users that have claimed their credentials.
const CLAIMS_ENTRY: &str = "claims";

/// A handover, with the version of its first Secret.
type Versioned = (String, Option<Arc<IdentityImport>>);

/// The handovers that were read, by their first Secret.
pub(super) type Unpacked = Arc<Mutex<HashMap<ObjectRef<Secret>, Versioned>>>;

/// The Secrets that hold `packed`.
pub(super) fn split_into_secrets(
    packed: &[u8],
    metadata: impl Fn(usize) -> ObjectMeta,
) -> Result<Vec<Secret>, Failure> {
    if packed.len() > PARTS_MAX * PART_BYTES {
        let message = format!("the users' credentials don't fit into {PARTS_MAX} Secrets");
        return Err(Reason::JobFailed.with_message(message));
    }
    let secret = |(index, part): (usize, &[u8])| Secret {
        metadata: metadata(index),
        data: Some([(PART_ENTRY.to_owned(), ByteString(part.to_vec()))].into()),
        ..Secret::default()
    };
    Ok(packed.chunks(PART_BYTES).enumerate().map(secret).collect())
}

/// The numbered Secrets of the object `uid`, in order.
pub(super) fn parts(
    scope: &Scope,
    namespace: &str,
    uid: &str,
    name: impl Fn(usize) -> String,
) -> Vec<Arc<Secret>> {
    let part =
        |index| scope.caches.own_secrets.get(&ObjectRef::new(&name(index)).within(namespace));
    let is_own = |secret: &Arc<Secret>| ensure_controlled_by(&**secret, uid).is_ok();
    (0..PARTS_MAX).map_while(part).take_while(is_own).collect()
}

/// Deletes parts from the last one down, so that an interruption leaves no gap.
pub(super) async fn remove(scope: &Scope, parts: &[Arc<Secret>]) -> Result<(), Error> {
    for part in parts.iter().rev() {
        delete(scope, &**part).await?;
    }
    Ok(())
}

/// The Secrets of a cluster's handover.
pub(super) fn secrets(scope: &Scope, cluster: &ValidatedCluster) -> Vec<Arc<Secret>> {
    parts(scope, &cluster.namespace, &cluster.uid, |part| import_secret_name(&cluster.name, part))
}

/// Writes a handover. The first Secret is written last, and signals that the rest are ready.
pub(crate) async fn write(
    client: &Client,
    namespace: &str,
    cluster: &OwnerReference,
    handover: &IdentityImport,
) -> Result<(), Failure> {
    apply_parts(
        client,
        namespace,
        cluster,
        split_into_secrets(&gzip(handover), metadata(namespace, cluster))?,
    )
    .await
}

fn metadata(namespace: &str, cluster: &OwnerReference) -> impl Fn(usize) -> ObjectMeta {
    move |part| owned(namespace, &import_secret_name(&cluster.name, part), &cluster.name, cluster)
}

async fn apply_parts(
    client: &Client,
    namespace: &str,
    cluster: &OwnerReference,
    parts: Vec<Secret>,
) -> Result<(), Failure> {
    let api: Api<Secret> = Api::namespaced(client.clone(), namespace);
    for mut secret in parts.into_iter().rev() {
        // With this label a change wakes the controllers of the cluster.
        secret.labels_mut().insert(INSTANCE_LABEL.to_owned(), cluster.name.clone());
        let (name, params) = (secret.name_any(), PatchParams::apply(MANAGER).force());
        let written = api.patch_metadata(&name, &params, &Patch::Apply(&secret)).await;
        written.map_err(api_error::<Secret>("apply", namespace, &name))?;
    }
    Ok(())
}

/// The packed handover in these Secrets, as it was first written.
fn join_parts(secrets: &[Arc<Secret>]) -> Vec<u8> {
    secrets.iter().filter_map(|secret| data_of(secret).remove(PART_ENTRY)).flatten().collect()
}

/// Records a later state of the handover in one write, so that a killed operator leaves no parts that
/// don't match. An open handover keeps its parts, and a receipt fits into the first.
async fn update_import(
    scope: &Scope,
    cluster: &ValidatedCluster,
    handover: &IdentityImport,
) -> Result<(), Failure> {
    let (client, namespace, owner) =
        (&scope.kube_client, &cluster.namespace, owner_reference(cluster));
    let packed = handover.is_unfinished().then(|| join_parts(&secrets(scope, cluster)));
    let Some((first, packed)) =
        packed.and_then(|all| Some((from_gzipped_json::<IdentityImport>(&all)?, all)))
    else {
        return write(client, namespace, &owner, handover).await;
    };
    let mut parts = split_into_secrets(&packed, metadata(namespace, &owner))?;
    parts.truncate(1);
    for data in parts.iter_mut().filter_map(|part| part.data.as_mut()) {
        data.insert(CLAIMS_ENTRY.to_owned(), ByteString(gzip(&handover.claims_since(&first))));
    }
    apply_parts(client, namespace, &owner, parts).await
}

/// The handover of a cluster, or its receipt.
pub(in super::super) fn find_import(
    scope: &Scope,
    cluster: &ValidatedCluster,
) -> Option<Arc<IdentityImport>> {
    let first = ObjectRef::new(&import_secret_name(&cluster.name, 0)).within(&cluster.namespace);
    let version = format!("{} {}", cluster.uid, scope.caches.own_secrets.version(&first)?);
    let mut known = scope.caches.backups.imports.lock();
    if let Some((_, handover)) = known.get(&first).filter(|(read, _)| *read == version) {
        return handover.clone();
    }
    let secrets = secrets(scope, cluster);
    let claims =
        secrets.first().and_then(|first| from_gzipped_json(data_of(first).get(CLAIMS_ENTRY)?));
    let handover =
        from_gzipped_json(&join_parts(&secrets)).map(|first: IdentityImport| match claims {
            Some(claims) => Arc::new(first.with_claims(claims)),
            None => Arc::new(first),
        });
    // The parts don't match while the next handover is being written.
    let earlier = known.get(&first).filter(|(read, _)| read.starts_with(&cluster.uid));
    let handover = handover.or_else(|| earlier?.1.clone());
    known.retain(|at, _| scope.caches.own_secrets.version(at).is_some());
    known.insert(first, (version, handover.clone()));
    handover
}

/// The handover that supplies users' credentials, once its CA is active. This keeps restored
/// certificates valid, and stops a Secret without the CA's key from setting passwords.
pub(in super::super) fn import_for_users(
    scope: &Scope,
    prepared: &PreparedCluster,
) -> Option<Arc<IdentityImport>> {
    let cluster = &prepared.cluster;
    let keeps_own_authority = cluster.awaits_backup && cluster.authority_secret.is_some();
    find_import(scope, cluster).filter(|handover| handover.is_unfinished()).filter(|handover| {
        keeps_own_authority || handover.identities.has_authority(&prepared.authority.secret_data())
    })
}

/// Records the handover of a restored cluster, and reports it as an Event.
pub(in super::super) async fn record_and_report(
    scope: &Scope,
    object: &MqttCluster,
    cluster: &ValidatedCluster,
    handover: &IdentityImport,
) {
    let note = handover.summary();
    match update_import(scope, cluster, handover).await {
        Ok(()) if handover.is_unfinished() => {
            events::publish_warning(scope, object, None, "RestoredUsersMissing", &note).await;
        }
        Ok(()) => events::publish_normal(scope, object, None, "Restored", &note).await,
        Err(error) => tracing::warn!(%error, "cannot record the completion of the restore"),
    }
}
