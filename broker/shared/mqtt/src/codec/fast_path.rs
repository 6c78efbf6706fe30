//! Fast paths for the most frequent packets: small PUBLISH packets without properties, and bare
//! acknowledgements. Results match the full codec, which handles all other cases. Pure.

use super::packet::{Packet, Publish, PublishAck, PublishProperties};
use super::{DecodeError, DecodeLimits, Decoded, PacketType, PublishHeader, ReasonCode, decode};
use crate::topic::TopicName;
use crate::types::{PacketId, ProtocolVersion, QoS};

/// The highest Remaining Length that fits two bytes.
const BODY_BYTES_MAX: usize = 0x3FFF;

/// Decodes the packets of one buffer, and checks a repeated Topic Name only once. All calls must have the
/// same limit of topic levels.
#[derive(Debug, Default)]
pub struct Decoder<'a> {
    /// The last valid Topic Name.
    topic: Option<&'a str>,
}

impl<'a> Decoder<'a> {
    /// As [`decode`].
    ///
    /// # Errors
    /// Those of [`decode`].
    #[inline(always)]
    pub fn decode(
        &mut self,
        buf: &'a [u8],
        version: Option<ProtocolVersion>,
        limits: &DecodeLimits,
    ) -> Result<Decoded<'a>, DecodeError> {
        let Some(known) = version else { return decode(buf, version, limits) };
        if let Some((publish, consumed)) = self.plain_publish(buf, known, limits) {
            return Ok(Decoded::Packet { packet: Packet::Publish(publish), consumed });
        }
        let consumed = 4;
        if let [first, 2, high, low, ..] = *buf
            && let Some(packet_id) = PacketId::new(u16::from_be_bytes([high, low]))
            && consumed <= limits.packet_bytes_max
        {
            let ack = PublishAck::new(packet_id, ReasonCode::Success);
            match first {
                0x40 => return Ok(Decoded::Packet { packet: Packet::PubAck(ack), consumed }),
                0x50 => return Ok(Decoded::Packet { packet: Packet::PubRec(ack), consumed }),
                0x62 => return Ok(Decoded::Packet { packet: Packet::PubRel(ack), consumed }),
                0x70 => return Ok(Decoded::Packet { packet: Packet::PubComp(ack), consumed }),
                _ => {}
            }
        }
        decode(buf, version, limits)
    }

    /// The valid PUBLISH at the start of `buf`, and its size; `None` for anything else.
    #[inline(always)]
    pub fn publish(
        &mut self,
        buf: &'a [u8],
        version: ProtocolVersion,
        limits: &DecodeLimits,
    ) -> Option<(Publish<'a>, usize)> {
        if let Some(plain) = self.plain_publish(buf, version, limits) {
            return Some(plain);
        }
        match decode(buf, Some(version), limits) {
            Ok(Decoded::Packet { packet: Packet::Publish(it), consumed }) => Some((it, consumed)),
            _ => None,
        }
    }

    #[inline(always)]
    fn plain_publish(
        &mut self,
        buf: &'a [u8],
        version: ProtocolVersion,
        limits: &DecodeLimits,
    ) -> Option<(Publish<'a>, usize)> {
        let [first, low, high, ..] = *buf else { return None };
        // Without DUP.
        if first & 0xF8 != PacketType::Publish.first_byte() {
            return None;
        }
        let (start, length) = match (low, high) {
            (..0x80, _) => (2, usize::from(low)),
            (_, 1..0x80) => (3, usize::from(low & 0x7F) | usize::from(high) << 7),
            _ => return None,
        };
        let consumed = Some(start + length).filter(|bytes| *bytes <= limits.packet_bytes_max)?;
        let (length, rest) = buf.get(start..consumed)?.split_first_chunk()?;
        let (name, mut payload) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
        let (qos, mut packet_id) = (QoS::from_u8(first >> 1 & 0b11)?, None);
        if qos != QoS::AtMostOnce {
            let (number, rest) = payload.split_first_chunk()?;
            (packet_id, payload) = (Some(PacketId::new(u16::from_be_bytes(*number))?), rest);
        }
        if version.is_v5() {
            let [0, rest @ ..] = payload else { return None };
            payload = rest;
        }
        let topic = match self.topic {
            Some(last) if last.as_bytes() == name => last,
            _ => {
                TopicName::parse(str::from_utf8(name).ok()?, limits.topic_levels_max).ok()?.as_str()
            }
        };
        self.topic = Some(topic);
        let (retain, properties) = (first & 1 != 0, PublishProperties::default());
        Some((Publish { dup: false, qos, retain, topic, packet_id, properties, payload }, consumed))
    }
}

