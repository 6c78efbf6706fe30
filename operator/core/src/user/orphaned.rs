//! The credentials of deleted users, which are kept in case the deletion was a mistake. Pure.
//!
//! Each deletion leaves one Secret in the cluster's namespace, which outlives a team's namespace.
//! No broker reads it. `orphans restore` copies it into the recreated user's Secret with the
//! caller's own permissions, so the operator never sets a password on another object's word.
//!
//! A revocation is final, so an orphan's certificates are only on hold until it is purged. Brokers
//! reject them meanwhile, because they have no user or predate its `certificatesSince`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use broker_config::Limits;
use broker_revocation::{IssuerId, KeyId, List, Reason, Revocation};
use data_encoding::HEXLOWER;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::ByteString;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry;
use operator_api::{AccessObject as _, MqttUser};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};

use super::SecretData;
use super::credentials::{
    CA, CERTIFICATE, CERTIFICATES_SINCE, EXTERNAL, PASSWORD, PASSWORD_HASH, URI, USERNAME,
    stored_certificates_since,
};
use super::rotation::ROTATION;
use super::stale_credentials::summarize_users;
use crate::cluster::ValidatedCluster;
use crate::policy::age_sort_key;

/// The value of the name label on an orphan's Secret.
pub const APP: &str = "mqtt-orphaned-credentials";
/// The entry that names who restored a user's Secret, until the operator has reported that.
pub const RESTORED: &str = "restored";
/// The only entry of an orphan's Secret.
const ENTRY: &str = "orphan.json";
/// The most orphans of one team. Its further deleted users leave none.
const TEAM_ORPHANS_MAX: usize = 50_000;
/// The largest credentials of a team's user that are kept. A team can add to its Secrets.
const TEAM_BYTES_MAX: usize = 16 << 10;
/// The tolerated clock skew. A certificate becomes valid this long before its issue.
const SKEW: SignedDuration = SignedDuration::from_mins(5);

/// How long a cluster keeps orphans, given its `spec.brokerConfig`.
#[must_use]
pub fn retention(broker_config: &Map<String, Value>) -> SignedDuration {
    let set = broker_config.get("limits").and_then(|it| it["orphan_retention_seconds"].as_i64());
    SignedDuration::from_secs(set.unwrap_or(Limits::ORPHAN_RETENTION_SECONDS.into()))
}

/// The start of the names of a cluster's orphan Secrets. No cluster has a dot in its name.
#[must_use]
pub fn name_prefix(cluster: &str) -> String {
    format!("{cluster}.orphan-")
}

fn digest(text: &str) -> String {
    HEXLOWER.encode(&Sha256::digest(text)[..8])
}

fn user_prefix(cluster: &str, user: &MqttUser) -> String {
    format!("{}{}-", name_prefix(cluster), digest(&user.username()))
}

/// A revocation list entry that makes the operator purge a username's present orphans. It matches no
/// certificate. Its serial number is a hash of the username, and its issuer keeps repeats apart.
#[must_use]
pub fn tombstone(username: &str, retention: SignedDuration, now: Timestamp) -> Revocation {
    Revocation {
        issuer: Some(IssuerId::of_name(&now.as_second().to_be_bytes())),
        expires_at: Some(now.as_second().saturating_add(retention.as_secs())),
        ..KeyId::of(username.as_bytes()).entry(Reason::CessationOfOperation)
    }
}

/// The credentials of one deleted user. `Debug` shows no secret.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Orphan {
    /// The username, with a team's prefix; empty once purged.
    pub username: String,
    /// The user's namespace. Only a user in the same one gets the credentials.
    pub namespace: String,
    /// When the user was deleted.
    pub deleted_at: Timestamp,
    /// The certificates that a purge revokes. A team's user has none.
    pub certificates: Vec<Revocation>,
    /// Whether a cert-manager issuer signed them.
    #[serde(default)]
    has_issuer: bool,
    /// From the user's Secret. After the retention only `certificatesSince` remains.
    entries: BTreeMap<String, ByteString>,
}

