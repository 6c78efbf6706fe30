//! One shard of durable sessions, indexed by client ID, user and deadline. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::dormancy::Access;
use super::is_indexed;
use super::queue_entry::Entry;
use super::queue_ledger::QueueLedger;
use super::record::SessionRecord;
use super::subscription_index::IndexEntry;
use super::table::{Slot, Table};
use crate::budget::Load;
use crate::codec::packet::SubscriptionOptions;
use crate::loss_reason::LossReason;
use crate::message_store::StoredMessage;
use crate::session::{ByUser, Since, UserHash};
use crate::sorted_list::Sorted;
use crate::state::{Ready, SessionBatchResult, SessionKey, SessionLimits};
use crate::topic::LevelIndex;
use crate::types::{Millis, QoS, SubscriptionId};

/// A message being enqueued.
#[derive(Debug, Clone, Copy)]
pub(in crate::state) struct Incoming<'a> {
    pub(in crate::state) message: &'a StoredMessage,
    pub(in crate::state) topic: &'a str,
    /// The durable session that publishes it.
    pub(in crate::state) publisher: Option<&'a str>,
    pub(in crate::state) limits: &'a SessionLimits,
    pub(in crate::state) log_index: u64,
    pub(in crate::state) now: Millis,
    /// Whether other sessions or groups may get it in another step.
    pub(in crate::state) is_shared: bool,
}

impl<'a> Incoming<'a> {
    /// A message with known recipients, which needs no topic matching.
    pub(in crate::state) const fn addressed(
        message: &'a StoredMessage,
        limits: &'a SessionLimits,
        log_index: u64,
        now: Millis,
    ) -> Self {
        Self { message, topic: "", publisher: None, limits, log_index, now, is_shared: false }
    }
}

/// The result of enqueueing a message in one shard or group.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(in crate::state) struct EnqueueCount {
    /// Sessions that enqueued it.
    pub(in crate::state) sessions: u64,
    /// Sessions whose queue was full.
    pub(in crate::state) full: u64,
}

impl EnqueueCount {
    pub(in crate::state) const fn add(&mut self, other: Self) {
        self.sessions += other.sessions;
        self.full += other.full;
    }
}

/// The sessions of one shard.
#[derive(Debug)]
pub(in crate::state) struct Shard {
    pub(in crate::state) table: Table,
    by_id: LevelIndex,
    pub(in crate::state) by_user: ByUser,
    /// By time, and then by Client Identifier.
    timers: Sorted<(Millis, Slot)>,
    /// Offline flags by slot, so that listings can count without reading records.
    offline: Vec<bool>,
    /// The sum of [`SessionRecord::metadata_bytes`].
    pub(in crate::state) metadata_bytes: u64,
}

impl Shard {
    pub(in crate::state) fn new(seed: u64, table: Table) -> Self {
        let slots: Vec<Slot> = table.slots_after(None).collect();
        let (by_user, timers, offline) = Default::default();
        let mut shard = Self {
            table,
            by_id: LevelIndex::new(seed),
            by_user,
            timers,
            offline,
            metadata_bytes: 0,
        };
        slots.into_iter().for_each(|slot| shard.index_session(slot));
        shard
    }

    pub(in crate::state) fn slot_of(&self, client_id: &str) -> Option<Slot> {
        self.by_id.find(self.hash(client_id), |slot| self.table.id(slot) == client_id)
    }

    fn hash(&self, client_id: &str) -> u32 {
        self.by_id.hash(0, client_id.as_bytes())
    }

    pub(in crate::state) fn get(&self, client_id: &str) -> Option<&Arc<SessionRecord>> {
        self.table.at(self.slot_of(client_id)?)
    }

    /// Copy-on-write access to a record. Must not change its user, holder, will or timers.
    pub(in crate::state) fn get_mut(&mut self, client_id: &str) -> Option<&mut SessionRecord> {
        self.table.at_mut(self.slot_of(client_id)?)
    }

    /// Modifies a record, including its holder or timers.
    pub(in crate::state) fn change(
        &mut self,
        client_id: &str,
        change: impl FnOnce(&mut SessionRecord),
    ) {
        let Some(slot) = self.slot_of(client_id) else { return };
        let Some(record) = self.table.at_mut(slot) else { return };
        let before = record.due_at();
        self.metadata_bytes -= record.will_bytes();
        change(record);
        self.metadata_bytes += record.will_bytes();
        self.offline[slot as usize] = record.holder.is_none() && !record.is_remnant();
        let after = record.due_at();
        if before != after {
            self.move_timer(slot, before, after);
        }
    }

