//! Keeps a client's packets in order, although they travel on two paths: directly to other
//! engines, and through the Raft log. A packet that could overtake waits for a barrier (ADR 6).
//!
//! | module | orders |
//! |---|---|
//! | `messages` | a connection's messages on one topic, across QoS levels |
//! | `held` | a retained message before the answers to it, in the log |
//! | `answers` | the same, at subscribers |
//! | `retained_conflicts` | values that several engines retain on one topic |
//! | `subscriptions` | SUBSCRIBE and UNSUBSCRIBE against messages |
//! | `lookups` | the retained messages of a new subscription against live ones |
//! | `departure` | a connection's messages, will and events before the client's next connection |
//! | `wills` | a queued will before later messages at QoS 0 |

mod answers;
mod barrier;
mod departure;
mod held;
mod lookups;
mod messages;
mod retained_conflicts;
mod subscriptions;
mod wills;

pub use barrier::{Barrier, BarrierKind};
pub(super) use held::HeldMessage;

use super::receive::Interrupt;
use crate::connection::PauseReason;
use crate::engine::split_borrows::Sequencing;
use crate::state::WillStorage;
use crate::types::ConnectionId;

/// An engine's ordering state.
#[derive(Default)]
pub(super) struct Order {
    outbound: barrier::Barriers,
    forwarded: barrier::Barriers,
    retained: barrier::Barriers,
    global: barrier::Barriers,
    values: answers::RecentValues,
    backlogs: wills::ResumedBacklogs,
    recent: messages::RecentTopics,
    /// Whether other brokers may exist, as of the last CONNACK.
    is_clustered: bool,
    pub(super) departures: departure::Departures,
    pub(super) held: held::HeldMessages,
    pub(super) conflicts: retained_conflicts::RetainedConflicts,
}

impl Sequencing<'_> {
    /// Orders an accepted connection's messages after the client's earlier will.
    pub(super) fn order_after_earlier_will(&mut self, id: ConnectionId, client_id: &str) {
        let Some(store) = self.durable.store() else { return };
        self.order.is_clustered = store.wills().storage() != WillStorage::StandAlone;
        if let Some(number) = store.last_unvalidated_of(client_id)
            && let Some(flow) = self.connections.flow(id)
        {
            flow.earlier_will = Some(number);
        }
    }

    /// Blocks the current packet until the connection's earlier messages have reached every worker.
    fn await_outbound_barrier(&mut self, id: ConnectionId) -> Interrupt {
        self.order.outbound.request(barrier::AfterBarrier::Resume(id));
        Interrupt::Blocked(PauseReason::Order)
    }
}