impl std::fmt::Debug for Orphan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Orphan of {}", self.username)
    }
}

/// What the operator does with an orphan.
#[derive(Debug, PartialEq)]
pub enum Step {
    /// Store this instead, which has no secrets. Its certificates stay on hold, so that a backup
    /// can still restore them.
    Expire(Orphan),
    /// Revoke these certificates, then delete the orphan.
    Delete(Vec<Revocation>),
}

impl Orphan {
    /// The orphan of a deleted user whose Secret has this `data`, with the name of its own Secret.
    /// `None` if nothing is kept: the `certificates` must then be revoked.
    #[must_use]
    pub fn of(
        cluster: &ValidatedCluster,
        user: &MqttUser,
        mut data: SecretData,
        certificates: Vec<Revocation>,
        deleted_at: Timestamp,
    ) -> Option<(String, Self)> {
        data.retain(|key, _| key != URI && key != CA && !EXTERNAL.contains(&key.as_str()));
        if user.given_secret().is_some() {
            data.remove(PASSWORD);
        }
        let bytes: usize = data.iter().map(|(key, value)| key.len() + value.len()).sum();
        let orphan = Self {
            username: user.username(),
            namespace: user.metadata.namespace.clone().unwrap_or_default(),
            deleted_at,
            certificates,
            has_issuer: user.spec.authentication.x509.iter().any(|it| it.issuer_ref.is_some()),
            entries: data.into_iter().map(|(key, value)| (key, ByteString(value))).collect(),
        };
        let is_kept = orphan.has_secrets()
            && retention(&cluster.broker_config).is_positive()
            && (orphan.can_skip_revocation(cluster) || orphan.certificates.is_empty())
            && (user.team().is_none() || bytes <= TEAM_BYTES_MAX);
        let deletion = digest(&format!("{:?} {deleted_at}", user.metadata.uid));
        is_kept.then(|| (user_prefix(&cluster.name, user) + &deletion, orphan))
    }

    /// Reads an orphan's Secret; `None` if it is damaged.
    #[must_use]
    pub fn read(secret: &SecretData) -> Option<Self> {
        serde_json::from_slice(secret.get(ENTRY)?).ok()
    }

    /// The content of its Secret.
    #[must_use]
    pub fn secret_data(&self) -> SecretData {
        [(ENTRY.to_owned(), serde_json::to_vec(self).unwrap_or_default())].into()
    }

    /// What it has of the user's Secret.
    #[must_use]
    pub fn credentials(&self) -> SecretData {
        self.entries.iter().map(|(key, value)| (key.clone(), value.0.clone())).collect()
    }

    fn has_secrets(&self) -> bool {
        [PASSWORD_HASH, CERTIFICATE].iter().any(|key| self.entries.contains_key(*key))
    }

    /// When its secrets are deleted.
    #[must_use]
    pub fn expires_at(&self, retention: SignedDuration) -> Timestamp {
        self.deleted_at.checked_add(retention).unwrap_or(Timestamp::MAX)
    }

    /// Whether it has a generated password or a certificate, and has not expired.
    #[must_use]
    pub fn is_restorable(&self, retention: SignedDuration, now: Timestamp) -> bool {
        [PASSWORD, CERTIFICATE].iter().any(|key| self.entries.contains_key(*key))
            && now < self.expires_at(retention)
    }

    /// What remains after a purge, until the operator has revoked the certificates.
    #[must_use]
    pub fn purged(&self) -> Self {
        Self { username: String::new(), entries: BTreeMap::new(), ..self.clone() }
    }

    /// Whether brokers reject its certificates without a revocation. With a provided CA they do not
    /// check dates, and an identity provider may admit an issuer's certificate as an external user.
    fn can_skip_revocation(&self, cluster: &ValidatedCluster) -> bool {
        let mut providers = cluster.authentication.iter().flat_map(|it| &it.certificates);
        cluster.authority_secret.is_none()
            && (!self.has_issuer || providers.all(|it| it.issuer_ref.is_some()))
    }

