//! The replicated record of one durable session. Pure.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use broker_policy::team::TeamId;

use super::dormancy::Checked;
use super::queue::Queue;
use super::queue_entry::{Entry, Progress};
use super::queue_ledger::QueueLedger;
use super::team_queues::TeamUses;
use crate::budget::{Budget, Load, Owner, Owners};
use crate::loss_reason::LossReason;
use crate::message_store::StoredMessage;
use crate::router::Message;
use crate::session::{SubscriptionState, Subscriptions};
use crate::state::{
    ENTRY_BYTES, SessionBatchResult, SessionHolder, SessionLimits, subscription_bytes,
};
use crate::types::{Claim, ClientId, Millis, PacketId, QoS, SubscriptionId};

/// A will and its publication parameters.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::state) struct StoredWill {
    pub(in crate::state) message: Arc<Message>,
    pub(in crate::state) message_expiry_seconds: Option<u32>,
    pub(in crate::state) delay_seconds: u32,
}

/// A set of Packet Identifiers.
#[derive(Debug, Clone, Default, PartialEq)]
#[expect(clippy::box_collection, reason = "most sessions have none, and pay for a pointer")]
pub(in crate::state) struct PacketIds(Option<Box<BTreeSet<PacketId>>>);

impl PacketIds {
    pub(in crate::state) fn contains(&self, id: &PacketId) -> bool {
        self.0.as_ref().is_some_and(|ids| ids.contains(id))
    }

    pub(in crate::state) fn insert(&mut self, id: PacketId) {
        self.0.get_or_insert_default().insert(id);
    }

    pub(in crate::state) fn remove(&mut self, id: &PacketId) {
        self.0.take_if(|ids| ids.remove(id) && ids.is_empty());
    }

    pub(in crate::state) fn iter(&self) -> impl Iterator<Item = &PacketId> {
        self.0.iter().flat_map(|ids| ids.iter())
    }
}

impl FromIterator<PacketId> for PacketIds {
    fn from_iter<I: IntoIterator<Item = PacketId>>(ids: I) -> Self {
        Self(Some(BTreeSet::from_iter(ids)).filter(|ids| !ids.is_empty()).map(Box::new))
    }
}

/// A PUBLISH or PUBREL to send to the client.
#[derive(Debug, Clone, PartialEq)]
pub struct Outbound {
    /// The sequence number, from which [`crate::state::packet_id_of`] derives the Packet
    /// Identifier.
    pub seq: u64,
    /// The message; `None` when the client has it and PUBREL is to be sent.
    pub message: Option<StoredMessage>,
    /// QoS of the delivery.
    pub qos: QoS,
    /// RETAIN of the delivery.
    pub retain: bool,
    /// Identifiers of the Subscriptions that it matched.
    pub subscription_ids: Option<Box<[SubscriptionId]>>,
    /// The tag of its shared subscription, or of the reader that has taken it from a stream.
    pub share: Option<Arc<str>>,
}

/// A durable session.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::state) struct SessionRecord {
    pub(in crate::state) client_id: ClientId,
    /// Derived from the client ID. Not replicated.
    pub(in crate::state) team: TeamId,
    pub(in crate::state) username: Option<Arc<str>>,
    pub(in crate::state) expiry_seconds: u32,
    /// The latest attachment ID.
    pub(in crate::state) attachment: u64,
    /// The newest claim under which the session was attached.
    pub(in crate::state) claim: Claim,
    /// Where its client is connected.
    pub(in crate::state) holder: Option<SessionHolder>,
    /// The expiry time; `NEVER` while the client is connected.
    pub(in crate::state) expires_at: Millis,
    pub(in crate::state) will: Option<Box<StoredWill>>,
    /// When the will is published; `NEVER` while its client is connected.
    pub(in crate::state) will_at: Millis,
    pub(in crate::state) subscriptions: Subscriptions<SubscriptionState>,
    /// The messages. Completed ones remain as placeholders.
    pub(in crate::state) queue: Queue<Entry>,
    /// No queued message expires before this second. Not replicated.
    pub(in crate::state) fresh_until: u32,
    /// The sequence number of the first entry.
    pub(in crate::state) first_seq: u64,
    /// The last one that may have been sent on an earlier connection.
    pub(in crate::state) sent_to: u64,
    /// Messages that are not done, and their bytes.
    pub(in crate::state) messages: u64,
    pub(in crate::state) bytes: u64,
    /// QoS 2 messages that the client has published and not released.
    pub(in crate::state) inbound: PacketIds,
    /// The low bits of the log index at which the worker was last notified of new messages. Not replicated.
    pub(in crate::state) notified_at: u32,
    /// Reset when its user or its subscriptions change. Not replicated.
    pub(in crate::state) checked: Checked,
    /// Whether messages were dropped or refused since the queue was last empty. Not replicated.
    pub(in crate::state) is_dropping: bool,
    /// Messages dropped because the queue was full. Not replicated.
    pub(in crate::state) dropped_full: u32,
    /// Expired messages evicted to free capacity. Not replicated.
    pub(in crate::state) dropped_expired: u32,
}

