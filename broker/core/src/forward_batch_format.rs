//! The wire format of message batches forwarded to another worker or node. Pure.
//!
//! A batch is a version byte followed by messages. A message has a flags byte, an optional shared
//! subscription group (1-byte count of kept turns, 3-byte position, 2-byte filter length, Topic
//! Filter), an optional 8-byte number, an optional 8-byte expiry, and a self-delimiting MQTT 5.0
//! QoS 0 PUBLISH. Every destination gets the same frame.
//!
//! QoS 3 in the flags means that the QoS byte and the [`Author`] follow the packet.
//!
//! Shared subscription messages use separate batches: a node passes each to one worker, and all
//! other messages to every worker that may have a subscriber.

use thiserror::Error;

use crate::codec::packet::Publish;
use crate::codec::{Decoder, EncodeError};
use crate::router::{Author, FRAME_LIMITS, encode_stored};
use crate::types::{Millis, ProtocolVersion, QoS};

/// Version of the format, the first byte of each batch.
pub const FORWARD_VERSION: u8 = 2;

const QOS_BITS: u8 = 0b0011;
const RETAIN_BIT: u8 = 0b0100;
const EXPIRY_BIT: u8 = 0b1000;
const SHARED_BIT: u8 = 0b0001_0000;
const HOPS_BITS: u8 = 0b0110_0000;
const NUMBER_BIT: u8 = 0b1000_0000;

/// A property of a message, in the top 16 bits of its number.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Mark {
    Will = 0x7111,
    /// It has RETAIN, but may not be in the retained store.
    Unstored = 0x7112,
}

impl Mark {
    pub(crate) const fn set_in(self, number: u64) -> u64 {
        (self as u64) << 48 | number << 16 >> 16
    }

    pub(crate) const fn is_in(self, number: u64) -> bool {
        number >> 48 == self as u64
    }
}

/// Maximum times that a shared subscription message is forwarded again because its receiver no
/// longer has a group member.
pub const HOPS_MAX: u8 = 2;

/// The byte range of the position in a shared subscription record, after the flags and the count.
const POSITION: std::ops::Range<usize> = 2..5;

/// A message decoded from a batch.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Forwarded<'a> {
    /// The message with the QoS and RETAIN it was published with; without Packet Identifier and
    /// Message Expiry Interval.
    pub publish: Publish<'a>,
    /// When it expires; [`Millis::NEVER`] if it does not.
    pub expires_at: Millis,
    /// Deduplicates the message during session handover; 0 if unnumbered.
    pub number: u64,
    /// The target shared subscription group, if any.
    pub shared: Option<Shared<'a>>,
    /// Its encoded [`Author`], or nothing.
    author: &'a [u8],
}

impl<'a> Forwarded<'a> {
    /// Its publisher, if a rule receives events about deliveries.
    #[inline]
    pub(crate) fn author(&self) -> Option<Author<'a>> {
        if self.author.is_empty() { None } else { postcard::from_bytes(self.author).ok() }
    }
}

/// The target of a shared subscription message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shared<'a> {
    /// The group's whole Topic Filter, `$share/` and the share name included.
    pub filter: &'a str,
    /// The target member's index among the receiver's members.
    pub position: u32,
    /// Times that it has been passed on, up to [`HOPS_MAX`].
    pub hops: u8,
    /// The turns of the receiver's members that the sender has given to its own, modulo 256.
    pub turns_kept: u8,
}

/// A message's recipients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Address<'a> {
    /// All matching sessions on the receiver.
    Everybody {
        /// The message's number, or 0.
        number: u64,
    },
    /// One member of a group.
    Group(Shared<'a>),
}

/// A batch decoding error. The messages before it are valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum ForwardError {
    /// Another version wrote it.
    #[error("forward batch has version {version}, this node supports {FORWARD_VERSION}")]
    Version {
        /// The first byte.
        version: u8,
    },
    /// A record is malformed.
    #[error("forward batch is malformed {bytes_left} bytes before its end")]
    Malformed {
        /// Bytes from the faulty message on.
        bytes_left: usize,
    },
}