    /// Sets a session's user, sharing the string with its client ID or another session if equal.
    pub(super) fn set_user(&mut self, client_id: &str, username: Option<&str>) {
        let Some(slot) = self.slot_of(client_id) else { return };
        let name_at = |slot| self.table.at(slot).and_then(|record| record.username.as_ref());
        if name_at(slot).map(|name| &**name) == username {
            return;
        }
        let namesake = UserHash::of(username).and_then(|it| self.by_user.slots_from(it, 0).next());
        let known = namesake.and_then(name_at).cloned();
        let Some(record) = self.table.at_mut(slot) else { return };
        self.by_user.remove(record.username.as_deref(), slot);
        self.by_user.insert(username, slot);
        self.metadata_bytes -= record.username.as_deref().map_or(0, str::len) as u64;
        self.metadata_bytes += username.map_or(0, str::len) as u64;
        let mut texts = known.into_iter().chain([record.client_id.to_shared()]);
        record.username =
            username.map(|name| texts.find(|text| **text == *name).unwrap_or_else(|| name.into()));
    }

    fn move_timer(&mut self, slot: Slot, from: Millis, to: Millis) {
        let (table, id) = (&self.table, self.table.id(slot));
        let order = |sought: Millis| {
            move |&(at, other): &(Millis, Slot)| {
                at.cmp(&sought).then_with(|| table.id(other).cmp(id))
            }
        };
        if from != Millis::NEVER {
            self.timers.remove(order(from));
        }
        if to != Millis::NEVER {
            self.timers.insert((to, slot), order(to));
        }
    }

    pub(in crate::state) fn insert(&mut self, record: Arc<SessionRecord>) {
        let slot = self.table.insert(record);
        self.index_session(slot);
    }

    fn index_session(&mut self, slot: Slot) {
        let Some(record) = self.table.at(slot) else { return };
        self.by_id.insert(self.hash(record.client_id.as_str()), slot);
        self.by_user.insert(record.username.as_deref(), slot);
        self.metadata_bytes += record.metadata_bytes();
        self.offline.resize(self.table.slot_count(), false);
        self.offline[slot as usize] = record.holder.is_none() && !record.is_remnant();
        self.move_timer(slot, Millis::NEVER, record.due_at());
    }

    pub(in crate::state) fn remove(&mut self, slot: Slot) -> Option<Arc<SessionRecord>> {
        self.move_timer(slot, self.table.at(slot)?.due_at(), Millis::NEVER);
        let record = self.table.remove(slot)?;
        self.by_id.remove(self.hash(record.client_id.as_str()), slot);
        self.by_user.remove(record.username.as_deref(), slot);
        self.metadata_bytes -= record.metadata_bytes();
        self.offline[slot as usize] = false;
        Some(record)
    }

    /// Whether the slot contains an offline session.
    pub(super) fn is_offline(&self, slot: Slot) -> bool {
        self.offline[slot as usize]
    }

    /// All sessions, in the order of their Client Identifiers.
    pub(in crate::state) fn iter(&self) -> impl Iterator<Item = &Arc<SessionRecord>> {
        self.iter_after(None)
    }

    /// The sessions after this client ID, in the same order.
    pub(in crate::state) fn iter_after(
        &self,
        id: Option<&str>,
    ) -> impl Iterator<Item = &Arc<SessionRecord>> + use<'_> {
        self.table.iter_after(id)
    }

    /// A superset of these users' sessions, in a node-specific order.
    pub(in crate::state) fn of_users(
        &self,
        users: &BTreeSet<UserHash>,
    ) -> impl Iterator<Item = &Arc<SessionRecord>> {
        self.by_user.slots(users).filter_map(|slot| self.table.at(slot))
    }

    /// The earliest session deadline.
    pub(in crate::state) fn next_due(&self) -> Option<Millis> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// A session whose deadline has passed.
    pub(in crate::state) fn first_due_session(&self, now: Millis) -> Option<SessionKey> {
        let (_, slot) = self.timers.first().filter(|(at, _)| *at <= now)?;
        Some(self.table.at(*slot)?.client_id.clone())
    }

    /// Enqueues a message for these subscriptions, which must be grouped by session. `applied`
    /// collects the sessions to notify and those that drop messages.
    pub(in crate::state) fn publish(
        &mut self,
        incoming: &Incoming<'_>,
        access: Option<Access<'_>>,
        matched: &[IndexEntry],
        ledger: &mut QueueLedger,
        applied: &mut SessionBatchResult,
    ) -> EnqueueCount {
        let mut kept = EnqueueCount::default();
        for holdings in matched.chunk_by(|a, b| a.place == b.place) {
            let Some(record) = self.table.at_mut(holdings[0].place.slot()) else { continue };
            let holdings = holdings.iter().map(|holding| (holding.options, holding.id));
            let entry = match access.is_some_and(|it| it.has_dormant(record)) {
                false => build_entry(&record.client_id, incoming, holdings),
                true => active_entry(record, incoming, access),
            };
            let Some(entry) = entry else { continue };
            enqueue_entry(record, entry, incoming, &mut kept, ledger, applied);
        }
        kept
    }

    /// Puts a message into the queue of one session.
    pub(in crate::state) fn enqueue(
        &mut self,
        client_id: &str,
        entry: Entry,
        incoming: &Incoming<'_>,
        ledger: &mut QueueLedger,
        applied: &mut SessionBatchResult,
    ) -> EnqueueCount {
        let mut kept = EnqueueCount::default();
        if let Some(record) = self.get_mut(client_id) {
            enqueue_entry(record, entry, incoming, &mut kept, ledger, applied);
        }
        kept
    }
}

