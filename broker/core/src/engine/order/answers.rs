//! Keeps an answer behind the retained value that it replaces, at every subscriber. The two leave from
//! different engines, so the answer waits until the value has arrived everywhere.

use super::Order;
use super::barrier::AfterBarrier;
use crate::connection::PauseReason;
use crate::engine::receive::{Handled, Interrupt};
use crate::engine::split_borrows::Sequencing;
use crate::recent_map::RecentMap;
use crate::router::{Message, hash_topic};
use crate::session::SessionSlot;
use crate::types::{ConnectionId, Millis};

/// By the hash of a topic, the barrier that follows its last value from another engine or the log.
pub(super) type ReceivedValues = RecentMap<u64, 4_096>;

impl Order {
    /// Records a retained value that this engine has not routed itself.
    #[inline(never)]
    pub(in crate::engine) fn record_received(&mut self, topic: &str) {
        if self.is_clustered {
            self.received.insert(hash_topic(topic), self.global.next_number());
        }
    }

    /// Records a retained value that a session was sent from its durable queue.
    #[inline(never)]
    pub(in crate::engine) fn record_queued(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        message: &Message,
    ) {
        let Some(publish) = message.as_publish() else { return };
        self.record_received(publish.topic);
        self.conflicts.record_queued(now, slot, &publish);
    }
}

impl Sequencing<'_> {
    /// Blocks a retained message, once, while its topic's last value may be in transit to other brokers.
    #[inline(never)]
    pub(in crate::engine) fn await_previous_value(
        &mut self,
        id: ConnectionId,
        topic: &str,
    ) -> Handled {
        let flow = self.connections.get_mut(id).and_then(|it| it.flow.as_mut());
        let has_waited = flow.is_some_and(|it| std::mem::take(&mut it.awaits_previous_value));
        let barrier = self.order.received.get(hash_topic(topic));
        if !has_waited
            && barrier.is_some_and(|it| it > self.order.global.passed)
            && let Some(flow) = self.connections.flow(id)
        {
            flow.awaits_previous_value = true;
            self.order.global.request(AfterBarrier::Resume(id));
            return Err(Interrupt::Blocked(PauseReason::Order));
        }
        Ok(())
    }
}