/// The maximum span of in-flight sequence numbers: the number of Packet Identifiers. Also bounds
/// the entries scanned by one queue search.
pub(in crate::state) const SPAN_MAX: usize = 65_535;

/// The longest queue that each new message may search for expired ones.
pub(super) const SHORT_QUEUE_MAX: usize = 2_048;

impl SessionRecord {
    pub(in crate::state) fn new(client_id: ClientId) -> Self {
        Self {
            team: TeamId::of_name(client_id.as_str()),
            client_id,
            username: None,
            expiry_seconds: 0,
            attachment: 0,
            claim: Claim::default(),
            holder: None,
            expires_at: Millis::NEVER,
            will: None,
            will_at: Millis::NEVER,
            subscriptions: Subscriptions::default(),
            queue: Queue::default(),
            fresh_until: 0,
            first_seq: 1,
            sent_to: 0,
            messages: 0,
            bytes: 0,
            inbound: PacketIds::default(),
            notified_at: 0,
            checked: Checked::default(),
            is_dropping: false,
            dropped_full: 0,
            dropped_expired: 0,
        }
    }

    pub(super) fn will_bytes(&self) -> u64 {
        self.will.as_ref().map_or(0, |will| will.message.bytes() as u64)
    }

    /// Its approximate snapshot size, excluding the queue.
    pub(in crate::state) fn metadata_bytes(&self) -> u64 {
        let names = self.client_id.as_str().len() + self.username.as_deref().map_or(0, str::len);
        let filters = self.subscriptions.iter().map(|it| subscription_bytes(&it.filter));
        ENTRY_BYTES + names as u64 + self.will_bytes() + filters.sum::<u64>()
    }

    /// The next will or expiry deadline; `NEVER` if there is none.
    pub(super) fn due_at(&self) -> Millis {
        self.expires_at.min(self.will_at)
    }

    /// Number of the next message.
    pub(in crate::state) fn next_seq(&self) -> u64 {
        self.first_seq + self.queue.len() as u64
    }

    /// The first message that has no Packet Identifier yet, as an older one may still use it.
    pub(in crate::state) fn window_end(&self) -> u64 {
        self.next_seq().min(self.first_seq + SPAN_MAX as u64)
    }

    /// Records the last message that may have been sent. Without `sent_to`, that is any which the
    /// connection's in-flight `window` allowed: a QoS 2 message holds its slot until PUBREC is committed.
    pub(super) fn record_sent(&mut self, sent_to: Option<u64>, window: Option<u16>) {
        let last = self.window_end().saturating_sub(1);
        let known = self.sent_before_rewind().or(sent_to);
        let within_window = || {
            let holds_slot = |(_, it): &(u64, &Entry)| {
                it.qos() == QoS::ExactlyOnce && it.progress() == Progress::Waiting
            };
            let window = usize::from(window?);
            Some(self.entries_from(0).take(SPAN_MAX).filter(holds_slot).nth(window)?.0 - 1)
        };
        self.sent_to = self.sent_to.max(known.or_else(within_window).unwrap_or(last)).min(last);
        if let Some(sent_to) = known {
            self.end_rejected_releases(sent_to);
        }
        self.fresh_until = 0;
    }

