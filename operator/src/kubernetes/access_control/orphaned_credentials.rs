//! Keeps the credentials of deleted users in Secrets of the cluster, and expires them. IO.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use broker_revocation::Reason;
use futures::StreamExt as _;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams, PostParams};
use operator_api::MqttUser;
use operator_core::backup::job::owned;
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::adoption::{is_orphan, is_trusted};
use operator_core::cluster::build::owner_reference;
use operator_core::cluster::names::{INSTANCE_LABEL, NAME_LABEL};
use operator_core::user::credentials::{to_api_entries, with_cut_off};
use operator_core::user::orphaned::{self, Orphan, Orphans, Step};
use serde_json::json;

use super::super::apply::{delete, ensure_controlled_by};
use super::super::cluster::admin_client_registry::PreparedCluster;
use super::super::cluster::data_of;
use super::super::error::{Error, api_error};
use super::super::events;
use super::super::scope::Scope;
use super::super::secret_cache::Packed;
use super::credential_tracker::own_secret;
use super::finalizer;
use super::objects::Objects;
use super::revocations::Revoker;
use super::worker::{RETRY, Worker};
use crate::background::BackgroundTask;
use crate::reconcile::revocation::certificates_of;

/// How many Secrets are written at the same time.
const WRITES_AT_ONCE: usize = 32;

/// A worker's view of orphaned credentials.
#[derive(Default)]
pub(super) struct OrphanedCredentials {
    pub(super) all: Orphans,
    /// The Secrets that `all` was read from.
    secrets: HashMap<String, Arc<Packed>>,
    /// The last Secret of each admitted user, by UID. Deleting a namespace, or a user in the
    /// foreground, deletes the Secret before the user. Until then this shares the cache's memory.
    last_seen: HashMap<String, Arc<Packed>>,
    cleanup_task: BackgroundTask<()>,
}

/// A deleted user, with its Secret if that may be kept.
pub(super) type Leaving = (Arc<MqttUser>, Option<Arc<Packed>>);

impl OrphanedCredentials {
    /// Reads the orphans that have changed. Returns whether there are any.
    pub(super) fn refresh(&mut self, scope: &Scope, cluster: &ValidatedCluster) -> bool {
        let (prefix, mut is_news) = (orphaned::name_prefix(&cluster.name), false);
        let now = scope.caches.own_secrets.with_prefix(&cluster.namespace, &prefix);
        for (name, packed) in &now {
            if self.secrets.remove(name).is_none_or(|known| !Arc::ptr_eq(&known, packed)) {
                is_news = true;
                match packed.unpack().and_then(|secret| parse_orphan(&secret, cluster)) {
                    Some(orphan) => self.all.0.insert(name.clone(), orphan),
                    None => self.all.0.remove(name),
                };
            }
        }
        for gone in std::mem::replace(&mut self.secrets, now).keys() {
            is_news |= self.all.0.remove(gone).is_some();
        }
        is_news
    }

    /// Notes the users' Secrets. A namespace that is not admitted can't add orphans.
    fn track_user_secrets(&mut self, scope: &Scope, objects: &Objects) {
        let uids: HashSet<_> = objects.all_users().flat_map(|it| &it.metadata.uid).collect();
        self.last_seen.retain(|uid, _| uids.contains(uid));
        for user in &objects.users {
            self.last_seen
                .extend(user.uid().zip(scope.caches.own_secrets.packed(&own_secret(user))));
        }
    }

    /// Finds the Secrets of deleted users.
    pub(super) fn leaving(&self, users: Vec<Arc<MqttUser>>, objects: &Objects) -> Vec<Leaving> {
        if users.is_empty() {
            return Vec::new();
        }
        let deleted = Vec::from_iter(users.iter().map(|user| &**user));
        let room = self.all.can_leave_orphans(&deleted, objects.users.iter().map(|user| &**user));
        let with_secret = |(user, has_room): (Arc<MqttUser>, bool)| {
            let secret = user.uid().and_then(|uid| self.last_seen.get(&uid)).filter(|_| has_room);
            (user, secret.cloned())
        };
        users.into_iter().zip(room).map(with_secret).collect()
    }
}

/// A Secret that the cluster does not control still expires, but can't revoke a certificate.
fn parse_orphan(secret: &Secret, cluster: &ValidatedCluster) -> Option<Orphan> {
    let mut orphan = Orphan::read(&data_of(secret))?;
    orphan.certificates.retain(|_| ensure_controlled_by(secret, &cluster.uid).is_ok());
    Some(orphan)
}

impl Worker {
    /// Starts expiring and deleting the orphans that are due.
    pub(super) fn start_orphan_cleanup(&mut self, prepared: &PreparedCluster, objects: &Objects) {
        self.orphans.track_user_secrets(&self.scope, objects);
        self.orphans.cleanup_task.take_result();
        if !self.orphans.cleanup_task.is_idle() || self.driver.list_source().is_none() {
            return;
        }
        let (OrphanedCredentials { all, secrets, .. }, now) = (&self.orphans, self.scope.now());
        let list = self.revocations.known.replica.list();
        let due = all.0.iter().filter_map(|(name, orphan)| {
            Some((orphan.due_step(&prepared.cluster, list, now)?, secrets.get(name)?.unpack()?))
        });
        let due = Vec::from_iter(due.take(finalizer::BATCH));
        if due.is_empty() {
            return;
        }
        let (scope, revoker) = (Arc::clone(&self.scope), self.revoker(prepared));
        self.orphans.cleanup_task.start(&self.permits.writes, &self.wake, async move {
            if !run_cleanup_steps(&scope, due, revoker).await {
                // The end of this work starts the next attempt.
                tokio::time::sleep(RETRY).await;
            }
        });
    }
}

