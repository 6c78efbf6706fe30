//! Creates and renews each user's credentials Secret. IO.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{ListParams, Patch, PatchParams};
use kube::runtime::reflector::ObjectRef;
use kube::{Resource as _, ResourceExt};
use operator_api::{AccessObject as _, MqttUser};
use operator_core::cluster::adoption::{is_orphaned_copy, is_trusted};
use operator_core::cluster::names::{
    INSTANCE_LABEL, MANAGED_BY_LABEL, MANAGER, NAME_LABEL, USER_APP, WATCH_LABEL,
};
use operator_core::lenient_decode::is_dropped;
use operator_core::policy::{Problem, ProblemReason, UserCredential};
use operator_core::user::SecretData;
use operator_core::user::credentials::set_external_address;
use operator_core::user::orphaned::{restored_by, restored_note};
use operator_core::user::rotation::expire_overlap;
use operator_core::user::stale_credentials::{self, SecretChange};

use super::super::RawObject;
use super::super::apply::{APPLIED_ANNOTATION, adopt, apply, digest, ensure_controlled_by};
use super::super::cluster::admin_client_registry::PreparedCluster;
use super::super::cluster::data_of;
use super::super::error::{Error, api_error};
use super::super::events;
use super::super::scope::Scope;
use super::cert_manager::{Ordering, issuer_of, wake_at};
use super::credential_tracker::{Credentials, DueUser, own_secret};
use super::finalizer;
use super::revocations::RevokedKeyCheck;
use crate::reconcile::credentials::{
    IssueRequest, Issued, RECHECK_AFTER, existing_credentials, fallback_credential, given_entry,
    missing,
};
use crate::shell_quoting::quote;

/// The number of users processed concurrently.
const USERS_AT_ONCE: usize = 32;
/// How soon a Secret that could not be written is tried again.
const RETRY: Duration = Duration::from_secs(5);
/// The poll interval for a missing referenced Secret: a minimum, and a share per waiting user. The
/// watch does not see a Secret that is created without the label.
const SEARCH_AFTER: Duration = Duration::from_secs(3);
const SEARCH_AFTER_PER_USER: Duration = Duration::from_millis(200);
/// Sentinel `resourceVersion`: the write fails if the object exists.
pub(crate) const NO_VERSION: &str = "1";

/// Brings the finalizers and Secrets of a batch of users up to date.
pub(super) async fn issue_all(
    scope: Arc<Scope>,
    prepared: PreparedCluster,
    mut batch: Vec<DueUser>,
    check: Option<RevokedKeyCheck>,
) -> Vec<(String, Credentials)> {
    let (scope, prepared) = (&*scope, &prepared);
    if let Some(check) = check {
        let revoked = check.fetch_list(scope, &*prepared.admin).await;
        batch.iter_mut().for_each(|due| due.revoked = Arc::clone(&revoked));
    }
    let waiting = batch.iter().filter(|due| due.lacks_given_secret()).count();
    let pause = SEARCH_AFTER_PER_USER.saturating_mul(waiting.try_into().unwrap_or(u32::MAX));
    let pause = pause.clamp(SEARCH_AFTER, RECHECK_AFTER);
    let has_orders = batch.iter().any(|due| issuer_of(&due.user).is_some());
    let locked_out = &parking_lot::Mutex::new(Vec::new());
    let all: Vec<(String, Credentials)> = futures::stream::iter(batch)
        .map(|due| async move {
            let (is_held, mut made) =
                tokio::join!(finalizer::add(scope, &due.user), issue(scope, prepared, &due));
            if due.lacks_given_secret() {
                made.renew_at = scope.now().checked_add(pause).ok();
            }
            if !is_held {
                made.renew_at = retry_at(scope);
            }
            let (was_missing, before) = (due.inputs.own_version.is_none(), due.before.as_ref());
            let look = SecretChange { was_missing, before, after: &made.credential };
            let is_restored = made.restored_by.is_some() || due.identity_import.is_some();
            if !is_restored && look.locks_out(&due.user, due.user.status.as_ref()) {
                locked_out.lock().push(due.user.key().into_owned());
            }
            (due.user.key().into_owned(), made)
        })
        .buffer_unordered(USERS_AT_ONCE)
        .collect()
        .await;
    let locked_out = std::mem::take(&mut *locked_out.lock());
    if let Some(first) = locked_out.first() {
        let note = stale_credentials::lockout_warning(&locked_out);
        events::credentials_replaced(scope, &prepared.cluster, first, &note).await;
    }
    let restored = all.iter().filter(|(_, made)| made.restored_by.is_some());
    let restored = Vec::from_iter(restored.map(|(key, _)| key.clone()));
    if !restored.is_empty() {
        events::credentials_restored(scope, &prepared.cluster, &restored_note(&restored)).await;
    }
    let has_rotations =
        all.iter().any(|(_, it)| matches!(it.credential, UserCredential::Rotating(..)));
    if has_orders || has_rotations || waiting > 0 {
        wake_at(scope, &prepared.cluster, all.iter().filter_map(|(_, made)| made.renew_at));
    }
    all
}

