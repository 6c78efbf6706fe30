//! Reads a cluster's users and ACLs, and derives the record change that applying manifests causes.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use anyhow::Result;
use broker_policy::preview::PreviewRequest;
use broker_policy::{Record, RecordKind};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt as _};
use operator_api::{AccessObject, MqttAcl, MqttCluster, MqttUser};
use operator_core::policy::{CompiledPolicy, Teams, UserCredential};
use operator_core::user::rotation::stored_credential;
use operator_core::user::{PasswordRequest, SecretData, password_secret};
use serde_json::{Value, json};

use super::super::command_context::Session;
use super::super::object_source::Kind as ObjectKind;
use super::declared::{AccessObjects, Declared};
use crate::local::manifest::{Identity, Kind, ManifestObject};
use crate::reconcile::credentials::given_entry;

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// What applying manifests would do to a cluster's policy.
pub(super) struct Overlay {
    /// The policy afterwards, with placeholders for unchanged credentials.
    pub(super) compiled: CompiledPolicy,
    pub(super) request: PreviewRequest,
    /// The changed fields of the MqttCluster whose effects the preview lacks.
    pub(super) not_evaluated: Vec<String>,
}

/// With `prunes`, objects that the manifests lack are deleted from the namespaces that they mention.
pub(super) async fn overlay(
    session: &Session,
    live: MqttCluster,
    (declared, at): (&Declared, &Identity),
    prunes: bool,
) -> Result<Overlay> {
    let (mut cluster, mut users, mut acls) = (Arc::new(live.clone()), Vec::new(), Vec::new());
    for object in declared.of_cluster(at) {
        match object {
            ManifestObject::Cluster(it) => {
                cluster = Arc::clone(it);
                Arc::make_mut(&mut cluster).status.clone_from(&live.status);
            }
            ManifestObject::User(it) => users.push(Arc::clone(it)),
            ManifestObject::Acl(it) => acls.push(Arc::clone(it)),
            _ => {}
        }
    }
    let teams = [Teams::of(&live), Teams::of(&cluster)];
    let namespaces =
        BTreeSet::from_iter(teams.iter().flat_map(Teams::namespaces).chain([&*at.namespace]));
    let before = AccessObjects {
        cluster: live.into(),
        users: list::<MqttUser>(session, &namespaces, at).await?,
        acls: list::<MqttAcl>(session, &namespaces, at).await?,
    };
    let pruned = declared.of_cluster(at).filter_map(|it| it.metadata().namespace.clone());
    let pruned = BTreeSet::from_iter(pruned.filter(|_| prunes));
    let after = AccessObjects {
        cluster,
        users: apply(&before.users, users, &pruned),
        acls: apply(&before.acls, acls, &pruned),
    };
    let changed = changed_credentials(session, declared, &before, &after).await?;
    let current = before.compile(|_| UserCredential::Certificate);
    let compiled = after.compile(|user| {
        changed.get(&user.username()).cloned().unwrap_or(UserCredential::Certificate)
    });
    let is_new = |record: &&Arc<Record>| match &***record {
        Record::Other(_) => false,
        Record::Client(it) if changed.contains_key(&it.username) => true,
        other => current.records.get(&other.key()) != Some(*record),
    };
    let keys = current.records.records().map(|record| record.key());
    let request = PreviewRequest {
        upserts: compiled.records.records().filter(is_new).map(|it| Record::clone(it)).collect(),
        removals: keys
            .filter(|it| it.kind() != RecordKind::Other && compiled.records.get(it).is_none())
            .collect(),
        new_credentials: changed.into_keys().collect(),
        ..PreviewRequest::default()
    };
    Ok(Overlay { compiled, request, not_evaluated: other_changes(&before.cluster, &after.cluster) })
}

fn other_changes(before: &MqttCluster, after: &MqttCluster) -> Vec<String> {
    let [old, new] = [before, after].map(|it| json!(it.spec));
    let fields = [&old, &new].into_iter().flat_map(Value::as_object).flat_map(|it| it.keys());
    let changed = BTreeSet::from_iter(fields.filter(|field| old[field] != new[field]));
    let others = changed.into_iter().filter(|it| *it != "policy" && *it != "allowedNamespaces");
    others.map(|field| format!("spec.{field}")).collect()
}

