//! Applies batches of operations. Deterministic: the outcome depends on the state and the batch.

use std::collections::BTreeSet;
use std::sync::MutexGuard;
use std::sync::atomic::Ordering;

use super::apply_cost::MESSAGE;
use super::bookkeeping::{Bookkeeping, Proposer};
use super::publish::Receivers;
use super::sessions::detach::DisconnectOptions;
use super::sessions::is_membership;
use super::sessions::queue_ledger::QueueLedger;
use super::sessions::record::SessionRecord;
use super::sessions::subscription_index::Place;
use super::{
    ALL_SHARDS, ApplyContext, BatchOrigin, GroupForm, Operation, OperationOutcome, Pick, Ready,
    ReplicatedState, SessionBatch, SessionBatchResult, SessionLimits, SessionRef, shard_of,
};
use crate::session::SubscriptionState;
use crate::types::{Millis, PacketId};

/// Maximum tracked proposers. The earliest started is evicted first.
const PROPOSERS_MAX: usize = 1024;

impl ReplicatedState {
    /// Applies a batch. A duplicate changes nothing and returns the same outcomes.
    pub fn apply<'a>(
        &'a self,
        batch: &SessionBatch,
        context: ApplyContext<'a>,
    ) -> SessionBatchResult {
        let mut applying = Applier::new(self, batch.origin, batch.now, batch.limits, context);
        applying.bookkeeping.queues.teams.begin_batch(&batch.teams);
        if let Some(outcomes) = applying.begin_batch(&batch.operations) {
            return SessionBatchResult { outcomes, ..applying.applied };
        }
        let follows_gap = applying.bookkeeping.replay.is_some();
        if follows_gap {
            applying.relax_for_replay();
        }
        let mut rest = &batch.operations[..];
        while !rest.is_empty() {
            let outcome = match postcard::take_from_bytes::<Operation<'_>>(rest) {
                Ok((operation, tail)) => {
                    rest = tail;
                    applying.applied.is_structural |= operation.is_structural();
                    if follows_gap {
                        applying.replay(operation)
                    } else {
                        applying.apply_operation(operation)
                    }
                }
                Err(_) => {
                    rest = &[];
                    OperationOutcome::Malformed
                }
            };
            // Moved entries add no payload.
            applying.bookkeeping.queues.teams.end_message(0);
            applying.applied.outcomes.push(outcome);
        }
        applying.end_batch()
    }
}

/// A batch that is being applied.
pub(super) struct Applier<'a> {
    pub(super) store: &'a ReplicatedState,
    pub(super) bookkeeping: MutexGuard<'a, Bookkeeping>,
    pub(super) origin: BatchOrigin,
    pub(super) now: Millis,
    /// The lowest message ID at this time.
    pub(super) first_id: u64,
    pub(super) limits: SessionLimits,
    /// The limits of the batch, also while a will raises `limits`.
    pub(super) batch_limits: SessionLimits,
    /// The proposer's measurement, plus the messages that this batch has queued.
    pub(super) payload_bytes: Option<u64>,
    pub(super) context: ApplyContext<'a>,
    pub(super) applied: SessionBatchResult,
    /// Whether the cached set of validated topics matches this batch's policy.
    pub(super) knows_coverage: bool,
    /// The topics on which a full queue has refused a rule's or bridge's message of this batch.
    pub(super) refused_topics: BTreeSet<Box<str>>,
    /// Kept apart until the end: brokers without subscribers omit them, but number the other live
    /// messages by position.
    pub(super) presence: Vec<super::LiveMessage>,
}

impl<'a> Applier<'a> {
    fn new(
        store: &'a ReplicatedState,
        origin: BatchOrigin,
        now: Millis,
        limits: SessionLimits,
        context: ApplyContext<'a>,
    ) -> Self {
        let mut bookkeeping = store.bookkeeping();
        bookkeeping.work.begin_batch(context.log_index);
        let limits = store.effective_limits(limits);
        Self {
            store,
            bookkeeping,
            origin,
            now,
            first_id: store.time().first_id(now),
            limits,
            batch_limits: limits,
            payload_bytes: limits.payload_bytes,
            context,
            knows_coverage: false,
            refused_topics: BTreeSet::new(),
            presence: Vec::new(),
            applied: SessionBatchResult {
                lists_undelivered: store.lists_undelivered(),
                ..SessionBatchResult::default()
            },
        }
    }

