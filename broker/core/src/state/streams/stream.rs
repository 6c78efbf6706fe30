//! One stream: sealed chunks, an open tail, and its retention. Deterministic: it reads no file.

use std::sync::Arc;

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use super::chunk::{Chunk, ChunkHead};
use super::chunk_format::{OpenRecords, Records, body_of};
use super::{Bounds, StreamSpec, StreamStats};
use crate::feed::Stamp;
use crate::message_store::{MessageStore, StoredMessage};
use crate::router::Message;
use crate::state::MessageForm;
use crate::state::feeds::NUMBERS_PER_MILLI;
use crate::time::ClusterTime;
use crate::types::{Millis, NodeId};

/// Maximum size of a chunk with several messages.
const CHUNK_BYTES_MAX: u64 = 256 << 10;

/// Retention drops whole chunks, so each spans at most 1/N of the size and age limits.
const CHUNKS_MIN: u64 = 16;

/// Maximum chunks that one message evicts. An `Expire` drops the rest.
const PUSHED_OUT_MAX: usize = 64;

/// A stream's metadata. Persisted in snapshots.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct StreamHead {
    pub(super) spec: StreamSpec,
    pub(super) incarnation: u64,
    /// The offset at which the tail begins.
    pub(super) sealed: u64,
    pub(super) last_id: u64,
    pub(super) refused: u64,
    /// Whether it has rejected a message and freed no space since.
    pub(super) is_refusing: bool,
}

/// A message being appended to streams.
#[derive(Debug, Clone, Copy)]
pub(super) struct Arrival<'a> {
    pub(super) id: u64,
    pub(super) node: NodeId,
    pub(super) stamp: &'a Stamp,
    pub(super) message: MessageForm<'a>,
    pub(super) bytes: u64,
}

/// A clone for a snapshot shares all messages.
#[derive(Debug, Clone)]
pub(super) struct Stream {
    pub(super) head: StreamHead,
    pub(super) name: Arc<str>,
    /// Keyed by exclusive end offset.
    pub(super) chunks: RedBlackTreeMapSync<u64, Arc<Chunk>>,
    pub(super) tail: Arc<OpenRecords>,
    sealed_bytes: u64,
    sealed_messages: u64,
}

impl Stream {
    pub(super) fn new(head: StreamHead) -> Self {
        let (name, chunks) = (head.spec.name.as_str().into(), RedBlackTreeMapSync::new_sync());
        Self { head, name, chunks, tail: Arc::default(), sealed_bytes: 0, sealed_messages: 0 }
    }

    fn oldest(&self) -> Option<&ChunkHead> {
        self.chunks.first().map(|(_, chunk)| &chunk.head)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.sealed_bytes + self.tail.as_records().bytes()
    }

    pub(super) fn bounds(&self) -> Bounds {
        let StreamHead { incarnation, sealed, last_id, .. } = self.head;
        let first = self.oldest().map_or(sealed, |oldest| oldest.first);
        Bounds { incarnation, first, end: sealed + self.tail.as_records().count() as u64, last_id }
    }

    pub(super) fn stats(&self) -> StreamStats {
        let tail = self.tail.as_records();
        StreamStats {
            bounds: self.bounds(),
            messages: self.sealed_messages + tail.count() as u64 - tail.erased_count(),
            bytes: self.bytes(),
            bytes_max: self.head.spec.bytes_max,
            oldest_id: self.oldest().map(|oldest| oldest.first_id).or_else(|| tail.id(0)),
            refused: self.head.refused,
            is_refusing: self.head.is_refusing,
        }
    }

    /// The chunks that end after an offset.
    pub(super) fn chunks_from(&self, offset: u64) -> impl Iterator<Item = &Arc<Chunk>> {
        self.chunks.range(offset.saturating_add(1)..).map(|(_, chunk)| chunk)
    }

    /// The offset of the first message with at least this identifier, or that of its chunk.
    pub(super) fn seek(&self, id: u64) -> u64 {
        let (mut low, mut high) = (self.bounds().first, self.head.sealed);
        while low < high
            && let Some(chunk) = self.chunks_from(low.midpoint(high)).next()
        {
            match chunk.head.last_id < id {
                true => low = chunk.head.end(),
                false => high = chunk.head.first,
            }
        }
        low + self.tail.as_records().count_below(id) as u64
    }

    /// Messages with a lower ID exceed the age limit.
    pub(super) fn min_retained_id(&self, now: Millis, time: &ClusterTime) -> u64 {
        self.head.spec.age_millis_max.map_or(0, |age| time.first_id_within(age, now))
    }

    /// Whether a message of this size is accepted, possibly by evicting older ones.
    pub(super) fn can_accept(&self, bytes: u64) -> bool {
        let staying = if self.head.spec.refuses { self.bytes() } else { 0 };
        staying + bytes <= self.head.spec.bytes_max
    }

