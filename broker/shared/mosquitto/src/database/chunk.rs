//! Chunk parser for `mosquitto.db` versions 3 to 6. Pure.

use broker_core::types::Millis;

use super::{OUTBOUND, VERSION, kind};

/// The first version with the fields of MQTT 5.0. It moved all fixed fields to the front.
const VERSION_OF_MQTT_5: u32 = 5;

pub(super) enum Chunk<'a> {
    Configuration { is_final: bool },
    Message(MessageChunk<'a>),
    Client(ClientChunk<'a>),
    Delivery(DeliveryChunk<'a>),
    Subscription { client_id: &'a str, filter: &'a str, options: u8, id: u32 },
    Retained { message: u64 },
    Unknown,
}

#[derive(Default)]
pub(super) struct MessageChunk<'a> {
    pub(super) id: u64,
    pub(super) expires_at: Option<Millis>,
    pub(super) topic: &'a [u8],
    pub(super) payload: &'a [u8],
    /// Length-prefixed as in a PUBLISH, or empty.
    pub(super) properties: &'a [u8],
    pub(super) qos: u8,
    pub(super) retain: bool,
}

#[derive(Default)]
pub(super) struct ClientChunk<'a> {
    pub(super) client_id: &'a str,
    /// Empty for none.
    pub(super) username: &'a str,
    pub(super) expires_at: Option<Millis>,
    pub(super) expiry_seconds: u32,
}

#[derive(Default)]
pub(super) struct DeliveryChunk<'a> {
    pub(super) client_id: &'a str,
    pub(super) message: u64,
    pub(super) packet_id: u16,
    pub(super) qos: u8,
    pub(super) state: u8,
    pub(super) retain: bool,
    pub(super) is_outbound: bool,
    /// Subscription Identifiers, as in a PUBLISH; or empty.
    pub(super) properties: &'a [u8],
}

/// A cursor over unread bytes. Methods return `None` on truncated or invalid input.
pub(super) struct Fields<'a>(pub(super) &'a [u8]);