    /// Checks the batch's origin. Returns the outcomes if the batch is a duplicate or stale.
    fn begin_batch(&mut self, operations: &[u8]) -> Option<Vec<OperationOutcome>> {
        let BatchOrigin { node, start, seq, settled } = self.origin;
        let known = self.bookkeeping.proposers.get(&node).map(|proposer| proposer.start);
        if known.is_some_and(|known| known > start) {
            return Some(all_stale(operations));
        }
        if self.store.has_feature(crate::cluster_state::Feature::Dormancy) {
            self.bookkeeping.downtime.record_batch(self.now, known != Some(start));
        }
        if known.is_some_and(|known| known < start) {
            self.on_process_gone(node, start - 1);
        }
        if known != Some(start) {
            self.bookkeeping.proposers.insert(node, Proposer { start, ..Proposer::default() });
            self.evict_oldest_proposer();
        }
        let proposer = self.bookkeeping.proposers.entry(node).or_default();
        proposer.outcomes.retain(|batch, _| *batch >= settled);
        if seq <= proposer.last && proposer.last != 0 {
            let outcomes = proposer.outcomes.get(&seq).cloned();
            return Some(outcomes.unwrap_or_else(|| all_stale(operations)));
        }
        proposer.last = seq;
        None
    }

    fn evict_oldest_proposer(&mut self) {
        if self.bookkeeping.proposers.len() > PROPOSERS_MAX {
            let proposers = self.bookkeeping.proposers.iter();
            let first = proposers.min_by_key(|(node, p)| (p.start, **node)).map(|(node, _)| *node);
            first.map(|node| self.bookkeeping.proposers.remove(&node));
        }
    }

    fn end_batch(mut self) -> SessionBatchResult {
        self.applied.live.append(&mut self.presence);
        self.applied.drops.session_ended = std::mem::take(&mut self.bookkeeping.ended_messages);
        let outcomes = self.applied.outcomes.clone();
        self.bookkeeping.totals.operations += outcomes.len() as u64;
        self.bookkeeping.work.total += outcomes.len() as u64 * MESSAGE;
        self.bookkeeping.wake_work_proposer();
        if self.applied.is_congested {
            self.store.congested_at.store(self.now.0, Ordering::Relaxed);
        }
        self.store.publish_totals(&self.bookkeeping);
        self.store.update_crowded(&self.batch_limits, &self.bookkeeping);
        self.store.streams().end_batch();
        self.bookkeeping.to_wake.drain(..).for_each(std::task::Waker::wake);
        if let Some(proposer) = self.bookkeeping.proposers.get_mut(&self.origin.node) {
            proposer.outcomes.insert(self.origin.seq, outcomes);
        }
        self.applied
    }

