//! Handles PUBACK, PUBREC, PUBREL and PUBCOMP from clients. Spec: MQTT 5.0 section 4.3.

use super::output_buffers::AckPacket;
use super::reason::{self, Fault};
use super::{Engine, EngineConfig, Profile};
use crate::codec::ReasonCode;
use crate::codec::packet::PublishAck;
use crate::connection::ConnectionSlot;
use crate::engine::split_borrows::{Deliveries, Proposals};
use crate::session::{AckError, InFlight, SessionSlot};
use crate::state::LeaseEnd;
use crate::types::{Millis, PacketId};

/// The session whose delivery an acknowledgement has advanced.
struct AppliedAck {
    session: SessionSlot,
    is_durable: bool,
}

impl Engine {
    /// Completes an outbound QoS 1 delivery.
    #[inline(always)]
    pub(super) fn handle_puback(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        ack: &PublishAck<'_>,
    ) -> Result<(), Fault> {
        self.outputs().emit_acked(now, slot, ack);
        if !self.readers.is_empty()
            && let Some(session) = self.connections.at(slot).and_then(|state| state.session)
        {
            let end = if ack.reason_code.is_error() { LeaseEnd::Failed } else { LeaseEnd::Done };
            self.readers.complete_delivery(session, ack.packet_id, end);
        }
        self.complete_delivery(now, slot, ack.packet_id, InFlight::on_puback)
    }

    /// Handles the client's acceptance or rejection of an outbound QoS 2 message.
    #[inline(always)]
    pub(super) fn handle_pubrec(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        ack: &PublishAck<'_>,
    ) -> Result<(), Fault> {
        self.outputs().emit_acked(now, slot, ack);
        if ack.reason_code.is_error() {
            return self.complete_delivery(now, slot, ack.packet_id, InFlight::on_pubrec_error);
        }
        let reason_code =
            match self.deliveries().apply_ack(slot, ack.packet_id, InFlight::on_pubrec)? {
                Some(AppliedAck { session, is_durable: true })
                    if self.proposals().record_pubrec(session, ack.packet_id) =>
                {
                    return Ok(());
                }
                Some(_) => ReasonCode::Success,
                None => self.config.unknown_packet_id_code(),
            };
        self.outputs().send_ack(slot, AckPacket::Rel, ack.packet_id, reason_code);
        Ok(())
    }

    /// Completes an outbound QoS 2 delivery.
    #[inline(always)]
    pub(super) fn handle_pubcomp(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        ack: &PublishAck<'_>,
    ) -> Result<(), Fault> {
        self.complete_delivery(now, slot, ack.packet_id, InFlight::on_pubcomp).or_else(|fault| {
            let session = self.connections.at(slot).and_then(|state| state.session);
            let is_due =
                session.is_some_and(|it| self.sessions.may_have_sent_pubrel(it, ack.packet_id));
            is_due.then_some(()).ok_or(fault)
        })
    }

    /// Completes a delivery, which frees the in-flight window for the next message. An unknown
    /// packet ID is not an error: the acknowledgement may have raced with a reconnect.
    #[inline]
    pub(super) fn complete_delivery(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        packet_id: PacketId,
        end: fn(&mut InFlight, PacketId) -> Result<(), AckError>,
    ) -> Result<(), Fault> {
        if let Some(AppliedAck { session, is_durable }) =
            self.deliveries().apply_ack(slot, packet_id, end)?
        {
            if is_durable {
                self.proposals().record_acknowledged(session, packet_id);
            }
            self.send_pending(now, session);
        }
        Ok(())
    }
}

impl Deliveries<'_> {
    /// Applies an acknowledgement to the in-flight window. `None` if the packet ID is unknown.
    #[inline(always)]
    fn apply_ack(
        &mut self,
        connection: ConnectionSlot,
        packet_id: PacketId,
        step: fn(&mut InFlight, PacketId) -> Result<(), AckError>,
    ) -> Result<Option<AppliedAck>, Fault> {
        let Some(slot) = self.connections.at(connection).and_then(|it| it.session) else {
            return Ok(None);
        };
        let Some(session) = self.sessions.get_mut(slot) else { return Ok(None) };
        match step(&mut session.in_flight, packet_id) {
            Ok(()) if session.in_flight.has_blocking_message() => {
                self.counters.count_in_flight(session);
                return Err(Fault::State(reason::ACK_FORGOTTEN));
            }
            Ok(()) => self.counters.count_in_flight(session),
            Err(AckError::UnknownPacketId) => return Ok(None),
            Err(AckError::WrongKind) => return Err(Fault::State(reason::ACK_OF_OTHER_QOS)),
        }
        Ok(Some(AppliedAck { session: slot, is_durable: session.durable.is_some() }))
    }
}

impl Proposals<'_> {
    /// Completes an inbound QoS 2 exchange.
    #[inline(always)]
    pub(super) fn handle_pubrel(&mut self, slot: ConnectionSlot, ack: &PublishAck<'_>) {
        let session = self.connections.at(slot).and_then(|connection| connection.session);
        if let Some(session) = session
            && let Some(state) = self.sessions.get(session)
            && state.durable.is_some()
            && state.inbound_qos2.contains(ack.packet_id)
        {
            self.propose_release(session, ack.packet_id);
            return;
        }
        let session = session.and_then(|slot| self.sessions.get_mut(slot));
        let is_known = session.is_some_and(|session| session.inbound_qos2.remove(ack.packet_id));
        let reason_code = match is_known {
            true => ReasonCode::Success,
            false => self.config.unknown_packet_id_code(),
        };
        self.outputs().send_ack(slot, AckPacket::Comp, ack.packet_id, reason_code);
    }
}

impl EngineConfig {
    /// The reason code for an unknown packet ID. Mosquitto reports success.
    const fn unknown_packet_id_code(&self) -> ReasonCode {
        match self.mqtt.profile {
            Profile::Dunlin => ReasonCode::PacketIdentifierNotFound,
            Profile::Mosquitto => ReasonCode::Success,
        }
    }
}