/// Whether the API server is deleting the user. The cache may show its Secret's deletion first, and
/// a new Secret would then be orphaned in place of the devices' credentials.
async fn is_deleted(scope: &Scope, user: &MqttUser) -> bool {
    let api = RawObject::api::<MqttUser>(&scope.kube_client, user.metadata.namespace.as_deref());
    // The operator may list users, but not get them.
    let named = ListParams::default().fields(&format!("metadata.name={}", user.name_any()));
    let is_leaving = |it: &RawObject| it.json["metadata"]["deletionTimestamp"].is_string();
    api.list(&named).await.is_ok_and(|found| found.iter().all(is_leaving))
}

async fn issue(scope: &Scope, prepared: &PreparedCluster, due: &DueUser) -> Credentials {
    let mut cached = scope.caches.own_secrets.get(&own_secret(&due.user));
    let had_secret = due.before.as_ref().is_some_and(|it| *it != UserCredential::Missing);
    if had_secret && cached.is_none() && is_deleted(scope, &due.user).await {
        return failed(scope, due, "it is being deleted".to_owned(), None);
    }
    if let Some(adopted) = adopt_secret(scope, &due.user, cached.as_deref()).await {
        cached = Some(Arc::new(adopted));
    }
    let shown = cached.as_deref().map_or(Own::NotShown, Own::Live);
    if let Ok(made) = issue_from(scope, prepared, due, shown).await {
        return made;
    }
    let namespace = due.user.namespace().unwrap_or_default();
    let found = match scope.api::<Secret>(&namespace).get_opt(&due.user.secret_name()).await {
        Ok(found) => found,
        Err(error) => {
            return failed(scope, due, format!("its Secret can't be read: {error}"), None);
        }
    };
    let own = found.as_ref().map_or(Own::NotThere, Own::Live);
    issue_from(scope, prepared, due, own)
        .await
        .unwrap_or_else(|Unseen| failed(scope, due, "its Secret can't be written".to_owned(), None))
}

/// Adopts a user's Secret that has lost its owner reference. After a failure it stays an orphan.
async fn adopt_secret(scope: &Scope, user: &MqttUser, live: Option<&Secret>) -> Option<Secret> {
    let is_provisioned = user.status.as_ref().is_some_and(|status| status.secret_name.is_some());
    let orphan = live.filter(|live| {
        is_trusted(&live.metadata, &user.metadata, is_provisioned)
            && is_orphaned_copy(&live.metadata, &build_secret(user, &SecretData::new()).metadata)
    })?;
    adopt(scope, orphan, user.controller_owner_ref(&())?).await.ok()
}