pub(super) fn enqueue_entry(
    record: &mut SessionRecord,
    mut entry: Entry,
    incoming: &Incoming<'_>,
    kept: &mut EnqueueCount,
    ledger: &mut QueueLedger,
    applied: &mut SessionBatchResult,
) {
    // A message that could not be refused, such as a broadcast, exceeds the limit instead.
    let is_forced = incoming.limits.refuses && entry.share().is_none();
    let bytes = entry.bytes();
    if !is_forced && !record.has_capacity(bytes, incoming.limits, ledger) {
        let has_dropped = record.drop_expired(incoming.now, incoming.limits, ledger, applied);
        if !has_dropped || !record.has_capacity(bytes, incoming.limits, ledger) {
            kept.full += 1;
            // Another group member may have capacity.
            if entry.share().is_none() {
                record.dropped_full = record.dropped_full.saturating_add(1);
                applied.record_undelivered(
                    incoming.now,
                    record,
                    [incoming.message],
                    LossReason::QueueFull,
                );
                applied.drops.add_full_queue(record);
            }
            return;
        }
    }
    entry.set_since(Since::at(incoming.now));
    ledger.teams.record_enqueued(record.team, &entry);
    record.push(entry);
    ledger.update_totals(Load::default(), Load::one(bytes));
    kept.sessions += 1;
    applied.is_congested |= record.is_congested(incoming.limits);
    if let Some(holder) = record.holder
        && record.notified_at != incoming.log_index as u32
    {
        record.notified_at = incoming.log_index as u32;
        applied.ready.push(Ready { holder, client_id: record.client_id.clone() });
    }
}

/// The queue entry for a session's matching subscriptions; `None` for no delivery or for QoS 0,
/// which bypasses the Raft log. Spec: MQTT 5.0 section 3.3.4.
pub(in crate::state) fn build_entry(
    client_id: &SessionKey,
    incoming: &Incoming<'_>,
    matching: impl Iterator<Item = (SubscriptionOptions, Option<SubscriptionId>)>,
) -> Option<Entry> {
    let is_own = incoming.publisher == Some(client_id.as_str());
    let (qos, retain, ids) =
        delivery_options(is_own, incoming.message.qos(), incoming.message.retain(), matching)?;
    let ids = (!ids.is_empty()).then(|| ids.into());
    Some(Entry::new(incoming.message, qos, retain).with_subscriptions(ids, None))
}

/// Such an entry for the subscriptions that match a message and are not dormant.
#[inline(never)]
pub(super) fn active_entry(
    record: &mut SessionRecord,
    incoming: &Incoming<'_>,
    access: Option<Access<'_>>,
) -> Option<Entry> {
    let is_active =
        access.filter(|it| it.has_dormant(record)).map(|it| it.active_predicate(record));
    let matching = record.subscriptions.matching(incoming.topic);
    let active = matching.filter(|it| is_indexed(it) && is_active.as_ref().is_none_or(|is| is(it)));
    build_entry(&record.client_id, incoming, active.map(|it| (it.options, it.id)))
}

/// The QoS, RETAIN and Subscription Identifiers of such an entry.
pub(super) fn delivery_options(
    is_own: bool,
    published: QoS,
    is_retained: bool,
    matching: impl Iterator<Item = (SubscriptionOptions, Option<SubscriptionId>)>,
) -> Option<(QoS, bool, Vec<SubscriptionId>)> {
    let (mut qos, mut retain, mut ids) = (QoS::AtMostOnce, false, Vec::new());
    for (options, id) in matching.filter(|(options, _)| !(is_own && options.no_local)) {
        qos = qos.max(options.qos);
        retain |= options.retain_as_published;
        ids.extend(id);
    }
    let qos = qos.min(published);
    (qos != QoS::AtMostOnce).then_some((qos, retain && is_retained, ids))
}