    pub(super) fn apply_operation(&mut self, operation: Operation<'_>) -> OperationOutcome {
        use Operation as Op;
        match operation {
            Op::Attach(request) => self.attach(request, None),
            Op::AttachClaimed { claim, attach } => self.attach(attach, Some(claim)),
            Op::Detach { session, sent_to, is_will_dropped, expiry_seconds } => {
                let options = DisconnectOptions { is_will_dropped, expiry_seconds };
                self.detach(session, sent_to, options, &[])
            }
            Op::DetachMember { session, sent_to, is_will_dropped, expiry_seconds, live } => {
                let options = DisconnectOptions { is_will_dropped, expiry_seconds };
                self.detach(session, sent_to, options, &live)
            }
            Op::Discard { client_id } => self.discard_session(client_id, None),
            Op::DiscardClaimed { claim, client_id } => self.discard_session(client_id, Some(claim)),
            Op::Subscribe { session, subscriptions } => self.subscribe(session, subscriptions),
            Op::Unsubscribe { session, filters } => self.unsubscribe(session, &filters, None),
            Op::Leave { session, filters, sent_to, live } => {
                self.unsubscribe(session, &filters, Some((sent_to, &live)))
            }
            Op::Publish { publisher, shards, groups, is_retained, message } => {
                let groups = groups.into_iter().map(round_robin_group).collect();
                let receivers = Receivers { shards, groups, served: None };
                self.publish(publisher, receivers, is_retained, message, None)
            }
            Op::PublishShared { publisher, shards, groups, is_retained, message } => {
                let receivers = Receivers { shards, groups, served: None };
                self.publish(publisher, receivers, is_retained, message, None)
            }
            Op::PublishStamped(form) => self.publish_stamped(form),
            Op::PublishIfRetained(form) => self.publish_if_retained(form),
            Op::PublishKeyed(form) => self.publish_keyed(&form),
            Op::Feed(operation) => self.change_feeds(operation),
            Op::Stream(operation) => self.change_streams(operation),
            Op::PublishAnywhere { publisher, served, groups, is_retained, message } => {
                let receivers = Receivers { shards: ALL_SHARDS, groups, served: Some(&served) };
                self.publish(publisher, receivers, is_retained, message, None)
            }
            Op::PublishAccepted { shards, groups, message } => {
                self.publish_accepted(shards, &groups, message)
            }
            Op::Acknowledge { session, seqs } => self.acknowledge(session, &seqs),
            Op::Receive { session, seqs } => self.apply_pubrecs(session, &seqs),
            Op::Release { session, packet_ids } => self.apply_pubrels(session, &packet_ids),
            Op::Deliver { session, qos, retain, subscription_id, message } => {
                self.deliver_to_session(session, qos, retain, subscription_id, message)
            }
            Op::Forget { username, topics } => self.erase_user(username, &topics),
            Op::Withdraw { session, seqs } => self.erase_queued(session, &seqs),
            Op::Will(operation) => self.change_wills(operation),
            Op::Reading(operation) => self.change_consumers(operation),
            Op::Devices(operation) => self.change_devices(operation),
            Op::Orphan(operation) => self.change_orphans(operation),
            Op::DropExpired { client_id } => self.drop_expired(client_id),
            Op::Reassign(form) => self.reassign_unsent(&form),
            Op::Requeue { session, seqs } => self.requeue(session, &seqs),
            Op::QuotaDebt { client_id, until } => self.add_quota_debt(client_id, until),
            Op::Delay(form) => self.store_delayed(form),
            Op::DeleteDelayed { due_at, number } => self.delete_delayed((due_at, number)),
            Op::DeleteSubscription { client_id, filter } => self.revoke(client_id, filter),
            Op::PublishDue { client_id: id, username, message } => {
                self.adopt_deferred(id, username, message)
            }
            Op::Validated { number, is_passed, others } => {
                self.apply_validation(number, is_passed, &others)
            }
            Op::Expire { sessions_max } => self.expire(sessions_max),
            Op::NodeGone { node, start } => self.on_node_gone(node, start),
        }
    }

    fn on_node_gone(&mut self, node: crate::types::NodeId, start: u64) -> OperationOutcome {
        self.on_process_gone(node, start);
        OperationOutcome::Done
    }

    fn acknowledge(&mut self, session: SessionRef<'_>, seqs: &[u64]) -> OperationOutcome {
        self.with_attached(session, |record, ledger| {
            seqs.iter().for_each(|seq| drop(record.complete_message(*seq, ledger)))
        })
    }

    fn apply_pubrecs(&mut self, session: SessionRef<'_>, seqs: &[u64]) -> OperationOutcome {
        self.with_attached(session, |record, ledger| {
            seqs.iter().for_each(|seq| record.on_pubrec(*seq, ledger))
        })
    }

    fn apply_pubrels(&mut self, session: SessionRef<'_>, ids: &[PacketId]) -> OperationOutcome {
        self.with_attached(session, |record, _| ids.iter().for_each(|id| record.inbound.remove(id)))
    }

    /// Detaches a session. `live` lists its groups with connected non-durable members.
    fn detach(
        &mut self,
        session: SessionRef<'_>,
        sent_to: u64,
        disconnect: DisconnectOptions,
        live: &[&str],
    ) -> OperationOutcome {
        self.remove_if_cleanup_pending(session.client_id);
        if !self.is_attached(session) {
            return OperationOutcome::Stale;
        }
        self.detach_session(session.client_id, Some(sent_to), disconnect, live);
        OperationOutcome::Done
    }

