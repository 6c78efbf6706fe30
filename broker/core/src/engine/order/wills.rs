//! Keeps a will in order with its client's messages, although QoS 0 needs no in-flight window. The
//! publisher of a forwarded message is unknown, so all QoS 0 messages wait while a will is queued.

use crate::budget::Load;
use crate::engine::deliver::queue_limits;
use crate::engine::outgoing::Outgoing;
use crate::engine::split_borrows::Deliveries;
use crate::forward_batch_format::Mark;
use crate::router::Target;
use crate::session::{Delivery, QueueLimits, Session, SessionSlot, WillOrder};
use crate::types::{Millis, QoS};

/// How long after its live copy a will may reach a durable queue.
const COMMIT_MILLIS_MAX: u64 = 3_000;

impl Session {
    /// Records a message for its durable queue, if that is a will.
    #[inline]
    pub(in crate::engine) fn expect_will(&mut self, now: Millis, number: u64) {
        if Mark::Will.is_in(number) {
            self.queue.will = Some(WillOrder::Expected(now));
        }
    }

    /// Whether a QoS 0 message is a will, may follow a queued one, or may replace a queued value.
    #[inline]
    pub(in crate::engine) fn must_not_overtake(&self, outgoing: &Outgoing<'_>) -> bool {
        self.queue.will.is_some()
            || Mark::Will.is_in(outgoing.number)
            || outgoing.publish.retain
                && (!self.queue.is_empty() || self.durable.as_ref().is_some_and(|it| it.has_more))
    }

    /// How many messages of its durable queue precede the QoS 0 message that waits in memory.
    #[inline]
    pub(in crate::engine) fn durable_ahead(&self) -> Option<u64> {
        let first = self.queue.front().filter(|it| it.number != 0)?;
        Some(first.number.saturating_sub(self.durable.as_ref()?.next_seq))
    }
}

impl Deliveries<'_> {
    /// Makes QoS 0 wait for a resumed session's backlog, which may have a will.
    pub(in crate::engine) fn expect_will_in_backlog(&mut self, slot: SessionSlot) {
        if self.has_unsent_durable(slot)
            && let Some(session) = self.sessions.get_mut(slot)
        {
            session.queue.will = Some(WillOrder::Queued);
        }
    }

    /// The end of a session's durable queue, if it has one.
    fn durable_end(&self, slot: SessionSlot) -> Option<u64> {
        let session = self.sessions.get(slot).filter(|it| it.durable.is_some())?;
        self.durable.session_store()?.sessions().next_seq(session.client_id.as_str())
    }

    fn has_unsent_durable(&self, slot: SessionSlot) -> bool {
        let view = self.sessions.get(slot).and_then(|it| it.durable.as_ref());
        view.is_some_and(|it| Some(it.next_seq) < self.durable_end(slot))
    }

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
        // A QoS 0 delivery's number is the end of the durable queue, if there is one.
        let (end, has_unsent) = (self.durable_end(slot), self.has_unsent_durable(slot));
        let Some(session) = self.sessions.get_mut(slot) else { return false };
        let Some(connection) = session.connection else { return false };
        let is_recent = |it: &WillOrder| matches!(*it, WillOrder::Expected(at) if now.since(at) < COMMIT_MILLIS_MAX);
        let expected = session.queue.will.filter(is_recent);
        if session.queue.is_empty() && !has_unsent {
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
            session.queue.will = expected.or(Some(WillOrder::Queued));
            self.enqueue(
                now,
                slot,
                publish,
                Some(Delivery { number: end.unwrap_or(0), ..delivery }),
            );
            return true;
        }
        session.queue.will = None;
        for waiting in self.take_queued_if(slot, |it| it.qos == QoS::AtMostOnce) {
            if self.sessions.get(slot).is_some_and(|it| it.may_still_receive(&waiting)) {
                self.start_delivery(now, slot, connection, waiting);
            }
        }
        false
    }
}
