//! Tracks whether the brokers enforce each compiled user and MqttAcl. Pure.

use std::collections::HashSet;

use broker_policy::{Record, RecordKey, RecordKind, RecordSet, RoleAssignment};
use operator_api::{Condition, MqttAclStatus, MqttUserStatus};

use super::{AclFacts, UserFacts};
use crate::condition::is_true;

/// Whether the brokers enforce an object's records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Enforcement {
    /// Every serving broker enforces a revision that contains it.
    Enforced {
        /// That revision, in short form.
        revision: String,
    },
    /// The records are not enforced everywhere yet.
    Pending {
        /// The condition reason.
        reason: &'static str,
        /// The condition message.
        message: String,
    },
}

/// The changes that are still propagating to the brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pending {
    /// Records whose desired version is not confirmed by every serving broker.
    pub records: HashSet<RecordKey>,
    /// Pending roles, and roles that a pending client or group gains or loses.
    pub roles: HashSet<String>,
}

impl Pending {
    /// Whether nothing is pending.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records.is_empty() && self.roles.is_empty()
    }
}

/// The records that every serving broker is known to enforce. This lets one edit be `Ready` while
/// another is still propagating.
#[derive(Debug, Default)]
pub struct EnforcedRecords {
    known: Option<Known>,
    wanted: RecordSet,
}

/// The enforced records, except for keys whose enforced content is unknown.
#[derive(Debug)]
struct Known {
    records: RecordSet,
    differing: HashSet<RecordKey>,
}

impl EnforcedRecords {
    /// Stores the desired records, and whether every serving broker enforces them.
    pub fn set_desired(&mut self, wanted: &RecordSet, is_enforced: bool) {
        self.wanted = wanted.clone();
        if is_enforced {
            self.known = Some(Known { records: wanted.clone(), differing: HashSet::new() });
        }
    }

    /// Marks all desired records except `keys` as enforced, after an operator restart. More precise
    /// existing information takes precedence.
    pub fn mark_enforced_except(&mut self, keys: &HashSet<RecordKey>) {
        self.known
            .get_or_insert_with(|| Known { records: self.wanted.clone(), differing: keys.clone() });
    }

    /// Whether all desired records are known to be enforced.
    pub(crate) fn are_all_enforced(&self) -> bool {
        self.known.as_ref().is_some_and(|known| {
            known.differing.is_empty() && known.records.revision() == self.wanted.revision()
        })
    }

    /// The desired records not known to be enforced; `None` if none is known to be.
    ///
    /// Cost: one comparison per changed record. Shared buckets are skipped.
    #[must_use]
    pub fn pending(&self) -> Option<Pending> {
        let known = self.known.as_ref()?;
        let mut pending = Pending::default();
        let changed = self.wanted.keys_changed_since(&known.records);
        for key in changed.into_iter().chain(known.differing.iter().cloned()) {
            let wanted = assignments(&self.wanted, &key);
            let before = match known.differing.contains(&key) {
                // The previous record is unknown, so all its roles may be new.
                true => &[],
                false => assignments(&known.records, &key),
            };
            pending.roles.extend(only_in(wanted, before));
            pending.roles.extend(only_in(before, wanted));
            if key.kind() == RecordKind::Role {
                pending.roles.insert(key.name().to_owned());
            }
            pending.records.insert(key);
        }
        Some(pending)
    }
}

pub(super) fn only_in<'a>(
    one: &'a [RoleAssignment],
    other: &'a [RoleAssignment],
) -> impl Iterator<Item = String> {
    one.iter().filter(|role| !other.contains(role)).map(|role| role.name.clone())
}

/// The roles assigned to a client or group.
pub(super) fn assignments<'a>(records: &'a RecordSet, key: &RecordKey) -> &'a [RoleAssignment] {
    match records.get(key).map(|record| &**record) {
        Some(Record::Client(client)) => &client.roles,
        Some(Record::Group(group)) => &group.roles,
        Some(Record::Role(_) | Record::Settings(_) | Record::Other(_)) | None => &[],
    }
}

/// The enforcement progress of all compiled objects.
#[derive(Clone, Debug)]
pub struct Progress {
    /// The pending changes; `None` if unknown, as after an operator restart.
    pub pending: Option<Pending>,
    /// The desired revision, in short form.
    pub revision: String,
    /// The condition reason for pending objects.
    pub reason: &'static str,
    /// The condition message for pending objects.
    pub message: String,
}

impl Progress {
    /// Whether a user's record is enforced, given its previous status and its spec's generation.
    #[must_use]
    pub fn user_enforcement(
        &self,
        before: Option<&MqttUserStatus>,
        generation: Option<i64>,
        facts: Option<&UserFacts>,
    ) -> Enforcement {
        let Some(facts) = facts.filter(|facts| facts.has_record) else {
            let message = "the access policy has no record for this user".to_owned();
            return Enforcement::Pending { reason: "NoRecord", message };
        };
        let conditions = before.map(|status| status.conditions.as_slice());
        self.enforcement(conditions, generation, |pending| {
            !pending.is_empty() && pending.records.contains(&RecordKey::client(&facts.username))
        })
    }

    /// Whether every serving broker has dropped a user that was removed from the policy.
    #[must_use]
    pub fn is_removal_enforced(&self, username: &str) -> bool {
        let pending = self.pending.as_ref();
        pending.is_some_and(|pending| !pending.records.contains(&RecordKey::client(username)))
    }

    /// Whether an MqttAcl's role and its assignments are enforced, given its previous status and
    /// its spec's generation.
    #[must_use]
    pub fn acl_enforcement(
        &self,
        before: Option<&MqttAclStatus>,
        generation: Option<i64>,
        facts: Option<&AclFacts>,
    ) -> Enforcement {
        let Some(facts) = facts else {
            let message = "the access policy does not include it yet".to_owned();
            return Enforcement::Pending { reason: "NotCompiled", message };
        };
        let conditions = before.map(|status| status.conditions.as_slice());
        self.enforcement(conditions, generation, |pending| pending.roles.contains(&facts.role))
    }

    fn enforcement(
        &self,
        conditions: Option<&[Condition]>,
        generation: Option<i64>,
        is_pending: impl FnOnce(&Pending) -> bool,
    ) -> Enforcement {
        let is_enforced = match &self.pending {
            Some(pending) => !is_pending(pending),
            // After an operator restart, keep the status reported for this generation.
            None => is_true(conditions.unwrap_or_default(), "Enforced", generation),
        };
        if is_enforced {
            return Enforcement::Enforced { revision: self.revision.clone() };
        }
        Enforcement::Pending { reason: self.reason, message: self.message.clone() }
    }
}