    /// Whether the session is still attached to this connection.
    pub(super) fn is_attached(&self, session: SessionRef<'_>) -> bool {
        let shard = self.store.sessions.shard(session.client_id);
        shard.get(session.client_id).is_some_and(|record| is_attached_to(record, session))
    }

    /// Changes the queue or the inbound messages of a session.
    pub(super) fn with_attached(
        &mut self,
        session: SessionRef<'_>,
        change: impl FnOnce(&mut SessionRecord, &mut QueueLedger),
    ) -> OperationOutcome {
        let mut shard = self.store.sessions.shard(session.client_id);
        let record =
            shard.get_mut(session.client_id).filter(|record| is_attached_to(record, session));
        let Some(record) = record else { return OperationOutcome::Stale };
        self.change_queue(record, change);
        OperationOutcome::Done
    }

    /// Completes a session's messages and updates the totals.
    pub(super) fn change_queue(
        &mut self,
        record: &mut SessionRecord,
        change: impl FnOnce(&mut SessionRecord, &mut QueueLedger),
    ) {
        let (before, window_end) = (record.load(), record.window_end());
        change(record, &mut self.bookkeeping.queues);
        record.trim();
        self.applied.is_congested |= record.is_congested(&self.limits);
        self.bookkeeping.queues.update_totals(before, record.load());
        // Further messages have a Packet Identifier now.
        if let Some(holder) = record.holder.filter(|_| record.window_end() > window_end) {
            self.applied.ready.push(Ready { holder, client_id: record.client_id.clone() });
        }
    }

    pub(super) fn subscribe(
        &mut self,
        session: SessionRef<'_>,
        subscriptions: Vec<SubscriptionState>,
    ) -> OperationOutcome {
        if !self.is_attached(session) {
            return OperationOutcome::Stale;
        }
        self.flush_broadcasts_to(session.client_id);
        let number = shard_of(session.client_id);
        let mut has_changed = false;
        for subscription in subscriptions {
            let mut shard = self.store.sessions.shard_at(number);
            let Some(slot) = shard.slot_of(session.client_id) else { continue };
            let Some(record) = shard.table.at_mut(slot) else { continue };
            record.checked = Default::default();
            // A group keeps its round-robin position when its only member resubscribes.
            let stays_member = is_membership(&subscription);
            let (at, earlier) = match record.subscriptions.position(&subscription.filter) {
                Some(at) if record.subscriptions[at] == subscription => continue,
                Some(at) => (at, Some(record.subscriptions.replace(at, subscription))),
                None => {
                    let at = record.subscriptions.len();
                    let bytes = super::subscription_bytes(&subscription.filter);
                    record.subscriptions.push(subscription);
                    shard.metadata_bytes += bytes;
                    (at, None)
                }
            };
            let (mut index, place) = (self.store.sessions.write_index(), Place::new(number, slot));
            if let Some(earlier) = earlier.filter(|_| !stays_member) {
                has_changed |= index.remove(&shard.table, place, &earlier);
            }
            has_changed |= index.add(&mut shard.table, place, at);
        }
        if has_changed {
            self.store.sessions.index_changed();
        }
        OperationOutcome::Done
    }
}

/// Targets a group with round-robin selection.
pub(super) const fn round_robin_group(key: &str) -> GroupForm<'_> {
    GroupForm { key, pick: Pick::Next, has_live: false }
}

fn is_attached_to(record: &SessionRecord, session: SessionRef<'_>) -> bool {
    record.attachment == session.attachment && record.holder.is_some()
}

/// The outcomes of a stale batch.
fn all_stale(operations: &[u8]) -> Vec<OperationOutcome> {
    let mut rest = operations;
    let next = std::iter::from_fn(|| {
        let (_, tail) = postcard::take_from_bytes::<Operation<'_>>(rest).ok()?;
        rest = tail;
        Some(OperationOutcome::Stale)
    });
    next.collect()
}

#[cfg(test)]
#[path = "apply_test.rs"]
mod tests;
