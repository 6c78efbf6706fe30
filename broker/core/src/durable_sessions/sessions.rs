//! The sessions of one shard, and which of their Subscriptions match a topic. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use slab::Slab;

use super::batch::SessionLimits;
use super::record::{Entry, SessionRecord};
use super::{Loss, Ready, SessionBatchResult, SessionKey};
use crate::codec::packet::SubscriptionOptions;
use crate::session::{ByUser, SessionSlot, Since, UserHash};
use crate::stored::StoredMessage;
use crate::topic::FilterTrie;
use crate::types::{Millis, QoS, SubscriptionId};

/// A session's Subscription as the shard's tree keeps it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Holding {
    slot: usize,
    options: SubscriptionOptions,
    id: Option<SubscriptionId>,
}

/// A message on its way into sessions.
#[derive(Debug, Clone, Copy)]
pub(super) struct Incoming<'a> {
    pub(super) message: &'a StoredMessage,
    pub(super) topic: &'a str,
    /// The durable session that publishes it.
    pub(super) publisher: Option<&'a str>,
    pub(super) limits: &'a SessionLimits,
    pub(super) log_index: u64,
    pub(super) now: Millis,
}

impl<'a> Incoming<'a> {
    /// A message of which it is known who gets it: no topic has to be matched.
    pub(super) const fn addressed(
        message: &'a StoredMessage,
        limits: &'a SessionLimits,
        log_index: u64,
        now: Millis,
    ) -> Self {
        Self { message, topic: "", publisher: None, limits, log_index, now }
    }
}

/// What became of a message in one shard or group.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct KeepCount {
    /// Sessions that keep it.
    pub(super) sessions: u64,
    /// Sessions that have no room.
    pub(super) full: u64,
    /// Expired messages that made room, and their bytes.
    pub(super) expired: u64,
    pub(super) expired_bytes: u64,
}

impl KeepCount {
    pub(super) const fn add(&mut self, other: Self) {
        self.sessions += other.sessions;
        self.full += other.full;
        self.expired += other.expired;
        self.expired_bytes += other.expired_bytes;
    }
}

/// The sessions of one shard.
#[derive(Debug)]
pub(super) struct Shard {
    sessions: Slab<Arc<SessionRecord>>,
    by_id: BTreeMap<SessionKey, usize>,
    by_user: ByUser,
    filters: FilterTrie<Holding>,
    timers: BTreeSet<(Millis, SessionKey)>,
    matched: Vec<Holding>,
}

