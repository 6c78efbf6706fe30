//! A PUBLISH that is encoded once, so that a message costs the generator one copy. Pure.

use anyhow::{Context, Result};
use mqtt_client::{Message, PacketId, ProtocolVersion, QoS, request};

use crate::payload_header::Stamp;

/// The QoS with this number.
pub(crate) fn qos_of(level: u8) -> Result<QoS> {
    QoS::from_u8(level).with_context(|| format!("QoS {level} does not exist: use 0, 1 or 2"))
}

/// The PUBLISH of one topic. Its messages differ only in Packet Identifier and [`Stamp`].
#[derive(Clone, Debug)]
pub struct PublishTemplate {
    frame: Vec<u8>,
    qos: QoS,
    topic_end: usize,
    payload_at: usize,
}

/// A message that a subscriber received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivery<'a> {
    /// The QoS.
    pub qos: QoS,
    /// The Packet Identifier, with QoS 1 and 2.
    pub packet_id: Option<PacketId>,
    /// The payload.
    pub payload: &'a [u8],
}

impl PublishTemplate {
    /// A message of `payload_bytes`, at least [`Stamp::BYTES`].
    ///
    /// # Errors
    /// The topic or the payload is too long for MQTT.
    pub fn new(
        version: ProtocolVersion,
        topic: &str,
        qos: QoS,
        payload_bytes: usize,
    ) -> Result<Self> {
        let (payload, mut frame) = (vec![b'x'; payload_bytes.max(Stamp::BYTES)], Vec::new());
        request::publish(version, PacketId::MIN, Message::new(topic, &payload, qos), &mut frame)?;
        let payload_at = frame.len() - payload.len();
        // The identifier and the empty properties of 5.0 stand between topic and payload.
        let between = 2 * usize::from(qos != QoS::AtMostOnce) + usize::from(version.is_v5());
        Ok(Self { frame, qos, topic_end: payload_at - between, payload_at })
    }

    /// Appends one message. QoS 0 ignores `packet_id`.
    #[inline]
    pub fn append(&self, packet_id: PacketId, stamp: Stamp, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&self.frame);
        let frame = &mut out[start..];
        if self.qos != QoS::AtMostOnce {
            frame[self.topic_end..][..2].copy_from_slice(&packet_id.get().to_be_bytes());
        }
        stamp.write(&mut frame[self.payload_at..]);
    }

    /// Reads a packet by comparing it with the template, which saves the decoder's checks of the
    /// topic. Returns `None` if more than identifier and payload differ.
    #[inline]
    #[must_use]
    pub fn recognize<'a>(&self, packet: &'a [u8]) -> Option<Delivery<'a>> {
        let (head, payload) = packet.split_at_checked(self.payload_at)?;
        let packet_id = match *head.strip_prefix(&self.frame[..self.topic_end])? {
            [] | [0] => None,
            [high, low] | [high, low, 0] => Some(PacketId::new(u16::from_be_bytes([high, low]))?),
            _ => return None,
        };
        Some(Delivery { qos: self.qos, packet_id, payload })
    }

    /// The QoS of the messages.
    #[must_use]
    pub const fn qos(&self) -> QoS {
        self.qos
    }

    /// Bytes of one packet.
    #[must_use]
    pub fn packet_bytes(&self) -> usize {
        self.frame.len()
    }
}
