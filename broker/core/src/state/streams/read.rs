//! Non-blocking stream reads. A separate loader reads chunks from disk. Pure.

use std::sync::{Arc, Weak};
use std::task::{Poll, Waker};

use super::stream::Stream;
use super::{Body, Chunk, Health, Page, Read, StreamStore};
use crate::state::store::lock;
use crate::types::Millis;

/// Bytes of the tail that one read copies. Sharing it would make the writer copy all of it.
const TAIL_PAGE_BYTES: usize = 16 << 10;

/// Chunks to read ahead, while the loader's queue is no longer than this.
const AHEAD: usize = 4;

/// The loader's queue limit. Beyond it, a reader retries after the next load.
const WANTED_MAX: usize = 4_096;

impl StreamStore {
    /// An offset at or shortly before the first message with at least this identifier; the end if there
    /// is none. All brokers give the same answer.
    #[must_use]
    pub fn seek(&self, name: &str, id: u64) -> Option<u64> {
        self.inner().state.get(name).map(|stream| stream.seek(id))
    }

    /// The approximate ID of the first message at or after an offset; `None` at the end.
    #[must_use]
    pub fn id_near(&self, name: &str, offset: u64) -> Option<u64> {
        let inner = self.inner();
        let stream = inner.state.get(name)?;
        let Some(chunk) = stream.chunks_from(offset).next() else {
            let at = offset.min(stream.bounds().end).saturating_sub(stream.head.sealed);
            return stream.tail.as_records().id(at as usize);
        };
        let (head, at) = (chunk.head, offset.saturating_sub(chunk.head.first));
        let step = head.last_id.saturating_sub(head.first_id) / u64::from(head.count.max(2) - 1);
        Some(head.first_id + step * at)
    }

    /// Reads a stream at an offset, without disk access.
    #[must_use]
    pub fn read(&self, name: &str, offset: u64, now: Millis) -> Read {
        let inner = self.inner();
        let Some(stream) = inner.state.get(name) else { return Read::Gone };
        let (bounds, least_id) = (stream.bounds(), stream.min_retained_id(now, &self.time));
        let incarnation = bounds.incarnation;
        if offset >= bounds.end {
            return Read::End;
        }
        if let Some(at) = offset.checked_sub(stream.head.sealed).map(|at| at as usize) {
            let tail = stream.tail.as_records();
            if tail.id(at) >= Some(least_id) {
                let body = tail.body(tail.range_within(at, TAIL_PAGE_BYTES));
                return Read::Page(Page { body, incarnation, first: offset, skipped: 0 });
            }
        }
        let is_kept = |it: &&Arc<Chunk>| it.head.first <= offset && it.head.last_id >= least_id;
        let Some(chunk) = stream.chunks_from(offset).next().filter(is_kept) else {
            return Read::Overtaken(stream.seek(least_id));
        };
        let Some(body) = chunk.in_memory() else {
            if chunk.health() == Health::Lost {
                return Read::Overtaken(chunk.head.end());
            }
            self.request_load(chunk, WANTED_MAX);
            return Read::Loading;
        };
        let first = chunk.head.first;
        if offset == first {
            self.read_ahead(stream, chunk.head.end());
        }
        let page = Page { body, incarnation, first, skipped: (offset - first) as usize };
        match page.records().count_below(least_id) {
            old if old > page.skipped => Read::Overtaken(first + old as u64),
            _ => Read::Page(page),
        }
    }

    fn read_ahead(&self, stream: &Stream, offset: u64) {
        let next = stream.chunks_from(offset).take(AHEAD);
        next.filter(|chunk| chunk.in_memory().is_none())
            .for_each(|chunk| self.request_load(chunk, AHEAD));
    }

    fn request_load(&self, chunk: &Arc<Chunk>, waiting_max: usize) {
        let mut wanted = lock(&self.load_queue);
        if wanted.len() < waiting_max && chunk.request_load() {
            wanted.push_back(Arc::downgrade(chunk));
            self.load_signal.raise();
        }
    }

    /// Ready while [`Self::load_requested`] has something to do.
    pub fn poll_load_requests(&self, waker: &Waker) -> Poll<()> {
        let seen = self.load_signal.count();
        let is_idle = lock(&self.load_queue).is_empty();
        if is_idle { self.load_signal.poll(seen, waker).map(drop) } else { Poll::Ready(()) }
    }

    /// Loads requested chunks, up to the one that reaches `bytes_max`. Each stays available to
    /// readers until its body is dropped. Blocks.
    #[must_use]
    pub fn load_requested(&self, bytes_max: usize) -> Vec<Body> {
        let next = || lock(&self.load_queue).pop_front();
        let (mut bodies, mut bytes) = (Vec::new(), 0);
        while bytes < bytes_max
            && let Some(wanted) = next()
        {
            if let Some(body) = Weak::upgrade(&wanted).and_then(|chunk| chunk.load().ok()) {
                bytes += body.bytes().len();
                bodies.push(body);
            }
            self.changes.raise();
        }
        bodies
    }
}
