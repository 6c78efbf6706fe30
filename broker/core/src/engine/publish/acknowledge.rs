//! PUBLISH step three: sends PUBACK or PUBREC, after the commit if one is required.
//!
//! Spec: MQTT 5.0 sections 3.4, 3.5 and 4.6.

use super::super::Profile;
use super::super::output_buffers::AckPacket;
use super::Outcome;
use crate::codec::ReasonCode;
use crate::codec::packet::{Packet, Publish, PublishAck};
use crate::connection::{AckKind, ConnectionSlot, PendingAck, slot_of};
use crate::engine::reason::of_limit;
use crate::engine::split_borrows::{Acknowledgements, Outputs};
use crate::session::SessionSlot;
use crate::types::{ConnectionId, PacketId, QoS};

const fn ack_kind(qos: QoS) -> AckKind {
    match qos {
        QoS::ExactlyOnce => AckKind::PubRec,
        _ => AckKind::PubAck,
    }
}

fn negative_ack(PendingAck { kind, packet_id, reason_code, .. }: PendingAck) -> Packet<'static> {
    let refusal = PublishAck::new(packet_id, reason_code);
    match kind {
        AckKind::PubAck => Packet::PubAck(refusal),
        AckKind::PubRec => Packet::PubRec(refusal),
    }
}

impl Outputs<'_> {
    /// Resends PUBREC for a duplicate QoS 2 message, in order behind pending acknowledgements.
    /// Spec: MQTT 5.0 section 4.6 [MQTT-4.6.0-3].
    pub(super) fn resend_pubrec(&mut self, slot: ConnectionSlot, packet_id: PacketId) {
        let acks = self.connections.at(slot).and_then(|state| state.pending_acks.as_ref());
        if !acks.is_some_and(|acks| acks.has_pending_pubrec(packet_id)) {
            let ack = PendingAck::new(AckKind::PubRec, packet_id, ReasonCode::Success);
            self.send_or_queue_ack(slot, ack);
        }
    }

    /// Sends an acknowledgement, or queues it behind pending ones.
    #[inline(always)]
    fn send_or_queue_ack(&mut self, slot: ConnectionSlot, ack: PendingAck) {
        let Some(connection) = self.connections.at_mut(slot) else { return };
        if !ack.is_ready() || connection.pending_acks.is_some() {
            connection.pending_acks.get_or_insert_default().push(ack);
        } else {
            self.send_publish_ack(slot, ack);
        }
    }

    pub(in crate::engine) fn send_publish_ack(&mut self, slot: ConnectionSlot, ack: PendingAck) {
        let packet = match ack.kind {
            AckKind::PubAck => AckPacket::Ack,
            AckKind::PubRec => AckPacket::Rec,
        };
        let reason_code = match (self.config.mqtt.profile, ack.kind, ack.reason_code) {
            (Profile::Mosquitto, AckKind::PubRec, ReasonCode::NoMatchingSubscribers) => {
                ReasonCode::Success
            }
            (.., reason_code) => reason_code,
        };
        if !reason_code.is_error() {
            self.send_ack(slot, packet, ack.packet_id, reason_code);
            return;
        }
        self.connections.record_refusal(slot, reason_code);
        self.send_rejection_ack(slot, negative_ack(ack), &[reason_code]);
    }

    /// Sends a negative acknowledgement with a custom Reason String.
    #[cold]
    pub(in crate::engine) fn send_ack_with_reason(
        &mut self,
        slot: ConnectionSlot,
        ack: PendingAck,
        reason: &str,
    ) {
        self.send_reason(slot, negative_ack(ack), reason);
    }
}

impl Acknowledgements<'_> {
    /// Acknowledges a message, immediately or when its proposal completes.
    #[inline(always)]
    pub(super) fn acknowledge_publish(
        &mut self,
        id: ConnectionId,
        session: SessionSlot,
        publish: &Publish<'_>,
        outcome: Outcome,
    ) {
        let Some(packet_id) = publish.packet_id else { return };
        let Outcome { reason_code, proposal, awaits_barrier } = outcome;
        let slot = slot_of(id);
        if reason_code == ReasonCode::QuotaExceeded
            && proposal.is_none()
            && self.connections.version(slot).is_v5()
        {
            return self.reject_over_limit(id, session, publish);
        }
        let kind = ack_kind(publish.qos);
        // A negative PUBREC ends the exchange. MQTT 3.1.1 has none, so there it continues.
        if kind == AckKind::PubRec
            && !(reason_code.is_error() && self.connections.version(slot).is_v5())
            && let Some(session) = self.sessions.get_mut(session)
        {
            session.inbound_qos2.insert(packet_id);
        }
        if let Some(proposal) = proposal {
            self.proposals.insert(proposal, id);
        }
        if awaits_barrier {
            self.order.delay_acknowledgement(id);
        }
        let ack = PendingAck { kind, packet_id, reason_code, proposal, awaits_barrier };
        self.outputs().send_or_queue_ack(slot, ack);
    }

    /// Rejects a message that reached a limit before it was proposed, and names the limit.
    #[cold]
    fn reject_over_limit(&mut self, id: ConnectionId, session: SessionSlot, publish: &Publish<'_>) {
        let (slot, code) = (slot_of(id), ReasonCode::QuotaExceeded);
        let limit = match self.config.is_delayed(publish.topic) {
            _ if self.listeners().is_payload_too_large(slot, publish) => of_limit::PAYLOAD,
            true => of_limit::DELAYED,
            false => of_limit::ALL_QUEUES,
        };
        self.connections.record_refusal(slot, code);
        self.reject_invalid(id, session, publish, (code, limit.to_owned()));
    }

    /// Acknowledges a message that validation rejected. MQTT 3 cannot report the rejection.
    #[cold]
    pub(in crate::engine) fn reject_invalid(
        &mut self,
        id: ConnectionId,
        session: SessionSlot,
        publish: &Publish<'_>,
        (reason_code, reason): (ReasonCode, String),
    ) {
        let (Some(packet_id), Some(connection)) = (publish.packet_id, self.connections.get_mut(id))
        else {
            return;
        };
        if !connection.version.is_v5() || !reason_code.is_error() {
            let outcome = Outcome::new(ReasonCode::Success, None);
            return self.acknowledge_publish(id, session, publish, outcome);
        }
        let ack = PendingAck::new(ack_kind(publish.qos), packet_id, reason_code);
        match &mut connection.pending_acks {
            Some(acks) => acks.push_with_reason(ack, reason),
            None => self.outputs().send_ack_with_reason(slot_of(id), ack, &reason),
        }
    }
}
