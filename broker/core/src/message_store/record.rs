//! The file format of one message. Pure.
//!
//! Little endian: `[u32 frame length][u32 CRC of the rest][u8 QoS][u8 RETAIN][u64 expiry][frame]`.
//! A *placeholder* reserves the space of an unreadable message. It has zeros and an inverted CRC.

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
pub(super) struct MessageHead {
    pub(super) expires_at: Millis,
    pub(super) bytes: u32,
    pub(super) qos: QoS,
    pub(super) retain: bool,
}

impl MessageHead {
    pub(super) const fn of(message: &Message) -> Self {
        let (expires_at, bytes) = (message.expires_at(), message.bytes() as u32);
        Self { expires_at, bytes, qos: message.qos(), retain: message.retain() }
    }

    pub(super) const fn record_bytes(self) -> usize {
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

/// Whether the bytes are the intact record of a message with this metadata.
pub(super) fn is_record_of(bytes: &[u8], head: MessageHead) -> bool {
    bytes.len() == head.record_bytes()
        && decode_head(bytes) == Some(head)
        && crc_difference(bytes) == 0
}

/// Skips the next record. Returns its header and whether it is a placeholder; `None` if corrupt.
pub(super) fn take_record(reader: &mut RangeReader<'_>) -> Option<(MessageHead, bool)> {
    let head = decode_head(reader.peek(MESSAGE_HEADER_BYTES)?)?;
    let difference = crc_difference(reader.take(head.record_bytes())?);
    matches!(difference, 0 | PLACEHOLDER_MASK).then_some((head, difference != 0))
}

/// Verifies a sequence of records, such as a segment, up to the one that reaches `bytes_max`.
/// Returns the verified bytes; `None` if a record is damaged or unreadable.
#[must_use]
pub fn check_records(range: &FileRange, bytes_max: u64) -> Option<u64> {
    let mut reader = range.reader();
    while reader.left() > 0 && reader.offset() < bytes_max {
        take_record(&mut reader)?;
    }
    Some(reader.offset())
}