impl<'a> Fields<'a> {
    pub(super) fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.0.split_off(..count)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    pub(super) fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_be_bytes)
    }

    pub(super) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_be_bytes)
    }

    fn id(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    /// Unix seconds, or 0 for none. Of the two byte orders, the right one gives the smaller number.
    fn time(&mut self) -> Option<Option<Millis>> {
        let written = self.id()?;
        let seconds = written.min(written.swap_bytes());
        Some((seconds > 0).then(|| Millis(seconds.saturating_mul(1_000))))
    }

    /// Rejects U+0000, which MQTT strings must not contain.
    fn text(&mut self, length: u16) -> Option<&'a str> {
        std::str::from_utf8(self.take(length.into())?).ok().filter(|text| !text.contains('\0'))
    }

    /// Reads a length-prefixed string.
    fn string(&mut self) -> Option<&'a str> {
        let length = self.u16()?;
        self.text(length)
    }

    /// Reads bytes with a four-byte length prefix.
    fn block(&mut self) -> Option<&'a [u8]> {
        let length = self.u32()?;
        self.take(length as usize)
    }

    pub(super) fn chunk(&mut self, version: u32) -> Option<Chunk<'a>> {
        let is_early = version < VERSION_OF_MQTT_5;
        let kind = if is_early { self.u16()?.into() } else { self.u32()? };
        let mut body = Self(self.block()?);
        match kind {
            // A power cut leaves zeros.
            0 => None,
            kind::RETAINED => Some(Chunk::Retained { message: body.id()? }),
            _ if is_early => body.parse_legacy_body(kind, version),
            _ => body.parse_body(kind, version),
        }
    }

    fn parse_body(mut self, kind: u32, version: u32) -> Option<Chunk<'a>> {
        Some(match kind {
            kind::CONFIGURATION => Chunk::Configuration { is_final: *self.0.get(8)? != 0 },
            kind::MESSAGE => {
                let (id, expires_at, payload) = (self.id()?, self.time()?, self.u32()?);
                let (_packet_id, source, user) = (self.u16()?, self.u16()?, self.u16()?);
                let (topic, _port, [qos, retain]) = (self.u16()?, self.u16()?, self.array()?);
                self.take(usize::from(source) + usize::from(user))?;
                let (topic, payload) = (self.take(topic.into())?, self.take(payload as usize)?);
                let (properties, retain) = (self.0, retain != 0);
                Chunk::Message(MessageChunk {
                    id,
                    expires_at,
                    topic,
                    payload,
                    properties,
                    qos,
                    retain,
                })
            }
            kind::CLIENT => {
                let (expires_at, expiry_seconds) = (self.time()?, self.u32()?);
                let (_packet_id, client_id) = (self.u16()?, self.u16()?);
                let (_port, user) =
                    if version < VERSION { (0, 0) } else { (self.u16()?, self.u16()?) };
                // The padding before the names depends on the machine.
                self.take(self.0.len().checked_sub(usize::from(client_id) + usize::from(user))?)?;
                let (client_id, username) = (self.text(client_id)?, self.text(user)?);
                Chunk::Client(ClientChunk { client_id, username, expires_at, expiry_seconds })
            }
            kind::DELIVERY => {
                let (message, packet_id, client_id) = (self.id()?, self.u16()?, self.u16()?);
                let [qos, state, flags, direction] = self.array()?;
                let (retain, is_outbound) = (flags >> 4 != 0, direction == OUTBOUND);
                let (client_id, properties) = (self.text(client_id)?, self.0);
                Chunk::Delivery(DeliveryChunk {
                    client_id,
                    message,
                    packet_id,
                    qos,
                    state,
                    retain,
                    is_outbound,
                    properties,
                })
            }
            kind::SUBSCRIPTION => {
                let (id, client_id, filter) = (self.u32()?, self.u16()?, self.u16()?);
                let [qos, options, _, _] = self.array()?;
                let (client_id, filter) = (self.text(client_id)?, self.text(filter)?);
                Chunk::Subscription { client_id, filter, options: options | qos, id }
            }
            _ => Chunk::Unknown,
        })
    }

    fn parse_legacy_body(mut self, kind: u32, version: u32) -> Option<Chunk<'a>> {
        Some(match kind {
            kind::CONFIGURATION => Chunk::Configuration { is_final: *self.0.first()? != 0 },
            kind::MESSAGE => {
                let (id, _source) = (self.id()?, self.string()?);
                if version == 4 {
                    let (_user, _port) = (self.string()?, self.u16()?);
                }
                let (_packet_ids, topic) = (self.u32()?, self.string()?.as_bytes());
                let [qos, retain] = self.array()?;
                let (payload, retain) = (self.block()?, retain != 0);
                Chunk::Message(MessageChunk {
                    id,
                    topic,
                    payload,
                    qos,
                    retain,
                    ..Default::default()
                })
            }
            kind::CLIENT => {
                let (client_id, expiry_seconds) = (self.string()?, u32::MAX);
                Chunk::Client(ClientChunk { client_id, expiry_seconds, ..Default::default() })
            }
            kind::DELIVERY => {
                let (client_id, message, packet_id) = (self.string()?, self.id()?, self.u16()?);
                let [qos, retain, direction, state] = self.array()?;
                let (retain, is_outbound) = (retain != 0, direction == OUTBOUND);
                let names = DeliveryChunk { client_id, message, packet_id, ..Default::default() };
                Chunk::Delivery(DeliveryChunk { qos, state, retain, is_outbound, ..names })
            }
            kind::SUBSCRIPTION => {
                let (client_id, filter, [options]) =
                    (self.string()?, self.string()?, self.array()?);
                Chunk::Subscription { client_id, filter, options, id: 0 }
            }
            _ => Chunk::Unknown,
        })
    }
}
