//! Barriers, which wait until messages in transit have reached the workers.

use std::collections::VecDeque;

use super::Order;
use super::lookups::PendingLookups;
use crate::connection::PauseReason;
use crate::engine::durable::DeferredOperation;
use crate::engine::split_borrows::Sequencing;
use crate::engine::{Effect, Engine};
use crate::types::{ClientId, ConnectionId, Millis};

/// What a barrier waits for. A broker that fails or lags is skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BarrierKind {
    /// Every broker has applied this node's proposals, and delivered its forwarded messages.
    Outbound,
    /// Every broker has received this node's forwarded messages.
    Forwarded,
    /// This node has applied every broker's retained messages, and received their live copies.
    Retained,
    /// Every broker has applied the entries that this node has, and received all forwarded messages.
    Global,
}

/// Identifies a barrier of one engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Barrier {
    /// What it waits for.
    pub kind: BarrierKind,
    /// Set by the driver if it skipped a broker, whose messages may still arrive.
    pub is_partial: bool,
    number: u64,
}

/// The action that follows a barrier.
#[derive(Debug)]
pub(super) enum AfterBarrier {
    /// Retry a blocked packet.
    Resume(ConnectionId),
    /// Retry a retained message. The barrier follows this change of the retained store.
    Answer(ConnectionId, u64),
    Lookups(PendingLookups),
    /// Acknowledge a message that was held.
    Acknowledge(ConnectionId),
    /// The requester compares barrier numbers.
    Nothing,
    /// Propose the will and the other last operations of a closed connection.
    Propose(ClientId, Vec<DeferredOperation>),
    /// Let the client's next connection proceed.
    Depart(ClientId),
}

/// The barriers of one kind. All requests of an event-loop iteration share one.
#[derive(Debug, Default)]
pub(super) struct Barriers {
    issued: u64,
    pub(super) passed: u64,
    /// The last one that skipped no broker.
    pub(super) complete: u64,
    waiting: VecDeque<(u64, AfterBarrier)>,
}

impl Barriers {
    /// The first barrier that follows everything done so far.
    pub(super) const fn next_number(&self) -> u64 {
        self.issued + 1
    }

    pub(super) fn request(&mut self, action: AfterBarrier) {
        self.waiting.push_back((self.next_number(), action));
    }
}

impl Engine {
    /// Completes [`Effect::Barrier`], and all earlier barriers of its kind.
    pub fn on_barrier_passed(&mut self, now: Millis, barrier: Barrier) {
        let Barrier { kind, is_partial, number } = barrier;
        let barriers = self.order.barriers(kind);
        barriers.passed = barriers.passed.max(number);
        if !is_partial {
            barriers.complete = barriers.complete.max(number);
        }
        while let Some((_, action)) =
            self.order.barriers(kind).waiting.pop_front_if(|it| it.0 <= number)
        {
            match action {
                AfterBarrier::Resume(id) => self.resume_in_order(now, id),
                AfterBarrier::Answer(id, change) => {
                    self.order.values.last_flushed = change;
                    self.resume_in_order(now, id);
                }
                AfterBarrier::Lookups(pending) => self.continue_lookups(now, pending),
                AfterBarrier::Acknowledge(id) => {
                    let acks = self.connections.get_mut(id).and_then(|it| it.pending_acks.as_mut());
                    acks.into_iter().for_each(|it| it.pass_barrier());
                    self.deliveries().send_ready_acks(id);
                    self.try_resume(now, id);
                }
                AfterBarrier::Nothing => {}
                AfterBarrier::Propose(client_id, operations) => {
                    self.durable.propose_deferred(operations);
                    self.order.outbound.request(AfterBarrier::Depart(client_id));
                }
                AfterBarrier::Depart(client_id) => self.end_reconnect_delay(now, &client_id),
            }
        }
    }

    /// Retries a packet that waits for earlier ones, if there is one.
    pub(super) fn resume_in_order(&mut self, now: Millis, id: ConnectionId) {
        if self.connections.get(id).is_some_and(|it| it.pauses.contains(PauseReason::Order)) {
            self.resume_input(now, id, PauseReason::Order);
        }
    }
}

impl Sequencing<'_> {
    /// Passes the requested barriers to the driver, after this iteration's proposals.
    #[inline]
    pub(in crate::engine) fn issue_barriers(&mut self) {
        use BarrierKind::{Forwarded, Global, Outbound, Retained};
        for kind in [Outbound, Forwarded, Retained, Global] {
            let barriers = self.order.barriers(kind);
            if let Some(&(number, _)) = barriers.waiting.back()
                && number > barriers.issued
                // Each takes a request between every two brokers.
                && (kind != Global || barriers.passed == barriers.issued)
            {
                barriers.issued = number;
                let barrier = Barrier { kind, is_partial: false, number };
                match kind {
                    Outbound | Forwarded => self.order.held.push_barrier(barrier),
                    Retained | Global => self.effects.push(Effect::Barrier(barrier)),
                }
            }
        }
        self.order.held.issue_barriers(self.effects);
    }
}

impl Order {
    /// Requests the barrier that a connection's latest acknowledgement awaits.
    #[inline(never)]
    pub(in crate::engine) fn delay_acknowledgement(&mut self, id: ConnectionId) {
        self.forwarded.request(AfterBarrier::Acknowledge(id));
    }

    const fn barriers(&mut self, kind: BarrierKind) -> &mut Barriers {
        match kind {
            BarrierKind::Outbound => &mut self.outbound,
            BarrierKind::Forwarded => &mut self.forwarded,
            BarrierKind::Retained => &mut self.retained,
            BarrierKind::Global => &mut self.global,
        }
    }
}
