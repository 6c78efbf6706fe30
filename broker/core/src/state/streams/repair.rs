//! Counts damaged stream chunks, and validates their replacements. Pure.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::{Chunk, ChunkHead, Health, StreamStore, StreamsState};
use crate::message_store::StoredMessage;
use crate::router::Message;

impl StreamsState {
    pub(crate) fn chunks(&self) -> impl Iterator<Item = &Arc<Chunk>> {
        self.streams.iter().flat_map(|stream| stream.chunks.values())
    }
}

impl StreamStore {
    /// Updates [`Self::damaged_count`]. Scans every chunk, but reads no file.
    pub fn recount_damaged(&self) {
        let count = self.snapshot().chunks().filter(|it| it.health() != Health::Whole).count();
        self.damaged.store(count as u64, Relaxed);
    }

    /// Number of damaged or lost chunks at the last count.
    #[must_use]
    pub fn damaged_count(&self) -> u64 {
        self.damaged.load(Relaxed)
    }

    /// Number of chunks that this process has repaired.
    #[must_use]
    pub fn repaired_count(&self) -> u64 {
        self.repaired.load(Relaxed)
    }

    pub(crate) fn stored_chunk(&self, name: &str, head: &ChunkHead) -> Option<StoredMessage> {
        let inner = self.inner();
        let chunk = inner.state.get(name)?.chunks.get(&head.end())?;
        (chunk.head == *head).then(|| chunk.stored().clone())
    }

    /// Installs an intact copy of a chunk. Returns false if it does not match.
    pub(crate) fn repair(
        &self,
        head: &ChunkHead,
        stored: &StoredMessage,
        copy: Arc<Message>,
    ) -> bool {
        let is_repaired = ChunkHead::of(head.first, copy.frame()) == *head && stored.repair(copy);
        self.repaired.fetch_add(is_repaired.into(), Relaxed);
        is_repaired
    }

    pub(crate) fn wake_readers(&self) {
        self.changes.raise();
    }
}
