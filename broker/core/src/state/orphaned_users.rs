//! The durable sessions of deleted users, which are orphans until the same credential returns.
//! Deterministic.

use std::collections::{BTreeMap, BTreeSet};

use broker_policy::realm::record_name;
use broker_policy::{Client, Digest, Policy, RecordKind, service_account};
use serde::{Deserialize, Serialize};

use super::{Applier, ReplicatedState, SHARDS, lock};
use crate::session::UserHash;
use crate::state::sessions::record::SessionRecord;
use crate::types::Millis;

/// The prefix of their names among the orphans.
pub(super) const PREFIX: &str = "user/";
/// Maximum users whose sessions one operation deletes.
const EXPIRED_MAX: usize = 256;
/// The start of a retention period that begins at the next `Expire`.
const NOT_STARTED: Millis = Millis(0);

/// The deleted users that had sessions, by the name of their record. Persisted in snapshots.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct OrphanedUsers {
    by_name: BTreeMap<String, OrphanedUser>,
    /// At most the earliest start of their retention periods.
    earliest: Option<Millis>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct OrphanedUser {
    since: Millis,
    /// The last attachment before the deletion. Later ones belong to a new user of that name.
    attachment: u64,
    credential: Digest,
}

impl OrphanedUsers {
    pub(super) fn has_session(&self, username: Option<&str>, attachment: u64) -> bool {
        let user = username.and_then(|it| self.by_name.get(record_name(it)));
        user.is_some_and(|it| attachment <= it.attachment)
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.by_name.contains_key(name)
    }

    /// The earliest start of a retention period; `Some(None)` if one has yet to start.
    pub(super) fn earliest_start(&self) -> Option<Option<Millis>> {
        self.earliest.map(start_time)
    }

    /// Each orphan's name, and the start of its retention period.
    pub(super) fn iter(&self) -> impl Iterator<Item = (String, Option<Millis>)> {
        self.by_name.iter().map(|(name, user)| (format!("{PREFIX}{name}"), start_time(user.since)))
    }

    pub(super) fn restart_retention(&mut self) {
        self.by_name.values_mut().for_each(|it| it.since = NOT_STARTED);
        self.earliest = self.earliest.and(Some(NOT_STARTED));
    }

    pub(super) fn forget(&mut self, name: &str) {
        self.by_name.retain(|known, _| broker_policy::realm::login_name(Some(known)) != Some(name));
    }
}

fn start_time(since: Millis) -> Option<Millis> {
    (since != NOT_STARTED).then_some(since)
}

/// Identifies the credentials with which a user logs in.
pub(crate) fn credential_digest(user: &Client) -> Option<Digest> {
    let password = user.password.as_ref().map(|it| it.as_str());
    let scram = user.scram.as_ref().map(|it| it.as_str());
    let all = (password, scram, user.certificate, user.certificates_since, &user.pinned_key);
    Some(Digest::of(&postcard::to_vec(&all).ok()?))
}

/// The username and the digest of the credentials that a record declares.
fn credential(policy: &Policy, kind: RecordKind, name: &str) -> Option<(String, Digest)> {
    match kind {
        RecordKind::Client => Some((name.to_owned(), credential_digest(policy.client(name)?)?)),
        // Kubernetes has the credentials of a ServiceAccount.
        RecordKind::Group => policy
            .group(name)
            .and(Some((service_account::username_of_group(name)?, Digest::of(b"")))),
        _ => None,
    }
}

impl ReplicatedState {
    /// Orphans the sessions of deleted users, and returns them to users with the same credential.
    pub(crate) fn update_orphaned_users(&self, earlier: &Policy, policy: &Policy) {
        for key in policy.records().keys_changed_since(earlier.records()) {
            let declared = |policy| credential(policy, key.kind(), key.name());
            match (declared(earlier), declared(policy)) {
                (Some((name, credential)), None) => self.orphan_user(name, credential),
                (_, Some((name, credential))) => {
                    let users = &mut lock(&self.orphans).users.by_name;
                    if users.get(&name).is_some_and(|it| it.credential == credential) {
                        users.remove(&name);
                    }
                }
                (None, None) => {}
            }
        }
    }

    fn orphan_user(&self, name: String, credential: Digest) {
        let before = lock(&self.orphans).users.by_name.get(&name).map(|it| it.attachment);
        let mut has_sessions = false;
        self.visit_sessions_of(&name, |it| {
            has_sessions |= Some(it.attachment) > before;
            !has_sessions
        });
        if !has_sessions {
            return;
        }
        // The sessions of an even earlier user of that name must not pass for this one's.
        if let Some(attachment) = before {
            self.end_sessions_until(&name, attachment);
        }
        let attachment = self.bookkeeping().attachments;
        let mut orphans = lock(&self.orphans);
        orphans
            .users
            .by_name
            .insert(name, OrphanedUser { since: NOT_STARTED, attachment, credential });
        orphans.users.earliest = Some(NOT_STARTED);
    }

    /// Visits a user's sessions, in a node-specific order, while `visit` returns true.
    pub(super) fn visit_sessions_of(
        &self,
        name: &str,
        mut visit: impl FnMut(&SessionRecord) -> bool,
    ) {
        let users = UserHash::all([name].into_iter());
        let is_own = |it: &SessionRecord| {
            !it.is_remnant() && it.username.as_deref().map(record_name) == Some(name)
        };
        for shard in (0..SHARDS).map(|it| self.sessions.shard_at(it)) {
            if !shard.of_users(&users).filter(|it| is_own(it)).all(|it| visit(it)) {
                return;
            }
        }
    }

    /// The messages and bytes in a user's sessions, or only in the orphaned ones if there are any.
    pub(super) fn queued_for_user(&self, name: &str) -> Option<(u64, u64)> {
        let last = lock(&self.orphans).users.by_name.get(name).map(|it| it.attachment);
        let mut size = last.map(|_| (0, 0));
        self.visit_sessions_of(name, |it| {
            if last.is_none_or(|last| it.attachment <= last) {
                let (messages, bytes) = size.unwrap_or_default();
                size = Some((messages + it.messages, bytes + it.bytes));
            }
            true
        });
        size
    }
}

impl Applier<'_> {
    /// Starts new retention periods, and deletes the sessions of some users whose period has ended.
    pub(super) fn expire_orphaned_users(&mut self) {
        let (mut orphans, now) = (lock(&self.store.orphans), self.now);
        if orphans
            .users
            .earliest_start()
            .is_none_or(|it| it.is_some_and(|it| orphans.deadline(it) > now))
        {
            return;
        }
        for user in orphans.users.by_name.values_mut() {
            user.since = start_time(user.since).unwrap_or(now);
        }
        let due = orphans.users.by_name.iter().filter(|it| orphans.deadline(it.1.since) <= now);
        let due = BTreeSet::from_iter(due.take(EXPIRED_MAX).map(|it| it.0.clone()));
        drop(orphans);
        let end = self.bookkeeping.work.total + self.store.batch_budget() / 2;
        for name in due {
            self.purge_user(&name);
            if self.bookkeeping.work.total >= end {
                break;
            }
        }
        let users = &mut lock(&self.store.orphans).users;
        users.earliest = users.by_name.values().map(|it| it.since).min();
    }

    pub(super) fn purge_user(&mut self, name: &str) {
        let user = lock(&self.store.orphans).users.by_name.remove(name);
        if let Some(user) = user {
            self.erase_sessions_until(name, user.attachment);
        }
    }
}
