//! Tells publishers about full in-memory queues. With `whenFull: Refuse` their messages are refused.
//! Otherwise they wait for a client that keeps up and is near its allowance of a shared limit.
//!
//! Other engines acknowledge a message before it reaches the queue. A full queue therefore
//! advertises its filters, and exceeds its limit by the messages that were already in transit.

use std::collections::BTreeMap;

use crate::budget::{Budget, Load};
use crate::codec::packet::Publish;
use crate::engine::deliver::queue_limits;
use crate::engine::losses::Lost;
use crate::engine::shared_subscriptions::MOVED_MAX;
use crate::engine::split_borrows::{Backpressure, Deliveries};
use crate::engine::{Engine, EngineConfig};
use crate::loss_reason::LossReason;
use crate::router::Subscriber;
use crate::session::{Delivery, QueueLimits, Session, SessionSlot, Subscription, share_tag};
use crate::state::{ALL_MARKERS, marker_filter};
use crate::topic::TopicFilter;
use crate::types::{Millis, QoS};

/// The bytes that may be in transit to one engine. A refusing queue may exceed its limit by them.
const IN_TRANSIT_BYTES_MAX: usize = 32 << 20;
/// The interval between checks for expired messages, changed subscriptions and ended sessions.
const CHECK_MILLIS: u64 = 50;
/// Maximum sessions and markers per check, give or take one session's.
const CHECKED_MAX: usize = 1_024;
/// The newest messages of a queue that are searched for those of a group.
const NEWEST_MAX: usize = 64;

/// The markers of this engine's full queues.
#[derive(Default)]
pub(in crate::engine) struct FullQueues {
    markers: BTreeMap<SessionSlot, BTreeMap<String, Subscriber>>,
    next_check: Millis,
    next_slot: SessionSlot,
    /// Whether other engines have markers.
    has_remote: bool,
}

impl FullQueues {
    pub(in crate::engine) const fn set_remote(&mut self, has_markers: bool) {
        self.has_remote = has_markers;
    }

    pub(in crate::engine) fn next_check(&self) -> Option<Millis> {
        (!self.markers.is_empty()).then_some(self.next_check)
    }
}

impl EngineConfig {
    /// The limits at which a queue drops this message; `None` if the total limit does.
    pub(in crate::engine) fn drop_limits(
        &self,
        now: Millis,
        budget: &Budget,
        session: &Session,
        published: QoS,
        delivery: &Delivery,
    ) -> Option<QueueLimits> {
        let (limits, bytes) = (queue_limits(self), delivery.message.bytes());
        if !self.sessions.rejects_when_full() || published == QoS::AtMostOnce {
            // Messages that move to a group member have already left their previous queue.
            let may_have_moved = published != QoS::AtMostOnce
                && delivery.share.is_some()
                && session.queue.len() < MOVED_MAX;
            let has_space = session.has_budget_for(budget, bytes)
                || published != QoS::AtMostOnce && session.may_exceed_allowance(now, budget)
                || may_have_moved && self.is_within_overshoot(budget, IN_TRANSIT_BYTES_MAX);
            return has_space.then_some(limits);
        }
        let bytes_max = limits.bytes_max.saturating_add(IN_TRANSIT_BYTES_MAX);
        self.is_within_overshoot(budget, IN_TRANSIT_BYTES_MAX)
            .then_some(QueueLimits { messages_max: usize::MAX, bytes_max })
    }

    /// Whether all queues together exceed their budget by at most `bytes` for each engine.
    fn is_within_overshoot(&self, budget: &Budget, bytes: usize) -> bool {
        budget.excess_bytes() <= bytes as u64 * self.budgets.queues.account_count()
    }
}

impl Engine {
    pub(in crate::engine) fn check_full_queues(&mut self, now: Millis) {
        if self.full_queues.next_check().is_none_or(|at| at > now) {
            return;
        }
        self.full_queues.next_check = now.plus(CHECK_MILLIS);
        let mut work = 0;
        while work < CHECKED_MAX {
            let from = std::mem::take(&mut self.full_queues.next_slot);
            let Some((&slot, markers)) = self.full_queues.markers.range(from..).next() else {
                return;
            };
            (self.full_queues.next_slot, work) = (slot + 1, work + 1 + markers.len());
            while work < 2 * CHECKED_MAX
                && self.deliveries().drop_first_if_expired(now, slot).is_some()
            {
                work += 1;
            }
            // At the total limit, messages are queued although no acknowledgement will send them.
            self.send_pending(now, slot);
            self.backpressure().update_markers(now, slot);
        }
    }
}