    fn has_tombstone(&self, list: &List) -> bool {
        let Revocation { serial, .. } = tombstone(&self.username, SKEW, self.deleted_at);
        let since = self.deleted_at.as_second() - SKEW.as_secs();
        list.with_serial(&serial).any(|it| it.revoked_at >= Some(since))
    }

    /// The step that is due, if any, given the brokers' revocation `list`.
    #[must_use]
    pub fn due_step(
        &self,
        cluster: &ValidatedCluster,
        list: &List,
        now: Timestamp,
    ) -> Option<Step> {
        let valid = || self.certificates.iter().filter(|it| !it.has_expired(now.as_second()));
        let is_expired = now >= self.expires_at(retention(&cluster.broker_config));
        let must_go =
            if valid().next().is_some() { !self.can_skip_revocation(cluster) } else { is_expired };
        if must_go || self.username.is_empty() || !list.is_empty() && self.has_tombstone(list) {
            return Some(Step::Delete(valid().cloned().collect()));
        }
        (is_expired && self.has_secrets()).then(|| {
            let mut expired = self.clone();
            expired.entries.retain(|key, _| key == CERTIFICATES_SINCE);
            Step::Expire(expired)
        })
    }
}

/// A cluster's orphans, by the names of their Secrets.
#[derive(Debug, Default)]
pub struct Orphans(pub BTreeMap<String, Orphan>);

impl Orphans {
    /// The orphans of earlier users with this username and namespace, oldest first.
    #[must_use]
    pub fn of_user(&self, user: &MqttUser) -> Vec<(&String, &Orphan)> {
        let prefix = user_prefix(&user.spec.cluster_ref.name, user);
        let named = self.0.range(prefix.clone()..).take_while(|(at, _)| at.starts_with(&prefix));
        let is_own = |it: &Orphan| {
            it.username == user.username()
                && Some(&it.namespace) == user.metadata.namespace.as_ref()
        };
        let mut own = Vec::from_iter(named.filter(|(_, orphan)| is_own(orphan)));
        own.sort_by_key(|(_, orphan)| orphan.deleted_at);
        own
    }

    /// The last hash of a recreated user with `secretRef`. Brokers return sessions only to the same
    /// hash. Use it only if it verifies the provided password.
    #[must_use]
    pub fn earlier_hash(&self, user: &MqttUser) -> Option<SecretData> {
        user.spec.authentication.password.as_ref()?.secret_ref.as_ref()?;
        let mut data = self.of_user(user).pop()?.1.credentials();
        data.retain(|key, _| ![PASSWORD, USERNAME, ROTATION].contains(&key.as_str()));
        Some(data)
    }

    /// The orphans' certificates, as entries for the CRL.
    #[must_use]
    pub fn crl_holds(&self) -> Vec<Revocation> {
        let all = self.0.values().flat_map(|orphan| orphan.certificates.clone());
        all.map(|entry| Revocation { reason: Reason::CertificateHold, ..entry }).collect()
    }

    /// Whether each of the `deleted` users may leave an orphan. It may not if one of `all` users
    /// has its username, and is so old that the brokers would accept its certificate.
    pub fn can_leave_orphans<'a>(
        &self,
        deleted: &[&MqttUser],
        all: impl Iterator<Item = &'a MqttUser>,
    ) -> Vec<bool> {
        let mut namesakes: HashMap<String, Vec<&MqttUser>> =
            deleted.iter().map(|user| (user.username(), Vec::new())).collect();
        for user in all {
            namesakes.entry(user.username()).and_modify(|known| known.push(user));
        }
        let mut counts = HashMap::<&str, usize>::new();
        self.0.values().for_each(|orphan| *counts.entry(&orphan.namespace).or_default() += 1);
        let has_room = |user: &&MqttUser| {
            !namesakes[&user.username()]
                .iter()
                .any(|it| it.key() != user.key() && predates(it, user))
                && user.team().and_then(|it| counts.get(it)).is_none_or(|it| *it < TEAM_ORPHANS_MAX)
        };
        deleted.iter().map(has_room).collect()
    }
}

