//! Batched fan-out of a message to very many durable sessions. Pure.
//!
//! The publishing entry only appends the message to a list. Later entries from the leader
//! distribute the oldest broadcast, in shard and client ID order. A session receives its pending
//! broadcasts before any other message or subscription change, so each queue ends up as if fan-out
//! were immediate. Every step depends only on the Raft log.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::bulk_cleanup::Cursor;
use super::is_indexed;
use super::queue_ledger::QueueLedger;
use super::record::SessionRecord;
use super::shard::{EnqueueCount, Incoming, active_entry, delivery_options, enqueue_entry};
use super::subscription_index::IndexEntry;
use super::table::Slot;
use crate::budget::{Budget, Load, Reserve};
use crate::cluster_state::Feature;
use crate::codec::packet::SubscriptionOptions;
use crate::message_store::StoredMessage;
use crate::router::Message;
use crate::session::DeliveryState;
use crate::sorted_list::Sorted;
use crate::state::apply_cost::{LOOK, MESSAGE, copy_cost};
use crate::state::bookkeeping::Bookkeeping;
use crate::state::{Applier, SHARDS, SessionKey, shard_of};
use crate::types::{ClientId, SubscriptionId};

/// Maximum recipients per batch. Must be equal on all brokers.
pub const SESSIONS_AT_ONCE: u64 = 10_000;

/// Sessions served between checks of the work budget.
const PORTION: u64 = 256;

/// Maximum pending broadcasts. Another is rejected as queue-full, unless one batch can finish the
/// oldest.
pub(in crate::state) const BROADCASTS_MAX: usize = 1_024;

/// The broadcasts not yet fully distributed. Persisted in snapshots.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(in crate::state) struct Broadcasts {
    /// The oldest first.
    waiting: Vec<Broadcast>,
    /// The number of the newest.
    last: u64,
    /// The progress of the oldest broadcast.
    cursor: Cursor,
    /// The bytes that they will add to all queues, at most.
    owed_bytes: u64,
    /// Sessions served ahead of the cursor, each with the last broadcast that it received.
    served: Sorted<(SessionKey, u64)>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Broadcast {
    number: u64,
    message: Arc<Message>,
    /// The handle that all queues share, so that the message is stored once.
    #[serde(skip)]
    stored: Option<StoredMessage>,
    /// The durable session that published it.
    publisher: Option<ClientId>,
    /// An upper bound on the remaining recipients.
    owed: u64,
}

impl Broadcasts {
    pub(in crate::state) const fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(in crate::state) const fn is_full(&self) -> bool {
        self.waiting.len() >= BROADCASTS_MAX
    }

    pub(in crate::state) const fn is_half_full(&self) -> bool {
        self.waiting.len() >= BROADCASTS_MAX / 2
    }

    /// The bytes that they will add to all queues.
    pub(in crate::state) const fn pending_bytes(&self) -> u64 {
        self.owed_bytes
    }

    /// The entries that they will add to all queues, at most.
    pub(in crate::state) fn pending_entries(&self) -> u64 {
        self.waiting.iter().map(|one| one.owed).sum()
    }

    /// The size of those that no queue has.
    pub(in crate::state) fn payload_bytes(&self, queues: &QueueLedger) -> u64 {
        let unqueued = self
            .waiting
            .iter()
            .filter(|one| !one.stored.as_ref().is_some_and(|it| queues.is_queued(it)));
        unqueued.map(|one| one.message.bytes() as u64).sum()
    }

    /// Whether the total limit admits another. Beyond it, those up to this size count as one owner,
    /// so that large ones leave the reserves to small queues. One of any size is admitted.
    fn admits(&self, budget: &Budget, bytes: u64) -> bool {
        let sizes = self.waiting.iter().map(|it| it.message.bytes() as u64);
        let mut held = sizes.filter(|it| *it <= bytes).map(Load::one).peekable();
        budget.is_within_limit()
            || held.peek().is_none()
            || budget.admits(held.fold(Load::one(bytes), |sum, it| sum + it), Reserve::Last)
    }

    pub(in crate::state) fn on_session_ended(&mut self, session: &SessionKey) {
        self.served.take(session);
    }

    /// The index of a session's first pending broadcast.
    fn first_pending(&self, session: &SessionKey) -> usize {
        let (id, cursor) = (session.as_str(), &self.cursor);
        let is_passed = (shard_of(id), Some(id)) <= (cursor.shard, cursor.last_visited());
        let had = self.served.value(session).copied().unwrap_or(0);
        self.waiting.partition_point(|one| one.number <= had).max(is_passed.into())
    }

