//! The identities of an archive on their way into a new cluster. Pure.
//!
//! A policy without a user ends that user's sessions, and an MqttUser may arrive late. So an
//! archived user without one has a stand-in: a record that keeps the sessions and admits nobody.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};
use operator_api::MqttUser;
use operator_api::cluster::BackupSource;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Identities;
use crate::cluster::ValidatedCluster;

/// The number of missing users that a message names.
const NAMED_MAX: usize = 5;
/// The time in which an MqttUser can still claim its archived credentials and sessions.
pub(crate) const CLAIM_WITHIN: SignedDuration = SignedDuration::from_hours(24);

/// The identities of a checked archive. Users leave it as their MqttUsers claim them. A receipt
/// remains: the origin, without secrets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Handover {
    /// The `foundedFrom.backup` that chose the archive; `None` for a file.
    pub source: Option<BackupSource>,
    /// The archive's name.
    pub archive: String,
    /// Its identities.
    pub identities: Identities,
    /// The time when the restored cluster first enforced its manifests.
    pub restored_at: Option<Timestamp>,
}

/// How far a restore has come, without secrets. It is small, so one write records it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claims {
    restored_at: Option<Timestamp>,
    /// For each user of the first handover, in order, whether it has left.
    claimed: Vec<bool>,
}

impl Handover {
    /// What has happened to the `first` handover, to become this open one.
    #[must_use]
    pub fn claims_since(&self, first: &Self) -> Claims {
        let has_left = |name| !self.identities.users.contains_key(name);
        let claimed = first.identities.users.keys().map(has_left).collect();
        Claims { restored_at: self.restored_at, claimed }
    }

    /// The reverse of [`claims_since`](Self::claims_since).
    #[must_use]
    pub fn after(mut self, claims: Claims) -> Self {
        let mut claimed = claims.claimed.into_iter();
        self.identities.users.retain(|_, _| claimed.next() != Some(true));
        Self { restored_at: claims.restored_at, ..self }
    }

    /// Whether it still holds secrets: it is no receipt.
    #[must_use]
    pub fn is_open(&self) -> bool {
        !self.identities.authority.is_empty()
    }

    /// Stand-ins for the archived users that are not `present`. Compile them without a credential.
    pub fn stand_ins<'a>(
        &self,
        cluster: &ValidatedCluster,
        present: impl Iterator<Item = &'a MqttUser>,
    ) -> Vec<MqttUser> {
        let present: BTreeSet<String> = present.map(MqttUser::username).collect();
        let missing = self.identities.users.keys().filter(|name| !present.contains(*name));
        let stand_in = |username: &String| {
            let spec = json!({"clusterRef": {"name": cluster.name}, "username": username});
            // No object has a colon in its name.
            Some(MqttUser::new(&format!("archived:{username}"), serde_json::from_value(spec).ok()?))
        };
        missing.filter_map(stand_in).collect()
    }

    /// The handover after the manifests were enforced; `None` if it is unchanged. The `claimed` users
    /// leave it, so an MqttUser that is made again later gets new credentials.
    pub fn settled<'a>(
        &self,
        cluster: &ValidatedCluster,
        claimed: impl Iterator<Item = &'a MqttUser>,
        now: Timestamp,
    ) -> Option<Self> {
        let mut next = self.clone();
        let since = *next.restored_at.get_or_insert(now);
        let Identities { users, authority, enrolment, .. } = &mut next.identities;
        for user in claimed {
            users.remove(&user.username());
        }
        if users.is_empty() || !cluster.awaits_backup || now.duration_since(since) >= CLAIM_WITHIN {
            users.clear();
            authority.clear();
            enrolment.clear();
        }
        (next != *self).then_some(next)
    }

    /// The state of a finished restore, for people.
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
