//! Encoders that append client requests to the caller's buffer.

use mqtt_protocol::codec::UserProperties;
use mqtt_protocol::codec::packet::{
    Publish, PublishProperties, Subscribe, SubscribeFilter, SubscribeFilters, SubscriptionOptions,
    Unsubscribe, UnsubscribeFilters,
};
use mqtt_protocol::types::{PacketId, ProtocolVersion, QoS};

use crate::Error;

/// PINGREQ, in every version.
pub const PINGREQ: [u8; 2] = [0xC0, 0];

/// A normal DISCONNECT, in every version.
pub const DISCONNECT: [u8; 2] = [0xE0, 0];

/// A message to publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// The Topic Name.
    pub topic: &'a str,
    /// The payload.
    pub payload: &'a [u8],
    /// The QoS.
    pub qos: QoS,
    /// Whether the broker retains the message.
    pub retain: bool,
    /// Whether the message was sent before. It must be false with QoS 0.
    pub dup: bool,
}

impl<'a> Message<'a> {
    /// A message without RETAIN and DUP.
    #[must_use]
    pub const fn new(topic: &'a str, payload: &'a [u8], qos: QoS) -> Self {
        Self { topic, payload, qos, retain: false, dup: false }
    }
}

/// Appends PUBLISH. QoS 0 ignores `packet_id`.
///
/// # Errors
/// [`Error::Encode`]: the topic or the packet is too long.
pub fn publish(
    version: ProtocolVersion,
    packet_id: PacketId,
    message: Message<'_>,
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    let Message { topic, payload, qos, retain, dup } = message;
    let packet_id = (qos != QoS::AtMostOnce).then_some(packet_id);
    let properties = PublishProperties::default();
    Ok(Publish { dup, qos, retain, topic, packet_id, properties, payload }.encode(version, out)?)
}

/// Appends SUBSCRIBE, with the same QoS for every filter.
///
/// # Errors
/// [`Error::Encode`]: a filter or the packet is too long.
pub fn subscribe(
    version: ProtocolVersion,
    packet_id: PacketId,
    filters: &[impl AsRef<str>],
    qos: QoS,
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    let options = SubscriptionOptions { qos, ..SubscriptionOptions::default() };
    let filters: Vec<_> =
        filters.iter().map(|filter| SubscribeFilter { filter: filter.as_ref(), options }).collect();
    let subscribe = Subscribe {
        packet_id,
        subscription_id: None,
        user_properties: UserProperties::NONE,
        filters: SubscribeFilters::from_slice(&filters),
    };
    Ok(subscribe.encode(version, out)?)
}

/// Appends UNSUBSCRIBE.
///
/// # Errors
/// [`Error::Encode`]: a filter or the packet is too long.
pub fn unsubscribe(
    version: ProtocolVersion,
    packet_id: PacketId,
    filters: &[impl AsRef<str>],
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    let filters: Vec<&str> = filters.iter().map(AsRef::as_ref).collect();
    let filters = UnsubscribeFilters::from_slice(&filters);
    let unsubscribe = Unsubscribe { packet_id, user_properties: UserProperties::NONE, filters };
    Ok(unsubscribe.encode(version, out)?)
}