impl Shard {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            sessions: Slab::new(),
            by_id: BTreeMap::new(),
            by_user: ByUser::default(),
            filters: FilterTrie::with_seed(seed),
            timers: BTreeSet::new(),
            matched: Vec::new(),
        }
    }

    pub(super) fn get(&self, client_id: &str) -> Option<&Arc<SessionRecord>> {
        self.sessions.get(*self.by_id.get(client_id)?)
    }

    /// The session in a slot. It keeps its slot for as long as it lasts.
    pub(super) fn at(&self, slot: usize) -> Option<&Arc<SessionRecord>> {
        self.sessions.get(slot)
    }

    /// Every slot in use is below this number.
    pub(super) fn slot_count(&self) -> usize {
        self.sessions.capacity()
    }

    /// To change anything but the user, the tree and the timers. A snapshot that is being written
    /// keeps the record as it was.
    pub(super) fn get_mut(&mut self, client_id: &str) -> Option<&mut SessionRecord> {
        let slot = *self.by_id.get(client_id)?;
        self.sessions.get_mut(slot).map(Arc::make_mut)
    }

    /// To change the user, or when something is due.
    pub(super) fn change(&mut self, client_id: &str, change: impl FnOnce(&mut SessionRecord)) {
        let Some(&slot) = self.by_id.get(client_id) else { return };
        let Some(record) = self.sessions.get_mut(slot).map(Arc::make_mut) else { return };
        let user = record.username.clone();
        let (key, before) = (record.client_id.clone(), record.due_at());
        change(record);
        if user != record.username {
            self.by_user.remove(user.as_deref(), slot as SessionSlot);
            self.by_user.insert(record.username.as_deref(), slot as SessionSlot);
        }
        let after = record.due_at();
        if before != after {
            self.timers.remove(&(before, key.clone()));
            if after != Millis::NEVER {
                self.timers.insert((after, key));
            }
        }
    }

    /// Adds a session, with its Subscriptions.
    pub(super) fn insert(&mut self, record: Arc<SessionRecord>) {
        let key = record.client_id.clone();
        if record.due_at() != Millis::NEVER {
            self.timers.insert((record.due_at(), key.clone()));
        }
        let subscriptions = record.subscriptions.to_vec();
        let slot = self.sessions.insert(record);
        self.by_id.insert(key, slot);
        self.by_user.insert(self.sessions[slot].username.as_deref(), slot as SessionSlot);
        for subscription in &subscriptions {
            if super::store::is_indexed(subscription) {
                let (options, id) = (subscription.options, subscription.id);
                self.filters.insert(&subscription.filter, Holding { slot, options, id });
            }
        }
    }

    /// Takes a session out, with its Subscriptions.
    pub(super) fn remove(&mut self, client_id: &str) -> Option<Arc<SessionRecord>> {
        let slot = self.by_id.remove(client_id)?;
        let record = self.sessions.try_remove(slot)?;
        self.by_user.remove(record.username.as_deref(), slot as SessionSlot);
        self.timers.remove(&(record.due_at(), record.client_id.clone()));
        for subscription in record.subscriptions.iter() {
            self.filters.remove(&subscription.filter, |holding| holding.slot == slot);
        }
        Some(record)
    }

    /// Puts a Subscription into the tree.
    pub(super) fn hold(
        &mut self,
        client_id: &str,
        filter: &str,
        options: SubscriptionOptions,
        id: Option<SubscriptionId>,
    ) {
        if let Some(slot) = self.by_id.get(client_id).copied() {
            self.filters.insert(filter, Holding { slot, options, id });
        }
    }

    /// Takes a Subscription out of the tree.
    pub(super) fn let_go(&mut self, client_id: &str, filter: &str) {
        if let Some(slot) = self.by_id.get(client_id).copied() {
            self.filters.remove(filter, |holding| holding.slot == slot);
        }
    }

    /// All sessions, in the order of their Client Identifiers.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<SessionRecord>> {
        self.by_id.values().filter_map(|slot| self.sessions.get(*slot))
    }

    /// The sessions of these users, and perhaps of others, in the same order.
    pub(super) fn of_users(&self, users: &BTreeSet<UserHash>) -> Vec<&Arc<SessionRecord>> {
        let slots = self.by_user.slots(users);
        let mut records: Vec<_> =
            slots.filter_map(|slot| self.sessions.get(slot as usize)).collect();
        records.sort_by(|a, b| a.client_id.cmp(&b.client_id));
        records
    }

    /// The sessions behind this Client Identifier, in the same order.
    pub(super) fn iter_after(&self, id: Option<&str>) -> impl Iterator<Item = &Arc<SessionRecord>> {
        let range = (id.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        self.by_id.range::<str, _>(range).filter_map(|(_, slot)| self.sessions.get(*slot))
    }

    /// When something is due in a session next.
    pub(super) fn next_due(&self) -> Option<Millis> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// A session in which something is due.
    pub(super) fn due(&self, now: Millis) -> Option<SessionKey> {
        self.timers.first().filter(|(at, _)| *at <= now).map(|(_, key)| key.clone())
    }

    /// How many Subscriptions match a topic.
    pub(super) fn count_matches(&self, topic: &str) -> u64 {
        let mut count = 0;
        self.filters.for_each_match(topic, |_| count += 1);
        count
    }

    /// The sessions with a matching Subscription, in the order of their Client Identifiers.
    pub(super) fn matching(&self, topic: &str) -> BTreeSet<SessionKey> {
        let mut keys = BTreeSet::new();
        self.filters.for_each_match(topic, |holding| {
            keys.extend(self.at(holding.slot).map(|record| record.client_id.clone()));
        });
        keys
    }

    /// Puts a message into the queues of all sessions that match. `applied` gets those whose
    /// client's worker is to be told, and those that lose messages.
    pub(super) fn publish(
        &mut self,
        incoming: Incoming<'_>,
        applied: &mut SessionBatchResult,
    ) -> KeepCount {
        let mut matched = std::mem::take(&mut self.matched);
        self.filters.for_each_match(incoming.topic, |holding| matched.push(*holding));
        matched.sort_by_key(|holding| holding.slot);
        let mut kept = KeepCount::default();
        for holdings in matched.chunk_by(|a, b| a.slot == b.slot) {
            let Some(record) = self.sessions.get_mut(holdings[0].slot) else { continue };
            let holdings = holdings.iter().map(|holding| (holding.options, holding.id));
            let Some(entry) = entry(&record.client_id, &incoming, holdings) else { continue };
            keep(Arc::make_mut(record), entry, &incoming, &mut kept, applied);
        }
        matched.clear();
        self.matched = matched;
        kept
    }

    /// Puts a message into the queue of one session.
    pub(super) fn give(
        &mut self,
        client_id: &str,
        entry: Entry,
        incoming: &Incoming<'_>,
        applied: &mut SessionBatchResult,
    ) -> KeepCount {
        let mut kept = KeepCount::default();
        if let Some(record) = self.get_mut(client_id) {
            keep(record, entry, incoming, &mut kept, applied);
        }
        kept
    }
}

