//! Keeps messages repairable while they move to an in-memory member of a shared subscription. Pure.
//!
//! Such a message leaves the replicated state before the proposing broker reads it. Every broker
//! therefore keeps its copy for a short time. This table is local, and not part of snapshots.

use std::collections::{BTreeMap, HashSet};

use super::{
    Applier, DamagedMessage, Garbage, LiveAudience, LiveBody, LiveMessage, MessageAddress,
    ReplicatedState, lock,
};
use crate::message_store::{Health, StoredMessage};
use crate::types::NodeId;

/// Maximum messages per generation. A full one releases its predecessor early.
const GENERATION_MAX: usize = 1 << 17;

/// The log index, the proposer, its batch number, and the position in the batch's result.
pub type ReassignmentId = (u64, NodeId, u64, usize);

#[derive(Debug, Default)]
struct Generation {
    messages: BTreeMap<ReassignmentId, StoredMessage>,
    bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct Reassigned {
    current: Generation,
    previous: Generation,
    /// Deliveries that failed to read one of these messages.
    waiting: BTreeMap<ReassignmentId, LiveMessage>,
    /// Unreported deliveries that failed after their message was released.
    lost: usize,
}

impl Reassigned {
    fn insert(&mut self, id: ReassignmentId, message: StoredMessage) -> Option<Garbage> {
        self.current.bytes += message.bytes() as u64;
        self.current.messages.insert(id, message);
        (self.current.messages.len() >= GENERATION_MAX).then(|| self.rotate())?
    }

    pub(super) fn get(&self, id: &ReassignmentId) -> Option<&StoredMessage> {
        self.current.messages.get(id).or_else(|| self.previous.messages.get(id))
    }

    fn rotate(&mut self) -> Option<Garbage> {
        let released = std::mem::replace(&mut self.previous, std::mem::take(&mut self.current));
        (!released.messages.is_empty()).then(|| Box::new(released) as Garbage)
    }
}

impl Applier<'_> {
    /// Makes the proposing node deliver a message to an in-memory member of a group.
    pub(super) fn reassign(&mut self, group: &str, message: &StoredMessage) {
        let id =
            (self.context.log_index, self.origin.node, self.origin.seq, self.applied.live.len());
        let released = lock(&self.store.reassigned).insert(id, message.clone());
        self.bookkeeping.garbage.extend(released);
        self.send_live(
            LiveAudience::Group(group.into()),
            LiveBody::Reassigned(id, message.clone()),
        );
    }
}

impl ReplicatedState {
    /// Releases the messages that were reassigned before the previous call.
    #[must_use]
    pub fn release_reassigned(&self) -> Option<Garbage> {
        lock(&self.reassigned).rotate()
    }

    /// The size of the reassigned messages that are not released yet.
    #[must_use]
    pub fn reassigned_bytes(&self) -> u64 {
        let table = lock(&self.reassigned);
        table.current.bytes + table.previous.bytes
    }

    /// Postpones a delivery until its message is repaired.
    pub(crate) fn deliver_after_repair(&self, id: ReassignmentId, live: &LiveMessage) {
        let mut table = lock(&self.reassigned);
        match table.get(&id) {
            Some(_) => _ = table.waiting.insert(id, live.clone()),
            None => table.lost += 1,
        }
        drop(table);
        self.messages().request_repair();
    }

    /// The messages of postponed deliveries that are still damaged after a retry, by block. Blocks.
    #[must_use]
    pub fn find_reassigned_damage(&self) -> Vec<Vec<DamagedMessage>> {
        let (ids, mut seen) =
            (Vec::from_iter(lock(&self.reassigned).waiting.keys().copied()), HashSet::new());
        let all = ids.into_iter().map(MessageAddress::Reassigned).filter_map(|address| {
            let stored = self.message_at(&address).filter(|it| seen.insert(it.key()))?;
            stored.retry_read();
            (stored.health() == Health::Damaged).then_some(DamagedMessage { address, stored })
        });
        let all = Vec::from_iter(all);
        all.chunk_by(|a, b| a.stored.key().0 == b.stored.key().0).map(<[_]>::to_vec).collect()
    }

    /// Takes the postponed deliveries that can resume, and the number of those that never can.
    #[must_use]
    pub fn take_repaired_deliveries(&self) -> (Vec<LiveMessage>, usize) {
        let (waiting, mut repaired) =
            (std::mem::take(&mut lock(&self.reassigned).waiting), Vec::new());
        for (id, live) in waiting {
            let mut table = lock(&self.reassigned);
            match table.get(&id).map(StoredMessage::health) {
                Some(Health::Whole) => repaired.push(live),
                Some(Health::Damaged) => _ = table.waiting.insert(id, live),
                Some(Health::Lost) | None => table.lost += 1,
            }
        }
        (repaired, std::mem::take(&mut lock(&self.reassigned).lost))
    }
}
