//! The encoding of a chunk's body. Pure.
//!
//! Little endian: the records, a `u32` end offset for each, and their count as `u32`. A record is
//! `[u64 ID][u64 node][terms as postcard][frame][stamp as postcard]`. An erased record has only its
//! ID.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, BufMut};
use postcard::serialized_size;

use super::Item;
use crate::feed::Stamp;
use crate::router::Message;
use crate::state::MessageForm;
use crate::types::{Millis, NodeId, QoS};

const ID_BYTES: usize = 8;
const NODE_BYTES: usize = 8;
const END_BYTES: usize = 4;

/// QoS, RETAIN, expiry and the bytes of the frame.
type Terms = (QoS, bool, Option<Millis>, usize);

fn terms(message: MessageForm<'_>) -> Terms {
    let expires_at = Some(message.expires_at).filter(|at| *at != Millis::NEVER);
    (message.qos, message.retain, expires_at, message.frame.len())
}

/// The bytes that a message counts against a stream's size limit.
pub(super) fn bytes_of(stamp: &Stamp, message: MessageForm<'_>) -> u64 {
    let encoded = serialized_size(&(terms(message), stamp)).unwrap_or(0);
    (ID_BYTES + NODE_BYTES + END_BYTES + encoded + message.frame.len()) as u64
}

/// Records that are being read.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Records<'a> {
    records: &'a [u8],
    ends: &'a [[u8; END_BYTES]],
}

impl<'a> Records<'a> {
    /// Parses a body. Invalid bytes yield no records.
    pub(super) fn of(body: &'a [u8]) -> Self {
        let split = body.split_last_chunk().and_then(|(rest, count)| {
            let ends_bytes = (u32::from_le_bytes(*count) as usize).checked_mul(END_BYTES)?;
            Some(rest.split_at(rest.len().checked_sub(ends_bytes)?))
        });
        let (records, ends) = split.unwrap_or_default();
        Self { records, ends: ends.as_chunks().0 }
    }

    pub(super) const fn count(self) -> usize {
        self.ends.len()
    }

    /// The sum of [`bytes_of`].
    pub(super) const fn bytes(self) -> u64 {
        (self.records.len() + self.ends.len() * END_BYTES) as u64
    }

    fn start(self, at: usize) -> usize {
        let before = at.checked_sub(1).and_then(|before| self.ends.get(before));
        before.map_or(0, |end| u32::from_le_bytes(*end) as usize)
    }

    fn record(self, at: usize) -> &'a [u8] {
        self.records.get(self.start(at)..self.start(at + 1)).unwrap_or_default()
    }

    pub(super) fn id(self, at: usize) -> Option<u64> {
        self.record(at).try_get_u64_le().ok()
    }

    /// Number of records with a lower ID.
    pub(super) fn count_below(self, id: u64) -> usize {
        if self.id(0).is_none_or(|first| first >= id) {
            return 0;
        }
        // Each record but the first begins where another ends.
        1 + self.ends.partition_point(|end| {
            let mut next =
                self.records.get(u32::from_le_bytes(*end) as usize..).unwrap_or_default();
            next.try_get_u64_le().is_ok_and(|next| next < id)
        })
    }

    /// Whether only the identifier is left of this message.
    pub(super) fn is_erased(self, id: u64) -> bool {
        self.record(self.count_below(id)) == id.to_le_bytes().as_slice()
    }

    pub(super) fn erased_count(self) -> u64 {
        (0..self.count()).filter(|at| self.record(*at).len() == ID_BYTES).count() as u64
    }

    /// The record at `from`, and those that start within `bytes` of it.
    pub(super) fn range_within(self, from: usize, bytes: usize) -> Range<usize> {
        let limit = self.start(from) + bytes;
        let last = self.ends.partition_point(|end| (u32::from_le_bytes(*end) as usize) < limit);
        from..self.count().min(last + 1)
    }

    /// Builds a body from this range of records.
    pub(super) fn body(self, range: Range<usize>) -> Arc<Message> {
        let start = self.start(range.start);
        let records = self.records.get(start..self.start(range.end)).unwrap_or_default();
        let mut body = Vec::with_capacity(records.len() + (range.len() + 1) * END_BYTES);
        body.put_slice(records);
        for at in range.clone() {
            body.put_u32_le(self.start(at + 1).saturating_sub(start) as u32);
        }
        body.put_u32_le(range.len() as u32);
        body_of(body)
    }

    /// `None` if it is erased. The first record has the offset `first`.
    #[inline]
    pub(super) fn item(self, first: u64, at: usize) -> Option<Item<'a>> {
        let mut record = self.record(at);
        let (id, node) = (record.try_get_u64_le().ok()?, NodeId(record.try_get_u64_le().ok()?));
        let ((qos, retain, expires_at, bytes), rest) =
            postcard::take_from_bytes::<Terms>(record).ok()?;
        let (frame, stamp) = rest.split_at_checked(bytes)?;
        let (offset, expires_at) = (first + at as u64, expires_at.unwrap_or(Millis::NEVER));
        Some(Item { offset, id, expires_at, node, qos, retain, frame, stamp })
    }
}

/// Files and the cache treat a body as one message.
pub(super) fn body_of(bytes: impl Into<Box<[u8]>>) -> Arc<Message> {
    Arc::new(Message::from_frame(QoS::AtMostOnce, false, Millis::NEVER, bytes))
}

/// Records that are being written.
#[derive(Debug, Clone, Default)]
pub(super) struct OpenRecords {
    records: Vec<u8>,
    ends: Vec<[u8; END_BYTES]>,
}

impl OpenRecords {
    pub(super) fn as_records(&self) -> Records<'_> {
        Records { records: &self.records, ends: &self.ends }
    }

    pub(super) fn body(&self) -> Arc<Message> {
        self.as_records().body(0..self.ends.len())
    }

    pub(super) fn push(&mut self, id: u64, node: NodeId, stamp: &Stamp, message: MessageForm<'_>) {
        self.records.put_u64_le(id);
        self.records.put_u64_le(node.0);
        // Writing to a vector can't fail.
        let _ = postcard::to_extend(&terms(message), &mut self.records);
        self.records.put_slice(message.frame);
        let _ = postcard::to_extend(stamp, &mut self.records);
        self.end_record();
    }

    pub(super) fn push_erased(&mut self, id: u64) {
        self.records.put_u64_le(id);
        self.end_record();
    }

    pub(super) fn copy(&mut self, from: Records<'_>, range: Range<usize>) {
        for at in range {
            self.records.put_slice(from.record(at));
            self.end_record();
        }
    }

    fn end_record(&mut self) {
        self.ends.push((self.records.len() as u32).to_le_bytes());
    }

    /// Removes all records, keeping at most `bytes_max` of capacity.
    pub(super) fn clear(&mut self, bytes_max: usize) {
        self.records.clear();
        self.records.shrink_to(bytes_max);
        self.ends.clear();
    }
}

impl From<Records<'_>> for OpenRecords {
    fn from(Records { records, ends }: Records<'_>) -> Self {
        Self { records: records.to_vec(), ends: ends.to_vec() }
    }
}
