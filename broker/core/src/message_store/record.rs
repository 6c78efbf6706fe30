//! The file format of one message. Pure.
//!
//! Little endian: `[u32 frame length][u32 CRC of the rest][u8 QoS][u8 RETAIN][u64 expiry][frame]`.

use bytes::{Buf, BufMut};

use super::file_range::{FileRange, RangeReader};
use crate::router::Message;
use crate::types::{Millis, QoS};

/// Bytes before the frame.
pub(super) const MESSAGE_HEADER_BYTES: usize = 18;

/// The offset at which the checksummed data starts.
const CHECKED_FROM: usize = 8;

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
}

/// Appends a message.
pub(super) fn append(message: &Message, out: &mut Vec<u8>) {
    let start = out.len();
    out.put_u32_le(message.bytes() as u32);
    out.put_u32_le(0);
    out.put_u8(message.qos().as_u8());
    out.put_u8(u8::from(message.retain()));
    out.put_u64_le(message.expires_at().0);
    out.put_slice(message.frame());
    let crc = crc32fast::hash(&out[start + CHECKED_FROM..]);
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

/// Whether the bytes are one complete, intact record.
pub(super) fn is_whole(bytes: &[u8]) -> bool {
    let Some(head) = decode_head(bytes) else { return false };
    let crc = (&bytes[4..CHECKED_FROM]).get_u32_le();
    bytes.len() == MESSAGE_HEADER_BYTES + head.bytes as usize
        && crc32fast::hash(&bytes[CHECKED_FROM..]) == crc
}

/// Decodes a record; `None` if it is corrupt.
pub(super) fn decode(bytes: &[u8]) -> Option<Message> {
    let head = decode_head(bytes).filter(|_| is_whole(bytes))?;
    let frame = &bytes[MESSAGE_HEADER_BYTES..];
    Some(Message::from_frame(head.qos, head.retain, head.expires_at, frame))
}

/// Skips the next record and returns its header; `None` if it is corrupt.
pub(super) fn take_record(reader: &mut RangeReader<'_>) -> Option<MessageHead> {
    let head = decode_head(reader.peek(MESSAGE_HEADER_BYTES)?)?;
    is_whole(reader.take(MESSAGE_HEADER_BYTES + head.bytes as usize)?).then_some(head)
}

/// Verifies a sequence of records, such as a segment.
///
/// # Errors
/// The offset of the first record that is damaged or can't be read.
pub fn check_records(range: &FileRange) -> Result<(), u64> {
    let mut reader = range.reader();
    while reader.left() > 0 {
        let offset = reader.offset();
        take_record(&mut reader).ok_or(offset)?;
    }
    Ok(())
}
