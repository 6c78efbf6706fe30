//! Detects damaged stream chunks, and repairs them with copies from peers. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Poll, Waker};

use super::chunk::ChunkHead;
use super::{Body, Chunk, Health, StreamStore, StreamsState};
use crate::message_store::{MessageLost, MessageStore};

/// Lets a backup wait for the repair of a damaged chunk.
pub trait AwaitRepair: std::fmt::Debug + Send + Sync {
    /// Blocks while the chunk is [`Health::Damaged`], for a limited time.
    fn await_repair(&self, chunk: &Chunk);
}

impl StreamsState {
    fn chunks(&self) -> impl Iterator<Item = &Arc<Chunk>> {
        self.streams.iter().flat_map(|stream| stream.chunks.values())
    }

    /// Verifies the chunks in these segments. Damaged chunks release their segment slots.
    pub(crate) fn check(&self, segments: &BTreeSet<u64>) {
        for chunk in self.chunks() {
            if chunk.segment().is_some_and(|segment| segments.contains(&segment)) {
                // The caller knows of the segment.
                let _ = (chunk.load(), chunk.take_damaged_segment());
            }
        }
    }
}

impl StreamStore {
    /// Reads a chunk, and requests a repair on failure. Blocks.
    ///
    /// # Errors
    /// This broker's copy can't be read.
    pub fn load(&self, chunk: &Chunk) -> Result<Body, MessageLost> {
        let was_whole = chunk.health() == Health::Whole;
        let loaded = chunk.load();
        match (was_whole, &loaded) {
            (true, Err(_)) => self.look_for_damage(),
            (false, Ok(_)) => self.changes.raise(),
            _ => {}
        }
        loaded
    }

    /// Signals that [`Self::find_damaged`] may have new results.
    pub fn look_for_damage(&self) {
        if !self.is_empty() {
            self.doubts.raise();
        }
    }

    /// The count of calls of [`Self::look_for_damage`], once it differs from `seen`.
    pub fn poll_doubts(&self, seen: u64, waker: &Waker) -> Poll<u64> {
        self.doubts.poll(seen, waker)
    }

    /// The chunks known to be damaged or lost. Scans every chunk, but reads no file.
    #[must_use]
    pub fn find_damaged(&self) -> Vec<Arc<Chunk>> {
        let state = self.snapshot();
        let found: Vec<_> =
            state.chunks().filter(|it| it.health() != Health::Whole).cloned().collect();
        self.damaged.store(found.len() as u64, Relaxed);
        found
    }

    /// How many chunks the last search has found.
    #[must_use]
    pub fn damaged(&self) -> u64 {
        self.damaged.load(Relaxed)
    }

    /// Number of chunks that this process has repaired from peers.
    #[must_use]
    pub fn repaired(&self) -> u64 {
        self.repaired.load(Relaxed)
    }

    /// Looks up a chunk by a peer's [`Chunk::key`].
    #[must_use]
    pub fn chunk(&self, key: &[u8]) -> Option<Arc<Chunk>> {
        let (name, head): (&str, ChunkHead) = postcard::from_bytes(key).ok()?;
        self.inner().state.get(name)?.chunks.get(&head.end()).filter(|it| it.head == head).cloned()
    }

    /// Installs a peer's copy of a chunk. Returns false if it does not match.
    pub fn repair(&self, chunk: &Chunk, body: &[u8], messages: &dyn MessageStore) -> bool {
        let is_repaired = chunk.replace(body, messages);
        self.repaired.fetch_add(is_repaired.into(), Relaxed);
        self.changes.raise();
        is_repaired
    }

    /// Marks a chunk that no peer has as lost. Returns false if its file may become readable again.
    pub fn give_up(&self, chunk: &Chunk) -> bool {
        let is_lost = chunk.give_up();
        self.changes.raise();
        is_lost
    }
}
