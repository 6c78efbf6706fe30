//! The CA and user credentials in a backup, which the brokers do not store. Pure.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use operator_api::{AccessObject as _, MqttUser};
use serde::{Deserialize, Serialize};

use crate::user::SecretData;
use crate::user::credentials::{
    CA, CERTIFICATE, EXTERNAL, URI, stored_certificates_since, to_api_entries, with_cut_off,
};

/// A private key in the CA Secret that survives renewals.
const AUTHORITY_KEY: &str = "client.key";

/// The archived entry with a team user's namespace. No Secret has a key with a slash.
const TEAM: &str = "/team";

/// The largest Secret of another namespace that is archived.
const TEAM_SECRET_BYTES_MAX: usize = 64 << 10;

/// The entries of a Secret, which JSON holds as base64.
type Entries = BTreeMap<String, ByteString>;

fn to_secret_data(entries: &Entries) -> SecretData {
    entries.iter().map(|(key, value)| (key.clone(), value.0.clone())).collect()
}

pub(super) fn team_of(entries: &Entries) -> Option<&str> {
    std::str::from_utf8(&entries.get(TEAM)?.0).ok()
}

/// The keys and passwords of a cluster. `Debug` shows none of them.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Identities {
    /// The cluster, as `namespace/name`.
    pub cluster: String,
    /// Its clusterID.
    pub cluster_id: String,
    pub(super) authority: Entries,
    /// The operator-managed enrolment CA.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) enrolment: Entries,
    /// By username: the MqttUsers of a second cluster in one namespace have other object names.
    pub(super) users: BTreeMap<String, Entries>,
}

impl std::fmt::Debug for Identities {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Identities of {}", self.cluster)
    }
}

impl Identities {
    /// Collects the identities from the CA Secret and the users' Secrets.
    pub fn collect<'a>(
        cluster: String,
        cluster_id: &str,
        authority: SecretData,
        users: impl Iterator<Item = (&'a MqttUser, SecretData)>,
    ) -> Self {
        let mut users: Vec<_> =
            users.filter(|(user, _)| user.metadata.deletion_timestamp.is_none()).collect();
        // Of two MqttUsers with one username the older is active, and a map keeps the last.
        users.sort_by_key(|&(user, _)| {
            (user.team().is_some(), &user.metadata.creation_timestamp, &user.metadata.name)
        });
        let users = users
            .into_iter()
            .rev()
            .map(|(user, data)| (user.username(), entries_to_archive(user, data)));
        let (cluster_id, authority) = (cluster_id.to_owned(), to_api_entries(authority));
        Self { cluster, cluster_id, authority, enrolment: Entries::new(), users: users.collect() }
    }

    /// Adds the Secret of the enrolment CA, if the cluster has one.
    #[must_use]
    pub fn with_enrolment_ca(self, secret: Option<SecretData>) -> Self {
        Self { enrolment: to_api_entries(secret.unwrap_or_default()), ..self }
    }

    /// The enrolment CA of a restored cluster. The archived one replaces an `existing` one, unless
    /// that is its renewal.
    #[must_use]
    pub fn enrolment_ca(&self, existing: Option<SecretData>) -> Option<SecretData> {
        let Some(key) = self.enrolment.get("tls.key") else { return existing };
        let is_same = |own: &SecretData| own.get("tls.key") == Some(&key.0);
        existing.filter(is_same).or_else(|| Some(to_secret_data(&self.enrolment)))
    }

    /// The content of the CA Secret.
    #[must_use]
    pub fn authority(&self) -> SecretData {
        to_secret_data(&self.authority)
    }

    /// Whether `authority` has the same keys. Its certificates may have been renewed, and a
    /// rotation may have retired the key since.
    #[must_use]
    pub fn has_authority(&self, authority: &SecretData) -> bool {
        let key = self.authority.get(AUTHORITY_KEY);
        key.is_some_and(|key| authority.values().any(|entry| *entry == key.0))
    }

    /// The Secret that a user's credentials are issued from. The archived one replaces an
    /// `existing` one, unless that holds a renewal of the archived certificate.
    #[must_use]
    pub fn secret_of(&self, user: &MqttUser, existing: Option<SecretData>) -> Option<SecretData> {
        let Some(mut archived) = self.entries_of(user).map(to_secret_data) else { return existing };
        archived.remove(TEAM);
        let wants_certificate = user.spec.authentication.x509.is_some();
        if wants_certificate != archived.contains_key(CERTIFICATE) {
            return existing;
        }
        let is_renewal = |existing: &SecretData| {
            let since = stored_certificates_since(existing);
            wants_certificate && since.is_some() && since <= stored_certificates_since(&archived)
        };
        existing.filter(is_renewal).or(Some(archived))
    }

    /// The archived Secret with the user's name, unless it belonged to another namespace.
    pub(super) fn entries_of(&self, user: &MqttUser) -> Option<&Entries> {
        self.users.get(&user.username()).filter(|it| team_of(it) == user.team())
    }
}

/// A user's Secret without the entries that the new cluster derives.
fn entries_to_archive(user: &MqttUser, mut data: SecretData) -> Entries {
    data.retain(|key, _| key != URI && !EXTERNAL.contains(&key.as_str()));
    // A team can add to its Secrets, which must not make the cluster's backup too large.
    let bytes: usize = data.iter().map(|(key, value)| key.len() + value.len()).sum();
    if user.team().is_some() && bytes > TEAM_SECRET_BYTES_MAX {
        data.clear();
    }
    data.extend(user.team().map(|namespace| (TEAM.to_owned(), namespace.into())));
    if !data.contains_key(CERTIFICATE) {
        data.remove(CA);
    }
    to_api_entries(with_cut_off(user, data))
}
