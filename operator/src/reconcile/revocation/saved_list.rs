//! A saved copy of the revocation list, so that a restore cannot undo a revocation.
//!
//! Revocations are final, so the copy and the brokers' list are merged in both directions. There is
//! no need to detect a restore.

use std::collections::HashSet;
use std::sync::Arc;

use broker_revocation::{List, Reason, Revocation};
use jiff::Timestamp;

use super::add_revocations;
use crate::broker_admin::{BrokerAdmin, BrokerEndpoint};

/// The retry delay after an incomplete round.
const RETRY_SECONDS: i64 = 10;

/// A round's inputs: the list's mark, the number of pending keys, and the copy's version.
type Stamp = (u64, usize, String);

/// Decides when the copy and the list are compared.
#[derive(Debug, Clone, Default)]
pub(crate) struct MergeSchedule {
    /// The keys of users' revoked certificates that the list lacks.
    pending_keys: Vec<Revocation>,
    last: Option<Outcome>,
}

/// The result of a [`Round`].
#[derive(Debug, Clone)]
pub(crate) struct Outcome {
    stamp: Stamp,
    /// The Unix second of the next attempt; `None` if the copy and the list agreed.
    retry_at: Option<i64>,
}

impl MergeSchedule {
    /// Queues these keys for the revocation list and the copy.
    pub(crate) fn queue_keys(&mut self, keys: impl IntoIterator<Item = Revocation>) {
        let mut known: HashSet<_> = self.pending_keys.iter().map(Revocation::id).collect();
        self.pending_keys.extend(keys.into_iter().filter(|key| known.insert(key.id())));
    }

    /// The next round, if one is due. `list` is the brokers' present one.
    pub(crate) fn due_round(
        &mut self,
        list: &Arc<List>,
        version: &str,
        now: Timestamp,
    ) -> Option<Round> {
        self.pending_keys.retain(|key| !list.covers(key));
        let (stamp, now) = (self.stamp(list, version), now.as_second());
        let last = self.last.as_ref().filter(|last| last.stamp == stamp);
        let is_due = last.is_none_or(|last| last.retry_at.is_some_and(|at| now >= at));
        is_due.then(|| Round {
            list: Arc::clone(list),
            pending_keys: self.pending_keys.clone(),
            stamp,
            now,
        })
    }

    pub(crate) fn record_outcome(&mut self, outcome: Outcome) {
        self.last = Some(outcome);
    }

    /// All known revocations. The copy is `read` only if the list may lack some of its entries.
    pub(crate) fn all_revocations(
        &self,
        list: Arc<List>,
        version: &str,
        read: impl FnOnce() -> Vec<Revocation>,
    ) -> Arc<List> {
        let agreed = self.last.as_ref().filter(|last| last.retry_at.is_none());
        if agreed.is_some_and(|last| last.stamp == self.stamp(&list, version)) {
            return list;
        }
        Arc::new(list.with_entries([read(), self.pending_keys.clone()].concat()))
    }

    fn stamp(&self, list: &List, version: &str) -> Stamp {
        (list.fingerprint(), self.pending_keys.len(), version.to_owned())
    }
}

/// One comparison of the copy with the list.
#[derive(Debug)]
pub(crate) struct Round {
    list: Arc<List>,
    pending_keys: Vec<Revocation>,
    stamp: Stamp,
    now: i64,
}

impl Round {
    /// The next content of the copy, oldest first, so that a new entry changes only its end.
    pub(crate) fn merge(&self, mut kept: Vec<Revocation>) -> Vec<Revocation> {
        kept.extend(persistent_entries(&self.list).cloned());
        let dated = |key: &Revocation| Revocation { revoked_at: Some(self.now), ..key.clone() };
        kept.extend(self.pending_keys.iter().map(dated));
        let mut seen = HashSet::new();
        kept.retain(|entry| {
            let is_sound = entry.check().is_ok() && Reason::FINAL.contains(&entry.reason);
            is_sound && !entry.has_expired(self.now) && seen.insert(entry.id())
        });
        kept.sort_by(|a, b| (a.revoked_at, &a.serial).cmp(&(b.revoked_at, &b.serial)));
        kept
    }

    /// Sends the brokers the `merged` entries that they lack.
    pub(crate) async fn push_missing(
        self,
        mut merged: Vec<Revocation>,
        is_stored: bool,
        admin: &dyn BrokerAdmin,
        broker: &BrokerEndpoint,
    ) -> Outcome {
        merged.retain(|entry| !self.list.covers(entry));
        if let Err(error) = add_revocations(admin, broker, &merged).await {
            tracing::warn!(
                error = error.with_causes(),
                "cannot send the missing revocations to the brokers"
            );
        }
        let agrees = is_stored && merged.is_empty();
        Outcome { stamp: self.stamp, retry_at: (!agrees).then_some(self.now + RETRY_SECONDS) }
    }
}

/// The entries that must survive a restore. Excludes the spec's entries, and those of deleted
/// users, whom a restore may reinstate. A manual entry with the same reason as a deletion is
/// recognised by having no expiry, or an entry for its key.
fn persistent_entries(list: &List) -> impl Iterator<Item = &Revocation> {
    let has_ceased = |entry: &Revocation| entry.reason == Reason::CessationOfOperation;
    let keys = list.entries_and_keys().filter(|entry| entry.is_key() && has_ceased(entry));
    let with_keys: HashSet<_> = keys.map(|key| key.revoked_at).collect();
    list.entries_and_keys().filter(move |entry| {
        let is_deletion = has_ceased(entry)
            && entry.expires_at.is_some()
            && !with_keys.contains(&entry.revoked_at);
        entry.revoked_at.is_some() && !is_deletion
    })
}