    /// A session's pending broadcast messages.
    pub(in crate::state) fn pending_for(
        &self,
        record: &SessionRecord,
    ) -> impl Iterator<Item = DeliveryState> {
        self.waiting.iter().skip(self.first_pending(&record.client_id)).filter_map(|one| {
            let (message, is_own) =
                (Arc::clone(&one.message), one.publisher.as_ref() == Some(&record.client_id));
            let (qos, retain, subscription_ids) = delivery_options(
                is_own,
                message.qos(),
                message.retain(),
                matching_subscriptions(record, message.topic()),
            )?;
            Some(DeliveryState { message, qos, retain, subscription_ids, share: None })
        })
    }
}

impl Applier<'_> {
    /// The largest fan-out that the next message may have without batching.
    pub(in crate::state) fn receivers_max(&self) -> u64 {
        if !self.store.has_feature(Feature::Broadcasts) {
            return u64::MAX;
        }
        // Many medium fan-outs cost as much as one large fan-out.
        let is_spent = self.bookkeeping.totals.sessions > self.store.batch_size
            && self.bookkeeping.work.entry_cost() >= self.store.batch_budget();
        // Each recipient may first need all pending broadcasts.
        let each = 1 + self.bookkeeping.broadcasts.waiting.len() as u64;
        (self.store.batch_size / each.max(if is_spent { 10 } else { 1 })).max(1)
    }

    /// Queues a message as a broadcast to this many subscriptions.
    pub(in crate::state) fn broadcast(
        &mut self,
        incoming: &Incoming<'_>,
        body: &Arc<Message>,
        owed: u64,
    ) -> EnqueueCount {
        // With refusing queues, its room has been checked already.
        let limits = incoming.limits;
        if !limits.refuses
            && !self.bookkeeping.broadcasts.admits(&limits.budget, body.bytes() as u64)
        {
            return EnqueueCount { full: owed, ..EnqueueCount::default() };
        }
        while self.bookkeeping.broadcasts.is_full() {
            let left = self.bookkeeping.broadcasts.waiting[0].owed;
            if left > self.store.batch_size {
                return EnqueueCount { full: owed, ..EnqueueCount::default() };
            }
            self.advance_broadcasts((left + 1) * (LOOK + MESSAGE));
        }
        let all = &mut self.bookkeeping.broadcasts;
        let (message, stored) = (Arc::clone(body), Some(incoming.message.clone()));
        all.last += 1;
        all.owed_bytes += owed * message.bytes() as u64;
        let publisher = incoming.publisher.map(ClientId::new);
        all.waiting.push(Broadcast { number: all.last, message, stored, publisher, owed });
        EnqueueCount { sessions: owed, ..EnqueueCount::default() }
    }

    /// Cancels the pending broadcasts on these topics.
    pub(in crate::state) fn cancel_broadcasts(&mut self, is_meant: impl Fn(&str) -> bool) {
        for at in (0..self.bookkeeping.broadcasts.waiting.len()).rev() {
            if is_meant(self.bookkeeping.broadcasts.waiting[at].message.topic()) {
                self.end_broadcast(at);
            }
        }
    }

    fn end_broadcast(&mut self, at: usize) {
        let all = &mut self.bookkeeping.broadcasts;
        let ended = all.waiting.remove(at);
        all.owed_bytes -= ended.owed * ended.message.bytes() as u64;
        if all.is_empty() {
            let served = std::mem::take(all).served;
            self.bookkeeping.garbage.push(Box::new(served));
        } else if at == 0 {
            all.cursor = Cursor::default();
        }
    }

    /// Delivers all pending broadcasts to the sessions of these subscriptions.
    pub(in crate::state) fn flush_broadcasts_to_all(&mut self, holdings: &[IndexEntry]) {
        if self.bookkeeping.broadcasts.is_empty() {
            return;
        }
        let key = |&IndexEntry { place, .. }: &IndexEntry| {
            Some(
                self.store
                    .sessions
                    .shard_at(place.shard())
                    .table
                    .at(place.slot())?
                    .client_id
                    .clone(),
            )
        };
        let mut keys: Vec<SessionKey> = holdings.iter().filter_map(key).collect();
        // The order of slots differs between brokers.
        keys.sort_unstable();
        keys.iter().for_each(|key| self.flush_broadcasts_to(key.as_str()));
    }

    /// Delivers all pending broadcasts to a session.
    pub(in crate::state) fn flush_broadcasts_to(&mut self, client_id: &str) {
        let all = &mut self.bookkeeping.broadcasts;
        if all.is_empty() {
            return;
        }
        let shard = self.store.sessions.shard(client_id);
        let Some((slot, record)) = shard.slot_of(client_id).zip(shard.get(client_id)) else {
            return;
        };
        let key = record.client_id.clone();
        drop(shard);
        let owed = all.first_pending(&key)..all.waiting.len();
        if !owed.is_empty() {
            all.served.set(&key, all.last);
        }
        owed.for_each(|at| self.deliver_broadcast(at, shard_of(client_id), &[slot]));
    }

    /// Distributes broadcasts within the `work` budget.
    pub(in crate::state) fn advance_broadcasts(&mut self, work: u64) {
        let end = self.bookkeeping.work.total + work;
        while self.bookkeeping.work.total < end
            && let Some(oldest) = self.bookkeeping.broadcasts.waiting.first()
        {
            let Broadcasts { cursor, served, .. } = &self.bookkeeping.broadcasts;
            let count =
                (end - self.bookkeeping.work.total).div_ceil(LOOK + MESSAGE).min(PORTION) as usize;
            let shard = self.store.sessions.shard_at(cursor.shard);
            let (topic, among) = (oldest.message.topic(), (cursor.shard, &shard.table));
            let mut slots = self.store.sessions.read_index().receivers(
                topic,
                among,
                cursor.last_visited(),
                count,
            );
            let record = |slot: &Slot| shard.table.at(*slot);
            let copies = slots.iter().filter_map(record).map(|it| copy_cost(it)).sum::<u64>();
            let last = slots.last().and_then(record).map(|it| it.client_id.clone());
            let (number, visited) = (cursor.shard, slots.len());
            slots.retain(|slot| {
                let had = record(slot).and_then(|it| served.value(&it.client_id));
                had.is_none_or(|had| *had < oldest.number)
            });
            drop(shard);
            self.bookkeeping.work.total += copies + (visited - slots.len()) as u64 * MESSAGE;
            self.deliver_broadcast(0, number, &slots);
            self.bookkeeping.broadcasts.cursor.advance(last);
            if self.bookkeeping.broadcasts.cursor.shard == SHARDS {
                self.end_broadcast(0);
            }
        }
    }

    /// Delivers the broadcast at index `at` to those of a shard's sessions that match it.
    fn deliver_broadcast(&mut self, at: usize, shard: usize, slots: &[Slot]) {
        self.bookkeeping.work.total += slots.len() as u64 * LOOK;
        let (limits, access) = (self.with_budget(self.batch_limits, 0), self.access());
        let Bookkeeping { broadcasts: all, queues, .. } = &mut *self.bookkeeping;
        let one = &mut all.waiting[at];
        let keep = || self.store.messages().keep(Arc::clone(&one.message));
        one.stored.take_if(|stored| stored.is_near_ref_limit());
        let message = one.stored.get_or_insert_with(keep).clone();
        let incoming = Incoming {
            topic: one.message.topic(),
            publisher: one.publisher.as_ref().map(ClientId::as_str),
            ..Incoming::addressed(&message, &limits, self.context.log_index, self.now)
        };
        let mut kept = EnqueueCount::default();
        let mut shard = self.store.sessions.shard_at(shard);
        for slot in slots {
            if let Some(record) = shard.table.at_mut(*slot)
                && let Some(entry) = active_entry(record, &incoming, access)
            {
                enqueue_entry(record, entry, &incoming, &mut kept, queues, &mut self.applied);
            }
        }
        drop(shard);
        let settled = one.owed.min(kept.sessions + kept.full);
        one.owed -= settled;
        all.owed_bytes -= settled * one.message.bytes() as u64;
        queues.add_entries(&message, kept.sessions as u32, true);
        queues.teams.end_message(0);
        self.bookkeeping.work.total += (kept.sessions + kept.full) * MESSAGE;
        self.count_full_drops(kept.full);
    }
}

