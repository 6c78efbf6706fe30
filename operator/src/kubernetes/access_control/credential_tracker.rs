//! Tracks the credentials of a cluster's users, and selects those to reconcile next.

use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use broker_revocation::List;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::runtime::reflector::ObjectRef;
use operator_api::cluster::AuthenticationMethod;
use operator_api::user::CertificateReport;
use operator_api::{AccessObject as _, MqttUser};
use operator_core::backup::IdentityImport;
use operator_core::cert_manager::user::provider_for_issuer;
use operator_core::cluster::ValidatedCluster;
use operator_core::lenient_decode::unreadable;
use operator_core::policy::{Problem, UserCredential};
use operator_core::user::SecretData;
use operator_core::user::batch::next_batch;
use operator_core::user::credentials::{external_address, uri};

use super::super::apply::ensure_controlled_by;
use super::super::cluster::admin_client_registry::PreparedCluster;
use super::super::cluster::data_of;
use super::super::scope::Scope;
use super::cert_manager::issuer_of;
use super::finalizer::has_finalizer;
use crate::reconcile::credentials::fallback_credential;
use crate::reconcile::revocation::is_serial_revoked;

/// How long the cache may lag behind a write.
const CACHE_LAG: Duration = Duration::from_secs(10);

/// The state of one user's credentials.
#[derive(Clone, Debug)]
pub(super) struct Credentials {
    /// The credential that is sent to the brokers.
    pub(super) credential: UserCredential,
    /// `None` if the user's Secret is complete.
    pub(super) problem: Option<Problem>,
    /// Its certificate, where it has one.
    pub(super) certificate: Option<CertificateReport>,
    /// When to reconcile them again; `None` to wait for a change.
    pub(super) renew_at: Option<Timestamp>,
    /// The inputs that they were issued from.
    pub(super) inputs: Inputs,
    /// The generation of the user that they were last compared with.
    pub(super) generation: Option<i64>,
    /// When the Secret and the finalizer were written.
    pub(super) written_at: Timestamp,
    /// Who restored them, until the brokers enforce that.
    pub(super) restored_by: Option<String>,
}

/// The inputs of a user's credentials. Unchanged inputs mean unchanged credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Inputs {
    uid: Option<String>,
    /// A hash of the relevant spec fields.
    spec_hash: u64,
    /// The version of the user's own Secret.
    pub(super) own_version: Option<String>,
    given_secret_version: Option<String>,
    /// Whether the cluster offers the issuer that the user references.
    is_issuer_offered: bool,
    pub(super) address: Arc<Address>,
    root: Arc<str>,
    /// The archive that they are restored from.
    archive: Option<Arc<str>>,
}

impl Inputs {
    /// Whether the credentials were made with this handover, if there is one.
    pub(super) fn matches_import(&self, handover: Option<&IdentityImport>) -> bool {
        handover.is_none_or(|handover| self.archive.as_deref() == Some(&handover.archive))
    }
}

/// A user whose credentials need reconciling.
#[derive(Debug)]
pub(super) struct DueUser {
    pub(super) user: Arc<MqttUser>,
    pub(super) inputs: Inputs,
    /// The user's current credential.
    pub(super) before: Option<UserCredential>,
    /// The password hash of a deleted user with its username.
    pub(super) earlier_hash: Option<SecretData>,
    /// The restore that is under way.
    pub(super) identity_import: Option<Arc<IdentityImport>>,
    /// The brokers' list of revoked certificates.
    pub(super) revoked: Arc<List>,
}

impl DueUser {
    /// Whether the user references a Secret that is not in the cache.
    pub(super) fn lacks_given_secret(&self) -> bool {
        self.user.given_secret().is_some() && self.inputs.given_secret_version.is_none()
    }
}

/// The credential inputs shared by all users of a cluster.
struct Common {
    cluster: Arc<ValidatedCluster>,
    archive: Option<Arc<str>>,
    root: Arc<str>,
    password_address: Arc<Address>,
    x509_address: Arc<Address>,
}

/// Where a user's clients connect.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Address {
    pub(super) uri: String,
    pub(super) external: Option<[String; 3]>,
}

