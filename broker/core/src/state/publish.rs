//! Enqueues published messages for durable sessions and shared subscription groups.

use std::sync::Arc;

use super::apply::{Applier, round_robin_group};
use super::apply_cost::MESSAGE;
use super::sessions::dormancy::Access;
use super::sessions::is_indexed;
use super::sessions::queue_entry::Entry;
use super::sessions::queue_ledger::cost;
use super::sessions::shard::{EnqueueCount, Incoming};
use super::{
    BatchOrigin, DurableRoute, GroupForm, LiveAudience, LiveBody, LiveMessage, MessageForm,
    OperationOutcome, PublisherForm, SessionLimits, SessionRef, StampedForm,
};
use crate::budget::Budget;
use crate::cluster_state::Feature;
use crate::feed::Stamp;
use crate::retained::RetainedChange;
use crate::router::Message;
use crate::types::{QoS, SubscriptionId};

/// The retained copies that a worker can propose before it sees that the in-flight window is full.
const COPIES_MAX: u64 = 256;

/// Whether to retain a message, and what happens at the retained message limit.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Retain {
    No,
    /// The publisher gets a positive acknowledgement anyway, so its subscribers need the message.
    IfPossible,
    OrReject,
}

/// The sessions and groups that a message is for.
pub(super) struct Receivers<'a> {
    /// One bit for each shard whose sessions are matched.
    pub(super) shards: u16,
    /// One member of each gets the message.
    pub(super) groups: Vec<GroupForm<'a>>,
    /// If given, every other matching group gets the message too, except these.
    pub(super) served: Option<&'a [&'a str]>,
}

