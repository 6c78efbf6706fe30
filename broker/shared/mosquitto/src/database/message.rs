//! Converts stored messages. Their properties are in MQTT 5.0 wire format, so the codec handles
//! them as part of a PUBLISH. Pure.

use broker_core::codec::packet::{Publish, PublishProperties};
use broker_core::codec::{DecodeLimits, Decoded, Packet, Sender, decode};
use broker_core::router::Message;
use broker_core::types::{Millis, ProtocolVersion, QoS, SubscriptionId};

use super::chunk::MessageChunk;

/// A PUBLISH of QoS 0 without properties.
pub(super) fn plain_publish<'a>(topic: &'a str, payload: &'a [u8]) -> Publish<'a> {
    let (qos, properties) = (QoS::AtMostOnce, PublishProperties::default());
    Publish { dup: false, qos, retain: false, topic, packet_id: None, properties, payload }
}

/// Validates a topic and properties, and passes them to `take` as an empty PUBLISH.
fn with_decoded<T>(
    topic: &str,
    properties: &[u8],
    take: impl FnOnce(Publish<'_>) -> Option<T>,
) -> Option<T> {
    // An MQTT 3.1.1 payload starts at the same offset as MQTT 5.0 properties.
    let properties = if properties.is_empty() { &[0] } else { properties };
    let mut frame = Vec::new();
    plain_publish(topic, properties).encode(ProtocolVersion::V311, &mut frame).ok()?;
    let limits = DecodeLimits {
        packet_bytes_max: DecodeLimits::PACKET_BYTES_MAX,
        topic_levels_max: usize::MAX,
        sender: Sender::Server,
        ..DecodeLimits::default()
    };
    match decode(&frame, Some(ProtocolVersion::V5), &limits).ok()? {
        Decoded::Packet { packet: Packet::Publish(publish), .. } => take(publish),
        _ => None,
    }
}

/// Returns `None` if the chunk does not form a valid PUBLISH.
pub(super) fn message(chunk: &MessageChunk<'_>) -> Option<Message> {
    let topic = std::str::from_utf8(chunk.topic).ok().filter(|topic| !topic.is_empty())?;
    let (qos, retain, payload) = (QoS::from_u8(chunk.qos)?, chunk.retain, chunk.payload);
    with_decoded(topic, chunk.properties, |publish| {
        let expires_at = chunk.expires_at.unwrap_or(Millis::NEVER);
        Message::new(&Publish { qos, retain, payload, ..publish }, expires_at).ok()
    })
}

pub(super) fn subscription_ids(properties: &[u8]) -> Vec<SubscriptionId> {
    with_decoded("-", properties, |publish| {
        Some(publish.properties.subscription_ids.iter().collect())
    })
    .unwrap_or_default()
}

/// Encodes length-prefixed properties; empty if there are none.
pub(super) fn encoded(properties: PublishProperties<'_>) -> Vec<u8> {
    let mut frame = Vec::new();
    let publish = Publish { properties, ..plain_publish("", &[]) };
    if properties == PublishProperties::default()
        || publish.encode(ProtocolVersion::V5, &mut frame).is_err()
    {
        return Vec::new();
    }
    // Skip the first byte, the Remaining Length and the topic length.
    let length_bytes = 1 + frame[1..].iter().take_while(|byte| **byte >= 0x80).count();
    frame.split_off(1 + length_bytes + 2)
}
