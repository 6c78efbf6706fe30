//! The MQTT 3.1.1 and 5.0 codec: decodes in place and encodes into the caller's buffer.
//!
//! Pure. Validates individual packets, independently of connections, sessions and routing. Decoded
//! packets borrow from the input, so decoding does not allocate.

mod error;
mod fast_path;
mod fixed_header;
pub mod packet;
mod primitive;
mod property;
mod publish_frame;
mod reason_code;
mod repeated_property;

pub use error::{DecodeError, EncodeError};
pub use fast_path::Decoder;
pub use fixed_header::{PacketType, packet_bytes, publish_topic};
pub use packet::Packet;
pub use primitive::Sensitive;
pub use property::PropertyId;
pub use publish_frame::{PublishFrame, PublishHeader, ReceiverProperties, TopicAlias};
pub use reason_code::ReasonCode;
pub use repeated_property::{SubscriptionIds, UserProperties};

use crate::types::ProtocolVersion;

/// Which side of the Network Connection sent the bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Sender {
    /// A client: CONNECT, PUBLISH, SUBSCRIBE, ...
    Client,
    /// A server: CONNACK, PUBLISH, SUBACK, ...
    Server,
}

/// Decoder limits and options. Copy them per connection or share them per listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DecodeLimits {
    /// The maximum packet size including the fixed header, checked from the header alone.
    pub packet_bytes_max: usize,
    /// The maximum number of levels in a PUBLISH or Will topic (`a/b` has two).
    pub topic_levels_max: usize,
    /// Whether a payload with Payload Format Indicator 1 is checked to be UTF-8.
    pub payload_format_checked: bool,
    /// Validate like Mosquitto, which tolerates DUP with QoS 0, a non-minimal Remaining Length, a
    /// Subscription Identifier in a client's PUBLISH, and unused flag bits in MQTT 3.1. A topic
    /// with too many levels makes the packet malformed, even in SUBSCRIBE.
    pub as_mosquitto: bool,
    /// The sender of the packets.
    pub sender: Sender,
}

impl DecodeLimits {
    /// Largest packet that the fixed header can announce: 5 bytes and 268,435,455 more.
    pub const PACKET_BYTES_MAX: usize = 268_435_460;
}

impl Default for DecodeLimits {
    fn default() -> Self {
        Self {
            packet_bytes_max: 1024 * 1024,
            topic_levels_max: crate::topic::LEVELS_MAX,
            payload_format_checked: false,
            as_mosquitto: false,
            sender: Sender::Client,
        }
    }
}

/// The result of decoding the start of a buffer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "decoding must not allocate")]
pub enum Decoded<'a> {
    /// More bytes are needed.
    Incomplete {
        /// The total buffer length required before decoding again. It increases at most once, when
        /// the fixed header is complete.
        needed: usize,
    },
    /// A packet.
    Packet {
        /// The packet, borrowed from the buffer.
        packet: Packet<'a>,
        /// The number of bytes consumed.
        consumed: usize,
    },
}

/// Decodes the packet at the start of `buf`.
///
/// While `version` is `None`, only CONNECT is accepted, and its protocol level selects the rules.
/// With `Some`, a CONNECT is a Protocol Error [MQTT-3.1.0-2].
///
/// # Errors
/// Any [`DecodeError`]. Close the connection, since framing is no longer reliable.
pub fn decode<'a>(
    buf: &'a [u8],
    version: Option<ProtocolVersion>,
    limits: &DecodeLimits,
) -> Result<Decoded<'a>, DecodeError> {
    let Some(header) = fixed_header::FixedHeader::read(buf, version, limits)? else {
        return Ok(Decoded::Incomplete { needed: buf.len().max(1) + 1 });
    };
    let consumed = header.header_bytes + header.remaining_length;
    let Some(body) = buf.get(header.header_bytes..consumed) else {
        return Ok(Decoded::Incomplete { needed: consumed });
    };
    packet::decode_body(header, body, version, limits)
}

/// Appends the packet to `out`, omitting 5.0 fields in 3.1.1.
///
/// # Errors
/// [`EncodeError`]; `out` is left unchanged.
pub fn encode(
    packet: &Packet<'_>,
    version: ProtocolVersion,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    packet.encode(version, out)
}