/// A session's subscriptions that match a broadcast.
fn matching_subscriptions(
    record: &SessionRecord,
    topic: &str,
) -> impl Iterator<Item = (SubscriptionOptions, Option<SubscriptionId>)> {
    let all = record.subscriptions.matching(topic);
    all.filter(|one| is_indexed(one)).map(|one| (one.options, one.id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_state::FEATURE_LEVEL_MAX;
    use crate::state::testing::*;
    use crate::state::{Operation, OperationOutcome};
    use crate::types::QoS;

    const QOS: QoS = QoS::AtLeastOnce;

    /// Thirty devices with one common filter and one of their own. A step may serve four.
    fn fleet(level: u16) -> Machine {
        let mut machine = Machine::new();
        machine.store.batch_size = 4;
        machine.store.set_feature_level(level);
        for id in (0..30).map(|number| format!("d{number}")) {
            let session = session(&id, machine.attach(&id));
            machine.subscribe(session, "all/#", QOS);
            machine.subscribe(session, &id, QOS);
        }
        machine
    }

    /// The messages that each step queues, until nothing is due.
    fn steps(machine: &mut Machine) -> Vec<u64> {
        let mut steps = Vec::new();
        while machine.store.next_due().is_some() {
            let before = machine.store.totals().messages;
            machine.run_one(Operation::Expire { sessions_max: 1 });
            steps.push(machine.store.totals().messages - before);
            machine.restore();
        }
        steps
    }

    #[test]
    fn a_broadcast_is_fanned_out_in_slices_and_ahead_of_later_messages() {
        for (level, slice) in [(9, 4), (FEATURE_LEVEL_MAX, 2)] {
            let mut machine = fleet(level);
            assert_eq!(machine.publish("all/x", "first", QOS), OperationOutcome::Done);
            assert_eq!(machine.store.totals().messages, 0);
            machine.publish("d7", "second", QOS);
            assert_eq!(machine.payloads("d7"), ["first", "second"]);
            let steps = steps(&mut machine);
            assert_eq!((steps.iter().max(), steps.iter().sum()), (Some(&slice), 29));
            assert_eq!(machine.payloads("d7"), ["first", "second"]);
            assert_eq!(machine.payloads("d8"), ["first"]);
        }
    }

    #[test]
    fn a_broadcast_is_fanned_out_at_once_while_older_brokers_apply_the_log() {
        let mut machine = fleet(6);
        machine.publish("all/x", "first", QOS);
        assert_eq!((machine.store.totals().messages, machine.store.next_due()), (30, None));
    }

    #[test]
    fn pending_broadcasts_count_towards_total_queue_bytes_and_are_limited_in_number() {
        let mut machine = fleet(FEATURE_LEVEL_MAX);
        for _ in 0..BROADCASTS_MAX {
            assert_eq!(machine.publish("all/x", "x", QOS), OperationOutcome::Done);
        }
        assert_eq!(machine.publish("all/x", "x", QOS), OperationOutcome::Full);
        let payload = "x".repeat(1_000);
        for (level, copies) in [(9, 30), (FEATURE_LEVEL_MAX, 1)] {
            let mut machine = fleet(level);
            machine.limits.bytes_total_max =
                copies * message("all/x", &payload, QOS).bytes() as u64 + 16;
            let outcomes = [(); 2].map(|()| machine.publish("all/x", &payload, QOS));
            assert_eq!(outcomes, [OperationOutcome::Done, OperationOutcome::Full]);
        }
    }

    #[test]
    fn large_pending_broadcasts_leave_the_reserves_to_small_messages() {
        let (mut machine, large) = (fleet(FEATURE_LEVEL_MAX), "x".repeat(3_000));
        machine.limits.bytes_total_max = 64_000;
        let outcomes = [(); 30].map(|()| machine.publish("all/x", &large, QOS));
        assert_eq!(outcomes.iter().filter(|it| **it == OperationOutcome::Done).count(), 21);
        for _ in 0..100 {
            assert_eq!(machine.publish("all/x", "0123456789", QOS), OperationOutcome::Done);
        }
    }

    #[test]
    fn a_burst_to_few_sessions_is_not_refused_however_many_wait() {
        let mut machine = fleet(FEATURE_LEVEL_MAX);
        for id in ["a", "b", "c"] {
            let session = session(id, machine.attach(id));
            machine.subscribe(session, "few", QOS);
        }
        machine.store.batch_size = 2;
        let payloads: Vec<_> = (0..BROADCASTS_MAX + 9).map(|number| number.to_string()).collect();
        for payload in &payloads {
            assert_eq!(machine.publish("few", payload, QOS), OperationOutcome::Done);
            machine.store.batch_size = 4;
        }
        machine.run_until_idle(|_| 0);
        assert_eq!(machine.payloads("b"), payloads);
    }

    #[test]
    fn an_erased_message_goes_to_no_further_session() {
        let mut machine = fleet(FEATURE_LEVEL_MAX);
        machine.publish("all/ann", "hers", QOS);
        machine.publish("all/bob", "his", QOS);
        machine.run_one(Operation::Forget { username: "ann", topics: vec!["all/ann"] });
        steps(&mut machine);
        assert_eq!(machine.payloads("d1"), ["his"]);
    }
}
