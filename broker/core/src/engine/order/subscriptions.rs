//! Orders SUBSCRIBE and UNSUBSCRIBE against the connection's messages.

use crate::codec::packet::Packet;
use crate::connection::{Flow, PauseReason};
use crate::engine::Engine;
use crate::engine::receive::{Handled, Interrupt};
use crate::engine::split_borrows::Sequencing;
use crate::types::{ConnectionId, Millis};

/// Maximum SUBSCRIBE and UNSUBSCRIBE packets of a connection in progress. Further ones wait.
const CHANGES_MAX: u16 = 1_024;

impl Engine {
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
}

impl Sequencing<'_> {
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
}