    /// Whether a message of this size fits in its own and in all shared limits.
    #[inline]
    pub(in crate::state) fn has_capacity(
        &self,
        bytes: u64,
        limits: &SessionLimits,
        ledger: &QueueLedger,
    ) -> bool {
        let teams = &ledger.teams.of_batch;
        self.fits_own_limits(bytes, limits)
            && (limits.budget.is_within_limit()
                || self.fits_total(bytes, &limits.budget, &ledger.users))
            && (teams.is_empty() || self.fits_quota(bytes, limits, teams))
    }

    /// A connected client's in-flight window adds to its limit.
    #[inline]
    pub(super) fn fits_own_limits(&self, bytes: u64, limits: &SessionLimits) -> bool {
        let in_flight = if self.holder.is_some() { limits.in_flight_max } else { 0 };
        let messages_max = limits.messages_max.saturating_add(in_flight);
        // Completed messages still occupy entries after an incomplete one.
        let beyond_window = if limits.has_long_queues { messages_max } else { 0 };
        self.messages < messages_max
            && (self.bytes == 0 || self.bytes.saturating_add(bytes) <= limits.bytes_max)
            && (self.queue.len() as u64) < beyond_window.saturating_add(SPAN_MAX as u64)
    }

    /// Whether the total limit or one of its reserves admits a message of this size.
    #[inline(never)]
    pub(super) fn fits_total(&self, bytes: u64, budget: &Budget, users: &Owners) -> bool {
        budget.admits_queued(self.load(), bytes, self.holder.is_some())
            || users.admits_offline(budget, self.owner(), self.load() + Load::one(bytes))
    }

    /// Whether its team's quota admits a message of this size.
    #[inline(never)]
    pub(super) fn fits_quota(&self, bytes: u64, limits: &SessionLimits, teams: &TeamUses) -> bool {
        let budget = teams.get(&self.team).map(|it| it.budget(bytes, limits.total()));
        budget.is_none_or(|it| it.admits_team_queued(self.load(), bytes, self.holder.is_some()))
    }

    /// Who the session counts for.
    pub(in crate::state) fn owner(&self) -> Owner {
        Owner::of_single_item(self.client_id.as_str(), self.username.as_deref())
    }

    /// The messages that are not done.
    pub(in crate::state) const fn load(&self) -> Load {
        Load { count: self.messages, bytes: self.bytes }
    }

    /// Whether the client is connected, and its queue more than half full.
    pub(in crate::state) const fn is_congested(&self, limits: &SessionLimits) -> bool {
        self.holder.is_some()
            && (self.messages > limits.messages_max / 2 || self.bytes > limits.bytes_max / 2)
    }

    /// Whether the client is connected, and has no old message. Not replicated.
    pub(in crate::state) fn keeps_up(&self, now: Millis) -> bool {
        self.holder.is_some() && self.queue.front().is_none_or(|it| it.since().is_recent(now))
    }

    pub(in crate::state) fn push(&mut self, entry: Entry) {
        self.messages += 1;
        self.bytes += entry.bytes();
        self.fresh_until = self.fresh_until.min(fresh_until(&entry));
        self.queue.push_back(entry);
    }

    /// Drops expired messages that were never sent, and returns whether there were any. For a
    /// connected client, any message may have been sent.
    pub(in crate::state) fn drop_expired(
        &mut self,
        now: Millis,
        limits: &SessionLimits,
        ledger: &mut QueueLedger,
        applied: &mut SessionBatchResult,
    ) -> bool {
        // Messages in a long queue expire continually, so scan at most once per second.
        let until = match limits.has_bounded_searches && self.queue.len() > SHORT_QUEUE_MAX {
            true => Millis(now.0.saturating_sub(now.0 % 1_000 + 1)),
            false => now,
        };
        if self.holder.is_some() || until.0 / 1_000 < u64::from(self.fresh_until) {
            return false;
        }
        let before = self.load();
        let gone: Vec<u64> = self.expired_seqs(until).collect();
        for seq in gone {
            let message = self.complete_message(seq, ledger).and_then(|entry| entry.message());
            self.dropped_expired = self.dropped_expired.saturating_add(1);
            applied.record_undelivered(now, self, &message, LossReason::Expired);
        }
        self.trim();
        self.fresh_until = self.unsent().map(|(_, entry)| fresh_until(entry)).min().unwrap_or(0);
        ledger.update_totals(before, self.load());
        applied.drops.expired += before.count - self.messages;
        self.messages < before.count
    }

