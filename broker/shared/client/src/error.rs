//! The client's errors.

use mqtt_protocol::codec::{DecodeError, EncodeError, Packet, PacketType, ReasonCode};

/// The reason why a request or a connection failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The stream failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The stream ended.
    #[error("the broker closed the connection")]
    Closed,
    /// The broker's bytes are not valid MQTT.
    #[error("the broker sent an invalid packet: {0}")]
    Decode(DecodeError),
    /// A request does not fit into a packet.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// CONNACK refused the connection.
    #[error("the broker refused CONNECT with code {code:#04x}")]
    Refused {
        /// The Reason Code of 5.0, or the return code of 3.1.1.
        code: u8,
    },
    /// The broker sent DISCONNECT.
    #[error("the broker sent DISCONNECT with reason {:#04x}", .0.as_u8())]
    Disconnected(ReasonCode),
    /// The broker sent a valid packet at the wrong time.
    #[error("the broker sent an unexpected {0}")]
    Unexpected(PacketType),
    /// The [`InFlightMessages`](crate::InFlightMessages) is full.
    #[error("every packet identifier is in use: wait for an acknowledgement")]
    OutboxFull,
}

impl Error {
    /// The error for an unexpected packet. For DISCONNECT, it includes the Reason Code.
    #[must_use]
    pub const fn unexpected(packet: &Packet<'_>) -> Self {
        match packet {
            Packet::Disconnect(disconnect) => Self::Disconnected(disconnect.reason_code),
            _ => Self::Unexpected(packet.packet_type()),
        }
    }
}