/// The observed state of a user's own Secret.
#[derive(Clone, Copy)]
enum Own<'a> {
    /// The Secret exists.
    Live(&'a Secret),
    /// The cache shows none.
    NotShown,
    /// The API server has none.
    NotThere,
}

/// The Secret exists but is not cached yet. Its password must not be replaced.
struct Unseen;

async fn issue_from(
    scope: &Scope,
    prepared: &PreparedCluster,
    due: &DueUser,
    own: Own<'_>,
) -> Result<Credentials, Unseen> {
    let live = if let Own::Live(live) = own { Some(live) } else { None };
    let user = &*due.user;
    // Permission to create a Secret of this name must not allow choosing the user's password.
    if let Some(live) = live
        && let Err(error) = ensure_controlled_by(live, user.metadata.uid.as_deref().unwrap_or(""))
    {
        let known = fallback_credential(user, None, None);
        let mut message = error.causes();
        if is_orphaned_copy(&live.metadata, &build_secret(user, &SecretData::new()).metadata) {
            let username = quote(&user.username());
            message += &format!(", or adopt it with `kubectl mqtt orphans restore {username}`");
        }
        return Ok(Credentials { credential: known, ..failed(scope, due, message, None) });
    }
    let stored = live.map(data_of);
    let restored_by = stored.as_ref().and_then(restored_by);
    let existing = existing_credentials(user, stored, due.identity_import.as_deref(), &due.revoked);
    let request = IssueRequest {
        user,
        cluster_id: &prepared.cluster.cluster_id,
        authority: &prepared.authority,
        uri: &due.inputs.address.uri,
        existing: existing.as_ref(),
        revoked: &due.revoked,
    };
    let with_hash =
        IssueRequest { existing: existing.as_ref().or(due.earlier_hash.as_ref()), ..request };
    let made = issue_credentials(scope, prepared, &with_hash, live).await;
    let mut issued = match request.finish_issuance(made, scope.now()) {
        Ok(issued) => issued,
        Err(problem) => {
            let failed = failed(scope, due, String::new(), existing.as_ref());
            let renew_at = scope.now().checked_add(RECHECK_AFTER).ok();
            return Ok(Credentials { problem: Some(problem), renew_at, ..failed });
        }
    };
    set_external_address(&mut issued.data, due.inputs.address.external.as_ref());
    let secret = build_secret(user, &issued.data);
    let mut inputs = due.inputs.clone();
    let written = match own {
        Own::Live(_) | Own::NotThere => apply(scope, &secret, live).await.map(drop),
        Own::NotShown => {
            create_secret(scope, &secret).await.map(|version| inputs.own_version = version)
        }
    };
    match written {
        Ok(()) if matches!(own, Own::NotShown) && inputs.own_version.is_none() => {
            return Err(Unseen);
        }
        Ok(()) => {}
        Err(error) => {
            return Ok(failed(scope, due, error.causes(), existing.as_ref()));
        }
    }
    Ok(Credentials {
        credential: issued.credential,
        problem: issued.problem,
        certificate: issued.certificate,
        renew_at: issued.renew_at,
        inputs,
        generation: due.user.metadata.generation,
        written_at: scope.now(),
        restored_by,
    })
}

async fn issue_credentials(
    scope: &Scope,
    prepared: &PreparedCluster,
    of: &IssueRequest<'_>,
    live: Option<&Secret>,
) -> Result<Issued, Problem> {
    // A default in place of one of these would replace the user's credentials.
    let metadata = &of.user.metadata;
    if let Some(problem) = Problem::unreadable(metadata)
        && ["spec.authentication", "spec.username"].iter().any(|it| is_dropped(metadata, it))
    {
        return Err(problem);
    }
    let (given, now) = (read_provided_secret(scope, of.user).await?, scope.now());
    let Some(issuer) = issuer_of(of.user) else { return of.issue(given.as_deref(), now) };
    if of.user.team().is_some() {
        let message =
            "x509.issuerRef is available only in the cluster's namespace: remove it".to_owned();
        return Err(Problem { reason: ProblemReason::IssuerNotOffered, message });
    }
    let secret_uid = live.and_then(|live| live.metadata.uid.as_deref()).unwrap_or_default();
    let ordering =
        Ordering { scope, cluster: &prepared.cluster, issue_request: *of, issuer, secret_uid, now };
    ordering.advance(given.as_deref()).await
}