/// Returns whether all succeeded.
async fn run_cleanup_steps(
    scope: &Scope,
    due: Vec<(Step, Secret)>,
    revoker: Option<Revoker>,
) -> bool {
    let revoked = due.iter().flat_map(|(step, _)| match step {
        Step::Delete(certificates) => certificates.clone(),
        Step::Expire(_) => Vec::new(),
    });
    let revoked = Vec::from_iter(revoked);
    if let Some(revoker) = revoker
        && !revoker.add_revocations(&revoked).await
    {
        return false;
    }
    let writes = futures::stream::iter(due).map(|(step, secret)| async move {
        let Step::Expire(rest) = step else { return delete(scope, &secret).await };
        // The version keeps a concurrent purge.
        let metadata = json!({"resourceVersion": secret.resource_version()});
        let patch =
            Patch::Merge(json!({"metadata": metadata, "data": to_api_entries(rest.secret_data())}));
        let (namespace, name) = (secret.namespace().unwrap_or_default(), secret.name_any());
        let api = scope.api::<Secret>(&namespace);
        let patched = api.patch_metadata(&name, &PatchParams::default(), &patch).await;
        check_write_result(scope, patched).map_err(api_error::<Secret>("patch", &namespace, &name))
    });
    let results: Vec<_> = writes.buffer_unordered(WRITES_AT_ONCE).collect().await;
    let error = results.into_iter().find_map(Result::err);
    error.inspect(|it| tracing::warn!(error = it.causes(), "cannot expire an orphan")).is_none()
}

/// A conflict means that the cache is behind.
fn check_write_result<T>(scope: &Scope, result: kube::Result<T>) -> kube::Result<()> {
    match result {
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
        other => other.map(|_| scope.metrics.writes.with_label_values(&["Secret"]).inc()),
    }
}

/// Removes the finalizer of each user whose credentials are orphaned, or whose certificates are
/// revoked. Returns whether that applies to all.
pub(super) async fn finalise_users(
    scope: &Scope,
    cluster: &ValidatedCluster,
    leaving: Vec<Leaving>,
    revoker: Option<Revoker>,
) -> bool {
    let count = leaving.len();
    let writes = futures::stream::iter(leaving).map(|(user, secret)| async move {
        (store_orphan(scope, cluster, &user, secret).await, user)
    });
    let results: Vec<_> = writes.buffered(WRITES_AT_ONCE).collect().await;
    let (mut done, mut others, mut usernames, mut failure) = (vec![], vec![], vec![], None);
    for (result, user) in results {
        match result {
            Ok(Some(orphan)) => {
                let is_listed =
                    orphan.is_restorable(orphaned::retention(&cluster.broker_config), scope.now());
                usernames.extend(is_listed.then_some(orphan.username));
                done.push(user);
            }
            Ok(None) => others.push(user),
            Err(error) => failure = Some(error),
        }
    }
    if let Some(error) = failure {
        tracing::warn!(error = error.causes(), "cannot keep the credentials of a deleted user yet");
    }
    if let Some(revoker) = revoker {
        revoker.revoke(scope, &mut others).await;
    }
    done.append(&mut others);
    let is_done = done.len() == count;
    finalizer::remove(scope, done).await;
    if !usernames.is_empty() {
        events::data_orphaned(scope, cluster, &orphaned::orphaned_note(&usernames)).await;
    }
    is_done
}

/// Stores the orphan of a deleted user, if it leaves one.
async fn store_orphan(
    scope: &Scope,
    cluster: &ValidatedCluster,
    user: &MqttUser,
    secret: Option<Arc<Packed>>,
) -> Result<Option<Orphan>, Error> {
    // `--cascade=orphan` removes the owner reference first.
    let secret = secret.and_then(|packed| packed.unpack()).filter(|secret| {
        ensure_controlled_by(secret, &user.uid().unwrap_or_default()).is_ok()
            || is_orphan(&secret.metadata) && is_trusted(&secret.metadata, &user.metadata, true)
    });
    let orphan = secret.zip(user.metadata.deletion_timestamp.as_ref()).and_then(|(secret, at)| {
        let data = with_cut_off(user, data_of(&secret));
        let certificates = certificates_of(user, Some(&data), Reason::CessationOfOperation);
        Orphan::of(cluster, user, data, certificates, at.0)
    });
    let Some((name, orphan)) = orphan else { return Ok(None) };
    let mut secret = Secret {
        metadata: owned(&cluster.namespace, &name, &cluster.name, &owner_reference(cluster)),
        data: Some(to_api_entries(orphan.secret_data())),
        ..Secret::default()
    };
    let labels = [(NAME_LABEL, orphaned::APP), (INSTANCE_LABEL, &*cluster.name)];
    secret.labels_mut().extend(labels.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let api = scope.api::<Secret>(&cluster.namespace);
    let created = check_write_result(scope, api.create(&PostParams::default(), &secret).await);
    created.map_err(api_error::<Secret>("create", &cluster.namespace, &name))?;
    Ok(Some(orphan))
}
