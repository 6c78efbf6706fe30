//! Framing: splits received bytes into packets, which are decoded on demand.

use mqtt_protocol::codec::packet::ReasonCodes;
use mqtt_protocol::codec::{DecodeLimits, Decoded, Packet, Sender, decode, packet_bytes};
use mqtt_protocol::types::ProtocolVersion;

use crate::{Ack, Error};

/// CONNECT announces no limit, so the client accepts everything that MQTT allows.
const LIMITS: DecodeLimits = DecodeLimits {
    packet_bytes_max: DecodeLimits::PACKET_BYTES_MAX,
    topic_levels_max: 1 << 16,
    payload_format_checked: false,
    as_mosquitto: false,
    sender: Sender::Server,
};

/// The bytes of one whole packet. Only its length has been checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    bytes: &'a [u8],
    version: ProtocolVersion,
}

/// A CONNACK that accepted the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accepted {
    /// Whether the broker resumed a session.
    pub session_present: bool,
    /// The number of unacknowledged messages that the broker allows; 65,535 by default.
    pub receive_maximum: u16,
}

impl<'a> Frame<'a> {
    /// Takes the first packet off `unread`. Returns `None` while it is incomplete.
    ///
    /// # Errors
    /// [`Error::Decode`]: the Remaining Length is malformed.
    #[inline]
    pub fn take(unread: &mut &'a [u8], version: ProtocolVersion) -> Result<Option<Self>, Error> {
        let length = packet_bytes(unread).map_err(Error::Decode)?;
        let bytes = length.and_then(|length| unread.split_off(..length));
        Ok(bytes.map(|bytes| Self { bytes, version }))
    }

    /// The packet's bytes, with the fixed header.
    #[must_use]
    pub const fn bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// Decodes the packet, without allocating.
    ///
    /// # Errors
    /// [`Error::Decode`]: a server must not send these bytes.
    pub fn packet(self) -> Result<Packet<'a>, Error> {
        match decode(self.bytes, Some(self.version), &LIMITS).map_err(Error::Decode)? {
            Decoded::Packet { packet, .. } => Ok(packet),
            Decoded::Incomplete { .. } => unreachable!("the codec itself measured the frame"),
        }
    }

    /// Parses a CONNACK.
    ///
    /// # Errors
    /// The broker refused the connection, or the packet is not a valid CONNACK.
    pub fn connack(self) -> Result<Accepted, Error> {
        let packet = self.packet()?;
        let Packet::ConnAck(ack) = packet else { return Err(Error::unexpected(&packet)) };
        let code = match self.version {
            ProtocolVersion::V5 => ack.reason_code.as_u8(),
            _ => ack.reason_code.as_connect_return_code(),
        };
        if code != 0 {
            return Err(Error::Refused { code });
        }
        let receive_maximum = ack.properties.receive_maximum.unwrap_or(u16::MAX);
        Ok(Accepted { session_present: ack.session_present, receive_maximum })
    }

    /// Parses a SUBACK: one Reason Code per filter.
    ///
    /// # Errors
    /// The packet is not a valid SUBACK.
    pub fn suback(self) -> Result<ReasonCodes<'a>, Error> {
        match self.packet()? {
            Packet::SubAck(ack) => Ok(ack.reason_codes),
            other => Err(Error::unexpected(&other)),
        }
    }

    /// Reads a PUBACK, PUBREC, PUBREL or PUBCOMP.
    ///
    /// # Errors
    /// The packet is invalid, or none of these.
    #[inline]
    pub fn ack(self) -> Result<Ack, Error> {
        if let Some(ack) = Ack::from_short_form(self.bytes) {
            return Ok(ack);
        }
        let packet = self.packet()?;
        Ack::from_packet(&packet).ok_or_else(|| Error::unexpected(&packet))
    }
}

/// The bytes that have arrived and are not handled yet.
#[derive(Debug)]
pub struct Input {
    version: ProtocolVersion,
    bytes: Vec<u8>,
    handled: usize,
}

impl Input {
    /// An empty buffer for a connection of this version.
    #[must_use]
    pub const fn new(version: ProtocolVersion) -> Self {
        Self { version, bytes: Vec::new(), handled: 0 }
    }

    /// Appends bytes. They may end in the middle of a packet.
    pub fn extend(&mut self, bytes: &[u8]) {
        self.bytes.drain(..std::mem::take(&mut self.handled));
        self.bytes.extend_from_slice(bytes);
    }

    /// Whether [`Self::next_frame`] needs more bytes.
    #[must_use]
    pub fn needs_bytes(&self) -> bool {
        matches!(Frame::take(&mut self.unread(), self.version), Ok(None))
    }

    /// Takes the next packet. Returns `None` while it is incomplete.
    ///
    /// # Errors
    /// [`Error::Decode`]: the Remaining Length is malformed.
    pub fn next_frame(&mut self) -> Result<Option<Frame<'_>>, Error> {
        let frame = Frame::take(&mut &self.bytes[self.handled..], self.version)?;
        self.handled += frame.map_or(0, |frame| frame.bytes.len());
        Ok(frame)
    }

    pub(crate) const fn version(&self) -> ProtocolVersion {
        self.version
    }

    pub(crate) fn unread(&self) -> &[u8] {
        &self.bytes[self.handled..]
    }

    pub(crate) fn replace(&mut self, bytes: &[u8]) {
        self.handled = self.bytes.len();
        self.extend(bytes);
    }
}