impl<'a> Applier<'a> {
    #[inline]
    pub(super) fn access(&self) -> Option<Access<'a>> {
        self.store.access(self.context.policy)
    }

    pub(super) fn publish_stamped(&mut self, form: StampedForm<'_>) -> OperationOutcome {
        let StampedForm { publisher, shards, groups, served, is_retained, stamp, message } = form;
        let receivers = Receivers { shards, groups, served: served.as_deref() };
        self.publish(publisher, receivers, is_retained, message, Some(stamp))
    }

    pub(super) fn publish_accepted(
        &mut self,
        shards: u16,
        groups: &[GroupForm<'_>],
        form: MessageForm<'_>,
    ) -> OperationOutcome {
        let (Some(topic), limits) = (form.topic(), self.limits) else {
            return OperationOutcome::Malformed;
        };
        self.limits = match limits.refuses && shards == 0 {
            // The in-memory queue that it leaves was limited too.
            true => SessionLimits {
                refuses: true,
                messages_total_max: u64::MAX,
                bytes_total_max: u64::MAX,
                ..limits.times(2)
            },
            // A higher total limit would give away the reserve of the connected sessions.
            false if !limits.refuses && self.payload_bytes.is_some() => SessionLimits {
                messages_total_max: limits.messages_total_max,
                bytes_total_max: limits.bytes_total_max,
                ..limits.times(2)
            },
            false => limits.times(2),
        };
        self.enqueue_all(&Arc::new(form.to_message()), topic, None, shards, groups);
        self.limits = limits;
        OperationOutcome::Done
    }

    pub(super) fn publish_if_retained(&mut self, form: StampedForm<'_>) -> OperationOutcome {
        let StampedForm { publisher, shards, groups, served, stamp, message, .. } = form;
        let Some(topic) = message.topic() else { return OperationOutcome::Malformed };
        if let Some(outcome) = self.check_publisher(publisher.as_ref()) {
            return outcome;
        }
        if self.is_refused_by_stream(topic, message, &stamp)
            || self.store.feeds().is_refused(topic, &stamp)
        {
            return OperationOutcome::Refused;
        }
        let outcome = self.store_message(
            publisher,
            Receivers { shards, groups, served: served.as_deref() },
            Retain::OrReject,
            message,
            None,
        );
        if outcome == OperationOutcome::Done {
            self.offer_to_feeds(topic, message, stamp);
        }
        outcome
    }

    /// Puts a message into the queues of its receivers, and with a stamp into feeds and streams.
    pub(super) fn publish(
        &mut self,
        publisher: Option<PublisherForm<'_>>,
        receivers: Receivers<'_>,
        is_retained: bool,
        form: MessageForm<'_>,
        stamp: Option<Stamp>,
    ) -> OperationOutcome {
        let retain = match is_retained {
            false => Retain::No,
            true if self.store.has_feature(Feature::RefusingQueues) => Retain::IfPossible,
            true => Retain::OrReject,
        };
        self.store_message(publisher, receivers, retain, form, stamp)
    }

    fn store_message(
        &mut self,
        publisher: Option<PublisherForm<'_>>,
        receivers: Receivers<'_>,
        retain: Retain,
        form: MessageForm<'_>,
        stamp: Option<Stamp>,
    ) -> OperationOutcome {
        let is_retained = retain != Retain::No;
        if let Some(outcome) = self.check_publisher(publisher.as_ref()) {
            return outcome;
        }
        let Some(topic) = form.topic() else { return OperationOutcome::Malformed };
        if stamp.as_ref().is_some_and(|stamp| self.is_refused_by_stream(topic, form, stamp)) {
            return OperationOutcome::Refused;
        }
        let is_for_feeds_only =
            stamp.is_some() && !is_retained && receivers.shards == 0 && receivers.groups.is_empty();
        let mut route = DurableRoute::default();
        let Receivers { shards, groups, served } = receivers;
        let groups = match served {
            Some(served) => {
                self.store.sessions().fill_route(topic, &mut route);
                with_unserved_groups(groups, served, &route)
            }
            None => groups,
        };
        if self.is_refused_by_queue(topic, form, stamp.as_ref(), shards, &groups) {
            return OperationOutcome::QueueFull;
        }
        let is_fed = stamp.is_some_and(|stamp| self.offer_to_feeds(topic, form, stamp));
        if is_for_feeds_only {
            self.record_inbound_qos2(publisher);
            return OperationOutcome::Done;
        }
        let message = Arc::new(form.to_message());
        if is_retained && !self.retain(&message) {
            if retain == Retain::OrReject {
                return OperationOutcome::Full;
            }
            self.applied.drops.not_retained += 1;
        }
        let from = publisher.as_ref().map(|publisher| publisher.session.client_id);

        let kept = self.enqueue_all(&message, topic, from, shards, &groups);
        if kept.sessions == 0 && kept.full > 0 && !is_retained && !is_fed {
            return OperationOutcome::Full;
        }
        self.record_inbound_qos2(publisher);
        OperationOutcome::Done
    }

    /// Detects a publish to skip: the session was taken over, or it is a QoS 2 duplicate.
    pub(super) fn check_publisher(
        &self,
        publisher: Option<&PublisherForm<'_>>,
    ) -> Option<OperationOutcome> {
        let PublisherForm { session, packet_id } = publisher?;
        let shard = self.store.sessions.shard(session.client_id);
        let record = shard.get(session.client_id);
        let record = record.filter(|record| record.attachment == session.attachment);
        let Some(record) = record.filter(|record| record.holder.is_some()) else {
            return Some(OperationOutcome::Stale);
        };
        let is_known = packet_id.is_some_and(|id| record.inbound.contains(&id));
        is_known.then_some(OperationOutcome::Done)
    }

    /// Records an inbound QoS 2 message in the publisher's session.
    pub(super) fn record_inbound_qos2(&mut self, publisher: Option<PublisherForm<'_>>) {
        if let Some(PublisherForm { session, packet_id: Some(packet_id) }) = publisher {
            self.with_attached(session, |record, _| {
                record.inbound.insert(packet_id);
            });
        }
    }

    pub(super) fn retain(&mut self, message: &Arc<Message>) -> bool {
        let Some(publish) = message.as_publish() else { return false };
        let topic = publish.topic.into();
        let message = (!publish.payload.is_empty()).then(|| Message::clone(message));
        (self.context.retain)(RetainedChange { topic, message })
    }

    /// Enqueues a message for all its recipients.
    pub(super) fn enqueue_all(
        &mut self,
        body: &Arc<Message>,
        topic: &str,
        publisher: Option<&str>,
        shards: u16,
        groups: &[GroupForm<'_>],
    ) -> EnqueueCount {
        let mut kept = EnqueueCount::default();
        if body.expires_at() <= self.now {
            return kept;
        }
        let (bytes, message) = (body.bytes() as u64, &self.store.messages().keep(Arc::clone(body)));
        let limits = self.with_budget(self.limits, bytes);
        let is_shared = groups.len() + usize::from(shards != 0) > 1;
        let incoming = Incoming {
            topic,
            publisher,
            is_shared,
            ..Incoming::addressed(message, &limits, self.context.log_index, self.now)
        };
        let is_spent = self.payload_bytes.map(|_| limits.budget.is_exhausted());
        if is_spent.unwrap_or_else(|| self.lacks_space_for(bytes)) {
            kept.full = 1;
        } else {
            if shards != 0 {
                kept = self.enqueue_for_subscribers(&incoming, body, shards);
            }
            for group in groups {
                kept.add(self.assign_to_group(incoming, *group, None));
            }
        }
        self.count_stored(kept, bytes);
        kept
    }

    /// Enqueues a message for these shards' matching sessions, now or as a batched broadcast.
    fn enqueue_for_subscribers(
        &mut self,
        incoming: &Incoming<'_>,
        body: &Arc<Message>,
        shards: u16,
    ) -> EnqueueCount {
        let (mut matched, count_max) =
            (std::mem::take(&mut self.bookkeeping.matched), self.receivers_max());
        let count = self.store.sessions.read_index().collect_matching(
            incoming.topic,
            count_max,
            &mut matched,
        );
        let mut kept = EnqueueCount::default();
        if count > count_max {
            kept = self.broadcast(incoming, body, count);
        } else {
            self.flush_broadcasts_to_all(&matched);
            for holdings in matched.chunk_by(|a, b| a.place.shard() == b.place.shard()) {
                let number = holdings[0].place.shard();
                if shards & 1 << number != 0 {
                    kept.add(self.store.sessions.shard_at(number).publish(
                        incoming,
                        self.access(),
                        holdings,
                        &mut self.bookkeeping.queues,
                        &mut self.applied,
                    ));
                }
            }
            self.count_enqueued(kept, incoming);
        }
        matched.clear();
        self.bookkeeping.matched = matched;
        kept
    }

    /// `limits` with the use of the total limit, including a message of this size. All its recipients
    /// get the same budget, because brokers visit them in different orders.
    pub(super) fn with_budget(&self, limits: SessionLimits, bytes: u64) -> SessionLimits {
        let Some(stored) = self.payload_bytes else { return limits };
        // A refusing queue cannot drop a pending broadcast, so its room is taken already.
        let owed = if limits.refuses { self.bookkeeping.broadcasts.pending_entries() } else { 0 };
        let used =
            cost(self.bookkeeping.queues.queued.count + owed + 1, stored.saturating_add(bytes));
        SessionLimits { budget: Budget { used, limit: limits.total() }, ..limits }
    }

    /// Whether the total limit leaves no queue room for a message of this size.
    pub(super) fn lacks_space_for(&self, bytes: u64) -> bool {
        if self.payload_bytes.is_some() {
            return self.with_budget(self.limits, bytes).budget.is_exhausted();
        }
        let promised =
            self.bookkeeping.queues.queued.bytes + self.bookkeeping.broadcasts.pending_bytes();
        promised.saturating_add(bytes) > self.limits.bytes_total_max
    }

    /// Accounts for the entries of a message.
    pub(super) fn count_enqueued(&mut self, kept: EnqueueCount, incoming: &Incoming<'_>) {
        self.bookkeeping.work.total += (kept.sessions + kept.full) * MESSAGE;
        let is_shared = incoming.is_shared || kept.sessions > 1;
        self.bookkeeping.queues.add_entries(incoming.message, kept.sessions as u32, is_shared);
    }

    /// Accounts for a new message of this size, after all its recipients.
    fn count_stored(&mut self, kept: EnqueueCount, bytes: u64) {
        if kept.sessions > 0 {
            self.payload_bytes = self.payload_bytes.map(|stored| stored.saturating_add(bytes));
        }
        self.bookkeeping.queues.teams.end_message(bytes);
        self.count_full_drops(kept.full);
    }

    /// Counts queue-full drops in the totals and in the proposer's result.
    pub(super) fn count_full_drops(&mut self, sessions: u64) {
        self.bookkeeping.totals.full += sessions;
        self.applied.drops.queue_full += sessions;
    }

    /// Makes the proposing node deliver a message to non-durable subscribers.
    pub(super) fn send_live(&mut self, audience: LiveAudience, message: LiveBody) {
        let BatchOrigin { node, start, .. } = self.origin;
        self.applied.live.push(LiveMessage {
            node,
            start,
            audience,
            message,
            will_at: None,
            local_number: None,
        });
    }

    /// Enqueues a message for a single session.
    pub(super) fn deliver_to_session(
        &mut self,
        session: SessionRef<'_>,
        qos: QoS,
        retain: bool,
        subscription_id: Option<SubscriptionId>,
        form: MessageForm<'_>,
    ) -> OperationOutcome {
        let message = Arc::new(form.to_message());
        if !(self.is_attached(session) || retain && self.is_still_subscribed(session, &message)) {
            return OperationOutcome::Stale;
        }
        // It has been replaced, and the session received the new message as a normal subscriber.
        let is_retained = || self.context.is_retained.is_none_or(|holds| holds(&message));
        if retain && !self.store.is_current_presence(&message).unwrap_or_else(is_retained) {
            return OperationOutcome::Done;
        }
        self.flush_broadcasts_to(session.client_id);
        let message = self.store.messages().keep(message);
        let bytes = message.bytes() as u64;
        if self.lacks_space_for(bytes) {
            self.count_full_drops(1);
            return OperationOutcome::Full;
        }
        let mut limits = self.with_budget(self.limits, bytes).times(1);
        if self.limits.refuses {
            limits = limits.times(2);
            limits.messages_max = limits.messages_max.saturating_add(COPIES_MAX);
        }
        let log_index = self.context.log_index;
        let now = self.now;
        let incoming = Incoming::addressed(&message, &limits, log_index, now);
        let ids = subscription_id.map(|id| [id].into());
        let entry = Entry::new(&message, qos, retain).with_subscriptions(ids, None);

        let mut shard = self.store.sessions.shard(session.client_id);
        let kept = shard.enqueue(
            session.client_id,
            entry,
            &incoming,
            &mut self.bookkeeping.queues,
            &mut self.applied,
        );
        drop(shard);
        self.count_enqueued(kept, &incoming);
        self.count_stored(kept, bytes);
        if kept.sessions == 0 {
            return OperationOutcome::Full;
        }
        OperationOutcome::Done
    }

    /// Whether a session that was taken over after its SUBSCRIBE still wants a retained message.
    fn is_still_subscribed(&self, session: SessionRef<'_>, message: &Message) -> bool {
        let shard = self.store.sessions.shard(session.client_id);
        let record = shard.get(session.client_id);
        self.store.has_feature(Feature::LateRetainedCopies)
            && record.is_some_and(|it| it.subscriptions.any_match(message.topic(), is_indexed))
    }
}

/// These groups, and those of the route that are neither among them nor served.
fn with_unserved_groups<'a>(
    mut groups: Vec<GroupForm<'a>>,
    served: &[&str],
    route: &'a DurableRoute,
) -> Vec<GroupForm<'a>> {
    for group in &route.groups {
        let key = &*group.key;
        if !served.contains(&key) && groups.iter().all(|named| named.key != key) {
            groups.push(round_robin_group(key));
        }
    }
    groups
}
