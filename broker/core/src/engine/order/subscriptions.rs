//! Orders SUBSCRIBE and UNSUBSCRIBE against the connection's messages, and against retained
//! messages that are being committed.

use super::barrier::AfterBarrier;
use crate::codec::packet::Packet;
use crate::connection::{Flow, PauseReason};
use crate::engine::Engine;
use crate::engine::receive::{Handled, Interrupt};
use crate::engine::subscribe::SubscribeResponse;
use crate::topic::matches;
use crate::types::{ConnectionId, Millis};

/// Maximum SUBSCRIBE and UNSUBSCRIBE packets of a connection in progress. Further ones wait.
const CHANGES_MAX: u16 = 1_024;
/// Maximum comparisons of filters with recent retained changes per SUBSCRIBE. Beyond it, a value
/// may arrive both live and as a retained message.
const COMPARISONS_MAX: u64 = 256;

/// A SUBACK that waits for other brokers' retained messages.
#[derive(Debug)]
pub(super) struct PendingSubAck {
    connection: ConnectionId,
    response: SubscribeResponse,
    /// The last retained change before the barrier.
    change: u64,
    is_second_barrier: bool,
}

impl Engine {
    /// Blocks a packet other than PUBLISH that could overtake an earlier one.
    pub(in crate::engine) fn enforce_packet_order(
        &mut self,
        id: ConnectionId,
        packet: &Packet<'_>,
    ) -> Handled {
        let flow = self.connections.get_mut(id).and_then(|it| it.flow.as_mut());
        let Some(flow) = flow.filter(|_| !self.validation.has_waited) else { return Ok(()) };
        let is_full = flow.subscribes + flow.unsubscribes >= CHANGES_MAX;
        let is_pipelined = match packet {
            Packet::Subscribe(_) => !is_full,
            Packet::Unsubscribe(_) => !is_full && flow.subscribes == 0,
            _ => false,
        };
        if !is_pipelined {
            return self.await_subscriptions(id);
        }
        if std::mem::take(&mut flow.needs_barrier) || flow.proposed > self.order.outbound.passed {
            return Err(self.await_outbound_barrier(id));
        }
        Ok(())
    }

    /// Blocks the current packet while a subscription change has no response.
    #[inline]
    pub(super) fn await_subscriptions(&self, id: ConnectionId) -> Handled {
        match self.connections.get(id).and_then(|it| it.flow.as_ref()) {
            Some(flow) if flow.subscribes + flow.unsubscribes > 0 => {
                Err(Interrupt::Blocked(PauseReason::Order))
            }
            _ => Ok(()),
        }
    }

    /// Counts a subscription change as answered, and continues with the packets behind it.
    pub(in crate::engine) fn finish_subscription_change(
        &mut self,
        now: Millis,
        id: ConnectionId,
        count: fn(&mut Flow) -> &mut u16,
    ) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        connection.flow.take_if(|flow| {
            *count(flow) -= 1;
            **flow == Flow::default()
        });
        self.resume_in_order(now, id);
    }

    /// Sends SUBACK for filters that have propagated, once the retained messages that were
    /// published before then can be read here.
    pub(in crate::engine) fn sync_retained_for_suback(
        &mut self,
        now: Millis,
        connection: ConnectionId,
        response: SubscribeResponse,
    ) {
        if response.cursors.is_empty() || self.durable.store().is_none() {
            return self.send_suback(now, connection, response);
        }
        let change = self.retained.latest_change();
        let pending = PendingSubAck { connection, response, change, is_second_barrier: false };
        self.order.retained.request(AfterBarrier::SubAck(pending));
    }

    /// A value that changed during the first barrier may have a live copy in transit, which a
    /// second barrier awaits. A value that changed later is certain to arrive live.
    pub(super) fn on_retained_synced(&mut self, now: Millis, pending: PendingSubAck) {
        let (change, cursors) = (self.retained.latest_change(), &pending.response.cursors);
        let first =
            pending.change.max(change.saturating_sub(COMPARISONS_MAX / cursors.len() as u64));
        let changed = (first < change).then(|| self.retained.changes(first, change));
        let mut changed = changed.flatten().unwrap_or_default();
        changed.retain(|note| cursors.iter().any(|it| matches(&it.filter, &note.topic)));
        if !changed.is_empty() && !pending.is_second_barrier {
            let pending = PendingSubAck { change, is_second_barrier: true, ..pending };
            return self.order.retained.request(AfterBarrier::SubAck(pending));
        }
        let slot = self.connections.get(pending.connection).and_then(|it| it.session);
        if let Some(new) = slot.and_then(|it| self.sessions.get_mut(it)?.new_subscriptions.as_mut())
        {
            changed.iter().for_each(|note| new.set_received(&note.topic, note.payload));
        }
        self.send_suback(now, pending.connection, pending.response);
    }
}
