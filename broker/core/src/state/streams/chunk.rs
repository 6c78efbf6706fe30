//! Chunks: sealed runs of a stream's messages. Pure.
//!
//! The head is replicated. The body's location and health are local to each broker.

use std::sync::{Arc, Mutex, Weak};

use serde::{Deserialize, Serialize};

use super::chunk_format::Records;
use crate::message_store::{Health, MessageLost, StoredMessage};
use crate::router::Message;
use crate::state::MessageAddress;
use crate::state::store::lock;

/// A chunk's replicated metadata, also used in snapshots and peer requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkHead {
    /// The offset of its first message.
    pub(super) first: u64,
    pub(super) first_id: u64,
    pub(super) last_id: u64,
    pub(super) count: u32,
    pub(super) erased: u32,
    pub(super) bytes: u32,
    pub(super) checksum: u32,
}

impl ChunkHead {
    pub(super) fn of(first: u64, body: &[u8]) -> Self {
        let records = Records::of(body);
        Self {
            first,
            first_id: records.id(0).unwrap_or(0),
            last_id: records.id(records.count().saturating_sub(1)).unwrap_or(0),
            count: records.count() as u32,
            erased: records.erased_count() as u32,
            bytes: records.bytes() as u32,
            checksum: crc32fast::hash(body),
        }
    }

    /// The IDs of its first and last message.
    pub(crate) const fn ids(&self) -> (u64, u64) {
        (self.first_id, self.last_id)
    }

    /// Its messages, without the erased ones.
    pub(crate) const fn messages(&self) -> u32 {
        self.count.saturating_sub(self.erased)
    }

    pub(super) const fn end(&self) -> u64 {
        self.first.saturating_add(self.count as u64)
    }
}

/// Up to 256 KiB of a stream, or one longer message.
#[derive(Debug)]
pub struct Chunk {
    stream: Arc<str>,
    pub(super) head: ChunkHead,
    stored: StoredMessage,
    local: Mutex<Local>,
}

#[derive(Debug, Default)]
struct Local {
    /// The body, while the loader or a reader holds it.
    loaded: Weak<Message>,
    /// Whether it is in the loader's queue.
    is_load_requested: bool,
}

impl Chunk {
    /// Without a body of the right size, the chunk is [`Health::Damaged`].
    pub(super) fn new(stream: Arc<str>, head: ChunkHead, stored: Option<StoredMessage>) -> Self {
        // The record count follows the records.
        let bytes = head.bytes.saturating_add(4);
        let stored = stored.filter(|stored| stored.bytes() == bytes as usize);
        let stored = stored.unwrap_or_else(|| StoredMessage::missing(bytes));
        Self { stream, head, stored, local: Mutex::default() }
    }

    /// The state of this broker's copy.
    #[must_use]
    pub fn health(&self) -> Health {
        self.stored.health()
    }

    pub(crate) fn address(&self) -> MessageAddress {
        MessageAddress::Chunk(self.stream.to_string(), self.head)
    }

    pub(crate) const fn stored(&self) -> &StoredMessage {
        &self.stored
    }

    pub(super) fn in_memory(&self) -> Option<Arc<Message>> {
        lock(&self.local).loaded.upgrade().or_else(|| self.stored.in_memory())
    }

    /// Marks the chunk for loading. Returns false if it is already queued or cannot be loaded.
    pub(super) fn request_load(&self) -> bool {
        self.health() == Health::Whole
            && !std::mem::replace(&mut lock(&self.local).is_load_requested, true)
    }

    /// Loads the body, from disk if necessary. It stays available to readers until the result is
    /// dropped. After a failure, the chunk is no longer [`Health::Whole`].
    pub(super) fn load(&self) -> Result<Body, MessageLost> {
        self.finish_load(self.stored.load())
    }

    /// Like [`Self::load`], even if an earlier read has failed.
    pub(super) fn reload(&self) -> Result<Body, MessageLost> {
        self.finish_load(self.stored.reload())
    }

    fn finish_load(&self, loaded: Result<Arc<Message>, MessageLost>) -> Result<Body, MessageLost> {
        let mut local = lock(&self.local);
        local.is_load_requested = false;
        let body = loaded.map(|body| local.loaded.upgrade().unwrap_or(body))?;
        local.loaded = Arc::downgrade(&body);
        Ok(Body(body))
    }
}

/// The messages of a chunk, in memory.
#[derive(Debug)]
pub struct Body(pub(super) Arc<Message>);

impl Body {
    /// The encoded body, identical on all brokers.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        self.0.frame()
    }
}
