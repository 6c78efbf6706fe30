//! The record format of the write-ahead log. Pure.
//!
//! Frame: `[u32 magic][u32 body length][u64 batch][u32 crc][body]`, little endian, padded with
//! zeros to a multiple of 8. Body: `[u8 version][u8 kind][u32 group][u64 index][payload]`. A batch
//! is the data covered by one fsync. Batch `n + 1` is written only after `n` is synced, so a valid
//! record proves that all earlier batches were durable.

use bytes::{Buf, BufMut, Bytes};

/// Version of the body's layout. Older ones stay readable; newer ones are refused.
const RECORD_VERSION: u8 = 1;

/// First bytes of a frame: "DREC".
pub(super) const MAGIC: u32 = u32::from_le_bytes(*b"DREC");

/// Bytes of a frame before its body.
pub(super) const FRAME_HEADER_BYTES: usize = 20;

/// Frames start at multiples of this.
pub(super) const ALIGNMENT: usize = 8;

/// Bytes of a body before its payload.
const BODY_HEADER_BYTES: usize = 14;

/// Maximum body size: twice a log entry with the largest packet that a stand-alone broker allows. A
/// segment grows to fit an oversized record.
pub(super) const BODY_BYTES_MAX: usize = 640 << 20;

/// Maximum size of a corrected frame. At this size, other damage passes as a flipped bit once in
/// 8,000 cases.
const CORRECTED_BYTES_MAX: usize = 64 << 10;

/// CRC-32, reflected.
const CRC_POLYNOMIAL: u32 = 0xEDB8_8320;

/// Which log a record belongs to; all groups of a node share one write-ahead log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u32);

impl GroupId {
    /// The group of membership, policy and retained messages.
    pub const META: Self = Self(0);
}

/// The record type. These numbers are stored on disk and must never be reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum RecordKind {
    /// A log entry at `index`. Replaces any existing entries from that index on.
    Entry = 1,
    /// The vote; `index` is unused.
    Vote = 2,
    /// The last log id known to be committed; `index` is unused.
    Committed = 3,
    /// All entries from `index` on are dropped.
    Truncate = 4,
    /// All entries up to `index` are dropped; the payload is the log id of the last one.
    Purge = 5,
}

impl RecordKind {
    fn from_byte(byte: u8) -> Option<Self> {
        [Self::Entry, Self::Vote, Self::Committed, Self::Truncate, Self::Purge]
            .into_iter()
            .find(|kind| *kind as u8 == byte)
    }
}

/// One record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogRecord {
    /// The Raft group.
    pub group: GroupId,
    /// The record type.
    pub kind: RecordKind,
    /// Log index, where the kind has one; else 0.
    pub index: u64,
    /// The payload, encoded by the group.
    pub payload: Bytes,
}

/// A whole frame with a good checksum whose body this version can't read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum BodyError {
    #[error(
        "record has version {found}, this broker reads up to {RECORD_VERSION}: run a newer one"
    )]
    NewerVersion { found: u8 },
    #[error("record of unknown kind {kind}: run a newer broker")]
    UnknownKind { kind: u8 },
    #[error("record of {bytes} bytes is shorter than its header")]
    Short { bytes: usize },
}

impl LogRecord {
    /// The frame's size, including padding.
    pub(super) fn frame_bytes(&self) -> usize {
        (FRAME_HEADER_BYTES + BODY_HEADER_BYTES + self.payload.len()).next_multiple_of(ALIGNMENT)
    }

    /// Appends the frame to `out`, which must be a multiple of [`ALIGNMENT`] long.
    pub(super) fn append_frame(&self, segment: u64, batch: u64, out: &mut Vec<u8>) {
        debug_assert!(out.len().is_multiple_of(ALIGNMENT));
        let start = out.len();
        let body_bytes = BODY_HEADER_BYTES + self.payload.len();
        out.put_u32_le(MAGIC);
        out.put_u32_le(body_bytes as u32);
        out.put_u64_le(batch);
        out.put_u32_le(0);
        out.put_u8(RECORD_VERSION);
        out.put_u8(self.kind as u8);
        out.put_u32_le(self.group.0);
        out.put_u64_le(self.index);
        out.put_slice(&self.payload);
        let crc = checksum(segment, batch, &out[start + FRAME_HEADER_BYTES..]);
        out[start + 16..start + 20].copy_from_slice(&crc.to_le_bytes());
        out.resize(out.len().next_multiple_of(ALIGNMENT), 0);
    }

