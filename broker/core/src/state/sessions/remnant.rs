//! A very long queue outlives its session for a moment, and is dissolved in slices. Pure.
//!
//! Such a *remnant* is a record that has expired, under an identifier that no client can have. So
//! snapshots hold it like any other, and each expiry takes one slice.

use std::sync::Arc;

use super::record::SessionRecord;
use crate::cluster_state::Feature;
use crate::state::apply::Applying;
use crate::types::ClientId;

/// The start of a remnant's identifier. [MQTT-1.5.4-2]
const MARK: char = '\0';

impl SessionRecord {
    pub(in crate::state) fn is_remnant(&self) -> bool {
        self.client_id.as_str().starts_with(MARK)
    }
}

impl Applying<'_> {
    /// Disposes of the queue of a session that was removed.
    pub(super) fn dissolve(&mut self, mut record: SessionRecord) {
        // An entry that ends many sessions leaves their queues to later ones.
        let is_spent =
            !record.is_remnant() && self.control.work.of_entry() > 2 * self.store.slice();
        let slice = if is_spent { 0 } else { self.store.at_once };
        if record.queue.len() as u64 <= slice || !self.store.has_feature(Feature::Sweeps) {
            return self.bequeath(&record, record.queue.len());
        }
        self.bequeath(&record, slice as usize);
        for seq in record.first_seq..record.first_seq + slice {
            record.finish(seq);
        }
        record.trim();
        let remnant = SessionRecord {
            client_id: ClientId::new(&format!("{MARK}{}", record.attachment)),
            username: None,
            holder: None,
            expires_at: self.now,
            subscriptions: Default::default(),
            ..record
        };
        self.store.insert(&mut self.control, Arc::new(remnant));
    }
}
