//! Numbers the changes of the retained store, and remembers the recent ones. Pure.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::recent_map::RecentMap;
use crate::retained::{RetainedMessage, payload_digest};
use crate::router::hash_topic;

/// How many changes are remembered at least.
const CHANGES_MAX: usize = 8_192;

/// A topic's last change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Change {
    /// Its position among this replica's changes, from 1.
    pub(crate) number: u64,
    /// The [`payload_digest`] of the new message, or of an empty payload for a removal.
    pub(crate) digest: u64,
}

/// The recent changes of one replica. It has its own lock, so that a lookup can read it.
#[derive(Debug, Default)]
pub struct RetainedJournal(Mutex<Changes>);

#[derive(Debug, Default)]
struct Changes {
    latest: u64,
    by_topic: RecentMap<Change, CHANGES_MAX>,
    /// By the hash of topic and payload.
    values: RecentMap<(), CHANGES_MAX>,
}

impl RetainedJournal {
    /// Records that a topic's message was replaced or cleared.
    pub(crate) fn record(&self, topic: &str, message: Option<&RetainedMessage>) {
        let payload = message.and_then(RetainedMessage::as_publish).map_or(&b""[..], |p| p.payload);
        let (hash, digest, mut changes) = (hash_topic(topic), payload_digest(payload), self.lock());
        changes.latest += 1;
        let number = changes.latest;
        changes.by_topic.insert(hash, Change { number, digest });
        changes.values.insert(hash ^ digest, ());
    }

    /// Forgets all changes, because a snapshot has replaced the store.
    pub(super) fn clear(&self) {
        let mut changes = self.lock();
        *changes = Changes { latest: changes.latest, ..Changes::default() };
    }

    /// Called after a failed proposal, whose value could be mistaken for an earlier, equal one.
    pub(crate) fn forget_values(&self) {
        self.lock().values = RecentMap::default();
    }

    /// The number of the latest change.
    pub(crate) fn latest(&self) -> u64 {
        self.lock().latest
    }

    pub(crate) fn last_change(&self, topic: &str) -> Option<Change> {
        self.lock().by_topic.get(hash_topic(topic))
    }

    /// Whether a topic recently had a value with this digest.
    pub(crate) fn contains(&self, topic: &str, digest: u64) -> bool {
        self.lock().values.get(hash_topic(topic) ^ digest).is_some()
    }

    fn lock(&self) -> MutexGuard<'_, Changes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