    /// Reads a body.
    pub(super) fn decode(mut body: Bytes) -> Result<Self, BodyError> {
        if body.len() < BODY_HEADER_BYTES {
            return Err(BodyError::Short { bytes: body.len() });
        }
        let version = body.get_u8();
        if version > RECORD_VERSION {
            return Err(BodyError::NewerVersion { found: version });
        }
        let kind = body.get_u8();
        let kind = RecordKind::from_byte(kind).ok_or(BodyError::UnknownKind { kind })?;
        let group = GroupId(body.get_u32_le());
        let index = body.get_u64_le();
        Ok(Self { group, kind, index, payload: body })
    }
}

/// A frame found in a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) batch: u64,
    pub(super) body: Bytes,
    /// Size, including padding.
    pub(super) bytes: usize,
}

/// The frame that starts at `offset`, when there is a whole one with a good checksum.
pub(super) fn frame_at(segment: u64, content: &Bytes, offset: usize) -> Option<Frame> {
    let mut header = content.get(offset..offset + FRAME_HEADER_BYTES)?;
    if header.get_u32_le() != MAGIC {
        return None;
    }
    let body_bytes = header.get_u32_le() as usize;
    let batch = header.get_u64_le();
    let crc = header.get_u32_le();
    if body_bytes > BODY_BYTES_MAX {
        return None;
    }
    let start = offset + FRAME_HEADER_BYTES;
    let body = content.get(start..start + body_bytes)?;
    if checksum(segment, batch, body) != crc {
        return None;
    }
    let bytes = (FRAME_HEADER_BYTES + body_bytes).next_multiple_of(ALIGNMENT);
    Some(Frame { batch, body: content.slice(start..start + body_bytes), bytes })
}

/// The frame at `offset` if exactly one of its bits has flipped, and the position of that byte.
pub(super) fn corrected_frame_at(
    segment: u64,
    content: &Bytes,
    offset: usize,
) -> Option<(Frame, usize)> {
    let mut header = content.get(offset..offset + FRAME_HEADER_BYTES)?;
    if (header.get_u32_le() ^ MAGIC).count_ones() > 1 {
        return None;
    }
    let (bytes, batch, crc) = (header.get_u32_le(), header.get_u64_le(), header.get_u32_le());
    let window = &content[offset..content.len().min(offset + CORRECTED_BYTES_MAX)];
    let in_body = window[FRAME_HEADER_BYTES..].get(..bytes as usize).and_then(|body| {
        // A CRC is linear: a bit's effect depends only on its distance from the end.
        let (difference, mut effect) = (checksum(segment, batch, body) ^ crc, 1u32);
        (FRAME_HEADER_BYTES * 8..(FRAME_HEADER_BYTES + body.len()) * 8).rfind(|_| {
            effect = (effect >> 1) ^ ((effect & 1) * CRC_POLYNOMIAL);
            effect == difference
        })
    });
    (0..FRAME_HEADER_BYTES * 8).chain(in_body).find_map(|bit| {
        let mut corrected = window.to_vec();
        corrected[bit / 8] ^= 1 << (bit % 8);
        Some((frame_at(segment, &corrected.into(), 0)?, offset + bit / 8))
    })
}

/// Includes the segment number, so that stale data in a reused block is never a valid record.
fn checksum(segment: u64, batch: u64, body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&segment.to_le_bytes());
    hasher.update(&batch.to_le_bytes());
    hasher.update(&(body.len() as u64).to_le_bytes());
    hasher.update(body);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_single_bit_of_a_frame_is_corrected_but_never_two() {
        let (group, kind, mut whole) = (GroupId::META, RecordKind::Entry, Vec::new());
        LogRecord { group, kind, index: 7, payload: "sensor".into() }
            .append_frame(3, 5, &mut whole);
        let intact = frame_at(3, &whole.clone().into(), 0);
        for bit in 0..whole.len() * 8 {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let corrected = corrected_frame_at(3, &bytes.clone().into(), 0);
            assert_eq!(corrected.unzip(), (intact.clone(), Some(bit / 8)));
            bytes[(bit / 8 + 9) % whole.len()] ^= 1;
            assert_eq!(corrected_frame_at(3, &bytes.into(), 0), None);
        }
    }
}
