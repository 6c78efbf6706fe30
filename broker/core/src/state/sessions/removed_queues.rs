//! Incremental cleanup of a removed session's very long queue. Pure.
//!
//! The queue becomes a *remnant*: an expired record under an ID that no client can use. Snapshots
//! store it like any session, and each expiry operation frees one batch.

use std::sync::Arc;

use super::record::SessionRecord;
use crate::cluster_state::Feature;
use crate::state::apply::Applier;
use crate::types::{ClientId, Millis};

/// The start of a remnant's identifier. [MQTT-1.5.4-2]
const MARK: char = '\0';

impl SessionRecord {
    pub(in crate::state) fn is_remnant(&self) -> bool {
        self.client_id.as_str().starts_with(MARK)
    }

    /// Counts the messages among its first `entries` that no shared subscription takes back.
    pub(super) fn own_messages(&self, entries: usize) -> u64 {
        let own = self.queue.iter().take(entries).filter(|it| it.share().is_none());
        own.filter_map(|it| it.message()).count() as u64
    }

    pub(super) fn into_remnant(self, expires_at: Millis) -> Arc<Self> {
        Arc::new(Self {
            client_id: ClientId::new(&format!("{MARK}{}", self.attachment)),
            username: None,
            holder: None,
            will: None,
            expires_at,
            subscriptions: Default::default(),
            ..self
        })
    }
}

impl Applier<'_> {
    /// Disposes of the queue of a session that was removed.
    pub(super) fn dispose_of_queue(&mut self, mut record: SessionRecord) {
        // A log entry that removes many sessions defers their queues to later entries.
        let is_spent = !record.is_remnant()
            && self.bookkeeping.work.entry_cost() > 2 * self.store.batch_budget();
        let slice = if is_spent { 0 } else { self.store.batch_size };
        let is_whole =
            record.queue.len() as u64 <= slice || !self.store.has_feature(Feature::Sweeps);
        let entries = if is_whole { record.queue.len() } else { slice as usize };
        self.bookkeeping.ended_messages += record.own_messages(entries);
        self.reassign_shared_messages(&record, entries);
        if is_whole {
            return self.bookkeeping.queues.release_all(&record);
        }
        for seq in record.first_seq..record.first_seq + slice {
            record.complete_message(seq, &mut self.bookkeeping.queues);
        }
        record.trim();
        self.store.insert(&mut self.bookkeeping, record.into_remnant(self.now));
    }
}
