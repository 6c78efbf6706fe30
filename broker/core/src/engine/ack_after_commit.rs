//! Sends the acknowledgements that were waiting for a Raft commit.

use super::close::WillAction;
use super::{CommitOutcome, Engine, ProposalId};
use crate::codec::ReasonCode;
use crate::connection::{AckKind, Connections, PendingAck, slot_of};
use crate::engine::split_borrows::Deliveries;
use crate::types::{ConnectionId, Millis};

impl Engine {
    /// Completes [`Effect::Propose`](super::Effect::Propose).
    ///
    /// An MQTT 5.0 publisher gets reason code 0x83 for a failure and 0x97 for a rejection. MQTT
    /// 3.1.1 has neither: a failure closes the connection unacknowledged so that the client
    /// resends. A rejection would recur, so it is acknowledged like an unauthorised publish.
    pub fn on_committed(&mut self, now: Millis, proposal: ProposalId, outcome: CommitOutcome) {
        self.route_held_by(now, proposal, outcome == CommitOutcome::Committed);
        self.finish_retained(now, proposal, outcome);
        self.release_log_capacity(now, proposal);
    }

    /// Routes the messages that were held for a proposal.
    #[inline]
    pub(super) fn route_held_by(&mut self, now: Millis, proposal: ProposalId, is_stored: bool) {
        if !is_stored && let Some(journal) = self.retained.journal() {
            journal.forget_values();
        }
        if !self.order.held.is_empty() {
            let position = self.durable.backlog.end_of(proposal);
            self.routing().route_held(now, position, is_stored);
        }
    }

    /// Routes the held messages without waiting for their commit, because the engine is about to end.
    pub fn route_all_held(&mut self, now: Millis) {
        self.routing().route_held(now, u64::MAX, false);
    }

    fn finish_retained(&mut self, now: Millis, proposal: ProposalId, outcome: CommitOutcome) {
        self.counters.limits.retained += u64::from(outcome == CommitOutcome::Refused);
        self.sequencing().resolve_closed_qos2(proposal, outcome == CommitOutcome::Committed);
        let Some(id) = self.proposals.remove(&proposal) else { return };
        if outcome == CommitOutcome::Refused {
            self.deliveries().record_refusal(now, id, super::reason::of_limit::RETAINED);
        }
        let failure = match outcome {
            CommitOutcome::Committed => None,
            CommitOutcome::Failed => Some(ReasonCode::ImplementationSpecificError),
            CommitOutcome::Refused => Some(ReasonCode::QuotaExceeded),
        };
        let Some(connection) = self.connections.get_mut(id) else { return };
        let failure = failure.filter(|_| connection.version.is_v5());
        if outcome == CommitOutcome::Failed && !connection.version.is_v5() {
            self.close(now, id, None, WillAction::Published);
            return;
        }
        if let Some(acks) = &mut connection.pending_acks {
            if failure == Some(ReasonCode::QuotaExceeded) {
                acks.set_reason(proposal, super::reason::of_limit::RETAINED);
            }
            acks.mark_ready(proposal, failure);
        }
        self.deliveries().send_ready_acks(id);
        self.try_resume(now, id);
    }
}

impl Deliveries<'_> {
    pub(super) fn send_ready_acks(&mut self, id: ConnectionId) {
        while let Some(ack) = self.connections.next_ready_ack(id) {
            if ack.kind == AckKind::PubRec && ack.reason_code.is_error() {
                self.release_qos2_id(id, ack);
            }
            match ack.reason_code.is_error() {
                true => self.send_negative_ack(id, ack),
                false => self.outputs().send_publish_ack(slot_of(id), ack),
            }
        }
    }

    #[cold]
    fn send_negative_ack(&mut self, id: ConnectionId, ack: PendingAck) {
        let acks = self.connections.get_mut(id).and_then(|state| state.pending_acks.as_mut());
        match acks.and_then(|acks| acks.pop_reason(ack.packet_id)) {
            Some(reason) => {
                self.connections.record_refusal(slot_of(id), ack.reason_code);
                self.outputs().send_ack_with_reason(slot_of(id), ack, &reason);
            }
            None => self.outputs().send_publish_ack(slot_of(id), ack),
        }
    }

    /// Frees the packet ID, because a negative PUBREC ends the QoS 2 exchange.
    fn release_qos2_id(&mut self, id: ConnectionId, ack: PendingAck) {
        let session = self.connections.get(id).and_then(|connection| connection.session);
        if let Some(session) = session.and_then(|slot| self.sessions.get_mut(slot)) {
            session.inbound_qos2.remove(ack.packet_id);
        }
    }
}

impl Connections {
    #[inline]
    fn next_ready_ack(&mut self, id: ConnectionId) -> Option<PendingAck> {
        let connection = self.get_mut(id)?;
        let acks = connection.pending_acks.as_mut()?;
        let ack = acks.pop_ready();
        if acks.is_done() {
            connection.pending_acks = None;
        }
        ack
    }
}