    /// As [`Self::can_accept`], and counts a refusal.
    pub(super) fn admit(&mut self, bytes: u64) -> bool {
        let is_taken = self.can_accept(bytes);
        self.head.refused += u64::from(!is_taken);
        if bytes <= self.head.spec.bytes_max {
            self.head.is_refusing = !is_taken;
        }
        is_taken
    }

    /// Appends an accepted message.
    pub(super) fn append(&mut self, arrival: Arrival<'_>, messages: &dyn MessageStore) {
        let Arrival { id, node, stamp, message, bytes } = arrival;
        let StreamSpec { bytes_max, age_millis_max, .. } = self.head.spec;
        let (tail, chunk_bytes) =
            (self.tail.as_records(), CHUNK_BYTES_MAX.min(bytes_max / CHUNKS_MIN));
        let span_millis = tail.id(0).map(|first| id.saturating_sub(first) / NUMBERS_PER_MILLI);
        let is_long = |span| age_millis_max.is_some_and(|age| span > age / CHUNKS_MIN);
        if span_millis.is_some_and(|span| is_long(span) || tail.bytes() + bytes > chunk_bytes) {
            self.seal(messages);
        }
        Arc::make_mut(&mut self.tail).push(id, node, stamp, message);
        self.head.last_id = id;
        if bytes >= chunk_bytes {
            self.seal(messages);
        }
        for _ in 0..PUSHED_OUT_MAX {
            if !self.needs_size_trim() {
                break;
            }
            self.drop_oldest();
        }
    }

    fn seal(&mut self, messages: &dyn MessageStore) {
        self.head.sealed = self.add_chunk(self.head.sealed, self.tail.body(), messages);
        Arc::make_mut(&mut self.tail).clear(CHUNK_BYTES_MAX as usize);
    }

    /// Adds a chunk, and returns its end offset.
    fn add_chunk(&mut self, first: u64, body: Arc<Message>, messages: &dyn MessageStore) -> u64 {
        let head = ChunkHead::of(first, body.frame());
        self.insert(head, Some(messages.keep(body)));
        head.end()
    }

    pub(super) fn insert(&mut self, head: ChunkHead, stored: Option<StoredMessage>) {
        let chunk = Chunk::new(Arc::clone(&self.name), head, stored);
        self.sealed_bytes += u64::from(head.bytes);
        self.sealed_messages += u64::from(chunk.head.messages());
        self.chunks.insert_mut(head.end(), Arc::new(chunk));
    }

    fn remove(&mut self, end: u64) {
        let Some(chunk) = self.chunks.get(&end) else { return };
        self.sealed_bytes -= u64::from(chunk.head.bytes);
        self.sealed_messages -= u64::from(chunk.head.messages());
        self.chunks.remove_mut(&end);
    }

    /// A stream that rejects when full keeps acknowledged messages even if its limit is lowered.
    fn needs_size_trim(&self) -> bool {
        !self.head.spec.refuses && self.bytes() > self.head.spec.bytes_max
    }

    /// When [`Self::drop_oldest`] is due.
    pub(super) fn next_due(&self, time: &ClusterTime) -> Option<Millis> {
        if self.needs_size_trim() {
            return Some(Millis(0));
        }
        let age = self.head.spec.age_millis_max.filter(|_| self.bytes() > 0)?;
        let last_id = self.oldest().map_or(self.head.last_id, |oldest| oldest.last_id);
        Some(time.retention_end(last_id, age))
    }

    /// Drops the first chunk, or the tail if there is none.
    pub(super) fn drop_oldest(&mut self) {
        self.head.is_refusing = false;
        match self.oldest().map(ChunkHead::end) {
            Some(end) => self.remove(end),
            None => self.head.sealed += std::mem::take(&mut self.tail).as_records().count() as u64,
        }
    }

    /// See [`StreamOperation::Rewrite`](super::StreamOperation::Rewrite). False if it is stale.
    pub(super) fn rewrite(
        &mut self,
        first: u64,
        checksum: u32,
        body: &[u8],
        messages: &dyn MessageStore,
    ) -> bool {
        let (new, tail) = (Records::of(body), self.tail.as_records());
        let end = first.saturating_add(new.count() as u64);
        let is_it =
            |chunk: &Arc<Chunk>| (chunk.head.first, chunk.head.checksum) == (first, checksum);
        if self.chunks.get(&end).is_some_and(is_it) {
            self.remove(end);
            self.add_chunk(first, body_of(body), messages);
            return true;
        }
        let is_in_tail = first == self.head.sealed
            && new.count() <= tail.count()
            && crc32fast::hash(tail.body(0..new.count()).frame()) == checksum;
        if is_in_tail {
            let mut rewritten = OpenRecords::from(new);
            rewritten.copy(tail, new.count()..tail.count());
            self.tail = Arc::new(rewritten);
        }
        is_in_tail
    }
}