fn failed(
    scope: &Scope,
    due: &DueUser,
    message: String,
    existing: Option<&SecretData>,
) -> Credentials {
    let mut credential = fallback_credential(&due.user, due.before.clone(), existing);
    expire_overlap(&mut credential, &due.user, scope.now());
    Credentials {
        credential,
        problem: Some(missing(message)),
        certificate: None,
        renew_at: retry_at(scope),
        inputs: due.inputs.clone(),
        generation: due.user.metadata.generation,
        written_at: scope.now(),
        restored_by: None,
    }
}

fn retry_at(scope: &Scope) -> Option<Timestamp> {
    scope.now().checked_add(RETRY).ok()
}

/// Creates a Secret in one request, by server-side apply like later updates. Returns its version,
/// or `None` if the name exists, regardless of owner.
async fn create_secret(scope: &Scope, built: &Secret) -> Result<Option<String>, Error> {
    let (namespace, name) = (built.namespace().unwrap_or_default(), built.name_any());
    let mut body = serde_json::to_value(built).unwrap_or_default();
    let digest = digest(&body);
    body["metadata"]["annotations"][APPLIED_ANNOTATION] = digest.into();
    body["metadata"]["resourceVersion"] = NO_VERSION.into();
    let params = PatchParams::apply(MANAGER).force();
    let api = scope.api::<Secret>(&namespace);
    match api.patch_metadata(&name, &params, &Patch::Apply(&body)).await {
        Ok(created) => {
            scope.metrics.writes.with_label_values(&["Secret"]).inc();
            Ok(created.metadata.resource_version)
        }
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(None),
        Err(error) => Err(api_error::<Secret>("apply", &namespace, &name)(error)),
    }
}

/// The password or CSR in the Secret that the user references, if any.
async fn read_provided_secret(scope: &Scope, user: &MqttUser) -> Result<Option<Vec<u8>>, Problem> {
    let Some(reference) = user.given_secret() else { return Ok(None) };
    let namespace = user.namespace().unwrap_or_default();
    let at = ObjectRef::<Secret>::new(&reference.name).within(&namespace);
    let Some(secret) = scope.caches.given_secrets.get(&at) else {
        let found = scope.api::<Secret>(&namespace).get_metadata_opt(&reference.name).await;
        let what = match found {
            Ok(Some(_)) => "lacks a label that the operator requires: add",
            Ok(None) | Err(_) => "does not exist: create it with the label",
        };
        return Err(missing(format!("the Secret {} {what} {WATCH_LABEL}=true", reference.name)));
    };
    given_entry(user, &reference.name, &data_of(&secret)).map(Some)
}

/// A user's Secret with this content.
pub(crate) fn build_secret(user: &MqttUser, data: &SecretData) -> Secret {
    let labels = [
        (NAME_LABEL, USER_APP),
        (INSTANCE_LABEL, user.spec.cluster_ref.name.as_str()),
        (MANAGED_BY_LABEL, MANAGER),
    ];
    Secret {
        metadata: ObjectMeta {
            name: Some(user.secret_name()),
            namespace: user.namespace(),
            labels: Some(labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into()),
            owner_references: user.controller_owner_ref(&()).map(|owner| vec![owner]),
            ..ObjectMeta::default()
        },
        type_: Some("Opaque".into()),
        data: Some(data.iter().map(|(k, v)| (k.clone(), ByteString(v.clone()))).collect()),
        ..Secret::default()
    }
}
