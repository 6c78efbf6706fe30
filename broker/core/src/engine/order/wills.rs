//! Keeps a will in order with its client's messages, although QoS 0 needs no in-flight window. The
//! publisher of a forwarded message is unknown, so all QoS 0 messages wait while a will is queued.

use std::collections::VecDeque;

use super::Order;
use crate::budget::Load;
use crate::engine::Engine;
use crate::engine::deliver::queue_limits;
use crate::engine::durable::RaftAccess;
use crate::engine::outgoing::Outgoing;
use crate::engine::split_borrows::Deliveries;
use crate::engine::timeout::TIMERS_PER_CALL_MAX;
use crate::forward_batch_format::Mark;
use crate::router::Target;
use crate::session::{Delivery, QueueLimits, Session, SessionSlot, WillOrder};
use crate::types::{Millis, QoS};

/// How long after its live copy a will may reach a durable queue.
const COMMIT_MILLIS_MAX: u64 = 3_000;

/// How long QoS 0 waits for a resumed backlog. A client may need a QoS 0 reply before it acknowledges.
const BACKLOG_MILLIS_MAX: u64 = 2_000;

impl Session {
    /// Records a message for its durable queue, if that is a will.
    #[inline]
    pub(in crate::engine) fn expect_will(&mut self, now: Millis, number: u64) {
        if Mark::Will.is_in(number) {
            self.queue.will = Some(WillOrder::Expected(now));
        }
    }

    /// Whether a QoS 0 message is a will, or may follow a queued one.
    #[inline]
    pub(in crate::engine) fn is_near_will(&self, number: u64) -> bool {
        self.queue.will.is_some() || Mark::Will.is_in(number)
    }

    /// How many messages of its durable queue precede the QoS 0 message that waits in memory.
    #[inline]
    pub(in crate::engine) fn durable_ahead(&self) -> Option<u64> {
        let first = self.queue.front().filter(|it| it.number != 0)?;
        Some(first.number.saturating_sub(self.durable.as_ref()?.next_seq))
    }
}

/// The sessions that have resumed with a backlog, by the time from which QoS 0 may overtake it.
pub(super) type ResumedBacklogs = VecDeque<(Millis, SessionSlot, u32)>;

impl Order {
    pub(in crate::engine) fn next_backlog_timeout(&self) -> Option<Millis> {
        self.backlogs.front().map(|it| it.0)
    }
}

impl Engine {
    /// Makes QoS 0 wait for a resumed session's backlog, which may have a will.
    pub(in crate::engine) fn expect_will_in_backlog(&mut self, now: Millis, slot: SessionSlot) {
        if self.sessions.get(slot).is_some_and(|it| self.durable.has_unsent(it))
            && let Some(session) = self.sessions.get_mut(slot)
        {
            session.queue.will = Some(WillOrder::InBacklog);
            self.order.backlogs.push_back((now.plus(BACKLOG_MILLIS_MAX), slot, session.serial));
        }
    }

    pub(in crate::engine) fn run_backlog_timers(&mut self, now: Millis) {
        for _ in 0..TIMERS_PER_CALL_MAX {
            let due = self.order.backlogs.pop_front_if(|it| it.0 <= now);
            let Some((_, slot, serial)) = due else { return };
            let session = self.sessions.get(slot).filter(|it| it.serial == serial);
            if session.is_some_and(|it| it.queue.will == Some(WillOrder::InBacklog)) {
                self.deliveries().send_waiting_qos0(now, slot);
                self.send_pending(now, slot);
            }
        }
    }
}

impl RaftAccess {
    /// The end of a session's durable queue, if it has one.
    fn queue_end(&self, session: &Session) -> Option<u64> {
        let store = self.session_store().filter(|_| session.durable.is_some())?;
        store.sessions().next_seq(session.client_id.as_str())
    }

    pub(super) fn has_unsent(&self, session: &Session) -> bool {
        session.durable.as_ref().is_some_and(|it| Some(it.next_seq) < self.queue_end(session))
    }
}

impl Deliveries<'_> {
    /// Queues a QoS 0 message behind the session's waiting ones. Returns false to send it now. Beyond half
    /// of the queue's limits, QoS 0 overtakes again, instead of being dropped.
    #[cold]
    pub(in crate::engine) fn queue_behind_will(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        target: &Target,
    ) -> bool {
        let budget = self.sessions.budget(self.config, self.counters, Load::one(0));
        let (slot, publish) = (target.session, outgoing.publish);
        let Some(session) = self.sessions.get_mut(slot) else { return false };
        let Some(connection) = session.connection else { return false };
        let is_recent = |it: &WillOrder| matches!(*it, WillOrder::Expected(at) if now.since(at) < COMMIT_MILLIS_MAX);
        let expected = session.queue.will.filter(is_recent);
        if session.queue.is_empty() && !self.durable.has_unsent(session) {
            session.queue.allocated_mut().into_iter().for_each(|it| it.will = expected);
            return false;
        }
        let ids = target.subscription_ids.as_deref().unwrap_or_default();
        let retain = publish.retain && target.retain_as_published;
        let Some(delivery) = outgoing.delivery(QoS::AtMostOnce, retain, ids) else { return false };
        let (bytes, limits) = (delivery.message.bytes(), queue_limits(self.config));
        let half =
            QueueLimits { messages_max: limits.messages_max / 2, bytes_max: limits.bytes_max / 2 };
        if session.queue.can_accept(bytes, half) && session.has_budget_for(&budget, bytes)
            || self.connections.at(connection).is_some_and(|it| it.topic_auth.is_some())
        {
            if session.queue.will != Some(WillOrder::InBacklog) || Mark::Will.is_in(outgoing.number)
            {
                session.queue.will = expected.or(Some(WillOrder::Queued));
            }
            // A QoS 0 delivery's number is the end of the durable queue, if there is one.
            let number = self.durable.queue_end(session).unwrap_or(0);
            self.enqueue(now, slot, publish, Some(Delivery { number, ..delivery }));
            return true;
        }
        self.send_waiting_qos0(now, slot);
        false
    }

    /// Lets a session's waiting QoS 0 messages overtake its other ones.
    fn send_waiting_qos0(&mut self, now: Millis, slot: SessionSlot) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        session.queue.will = None;
        let Some(connection) = session.connection else { return };
        // They may be waiting for the identity provider.
        if self.connections.at(connection).is_some_and(|it| it.topic_auth.is_some()) {
            return;
        }
        for waiting in self.take_queued_if(slot, |it| it.qos == QoS::AtMostOnce) {
            if self.sessions.get(slot).is_some_and(|it| it.may_still_receive(&waiting)) {
                self.start_delivery(now, slot, connection, waiting);
            }
        }
    }
}
