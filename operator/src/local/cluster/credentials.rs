//! Generates, stores and renews user credentials in the state directory. IO.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use broker_revocation::List;
use jiff::Timestamp;
use kube::ResourceExt as _;
use operator_api::user::CertificateReport;
use operator_api::{AccessObject as _, MqttUser};
use operator_core::backup::IdentityImport;
use operator_core::policy::{Problem, UserCredential};
use operator_core::user::orphaned::{Orphans, restored_by};
use operator_core::user::rotation::expire_overlap;
use operator_core::user::stale_credentials::SecretChange;
use operator_pki::Authority;

use super::super::store::Store;
use super::super::terminal::Progress;
use super::desired_state::GivenSecret;
use crate::error_chain::with_causes;
use crate::reconcile::credentials::{
    IssueRequest, existing_credentials, fallback_credential, given_entry, missing,
};
use crate::reconcile::revocation::is_serial_revoked;

/// The state of one user's credentials.
#[derive(Debug, Clone)]
pub(super) struct Credentials {
    /// The credential sent to the brokers.
    pub(super) credential: UserCredential,
    /// `None` if the user's Secret is complete.
    pub(super) problem: Option<Problem>,
    /// The user's certificate, if any.
    pub(super) certificate: Option<CertificateReport>,
    renew_at: Option<Timestamp>,
    user: Arc<MqttUser>,
    given: Option<GivenSecret>,
    uri: String,
}

/// The inputs for generating credentials.
pub(super) struct Request<'a> {
    pub(super) store: &'a Store,
    pub(super) authority: &'a Authority,
    pub(super) cluster_id: &'a str,
    /// Secrets of the manifests, by key.
    pub(super) secrets: &'a BTreeMap<String, GivenSecret>,
    /// Connection URIs for password and certificate authentication.
    pub(super) uris: (&'a str, &'a str),
    /// The brokers' list of revoked certificates.
    pub(super) revoked: &'a List,
    /// The credentials of deleted users.
    pub(super) orphans: &'a Orphans,
    pub(super) progress: Progress,
    /// Called with the result of each check of a user's Secret.
    pub(super) on_checked: &'a dyn Fn(&MqttUser, SecretChange<'_>),
}

/// The credentials of a cluster's users, by key.
#[derive(Debug, Default)]
pub(super) struct AllCredentials {
    known: HashMap<String, Credentials>,
    /// Identifies the CA that the credentials were issued with.
    ca_id: String,
    /// Who restored each user's credentials, until the brokers enforce them.
    pub(super) restored_by: BTreeMap<String, String>,
    /// The restore that is under way.
    pub(super) identity_import: Option<Arc<IdentityImport>>,
}

impl AllCredentials {
    pub(super) fn get(&self, name: &str) -> Option<&Credentials> {
        self.known.get(name)
    }

    /// Starts or ends a restore, and marks all credentials for a refresh.
    pub(super) fn set_import(&mut self, handover: Option<Arc<IdentityImport>>) {
        self.identity_import = handover;
        self.expire_all();
    }

    /// Whether a previous password has reached its deadline.
    pub(super) fn has_due_rotation(&self, now: Timestamp) -> bool {
        self.known.values().any(|it| {
            matches!(it.credential, UserCredential::Rotating(..))
                && it.renew_at.is_some_and(|at| at <= now)
        })
    }

    /// Marks all credentials for a refresh.
    pub(super) fn expire_all(&mut self) {
        self.known.values_mut().for_each(|known| known.renew_at = Some(Timestamp::UNIX_EPOCH));
    }

    /// Marks users with revoked certificates for renewal. Returns whether there are any.
    pub(super) fn expire_revoked(&mut self, list: &List) -> bool {
        let mut is_any = false;
        for known in self
            .known
            .values_mut()
            .filter(|known| is_serial_revoked(known.certificate.as_ref(), list))
        {
            (known.renew_at, is_any) = (Some(Timestamp::UNIX_EPOCH), true);
        }
        is_any
    }

