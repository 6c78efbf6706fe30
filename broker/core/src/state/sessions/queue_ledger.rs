//! Counts what the durable queues hold. Pure.

use std::collections::BTreeMap;

use broker_policy::team::TeamId;

use super::queue_entry::Entry;
use super::record::SessionRecord;
use super::team_queues::TeamQueues;
use crate::budget::{Load, Owners};
use crate::message_store::{MessageKey, StoredMessage};

/// The cost of a queue entry, without its message.
const ENTRY_BYTES: u64 = size_of::<Entry>() as u64;

/// The totals of all queues.
///
/// Which entries share a message can differ between brokers, so only [`Self::queued`] may decide how
/// a log entry is applied. The proposer puts its [`Self::payload_bytes`] into the batch.
#[derive(Debug, Default)]
pub(in crate::state) struct QueueLedger {
    /// The sum over all sessions, in which a message counts once for each of them.
    pub(in crate::state) queued: Load,
    /// The number of entries of each message that was queued for several sessions.
    shared: BTreeMap<MessageKey, u32>,
    /// The bytes that `queued` counts more than once.
    repeated_bytes: u64,
    pub(in crate::state) teams: TeamQueues,
    /// The number of sessions of each user.
    pub(in crate::state) users: Owners,
}

impl QueueLedger {
    /// The size of the queued messages, each counted once.
    pub(in crate::state) const fn payload_bytes(&self) -> u64 {
        self.queued.bytes.saturating_sub(self.repeated_bytes)
    }

    /// Brings the totals up to date with a session's queue.
    pub(in crate::state) fn update_totals(&mut self, before: Load, after: Load) {
        self.queued = self.queued + after - before;
    }

    /// Whether a queue has this shared message.
    pub(super) fn is_queued<Tag>(&self, message: &StoredMessage<Tag>) -> bool {
        !self.shared.is_empty() && self.shared.contains_key(&message.key())
    }

    /// Notes new entries of a message. Without `is_shared`, it is looked up but not remembered.
    pub(in crate::state) fn add_entries<Tag>(
        &mut self,
        message: &StoredMessage<Tag>,
        entries: u32,
        is_shared: bool,
    ) {
        if entries > 0 && (is_shared || self.is_queued(message)) {
            let holders = self.shared.entry(message.key()).or_default();
            self.repeated_bytes +=
                u64::from(entries - u32::from(*holders == 0)) * message.bytes() as u64;
            *holders += entries;
        }
    }

    /// Releases all entries of a session that has been removed.
    pub(in crate::state) fn release_all(&mut self, record: &SessionRecord) {
        if !self.shared.is_empty() || self.teams.is_counted(record.team) {
            record.queue.iter().for_each(|entry| self.release(record.team, entry));
        }
    }

    /// Notes that an entry no longer holds its message.
    #[inline]
    pub(in crate::state) fn release(&mut self, team: TeamId, entry: &Entry) {
        if team != TeamId::default() {
            self.teams.remove_entry(team, entry);
        }
        if !self.shared.is_empty() {
            self.release_shared(entry);
        }
    }

    #[inline(never)]
    fn release_shared(&mut self, entry: &Entry) {
        let Some(key) = entry.stored().map(StoredMessage::key) else { return };
        match self.shared.get_mut(&key) {
            None => {}
            Some(1) => _ = self.shared.remove(&key),
            Some(holders) => {
                *holders -= 1;
                self.repeated_bytes -= entry.bytes();
            }
        }
    }
}

/// What this many queue entries cost, with the bytes of their messages.
pub(in crate::state) const fn cost(entries: u64, payload_bytes: u64) -> Load {
    Load { count: entries, bytes: payload_bytes.saturating_add(entries * ENTRY_BYTES) }
}