impl Publish<'_> {
    /// Appends the message with a new header if it has no properties and fits both `bytes_max` and
    /// about 16 KiB. Otherwise appends nothing and returns `false`.
    // Inlined behind the caller's conditions, it would count as cold, and call out for each slice.
    #[inline(never)]
    pub fn append_plain(
        &self,
        header: PublishHeader,
        version: ProtocolVersion,
        bytes_max: usize,
        out: &mut Vec<u8>,
    ) -> bool {
        let between = header.packet_id.map_or(0, |_| 2) + usize::from(version.is_v5());
        let length = 2 + self.topic.len() + between + self.payload.len();
        if length > BODY_BYTES_MAX || 3 + length > bytes_max || !self.properties.is_empty() {
            return false;
        }
        out.reserve(3 + length);
        let (first, [high, low]) = (header.first_byte(), (self.topic.len() as u16).to_be_bytes());
        match length {
            ..0x80 => out.extend_from_slice(&[first, length as u8, high, low]),
            _ => {
                out.extend_from_slice(&[first, length as u8 | 0x80, (length >> 7) as u8, high, low])
            }
        }
        out.extend_from_slice(self.topic.as_bytes());
        if let Some(packet_id) = header.packet_id {
            out.extend_from_slice(&packet_id.get().to_be_bytes());
        }
        if version.is_v5() {
            out.push(0);
        }
        out.extend_from_slice(self.payload);
        true
    }
}

impl PublishProperties<'_> {
    #[inline(always)]
    const fn is_empty(&self) -> bool {
        matches!(self, Self {
            payload_is_utf8: None,
            message_expiry_seconds: None,
            topic_alias: None,
            response_topic: None,
            correlation_data: None,
            content_type: None,
            user_properties,
            subscription_ids,
        } if user_properties.is_empty() && subscription_ids.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSIONS: [ProtocolVersion; 3] =
        [ProtocolVersion::V31, ProtocolVersion::V311, ProtocolVersion::V5];

    fn message(qos: QoS, payload: &[u8]) -> Publish<'_> {
        let (packet_id, properties) = (PacketId::new(qos.as_u8().into()), Default::default());
        Publish { dup: false, qos, retain: true, topic: "a/b", packet_id, properties, payload }
    }

    fn encoded(publish: &Publish<'_>, version: ProtocolVersion) -> Vec<u8> {
        let mut out = Vec::new();
        publish.encode(version, &mut out).unwrap();
        out
    }

    #[test]
    fn the_fast_path_agrees_with_the_full_decoder_on_every_byte_mutation() {
        for version in VERSIONS {
            let short = encoded(&message(QoS::AtMostOnce, b"xyz"), version);
            let long = encoded(&message(QoS::AtLeastOnce, &[0; 150]), version);
            for packet in [&short[..], &long, &[0x40, 2, 0, 1]] {
                let changes = (0..packet.len().min(12)).flat_map(|at| (0..=255).zip([at; 256]));
                for (byte, at) in changes {
                    let mut changed = packet.to_vec();
                    changed[at] = byte;
                    for packet_bytes_max in [packet.len() - 1, packet.len(), usize::MAX] {
                        let limits = DecodeLimits {
                            packet_bytes_max,
                            topic_levels_max: 2,
                            ..Default::default()
                        };
                        let mut decoder = Decoder::default();
                        for buf in [&changed[..], packet, &changed, &changed[..at]] {
                            let full = decode(buf, Some(version), &limits);
                            assert_eq!(decoder.decode(buf, Some(version), &limits), full);
                        }
                    }
                }
            }
        }
    }

    #[test]
    fn the_fast_path_matches_the_full_encoder_or_falls_back_to_it() {
        let payload = [7; 16_400];
        for (version, qos) in
            VERSIONS.into_iter().flat_map(|it| [(it, QoS::AtMostOnce), (it, QoS::ExactlyOnce)])
        {
            for bytes in (0..140).chain(16_370..16_400) {
                let (mut publish, mut out) = (message(qos, &payload[..bytes]), Vec::new());
                let (full, header) = (encoded(&publish, version), publish.header());
                assert!(!publish.append_plain(header, version, full.len() - 1, &mut out));
                match publish.append_plain(header, version, usize::MAX, &mut out) {
                    true => assert_eq!(out, full),
                    false => assert!(out.is_empty() && full.len() > BODY_BYTES_MAX),
                }
                publish.properties.content_type = Some("");
                assert!(!publish.append_plain(header, version, usize::MAX, &mut out));
            }
        }
    }
}