    /// Updates credentials, skipping unchanged users. Returns whether anything changed.
    pub(super) fn reconcile(
        &mut self,
        request: &Request<'_>,
        users: &[Arc<MqttUser>],
        now: Timestamp,
    ) -> bool {
        let mut kept = HashMap::with_capacity(users.len());
        let mut is_changed = self.known.len() != users.len();
        let mark = request.authority.user_secret_marker();
        let is_same_authority = std::mem::replace(&mut self.ca_id, mark) == self.ca_id;
        for (done, user) in users.iter().enumerate() {
            request.progress.report(done, users.len(), "users have credentials");
            let name = user.key().into_owned();
            let given = provided_secret(request, user);
            let uri = match user.spec.authentication.x509 {
                Some(_) => request.uris.1,
                None => request.uris.0,
            };
            let known = self.known.remove(&name).filter(|known| {
                is_same_authority
                    && Arc::ptr_eq(&known.user, user)
                    && known.uri == uri
                    && known.given.as_ref().map(Arc::as_ptr) == given.as_ref().map(Arc::as_ptr)
                    && known.renew_at.is_none_or(|at| now < at)
            });
            let credentials = known.unwrap_or_else(|| {
                is_changed = true;
                issue_credentials(request, user, given, uri, self, now)
            });
            kept.insert(name, credentials);
        }
        self.known = kept;
        is_changed
    }
}

fn provided_secret(request: &Request<'_>, user: &MqttUser) -> Option<GivenSecret> {
    let name = &user.given_secret()?.name;
    request.secrets.get(&user.team().map_or(name.clone(), |team| format!("{team}/{name}"))).cloned()
}

fn issue_credentials(
    request: &Request<'_>,
    user: &Arc<MqttUser>,
    given: Option<GivenSecret>,
    uri: &str,
    all: &mut AllCredentials,
    now: Timestamp,
) -> Credentials {
    let (stored, handover) = (request.store.secret_of(user), all.identity_import.as_deref());
    let existing = existing_credentials(user, stored.clone(), handover, request.revoked);
    let wanted = IssueRequest {
        user,
        cluster_id: request.cluster_id,
        authority: request.authority,
        uri,
        existing: existing.as_ref(),
        revoked: request.revoked,
    };
    let entry = user.given_secret().map(|named| match &given {
        Some(given) => given_entry(user, &named.name, &given.1),
        None => Err(missing(format!("Secret {} not found: add it to the manifests", named.name))),
    });
    let earlier = request.orphans.earlier_hash(user);
    let with_hash = IssueRequest { existing: existing.as_ref().or(earlier.as_ref()), ..wanted };
    let made = match handover.is_some_and(|open| open.is_username_reserved(user)) {
        true => {
            Err(missing("the backup has a user of the cluster's owner with this username".into()))
        }
        false => entry.transpose().and_then(|entry| with_hash.issue(entry.as_deref(), now)),
    };
    let issued = wanted.finish_issuance(made, now).and_then(|issued| {
        if stored.as_ref() != Some(&issued.data) {
            let (namespace, name) = (user.namespace().unwrap_or_default(), user.secret_name());
            let written = request.store.write_secret(&namespace, &name, &issued.data);
            written.map_err(|error| missing(with_causes(&error)))?;
        }
        Ok(issued)
    });
    let (credential, problem, certificate, renew_at) = match issued {
        // No retry: only an edit can fix this, and edits trigger a reconcile.
        Ok(made) if made.problem.is_some() && user.spec.authentication.x509.is_some() => {
            (made.credential, made.problem, made.certificate, None)
        }
        Ok(made) => (made.credential, made.problem, made.certificate, made.renew_at),
        Err(problem) => {
            let mut credential = fallback_credential(user, None, existing.as_ref());
            let renew_at = expire_overlap(&mut credential, user, now);
            (credential, Some(problem), None, renew_at)
        }
    };
    if let Some(actor) = stored.as_ref().and_then(restored_by).filter(|_| problem.is_none()) {
        all.restored_by.insert(user.key().into_owned(), actor);
    } else if handover.is_none() {
        let (was_missing, before) =
            (stored.is_none(), fallback_credential(user, None, stored.as_ref()));
        (request.on_checked)(
            user,
            SecretChange { was_missing, before: Some(&before), after: &credential },
        );
    }
    let (user, uri) = (Arc::clone(user), uri.to_owned());
    Credentials { credential, problem, certificate, renew_at, user, given, uri }
}
