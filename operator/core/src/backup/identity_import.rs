//! Imports an archive's CA and user credentials into a new cluster. Pure.
//!
//! Removing a user from the policy deletes its sessions, and an MqttUser may be created late. Until
//! then an archived user has a placeholder record that keeps its sessions and allows no login.

use std::collections::BTreeSet;

use broker_policy::team::prefix_of;
use jiff::{SignedDuration, Timestamp};
use operator_api::cluster::BackupSource;
use operator_api::{AccessObject as _, ClusterRef, MqttUser, MqttUserSpec};
use serde::{Deserialize, Serialize};

use super::Identities;
use super::ca_and_credentials::team_of;
use crate::cluster::ValidatedCluster;

/// The maximum number of missing users listed in a message.
const NAMED_MAX: usize = 5;
/// The time in which an MqttUser can still claim its archived credentials and sessions.
pub(crate) const CLAIM_WITHIN: SignedDuration = SignedDuration::from_hours(24);

/// A restored user whose MqttUser may not exist yet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ExpectedUser {
    /// Its namespace, unless that is the cluster's.
    pub team: Option<String>,
    /// Its username, with a team's prefix.
    pub username: String,
}

/// Placeholders for the `expected` users that are not `present`. Compile them without credentials.
/// Each stays in its namespace, because a delayed will is published with its permissions.
pub fn placeholder_users<'a>(
    cluster: &ValidatedCluster,
    expected: impl Iterator<Item = ExpectedUser>,
    present: impl Iterator<Item = &'a MqttUser>,
) -> Vec<MqttUser> {
    let mut missing: BTreeSet<ExpectedUser> = expected.collect();
    if !missing.is_empty() {
        for user in present {
            let team = user.team().map(str::to_owned);
            missing.remove(&ExpectedUser { team, username: user.username() });
        }
    }
    let stand_in = |ExpectedUser { team, username }| {
        let mut spec = MqttUserSpec::new(ClusterRef::new(&cluster.name));
        let prefix = team.as_deref().map(prefix_of).unwrap_or_default();
        spec.username = Some(username.strip_prefix(&prefix)?.to_owned());
        spec.cluster_ref.namespace = Some(cluster.namespace.clone());
        // No object has a colon in its name.
        let mut user = MqttUser::new(&format!("archived:{username}"), spec);
        user.metadata.namespace = team;
        Some(user)
    };
    missing.into_iter().filter_map(stand_in).collect()
}

/// The identities of a verified archive. A user is removed once its MqttUser claims it. In the end
/// only the archive's origin remains, without secrets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IdentityImport {
    /// The `foundedFrom.backup` that chose the archive; `None` for a file.
    pub source: Option<BackupSource>,
    /// The archive's name.
    pub archive: String,
    /// Its identities.
    pub identities: Identities,
    /// The time when the restored cluster first enforced its manifests.
    pub restored_at: Option<Timestamp>,
}

/// The progress of a restore, without secrets. It is small enough for a single write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claims {
    restored_at: Option<Timestamp>,
    /// Whether each user of the initial import, in order, has been claimed.
    claimed: Vec<bool>,
}

impl IdentityImport {
    /// The changes from the `first` state of the import to the current one.
    #[must_use]
    pub fn claims_since(&self, first: &Self) -> Claims {
        let has_left = |name| !self.identities.users.contains_key(name);
        let claimed = first.identities.users.keys().map(has_left).collect();
        Claims { restored_at: self.restored_at, claimed }
    }

    /// The reverse of [`claims_since`](Self::claims_since).
    #[must_use]
    pub fn with_claims(mut self, claims: Claims) -> Self {
        let mut claimed = claims.claimed.into_iter();
        self.identities.users.retain(|_, _| claimed.next() != Some(true));
        Self { restored_at: claims.restored_at, ..self }
    }

    /// Whether the import is unfinished and still contains secrets.
    #[must_use]
    pub fn is_unfinished(&self) -> bool {
        !self.identities.authority.is_empty()
    }

    /// The archived users that no MqttUser has claimed yet.
    pub fn unclaimed_users(&self) -> impl Iterator<Item = ExpectedUser> {
        self.identities.users.iter().map(|(username, entries)| ExpectedUser {
            team: team_of(entries).map(str::to_owned),
            username: username.clone(),
        })
    }

    /// Whether a team's user has the username of an unclaimed user of the owner.
    #[must_use]
    pub fn is_username_reserved(&self, user: &MqttUser) -> bool {
        let archived = user.team().and_then(|_| self.identities.users.get(&user.username()));
        archived.is_some_and(|entries| team_of(entries).is_none())
    }

    /// The import after the manifests were enforced; `None` if unchanged. The `claimed` users are
    /// removed, so a recreated MqttUser gets new credentials.
    pub fn after_enforcement<'a>(
        &self,
        cluster: &ValidatedCluster,
        claimed: impl Iterator<Item = &'a MqttUser>,
        now: Timestamp,
    ) -> Option<Self> {
        let mut next = self.clone();
        let since = *next.restored_at.get_or_insert(now);
        let Identities { users, authority, enrolment, .. } = &mut next.identities;
        for user in claimed.filter(|user| self.identities.entries_of(user).is_some()) {
            users.remove(&user.username());
        }
        if users.is_empty() || !cluster.awaits_backup || now.duration_since(since) >= CLAIM_WITHIN {
            users.clear();
            authority.clear();
            enrolment.clear();
        }
        (next != *self).then_some(next)
    }

    /// A human-readable summary of a finished restore.
    #[must_use]
    pub fn summary(&self) -> String {
        let (archive, users) = (&self.archive, &self.identities.users);
        if users.is_empty() {
            return format!("restored from {archive}");
        }
        let named: Vec<&str> = users.keys().take(NAMED_MAX).map(String::as_str).collect();
        format!(
            "restored from {archive}, but an MqttUser with credentials is missing for {} of its \
             users ({}{}): apply them within {} hours of the restore to keep their credentials \
             and sessions, or set spec.foundedFrom to New to drop them now",
            users.len(),
            named.join(", "),
            if users.len() > NAMED_MAX { ", …" } else { "" },
            CLAIM_WITHIN.as_hours()
        )
    }
}