impl Address {
    fn of(cluster: &ValidatedCluster, method: AuthenticationMethod) -> Arc<Self> {
        Arc::new(Self { uri: uri(cluster, method), external: external_address(cluster, method) })
    }
}

/// The credentials of a cluster's users, by key.
#[derive(Debug, Default)]
pub(super) struct AllCredentials(HashMap<String, Credentials>);

impl AllCredentials {
    /// The user's up-to-date credentials; `None` if they must be reconciled first.
    pub(super) fn up_to_date(&self, user: &MqttUser) -> Option<&Credentials> {
        let known =
            self.0.get(&*user.key()).filter(|known| known.inputs.uid == user.metadata.uid)?;
        let is_same = known.generation == user.metadata.generation;
        (is_same || known.inputs.spec_hash == spec_hash(user)).then_some(known)
    }

    /// Seeds credentials from the Secrets of users that the brokers may have had before the
    /// operator started. These apply until the users are reconciled.
    pub(super) fn seed_from_secrets(&mut self, scope: &Scope, users: &[Arc<MqttUser>]) {
        for user in users {
            let own = scope.caches.own_secrets.get(&own_secret(user));
            let uid = user.metadata.uid.as_deref().unwrap_or_default();
            let own = own.filter(|own| ensure_controlled_by(&**own, uid).is_ok());
            if own.is_none() && !has_finalizer(user) {
                continue;
            }
            let credential = fallback_credential(user, None, own.map(|own| data_of(&own)).as_ref());
            let credentials = Credentials::unchecked(user.uid(), credential);
            self.0.entry(user.key().into_owned()).or_insert(credentials);
        }
    }

    /// The user's credential for the policy. `None` for a new user that awaits its credentials. An
    /// existing user keeps its credential until it is reconciled.
    pub(super) fn policy_credential(&self, user: &MqttUser) -> Option<UserCredential> {
        if let Some(known) = self.up_to_date(user) {
            return Some(known.credential.clone());
        }
        let known =
            self.0.get(&*user.key()).filter(|known| known.inputs.uid == user.metadata.uid)?;
        Some(fallback_credential(user, Some(known.credential.clone()), None))
    }

    /// Selects the next users to reconcile, skipping those whose inputs are unchanged.
    pub(super) fn next_batch(
        &mut self,
        scope: &Scope,
        prepared: &PreparedCluster,
        users: &[Arc<MqttUser>],
        (identity_import, revoked): (Option<&Arc<IdentityImport>>, &Arc<List>),
    ) -> Vec<DueUser> {
        let keys: HashSet<_> = users.iter().map(|user| user.key()).collect();
        self.0.retain(|key, _| keys.contains(key.as_str()));
        let common = Common {
            cluster: Arc::clone(&prepared.cluster),
            archive: identity_import.map(|identity_import| identity_import.archive.as_str().into()),
            root: prepared.authority.user_secret_marker().into(),
            password_address: Address::of(&prepared.cluster, AuthenticationMethod::Password),
            x509_address: Address::of(&prepared.cluster, AuthenticationMethod::X509),
        };
        let now = scope.now();
        let staying = users.iter().filter(|user| user.metadata.deletion_timestamp.is_none());
        let due = staying.filter_map(|user| {
            let inputs = inputs(scope, &common, user);
            let mut known = self.0.get_mut(&*user.key());
            if let Some(known) = &mut known
                && known.is_current(user, &inputs, now)
            {
                known.generation = user.metadata.generation;
                return None;
            }
            let before = known.filter(|known| known.inputs.uid == inputs.uid);
            let before = before.map(|known| known.credential.clone());
            let (identity_import, revoked) = (identity_import.cloned(), Arc::clone(revoked));
            let (user, earlier_hash) = (Arc::clone(user), None);
            Some(DueUser { user, inputs, before, earlier_hash, identity_import, revoked })
        });
        let is_new = |due: &DueUser| due.inputs.own_version.is_none();
        next_batch(due.collect(), |due| &due.user, is_new)
    }

    /// Marks users with a revoked certificate for reconciliation.
    pub(super) fn expire_revoked(&mut self, list: &List) {
        for known in
            self.0.values_mut().filter(|known| is_serial_revoked(known.certificate.as_ref(), list))
        {
            known.renew_at = Some(Timestamp::UNIX_EPOCH);
        }
    }

