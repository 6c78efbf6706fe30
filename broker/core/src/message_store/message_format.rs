//! The file format of one message. Pure.
//!
//! Little endian: `[u32 frame length][u32 CRC of the rest][u8 QoS][u8 RETAIN][u64 expiry][frame]`.
//! A *placeholder* reserves the space of an unreadable message. It has zeros and an inverted CRC.
//! From feature level 9, a CRC in a segment is XORed with a *salt* derived from the record's location,
//! so that an intact record in the wrong place counts as damage.

use bytes::{Buf, BufMut};

use super::file_range::{FileRange, RangeReader};
use crate::router::Message;
use crate::types::{Millis, QoS};

/// Bytes before the frame.
pub(super) const MESSAGE_HEADER_BYTES: usize = 18;

/// The offset at which the checksummed data starts.
const CHECKED_FROM: usize = 8;

/// Inverts the CRC of a placeholder.
const PLACEHOLDER_MASK: u32 = u32::MAX;

/// The message metadata that queues need.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MessageHead {
    pub(crate) expires_at: Millis,
    pub(crate) bytes: u32,
    pub(crate) qos: QoS,
    pub(crate) retain: bool,
}

impl MessageHead {
    pub(super) const fn of(message: &Message) -> Self {
        let (expires_at, bytes) = (message.expires_at(), message.bytes() as u32);
        Self { expires_at, bytes, qos: message.qos(), retain: message.retain() }
    }

    pub(crate) const fn record_bytes(self) -> usize {
        MESSAGE_HEADER_BYTES + self.bytes as usize
    }
}

/// Appends a message.
pub(super) fn append(message: &Message, out: &mut Vec<u8>) {
    append_record(MessageHead::of(message), message.frame(), 0, out);
}

/// Appends the placeholder of an unreadable message.
pub(super) fn append_placeholder(head: MessageHead, out: &mut Vec<u8>) {
    append_record(head, &vec![0; head.bytes as usize], PLACEHOLDER_MASK, out);
}

fn append_record(head: MessageHead, frame: &[u8], crc_mask: u32, out: &mut Vec<u8>) {
    let start = out.len();
    out.put_u32_le(head.bytes);
    out.put_u32_le(0);
    out.put_u8(head.qos.as_u8());
    out.put_u8(u8::from(head.retain));
    out.put_u64_le(head.expires_at.0);
    out.put_slice(frame);
    let crc = crc32fast::hash(&out[start + CHECKED_FROM..]) ^ crc_mask;
    out[start + 4..start + 8].copy_from_slice(&crc.to_le_bytes());
}

/// Decodes the first [`MESSAGE_HEADER_BYTES`]; `None` if invalid. Does not verify the checksum.
pub(super) fn decode_head(mut bytes: &[u8]) -> Option<MessageHead> {
    if bytes.len() < MESSAGE_HEADER_BYTES {
        return None;
    }
    let frame_bytes = bytes.get_u32_le();
    let _crc = bytes.get_u32_le();
    let qos = QoS::from_u8(bytes.get_u8())?;
    let retain = bytes.get_u8() != 0;
    let expires_at = Millis(bytes.get_u64_le());
    Some(MessageHead { expires_at, bytes: frame_bytes, qos, retain })
}

/// The bits in which a complete record's stored CRC differs from the computed one.
fn crc_difference(record: &[u8]) -> u32 {
    (&record[4..CHECKED_FROM]).get_u32_le() ^ crc32fast::hash(&record[CHECKED_FROM..])
}

/// The salt for an offset in a segment, which is neither 0 nor the placeholder mask; 0 for other files.
pub(super) fn salt_at(segment: Option<u64>, offset: u64) -> u32 {
    const MIX: u64 = 0x9E37_79B9_7F4A_7C15;
    let mixed = |id: u64| (id.wrapping_mul(MIX) ^ offset).wrapping_mul(MIX);
    segment.map_or(0, |id| (mixed(id) >> 34) as u32 + 1)
}

/// Adds a salt to a record's CRC, or removes it.
pub(super) fn toggle_salt(record: &mut [u8], salt: u32) {
    let crc = (&record[4..CHECKED_FROM]).get_u32_le() ^ salt;
    record[4..CHECKED_FROM].copy_from_slice(&crc.to_le_bytes());
}

/// Whether the bytes are the intact record of a message with this metadata. Removes its salt.
pub(super) fn verify(bytes: &mut [u8], head: MessageHead, salt: u32) -> bool {
    if bytes.len() != head.record_bytes() || decode_head(bytes) != Some(head) {
        return false;
    }
    let difference = crc_difference(bytes);
    if difference == salt {
        toggle_salt(bytes, salt);
    }
    difference == salt || difference == 0
}

/// Skips the next record. Returns its header and whether it is a placeholder; `None` if corrupt.
pub(super) fn skip_record(reader: &mut RangeReader<'_>) -> Option<(MessageHead, bool)> {
    let (file, offset) = reader.file_position();
    let head = decode_head(reader.peek(MESSAGE_HEADER_BYTES)?)?;
    let difference = crc_difference(reader.take(head.record_bytes())?);
    let masks = [difference, difference ^ salt_at(file.segment(), offset)];
    let is_placeholder = masks.contains(&PLACEHOLDER_MASK);
    (is_placeholder || masks.contains(&0)).then_some((head, is_placeholder))
}

/// Verifies a sequence of records, such as a segment, up to the one that reaches `bytes_max`.
/// Returns the verified bytes; `None` if a record is damaged or unreadable.
#[must_use]
pub fn check_records(range: &FileRange, bytes_max: u64) -> Option<u64> {
    let mut reader = range.reader();
    while reader.remaining() > 0 && reader.offset() < bytes_max {
        skip_record(&mut reader)?;
    }
    Some(reader.offset())
}