    /// The messages that have expired, and that no earlier connection was sent.
    pub(super) fn expired_seqs(&self, now: Millis) -> impl Iterator<Item = u64> {
        let has_expired =
            move |entry: &Entry| entry.stored().is_some_and(|message| message.expires_at() <= now);
        self.unsent().filter(move |(_, entry)| has_expired(entry)).map(|(seq, _)| seq)
    }

    /// The first entries that no earlier connection was sent.
    fn unsent(&self) -> impl Iterator<Item = (u64, &Entry)> {
        self.entries_from(self.sent_to + 1).take(SPAN_MAX)
    }

    /// The entries from a number on, with their numbers.
    pub(in crate::state) fn entries_from(&self, seq: u64) -> impl Iterator<Item = (u64, &Entry)> {
        let start = seq.max(self.first_seq);
        let position = usize::try_from(start - self.first_seq).unwrap_or(usize::MAX);
        (start..).zip(self.queue.iter_from(position))
    }

    fn index_of(&self, seq: u64) -> Option<usize> {
        let place = usize::try_from(seq.checked_sub(self.first_seq)?).ok()?;
        (place < self.queue.len()).then_some(place)
    }

    /// Completes a message. Returns its entry unless it was already complete.
    pub(in crate::state) fn complete_message(
        &mut self,
        seq: u64,
        ledger: &mut QueueLedger,
    ) -> Option<Entry> {
        let place = self.index_of(seq)?;
        let entry = self.queue.get_mut(place)?;
        if entry.progress() == Progress::Done {
            return None;
        }
        let finished = entry.release_message(Progress::Done);
        self.messages -= 1;
        self.is_dropping &= self.messages > 0;
        self.bytes -= finished.bytes();
        ledger.release(self.team, &finished);
        Some(finished)
    }

    /// Handles a PUBREC.
    pub(in crate::state) fn on_pubrec(&mut self, seq: u64, ledger: &mut QueueLedger) {
        let Some(entry) = self.index_of(seq).and_then(|place| self.queue.get_mut(place)) else {
            return;
        };
        if entry.progress() == Progress::Waiting && entry.qos() == QoS::ExactlyOnce {
            let received = entry.release_message(Progress::Received);
            self.bytes -= received.bytes();
            ledger.release(self.team, &received);
        }
    }

    /// Removes completed entries from the front of the queue.
    pub(in crate::state) fn trim(&mut self) {
        while self.queue.front().is_some_and(|entry| entry.progress() == Progress::Done) {
            self.queue.pop_front();
            self.first_seq += 1;
            self.fresh_until = 0;
        }
    }

    /// Appends a limited number of incomplete messages in this range. Returns where to resume.
    pub(in crate::state) fn read(
        &self,
        seqs: Range<u64>,
        count_max: usize,
        into: &mut Vec<Outbound>,
    ) -> u64 {
        let mut next = seqs.start.max(self.first_seq);
        let mut left = count_max;
        for (seq, entry) in self.entries_from(next) {
            if left == 0 || seq >= seqs.end {
                break;
            }
            if entry.progress() != Progress::Done {
                left -= 1;
                into.push(Outbound {
                    seq,
                    message: entry.message(),
                    qos: entry.qos(),
                    retain: entry.retain(),
                    subscription_ids: entry.subscription_ids().map(Box::from),
                    share: entry.share().cloned(),
                });
            }
            next = seq + 1;
        }
        next
    }
}

/// The second before which an entry's message doesn't expire.
fn fresh_until(entry: &Entry) -> u32 {
    let expires_at = entry.stored().map_or(Millis::NEVER, StoredMessage::expires_at);
    u32::try_from(expires_at.0 / 1_000).unwrap_or(u32::MAX)
}
