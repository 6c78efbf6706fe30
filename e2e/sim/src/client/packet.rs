//! Owned representations of the packets that clients receive.

use mqtt_client::{Ack, Packet, PacketId, QoS};
use test_kit::stream_checker::StreamPosition;

use super::message_of;
use crate::event::MessageId;

/// A packet received from the broker.
#[derive(Debug, Clone)]
pub(super) enum Incoming {
    ConnAck {
        reason: u8,
        session_present: bool,
    },
    Publish {
        message: MessageId,
        qos: QoS,
        is_retained: bool,
        packet_id: Option<PacketId>,
    },
    /// A PUBLISH from a stream.
    Streamed {
        message: MessageId,
        place: StreamPosition,
        qos: QoS,
        packet_id: Option<PacketId>,
    },
    Ack(Ack),
    SubAck {
        is_granted: bool,
    },
    /// A packet that simulated clients ignore.
    Other,
}

impl Incoming {
    pub(super) fn of(packet: &Packet<'_>) -> Self {
        match packet {
            Packet::ConnAck(ack) => {
                let session_present = ack.session_present;
                Self::ConnAck { reason: ack.reason_code.as_u8(), session_present }
            }
            Packet::Publish(publish) => {
                let message = message_of(publish.topic, publish.payload);
                let (qos, packet_id) = (publish.qos, publish.packet_id);
                match StreamPosition::of(publish.properties.user_properties.iter()) {
                    Some(place) => Self::Streamed { message, place, qos, packet_id },
                    None => Self::Publish { message, qos, is_retained: publish.retain, packet_id },
                }
            }
            Packet::SubAck(ack) => {
                Self::SubAck { is_granted: ack.reason_codes.iter().all(|code| code.as_u8() < 0x80) }
            }
            _ => Ack::from_packet(packet).map_or(Self::Other, Self::Ack),
        }
    }
}