async fn list<K: ObjectKind + AccessObject>(
    session: &Session,
    namespaces: &BTreeSet<&str>,
    cluster: &Identity,
) -> Result<Vec<Arc<K>>> {
    let mut all = Vec::new();
    for namespace in namespaces {
        let listed = session.in_namespace(Some(namespace)).list::<K>("").await?.into_iter();
        all.extend(
            listed.filter(|it| it.refers_to(&cluster.namespace, &cluster.name)).map(Arc::new),
        );
    }
    Ok(all)
}

/// The objects after `kubectl apply`.
fn apply<K: Resource + Clone>(
    live: &[Arc<K>],
    applied: Vec<Arc<K>>,
    pruned: &BTreeSet<String>,
) -> Vec<Arc<K>> {
    let key = |it: &K| (it.namespace().unwrap_or_default(), it.name_any());
    let mut others = BTreeMap::from_iter(live.iter().map(|it| (key(it), Arc::clone(it))));
    let applied = applied.into_iter().map(|mut object| {
        let old = others.remove(&key(&object));
        let metadata = Arc::make_mut(&mut object).meta_mut();
        metadata.creation_timestamp = old.as_ref().and_then(|it| it.creation_timestamp());
        for (label, value) in old.iter().flat_map(|it| foreign_labels(it.meta())) {
            metadata.labels.get_or_insert_default().entry(label).or_insert(value);
        }
        object
    });
    let mut all = Vec::from_iter(applied);
    all.extend(others.into_iter().filter(|it| !pruned.contains(&it.0.0)).map(|it| it.1));
    all
}

/// The labels that `kubectl apply` keeps, because they came from elsewhere.
fn foreign_labels(metadata: &ObjectMeta) -> BTreeMap<String, String> {
    let last = metadata.annotations.as_ref().and_then(|it| it.get(LAST_APPLIED));
    let Some(last) = last.and_then(|it| serde_json::from_str::<Value>(it).ok()) else {
        return BTreeMap::new();
    };
    let mut labels = metadata.labels.clone().unwrap_or_default();
    labels.retain(|key, _| last["metadata"]["labels"].get(key).is_none());
    labels
}

/// The new credentials of existing users, by username. Reads Secrets only if any can change.
async fn changed_credentials(
    session: &Session,
    declared: &Declared,
    before: &AccessObjects,
    after: &AccessObjects,
) -> Result<HashMap<String, UserCredential>> {
    let live: HashMap<_, _> = before.users.iter().map(|it| (it.username(), &it.spec)).collect();
    let cluster_id =
        before.cluster.status.as_ref().and_then(|it| it.cluster_id.as_deref()).unwrap_or_default();
    let mut changed = HashMap::new();
    for user in &after.users {
        let Some(old) = live.get(&user.username()) else { continue };
        let (namespace, new) = (user.namespace().unwrap_or_default(), &user.spec);
        let given = user
            .given_secret()
            .map(|it| (&it.name, declared.get(Kind::Secret, &namespace, &it.name)));
        let is_edited = (&old.authentication, &old.password_rotation)
            != (&new.authentication, &new.password_rotation);
        if new.authentication.x509.is_some() {
            changed.extend(
                old.authentication
                    .x509
                    .is_none()
                    .then(|| (user.username(), UserCredential::Certificate)),
            );
        } else if is_edited || given.is_some_and(|it| it.1.is_some()) {
            let existing = session.platform.secret(&namespace, &user.secret_name()).await?;
            let data: Option<SecretData> = match given {
                Some((_, Some(ManifestObject::Secret(it)))) => Some(it.1.clone()),
                Some((name, _)) => Some(session.platform.secret(&namespace, name).await?),
                None => None,
            };
            // If the new password is unusable, the operator keeps the current one.
            let provided = given.zip(data).map(|((name, _), data)| given_entry(user, name, &data));
            let Ok(provided) = provided.transpose() else { continue };
            let (existing, provided) = (Some(&existing), provided.as_deref());
            let (random, now) = (crate::random::secure_bytes(), Timestamp::now());
            let request = PasswordRequest {
                user,
                cluster_id,
                uri: "",
                ca: "",
                existing,
                provided,
                random,
                now,
            };
            let next = password_secret(&request)
                .ok()
                .map(|it| stored_credential(&it))
                .filter(|it| Some(it) != existing.map(stored_credential).as_ref());
            changed.extend(next.map(|it| (user.username(), it)));
        }
    }
    Ok(changed)
}