fn keep(
    record: &mut SessionRecord,
    mut entry: Entry,
    incoming: &Incoming<'_>,
    kept: &mut KeepCount,
    applied: &mut SessionBatchResult,
) {
    if !record.has_room(entry.bytes(), incoming.limits) {
        let (messages, bytes) = record.drop_expired(incoming.now, applied);
        kept.expired += messages;
        kept.expired_bytes += bytes;
        if messages == 0 || !record.has_room(entry.bytes(), incoming.limits) {
            kept.full += 1;
            // Another member of a group may have room.
            if entry.share().is_none() {
                record.dropped_full = record.dropped_full.saturating_add(1);
                applied.note_undelivered(incoming.now, record, [incoming.message], Loss::QueueFull);
                if !std::mem::replace(&mut record.is_dropping, true) {
                    applied.drops.dropping.push(record.client_id.clone());
                }
            }
            return;
        }
    }
    entry.since = Since::at(incoming.now);
    record.push(entry);
    kept.sessions += 1;
    if let Some(holder) = record.holder
        && record.told_at != incoming.log_index
    {
        record.told_at = incoming.log_index;
        applied.ready.push(Ready { holder, client_id: record.client_id.clone() });
    }
}

/// What a session's matching Subscriptions make of a message; `None` when it gets none, or one of
/// QoS 0, which the log does not carry. Spec: MQTT 5.0 section 3.3.4.
pub(super) fn entry(
    client_id: &SessionKey,
    incoming: &Incoming<'_>,
    matching: impl Iterator<Item = (SubscriptionOptions, Option<SubscriptionId>)>,
) -> Option<Entry> {
    let is_own = incoming.publisher == Some(client_id.as_str());
    let (mut qos, mut retain, mut ids) = (QoS::AtMostOnce, false, Vec::new());
    for (options, id) in matching.filter(|(options, _)| !(is_own && options.no_local)) {
        qos = qos.max(options.qos);
        retain |= options.retain_as_published;
        ids.extend(id);
    }
    let qos = qos.min(incoming.message.qos());
    let retain = retain && incoming.message.retain();
    (qos != QoS::AtMostOnce).then(|| {
        let ids = (!ids.is_empty()).then(|| ids.into());
        Entry::new(incoming.message.clone(), qos, retain).by(ids, None)
    })
}