    /// Records the results of a batch. Returns whether they affect the policy.
    pub(super) fn record_batch(&mut self, made: Vec<(String, Credentials)>) -> bool {
        let mut is_news = false;
        for (name, mut made) in made {
            // A recreated user can have its predecessor's credential, but has no record yet.
            let same = self.0.remove(&name).filter(|before| {
                before.inputs.uid == made.inputs.uid && before.credential == made.credential
            });
            is_news |= same.is_none();
            made.restored_by = made.restored_by.or(same.and_then(|it| it.restored_by));
            self.0.insert(name, made);
        }
        is_news
    }

    /// Notes that the brokers enforce all credentials, so that later changes have their own actor.
    pub(super) fn on_enforced(&mut self) {
        self.0.values_mut().for_each(|known| known.restored_by = None);
    }
}

impl Credentials {
    /// Credentials that are due for reconciliation.
    fn unchecked(uid: Option<String>, credential: UserCredential) -> Self {
        let inputs = Inputs {
            uid,
            spec_hash: 0,
            own_version: None,
            given_secret_version: None,
            is_issuer_offered: false,
            address: Arc::default(),
            root: Arc::default(),
            archive: None,
        };
        Self {
            credential,
            problem: None,
            certificate: None,
            renew_at: Some(Timestamp::UNIX_EPOCH),
            inputs,
            generation: None,
            written_at: Timestamp::UNIX_EPOCH,
            restored_by: None,
        }
    }

    fn is_current(&self, user: &MqttUser, inputs: &Inputs, now: Timestamp) -> bool {
        if self.renew_at.is_some_and(|renew_at| now >= renew_at) {
            return false;
        }
        // A recent write may not be in the cache yet.
        let may_lag = now.duration_since(self.written_at).unsigned_abs() < CACHE_LAG;
        let is_held = has_finalizer(user) || may_lag;
        let is_same = self.inputs == *inputs
            || may_lag
                && inputs.own_version.is_none()
                && self.inputs
                    == Inputs { own_version: self.inputs.own_version.clone(), ..inputs.clone() };
        is_held && is_same
    }
}

/// Hashes the spec fields that credentials depend on. Suspension is not one of them.
fn spec_hash(user: &MqttUser) -> u64 {
    let mut hasher = DefaultHasher::new();
    format!("{:?}", (&user.spec.authentication, &user.spec.password_rotation)).hash(&mut hasher);
    (user.username(), user.secret_name(), &user.spec.cluster_ref.name).hash(&mut hasher);
    unreadable(&user.metadata).hash(&mut hasher);
    hasher.finish()
}

/// A reference to the user's Secret.
pub(crate) fn own_secret(user: &MqttUser) -> ObjectRef<Secret> {
    ObjectRef::new(&user.secret_name()).within(&user.namespace().unwrap_or_default())
}

fn inputs(scope: &Scope, common: &Common, user: &MqttUser) -> Inputs {
    let version = |secret: Arc<Secret>| secret.resource_version();
    let given = user.given_secret().and_then(|given| {
        let namespace = user.namespace().unwrap_or_default();
        scope.caches.given_secrets.get(&ObjectRef::new(&given.name).within(&namespace))
    });
    Inputs {
        uid: user.uid(),
        spec_hash: spec_hash(user),
        own_version: scope.caches.own_secrets.version(&own_secret(user)),
        given_secret_version: given.and_then(version),
        is_issuer_offered: issuer_of(user)
            .is_some_and(|issuer| provider_for_issuer(&common.cluster, issuer).is_ok()),
        address: match user.spec.authentication.x509 {
            Some(_) => Arc::clone(&common.x509_address),
            None => Arc::clone(&common.password_address),
        },
        root: Arc::clone(&common.root),
        archive: common.archive.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recreated_user_changes_the_policy_even_if_its_credential_is_the_same() {
        let mut all = AllCredentials::default();
        let changes = ["first", "first", "second"].map(|uid| {
            let same = Credentials::unchecked(Some(uid.to_owned()), UserCredential::Missing);
            all.record_batch(vec![("pump".to_owned(), same)])
        });
        assert_eq!(changes, [true, false, true]);
    }
}