/// Whether `other` was created before `user`, or before the user's current certificate.
fn predates(other: &MqttUser, user: &MqttUser) -> bool {
    let report = user.status.as_ref().and_then(|status| status.certificate.as_ref());
    let dates = report
        .and_then(|it| it.not_before.as_ref().zip(other.metadata.creation_timestamp.as_ref()));
    age_sort_key(other) < age_sort_key(user)
        || dates.is_some_and(|(begins, created)| created.0.duration_since(begins.0) <= SKEW)
}

/// Selects among a user's restorable orphans, oldest first: the one that was in use at `as_of`.
///
/// # Errors
/// There are several, and no time. The newest may be unused, and the oldest stolen.
pub fn select_orphan<'a>(
    orphans: &[&'a Orphan],
    as_of: Option<Timestamp>,
) -> Result<Option<&'a Orphan>, String> {
    if as_of.is_none() && orphans.len() > 1 {
        let times = Vec::from_iter(orphans.iter().map(|it| it.deleted_at.to_string())).join(", ");
        return Err(format!("it was deleted more than once ({times}): choose with --as-of"));
    }
    Ok(orphans.iter().copied().find(|it| as_of.is_none_or(|time| time <= it.deleted_at)))
}

/// Whether two Secrets have the same password, or certificates of the same MqttUser.
#[must_use]
pub fn is_same_identity(one: &SecretData, other: &SecretData) -> bool {
    let is_same = |key| one.get(key).is_some_and(|value| other.get(key) == Some(value));
    let since = stored_certificates_since(one);
    is_same(PASSWORD_HASH)
        || is_same(CERTIFICATE)
        || since.is_some() && since == stored_certificates_since(other)
}

/// The user's Secret with its `earlier` credentials in place of the `current` ones.
///
/// # Errors
/// The user now authenticates in another way.
pub fn restored_secret(
    user: &MqttUser,
    mut earlier: SecretData,
    current: &SecretData,
    caller: &str,
) -> Result<SecretData, String> {
    let fits = match user.spec.authentication.x509 {
        Some(_) => earlier.contains_key(CERTIFICATE),
        None => earlier.contains_key(PASSWORD) && user.given_secret().is_none(),
    };
    if !fits {
        return Err("its spec.authentication has changed: restore that first".to_owned());
    }
    earlier
        .extend([URI, CA].into_iter().filter_map(|it| Some((it.into(), current.get(it)?.clone()))));
    earlier.insert(RESTORED.to_owned(), caller.into());
    Ok(earlier)
}

/// The audit trail's actor for a Secret that was just restored.
#[must_use]
pub fn restored_by(data: &SecretData) -> Option<String> {
    Some(format!("orphans restore ({:.256})", String::from_utf8_lossy(data.get(RESTORED)?)))
}

/// The user with any `actor` as its field manager, whom the audit trail names for its next change.
#[must_use]
pub fn with_editor(user: &Arc<MqttUser>, actor: Option<&String>) -> Arc<MqttUser> {
    let mut user = Arc::clone(user);
    if actor.is_some() {
        let entry = ManagedFieldsEntry { manager: actor.cloned(), ..Default::default() };
        Arc::make_mut(&mut user).metadata.managed_fields = Some(vec![entry]);
    }
    user
}

/// The warning about new orphans.
#[must_use]
pub fn orphaned_note(usernames: &[String]) -> String {
    format!(
        "the credentials of {} are orphaned: to keep them, recreate the users and run `orphans \
         restore` before the deadline in `orphans list`",
        summarize_users(usernames)
    )
}

/// The record of a restore.
#[must_use]
pub fn restored_note(users: &[String]) -> String {
    format!("`orphans restore` has restored the earlier credentials of {}", summarize_users(users))
}