/// Encodes one message as a record for [`push_record`]. Shared subscription messages have a single
/// recipient, and so no number.
///
/// # Errors
/// [`EncodeError`], leaving `out` unchanged.
#[inline(always)]
pub fn encode_record(
    publish: &Publish<'_>,
    expires_at: Millis,
    address: Address<'_>,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    let (number, shared) = match address {
        Address::Everybody { number } => (number, None),
        Address::Group(shared) => (0, Some(shared)),
    };
    let start = out.len();
    let bit = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
    let retain = bit(publish.retain, RETAIN_BIT);
    let expiry = bit(expires_at != Millis::NEVER, EXPIRY_BIT);
    let group = bit(shared.is_some(), SHARED_BIT);
    let hops = shared.map_or(0, |shared| shared.hops.min(HOPS_MAX)) << HOPS_BITS.trailing_zeros();
    let numbered = bit(number != 0, NUMBER_BIT);
    out.push(publish.qos.as_u8() | retain | expiry | group | hops | numbered);
    if numbered != 0 {
        out.extend_from_slice(&number.to_be_bytes());
    }
    if let Some(shared) = shared {
        out.push(shared.turns_kept);
        out.extend_from_slice(&shared.position.to_be_bytes()[1..]);
        // A Topic Filter is at most 65,535 bytes long.
        out.extend_from_slice(&(shared.filter.len() as u16).to_be_bytes());
        out.extend_from_slice(shared.filter.as_bytes());
    }
    if expiry != 0 {
        out.extend_from_slice(&expires_at.0.to_be_bytes());
    }
    encode_stored(publish, out).inspect_err(|_| out.truncate(start))
}

/// Adds the publisher to a record from [`encode_record`].
#[cold]
pub(crate) fn add_author(record: &mut Vec<u8>, author: Author<'_>) {
    if let (Some(flags), Ok(bytes)) = (record.first_mut(), postcard::to_vec(&author)) {
        let qos = *flags & QOS_BITS;
        *flags |= QOS_BITS;
        record.push(qos);
        record.extend(bytes);
    }
}

/// Splits the bytes after a packet into the QoS, the encoded author and the next records.
#[cold]
fn split_author(bytes: &[u8]) -> Option<(QoS, &[u8], &[u8])> {
    let (qos, bytes) = bytes.split_first()?;
    let (_, rest) = postcard::take_from_bytes::<Author<'_>>(bytes).ok()?;
    Some((QoS::from_u8(*qos)?, &bytes[..bytes.len() - rest.len()], rest))
}

/// Appends a record to a batch, after the version byte if the batch is empty.
pub fn push_record(record: &[u8], batch: &mut Vec<u8>) {
    if batch.is_empty() {
        batch.push(FORWARD_VERSION);
    }
    batch.extend_from_slice(record);
}

/// Whether a batch is for shared subscriptions. Batches never mix the two kinds.
#[must_use]
pub fn is_shared_batch(batch: &[u8]) -> bool {
    batch.first() == Some(&FORWARD_VERSION) && batch.get(1).is_some_and(|&f| f & SHARED_BIT != 0)
}

/// Appends the record of a message for a group to a batch, with another position.
pub fn push_record_at(record: &[u8], position: u32, batch: &mut Vec<u8>) {
    push_record(record, batch);
    let start = batch.len() - record.len();
    if let Some(bytes) = batch[start..].get_mut(POSITION) {
        bytes.copy_from_slice(&position.to_be_bytes()[1..]);
    }
}

/// Iterates over a batch's messages, stopping after an error.
pub fn read_batch(batch: &[u8]) -> impl Iterator<Item = Result<Forwarded<'_>, ForwardError>> {
    read_records(batch).map(|record| record.map(|(forwarded, _)| forwarded))
}

