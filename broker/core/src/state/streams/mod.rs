//! Streams: ordered message logs for sets of topics, with retention limits. Pure; workers read them
//! while the cluster thread writes. See ADR 23.
//!
//! `write` applies log entries, `read` serves readers and the loader, and `repair` handles damage.

mod apply;
#[cfg(test)]
mod apply_test;
mod backup;
mod chunk;
mod chunk_format;
mod page;
mod personal_data;
mod read;
mod reader_properties;
mod references;
mod repair;
mod signal;
mod snapshot;
mod spec;
mod stream;
mod write;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Poll, Waker};

pub use backup::{ChunkOutput, StreamChunks};
pub use chunk::{Body, Chunk, ChunkHead};
pub use page::{Item, Page, Read};
pub use personal_data::STREAMS_SHARD;
pub(crate) use reader_properties::{ID_PROPERTY, ReaderProperties, TRY_PROPERTY};
pub use references::StreamReference;
pub use spec::{GroupSpec, GroupStart, StreamOperation, StreamSpec};

use crate::message_store::{AwaitRepair, Health};
use crate::state::store::lock;
use crate::time::ClusterTime;
use crate::topic::FilterTrie;
use crate::types::Millis;
use signal::Signal;
use stream::Stream;

/// A stream's offset range.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Bounds {
    /// Distinguishes a stream from earlier ones with the same name. Each starts at offset 0.
    pub incarnation: u64,
    /// The offset of the oldest message.
    pub first: u64,
    /// The offset of the next message.
    pub end: u64,
    /// The identifier of the latest message; 0 before the first.
    pub last_id: u64,
}

/// A stream's statistics, identical on all brokers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StreamStats {
    /// Its offsets.
    pub bounds: Bounds,
    /// Its messages, without the erased ones.
    pub messages: u64,
    /// Their bytes.
    pub bytes: u64,
    /// As [`StreamSpec::bytes_max`].
    pub bytes_max: u64,
    /// The identifier of the oldest.
    pub oldest_id: Option<u64>,
    /// Messages rejected for lack of capacity.
    pub refused: u64,
    /// Whether it was too full for the latest message, and still is.
    pub is_refusing: bool,
}

/// The replicated part of all streams. A clone costs the same at any length.
#[derive(Debug, Clone, Default)]
pub(crate) struct StreamsState {
    /// The serial of the records that the streams were declared from.
    serial: u64,
    /// How many streams were ever created.
    incarnations: u64,
    /// Sorted by name.
    streams: Vec<Stream>,
    /// Only in the copy for a backup.
    pub(crate) repairs: Option<Arc<dyn AwaitRepair>>,
}

impl StreamsState {
    fn position(&self, name: &str) -> Option<usize> {
        self.streams.binary_search_by(|stream| (*stream.name).cmp(name)).ok()
    }

    fn get(&self, name: &str) -> Option<&Stream> {
        self.position(name).map(|position| &self.streams[position])
    }
}

#[derive(Debug, Default)]
struct Inner {
    state: StreamsState,
    /// Positions in [`StreamsState::streams`]; `None` without streams.
    filters: Option<Arc<FilterTrie<usize>>>,
    /// Scratch buffer for the indexes of the matching streams.
    matched: Vec<usize>,
}

/// All streams as of the last applied log entry.
#[derive(Debug, Default)]
pub struct StreamStore {
    inner: Mutex<Inner>,
    /// Stored here, because every read derives the age of messages from their IDs.
    pub(in crate::state) time: ClusterTime,
    has_streams: AtomicBool,
    /// Whether readers must be notified at the end of the current batch.
    has_changes: AtomicBool,
    changes: Signal,
    /// Chunks for the loader, and its signal.
    load_queue: Mutex<VecDeque<Weak<Chunk>>>,
    load_signal: Signal,
    referenced: Arc<references::Referenced>,
    damaged: AtomicU64,
    repaired: AtomicU64,
}

impl StreamStore {
    /// Whether no stream is declared. It takes no lock.
    #[inline]
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.has_streams.load(Ordering::Acquire)
    }

    /// All streams, including orphans, sorted by name.
    #[must_use]
    pub fn specs(&self) -> Vec<StreamSpec> {
        self.inner().state.streams.iter().map(|stream| stream.head.spec.clone()).collect()
    }

    /// `None` if there is no such stream.
    #[must_use]
    pub fn bounds(&self, name: &str) -> Option<Bounds> {
        self.inner().state.get(name).map(Stream::bounds)
    }

    /// Whether a message exceeds its stream's age limit.
    pub(crate) fn is_too_old(&self, name: &str, id: u64, now: Millis) -> bool {
        self.inner()
            .state
            .get(name)
            .is_some_and(|stream| id < stream.min_retained_id(now, &self.time))
    }

    /// `None` if there is no such stream.
    #[must_use]
    pub fn stats(&self, name: &str) -> Option<StreamStats> {
        self.inner().state.get(name).map(Stream::stats)
    }

    /// The chunks of all streams, and the bytes of all their messages.
    #[must_use]
    pub fn totals(&self) -> (u64, u64) {
        self.inner().state.streams.iter().fold((0, 0), |(chunks, bytes), stream| {
            (chunks + stream.chunks.size() as u64, bytes + stream.bytes())
        })
    }

    /// The bytes of all unsealed messages, which are in no segment yet.
    #[must_use]
    pub fn tail_bytes(&self) -> u64 {
        self.inner().state.streams.iter().map(|stream| stream.tail.as_records().bytes()).sum()
    }

    /// Increases whenever the result of [`Self::read`] may change. Load it before reading.
    #[must_use]
    pub fn change_count(&self) -> u64 {
        self.changes.count()
    }

    /// [`Self::change_count`], once it differs from `seen`.
    pub fn poll_changed(&self, seen: u64, waker: &Waker) -> Poll<u64> {
        self.changes.poll(seen, waker)
    }

    pub(crate) fn snapshot(&self) -> StreamsState {
        self.inner().state.clone()
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        lock(&self.inner)
    }
}
