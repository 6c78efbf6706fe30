//! The four acknowledgements of QoS 1 and 2, and their order. Spec: MQTT 5.0 section 4.3.

use mqtt_protocol::codec::{Packet, ReasonCode};
use mqtt_protocol::types::{PacketId, QoS};

/// The packet type of an [`Ack`]. The value is the packet's first byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum AckKind {
    /// PUBACK answers a PUBLISH of QoS 1.
    PubAck = 0x40,
    /// PUBREC answers a PUBLISH of QoS 2.
    PubRec = 0x50,
    /// PUBREL answers PUBREC.
    PubRel = 0x62,
    /// PUBCOMP answers PUBREL.
    PubComp = 0x70,
}

/// PUBACK, PUBREC, PUBREL or PUBCOMP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// The packet type.
    pub kind: AckKind,
    /// The Packet Identifier of the message.
    pub packet_id: PacketId,
    /// The Reason Code. It is always `Success` in 3.1.1.
    pub reason: ReasonCode,
}

impl Ack {
    /// An acknowledgement that reports success.
    #[must_use]
    pub const fn new(kind: AckKind, packet_id: PacketId) -> Self {
        Self { kind, packet_id, reason: ReasonCode::Success }
    }

    /// The packet as an acknowledgement, if it is one.
    #[must_use]
    pub const fn from_packet(packet: &Packet<'_>) -> Option<Self> {
        let (kind, ack) = match packet {
            Packet::PubAck(ack) => (AckKind::PubAck, ack),
            Packet::PubRec(ack) => (AckKind::PubRec, ack),
            Packet::PubRel(ack) => (AckKind::PubRel, ack),
            Packet::PubComp(ack) => (AckKind::PubComp, ack),
            _ => return None,
        };
        Some(Self { kind, packet_id: ack.packet_id, reason: ack.reason_code })
    }

    /// Parses the four-byte form, which means success in every version. It bypasses the general
    /// decoder, because the load generator reads millions per second.
    #[inline]
    pub(super) fn from_short_form(bytes: &[u8]) -> Option<Self> {
        let &[first, 2, high, low] = bytes else { return None };
        let kinds = [AckKind::PubAck, AckKind::PubRec, AckKind::PubRel, AckKind::PubComp];
        let kind = kinds.into_iter().find(|kind| *kind as u8 == first)?;
        Some(Self::new(kind, PacketId::new(u16::from_be_bytes([high, low]))?))
    }

    /// The acknowledgement for a PUBLISH. QoS 0 has none.
    #[inline]
    #[must_use]
    pub const fn for_publish(qos: QoS, packet_id: Option<PacketId>) -> Option<Self> {
        match (qos, packet_id) {
            (QoS::AtLeastOnce, Some(id)) => Some(Self::new(AckKind::PubAck, id)),
            (QoS::ExactlyOnce, Some(id)) => Some(Self::new(AckKind::PubRec, id)),
            _ => None,
        }
    }

    /// The response to this acknowledgement. PUBACK, PUBCOMP and a failed PUBREC have none.
    #[inline]
    #[must_use]
    pub const fn reply(self) -> Option<Self> {
        let kind = match self.kind {
            AckKind::PubRec if !self.reason.is_error() => AckKind::PubRel,
            AckKind::PubRel => AckKind::PubComp,
            _ => return None,
        };
        Some(Self::new(kind, self.packet_id))
    }

    /// Appends the packet.
    #[inline]
    pub fn encode(self, out: &mut Vec<u8>) {
        let [high, low] = self.packet_id.get().to_be_bytes();
        match self.reason {
            ReasonCode::Success => out.extend_from_slice(&[self.kind as u8, 2, high, low]),
            reason => out.extend_from_slice(&[self.kind as u8, 3, high, low, reason.as_u8()]),
        }
    }
}