impl Backpressure<'_> {
    /// Whether an in-memory queue on any engine may be full.
    #[inline(always)]
    pub(in crate::engine) fn may_have_full_queue(&self) -> bool {
        self.full_queues.has_remote
            || !self.full_queues.markers.is_empty()
            || !self.sessions.changed_queues.is_empty()
    }

    /// Whether a full in-memory queue on any engine refuses a message.
    #[inline(always)]
    pub(in crate::engine) fn is_refused_in_memory(&mut self, publish: &Publish<'_>) -> bool {
        self.config.sessions.rejects_when_full()
            && publish.qos != QoS::AtMostOnce
            && self.has_full_subscriber(publish.topic)
    }

    /// Whether a full in-memory queue on any engine subscribes to a topic.
    pub(super) fn has_full_subscriber(&mut self, topic: &str) -> bool {
        self.update_changed_markers();
        self.durable.store().is_some_and(|it| it.is_refused_in_memory(topic))
    }

    #[inline(never)]
    pub(in crate::engine) fn update_changed_markers(&mut self) {
        while let Some((slot, now)) = self.sessions.changed_queues.pop_first() {
            let session = self.full_session(now, slot);
            if session.is_some() != self.full_queues.markers.contains_key(&slot)
                || session.is_some_and(|it| self.is_overfull(it))
            {
                self.update_markers(now, slot);
            }
        }
    }

    fn full_session(&self, now: Millis, slot: SessionSlot) -> Option<&Session> {
        let budget = self.sessions.budget(self.config, self.counters, Load::one(1));
        self.sessions.get(slot).filter(|it| {
            if !self.config.sessions.rejects_when_full() {
                // Its markers can change with each check.
                return it.subscriptions.len() <= CHECKED_MAX
                    && it.is_awaited(now, &budget, Load::default());
            }
            !it.queue.is_empty()
                && (!it.has_budget_for(&budget, 1) || it.queue.is_full(queue_limits(self.config)))
        })
    }

    /// Whether a queue has kept growing beyond its limit, as when other members decline its messages.
    fn is_overfull(&self, session: &Session) -> bool {
        let QueueLimits { messages_max, bytes_max } = queue_limits(self.config);
        session.queue.len() / 2 >= messages_max
            || session.queue.bytes().saturating_sub(bytes_max) >= IN_TRANSIT_BYTES_MAX / 4
    }

    fn markers_of(&self, slot: SessionSlot, session: &Session) -> BTreeMap<String, Subscriber> {
        // Each empty queue takes one more message, so many of them could exceed any bound.
        let budget = self.sessions.budget(self.config, self.counters, Load::default());
        let refuses_all = self.config.sessions.rejects_when_full()
            && !self.config.is_within_overshoot(&budget, IN_TRANSIT_BYTES_MAX / 2);
        let grows_by = |key: &str| {
            let mut newest = session.queue.iter().rev().take(NEWEST_MAX);
            newest.any(|it| it.share.as_deref().map(share_tag::group_filter) == Some(key))
        };
        let mut markers = BTreeMap::new();
        for Subscription { filter, options, .. } in
            session.subscriptions.iter().filter(|it| it.options.qos != QoS::AtMostOnce)
        {
            let subscriber = Subscriber::new(slot, *options, None);
            if refuses_all {
                return ALL_MARKERS.map(|it| (it.to_owned(), subscriber)).into();
            }
            if let Ok(parsed) = TopicFilter::parse(filter, usize::MAX)
                && (parsed.share_name().is_none()
                    || !self.config.sessions.rejects_when_full()
                    || self.is_overfull(session) && grows_by(filter)
                    || !self.membership().has_other_free_member(filter, session))
            {
                markers.insert(marker_filter(parsed.filter()), subscriber);
            }
        }
        markers
    }

    fn update_markers(&mut self, now: Millis, slot: SessionSlot) {
        let Some(store) = self.durable.store() else { return };
        let wanted = self.full_session(now, slot).map(|it| self.markers_of(slot, it));
        let mut earlier = self.full_queues.markers.remove(&slot).unwrap_or_default();
        for (marker, subscriber) in wanted.iter().flatten() {
            if earlier.remove(marker).is_none() {
                self.router.subscribe(marker, *subscriber, true);
                store.markers.set(marker, true);
            }
        }
        for marker in earlier.keys() {
            self.router.unsubscribe(marker, slot);
            store.markers.set(marker, false);
        }
        // A burst can fill the queue of a subscriber that keeps up.
        let is_stalled = self.full_session(now, slot).is_some_and(|it| !it.is_keeping_up(now));
        if self.config.sessions.rejects_when_full() && is_stalled {
            self.deliveries().announce_loss(now, slot.into(), LossReason::QueueFull, None, "");
        }
        self.full_queues.markers.extend(wanted.map(|it| (slot, it)));
    }
}

impl Deliveries<'_> {
    fn drop_first_if_expired(&mut self, now: Millis, slot: SessionSlot) -> Option<()> {
        let session = self.sessions.get_mut(slot).filter(|it| it.handover.is_none())?;
        session.queue.front().filter(|it| it.message.expires_at() <= now)?;
        let message = session.queue.pop()?.message;

        self.counters.queued_messages -= 1;
        self.counters.queued_bytes -= message.bytes() as u64;
        self.record_loss(now, slot, LossReason::Expired, Lost::Queued(&message), "");
        Some(())
    }
}