/// Like [`read_batch`], but visits messages in place to avoid copies. Returns `false` on error.
#[inline(always)]
pub(crate) fn visit_batch(batch: &[u8], mut take: impl FnMut(&Forwarded<'_>)) -> bool {
    let Some((&FORWARD_VERSION, mut rest)) = batch.split_first() else { return batch.is_empty() };
    let mut decoder = Decoder::default();
    while let Some((ref forwarded, tail)) = read_record(&mut decoder, rest) {
        take(forwarded);
        rest = tail;
    }
    rest.is_empty()
}

/// Like [`read_batch`], but also yields each encoded record.
pub fn read_records(
    batch: &[u8],
) -> impl Iterator<Item = Result<(Forwarded<'_>, &[u8]), ForwardError>> {
    let (version, mut rest) = match batch.split_first() {
        None => (FORWARD_VERSION, batch),
        Some((&version, rest)) => (version, rest),
    };
    let mut error = (version != FORWARD_VERSION).then_some(ForwardError::Version { version });
    let mut decoder = Decoder::default();
    std::iter::from_fn(move || {
        if let Some(error) = error.take() {
            rest = &[];
            return Some(Err(error));
        }
        if rest.is_empty() {
            return None;
        }
        let bytes_left = rest.len();
        match read_record(&mut decoder, rest) {
            Some((forwarded, tail)) => {
                let record = &rest[..bytes_left - tail.len()];
                rest = tail;
                Some(Ok((forwarded, record)))
            }
            None => {
                rest = &[];
                Some(Err(ForwardError::Malformed { bytes_left }))
            }
        }
    })
}

#[inline(always)]
fn read_record<'a>(
    decoder: &mut Decoder<'a>,
    record: &'a [u8],
) -> Option<(Forwarded<'a>, &'a [u8])> {
    let (&flags, mut rest) = record.split_first()?;
    let mut number = 0;
    if flags & NUMBER_BIT != 0 {
        let (bytes, tail) = rest.split_first_chunk()?;
        number = u64::from_be_bytes(*bytes);
        rest = tail;
    }
    let mut shared = None;
    if flags & SHARED_BIT != 0 {
        let (&[turns_kept, high, middle, low], tail) = rest.split_first_chunk()?;
        let (length, tail) = tail.split_first_chunk()?;
        let (filter, tail) = tail.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
        shared = Some(Shared {
            filter: std::str::from_utf8(filter).ok()?,
            position: u32::from_be_bytes([0, high, middle, low]),
            turns_kept,
            hops: (flags & HOPS_BITS) >> HOPS_BITS.trailing_zeros(),
        });
        rest = tail;
    }
    let mut expires_at = Millis::NEVER;
    if flags & EXPIRY_BIT != 0 {
        let (bytes, tail) = rest.split_first_chunk()?;
        expires_at = Millis(u64::from_be_bytes(*bytes));
        rest = tail;
    }
    let (mut publish, consumed) = decoder.publish(rest, ProtocolVersion::V5, &FRAME_LIMITS)?;
    let (qos, author, rest) = match QoS::from_u8(flags & QOS_BITS) {
        Some(qos) => (qos, &[][..], rest.get(consumed..)?),
        None => split_author(rest.get(consumed..)?)?,
    };
    publish.qos = qos;
    publish.retain = flags & RETAIN_BIT != 0;
    Some((Forwarded { publish, expires_at, number, shared, author }, rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::UserProperties;
    use crate::codec::packet::PublishProperties;

    fn publish<'a>(topic: &'a str, payload: &'a [u8]) -> Publish<'a> {
        Publish {
            dup: false,
            qos: QoS::AtLeastOnce,
            retain: true,
            topic,
            packet_id: None,
            properties: PublishProperties {
                content_type: Some("text/plain"),
                user_properties: UserProperties::from_pairs(&[("a", "1"), ("a", "2")]),
                ..Default::default()
            },
            payload,
        }
    }

    const NUMBERED: Address<'_> = Address::Everybody { number: u64::MAX - 1 };

    fn batch() -> Vec<u8> {
        let (mut record, mut batch) = (Vec::new(), Vec::new());
        for (topic, expires_at) in [("a/b", Millis(5)), ("c", Millis::NEVER)] {
            record.clear();
            encode_record(&publish(topic, b"xyz"), expires_at, NUMBERED, &mut record).unwrap();
            push_record(&record, &mut batch);
        }
        batch
    }

    #[test]
    fn messages_round_trip_through_a_batch() {
        let batch = batch();
        let read: Vec<_> = read_batch(&batch).map(Result::unwrap).collect();
        let topics: Vec<_> = read.iter().map(|f| (f.publish.topic, f.expires_at)).collect();
        assert_eq!(topics, [("a/b", Millis(5)), ("c", Millis::NEVER)]);
        assert!(read.iter().all(|forwarded| forwarded.number == u64::MAX - 1));
        let first = read[0].publish;
        assert_eq!((first.qos, first.retain, first.payload), (QoS::AtLeastOnce, true, &b"xyz"[..]));
        assert_eq!(first.properties.content_type, Some("text/plain"));
        assert_eq!(first.properties.user_properties.iter().count(), 2);
    }

    fn shared_batch() -> Vec<u8> {
        let (mut record, mut batch) = (Vec::new(), Vec::new());
        for (position, hops, turns_kept) in [(7, 0, 0), (0xFF_FFFF, HOPS_MAX, 200)] {
            record.clear();
            let address =
                Address::Group(Shared { filter: "$share/g/a/+", position, hops, turns_kept });
            encode_record(&publish("a/b", b"xyz"), Millis(5), address, &mut record).unwrap();
            push_record(&record, &mut batch);
        }
        batch
    }

    #[test]
    fn a_group_message_names_its_group_and_its_position_can_be_changed() {
        let shared = shared_batch();
        assert!(is_shared_batch(&shared) && !is_shared_batch(&batch()) && !is_shared_batch(&[]));
        let read: Vec<_> = read_records(&shared).map(Result::unwrap).collect();
        let filter = "$share/g/a/+";
        let first = Shared { filter, position: 7, hops: 0, turns_kept: 0 };
        let second = Shared { filter, position: 0xFF_FFFF, hops: HOPS_MAX, turns_kept: 200 };
        let groups: Vec<_> = read.iter().map(|(forwarded, _)| forwarded.shared).collect();
        assert_eq!(groups, [Some(first), Some(second)]);
        assert_eq!((read[1].0.publish.topic, read[1].0.expires_at), ("a/b", Millis(5)));
        let mut other = Vec::new();
        for (_, record) in read.iter().rev() {
            push_record_at(record, 3, &mut other);
        }
        let read: Vec<_> = read_batch(&other).map(|item| item.unwrap().shared).collect();
        let at = |shared| Some(Shared { position: 3, ..shared });
        assert_eq!(read, [at(second), at(first)]);
    }

    #[test]
    fn a_truncated_batch_yields_the_messages_before_the_cut() {
        for batch in [batch(), shared_batch()] {
            check_every_cut(&batch);
        }
        assert_eq!(read_batch(&[]).count(), 0);
        assert_eq!(read_batch(&[9, 1]).next(), Some(Err(ForwardError::Version { version: 9 })));
        let malformed = ForwardError::Malformed { bytes_left: 2 };
        assert_eq!(read_batch(&[FORWARD_VERSION, 0x7F, 0]).next(), Some(Err(malformed)));
    }

    fn check_every_cut(batch: &[u8]) {
        for end in 1..batch.len() {
            let read: Vec<_> = read_batch(&batch[..end]).collect();
            let errors = read.iter().filter(|item| item.is_err()).count();
            let mut seen = 0;
            assert_eq!(visit_batch(&batch[..end], |_| seen += 1), errors == 0);
            assert_eq!(seen + errors, read.len());
            assert!(errors <= 1 && read.len() <= 2);
        }
    }
}
