//! Keeps a will in order with its client's messages, although QoS 0 needs no in-flight window. The
//! publisher of a forwarded message is unknown, so all QoS 0 messages wait while a will is queued.

use crate::budget::Load;
use crate::engine::deliver::queue_limits;
use crate::engine::outgoing::Outgoing;
use crate::engine::split_borrows::Deliveries;
use crate::router::Target;
use crate::session::{Delivery, QueueLimits, Session};
use crate::types::{Millis, QoS};

/// How long after its live copy a will may reach a durable queue.
const COMMIT_MILLIS_MAX: u64 = 3_000;

impl Session {
    /// How many messages of its durable queue precede the QoS 0 message that waits in memory.
    #[inline]
    pub(in crate::engine) fn durable_ahead(&self) -> Option<u64> {
        let first = self.queue.front().filter(|it| it.number != 0)?;
        Some(first.number.saturating_sub(self.durable.as_ref()?.next_seq))
    }
}

impl Deliveries<'_> {
    /// Queues a QoS 0 message that is a will, or may follow a queued one. `None`: send it now.
    /// Beyond half of the queue's limits, the waiting messages overtake, so that none is dropped.
    #[cold]
    pub(in crate::engine) fn queue_behind_will(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        target: &Target,
    ) -> Option<()> {
        let budget = self.sessions.budget(self.config, self.counters, Load::one(0));
        let (slot, publish) = (target.session, outgoing.publish);
        let session = self.sessions.get_mut(slot)?;
        let (will_at, connection) = (session.queue.will_at.unwrap_or(now), session.connection?);
        // A QoS 0 delivery's number is the end of the durable queue, if there is one.
        let store = self.durable.session_store().filter(|_| session.durable.is_some());
        let end = store.and_then(|it| it.sessions().next_seq(session.client_id.as_str()));
        let has_unsent = session.durable.as_ref().is_some_and(|it| Some(it.next_seq) < end);
        if session.queue.is_empty() && !has_unsent {
            session.queue.will_at.take_if(|_| now.since(will_at) > COMMIT_MILLIS_MAX);
            return None;
        }
        let ids = target.subscription_ids.as_deref().unwrap_or_default();
        let retain = publish.retain && target.retain_as_published;
        let delivery = outgoing.delivery(QoS::AtMostOnce, retain, ids)?;
        let (bytes, limits) = (delivery.message.bytes(), queue_limits(self.config));
        let half =
            QueueLimits { messages_max: limits.messages_max / 2, bytes_max: limits.bytes_max / 2 };
        if session.queue.can_accept(bytes, half) && session.has_budget_for(&budget, bytes)
            || self.connections.at(connection)?.topic_auth.is_some()
        {
            session.queue.will_at = Some(will_at);
            self.enqueue(
                now,
                slot,
                publish,
                Some(Delivery { number: end.unwrap_or(0), ..delivery }),
            );
            return Some(());
        }
        session.queue.will_at = None;
        for waiting in self.take_queued_if(slot, |it| it.qos == QoS::AtMostOnce) {
            if self.sessions.get(slot).is_some_and(|it| it.may_still_receive(&waiting)) {
                self.start_delivery(now, slot, connection, waiting);
            }
        }
        None
    }
}
