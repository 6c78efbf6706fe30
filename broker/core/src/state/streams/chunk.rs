//! Chunks: sealed runs of a stream's messages. Pure.
//!
//! The head is replicated. The body's location and health are local to each broker.

use std::io;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, Weak};

use serde::{Deserialize, Serialize};

use super::records::{Records, body_of};
use crate::message_store::{MessageLost, MessageStore, StoredMessage, is_damage};
use crate::router::Message;
use crate::state::store::lock;

/// A chunk's replicated metadata, also used in snapshots and peer requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ChunkHead {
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
            erased: records.erased() as u32,
            bytes: records.bytes() as u32,
            checksum: crc32fast::hash(body),
        }
    }

    pub(super) const fn end(&self) -> u64 {
        self.first.saturating_add(self.count as u64)
    }
}

/// The state of a broker's copy of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    /// No read has failed.
    Whole,
    /// The chunk awaits repair from a peer, and its readers wait.
    Damaged,
    /// No broker has a copy. Readers skip it.
    Lost,
}

/// Up to 256 KiB of a stream, or one longer message.
#[derive(Debug)]
pub struct Chunk {
    stream: Arc<str>,
    pub(super) head: ChunkHead,
    local: Mutex<Local>,
}

#[derive(Debug)]
struct Local {
    /// `None` once it is damaged for certain.
    stored: Option<StoredMessage>,
    /// The body, while the loader or a reader holds it.
    loaded: Weak<Message>,
    health: Health,
    /// Whether it is in the loader's queue.
    is_wanted: bool,
    /// The segment in which damage was found, until that is reported.
    damaged_in: Option<u64>,
}

impl Chunk {
    pub(super) fn new(stream: Arc<str>, head: ChunkHead, stored: Option<StoredMessage>) -> Self {
        let health = if stored.is_some() { Health::Whole } else { Health::Damaged };
        let local = Mutex::new(Local {
            stored,
            loaded: Weak::new(),
            health,
            is_wanted: false,
            damaged_in: None,
        });
        Self { stream, head, local }
    }

    /// The name of its stream.
    #[must_use]
    pub fn stream(&self) -> &str {
        &self.stream
    }

    /// The identifiers of its messages.
    #[must_use]
    pub const fn ids(&self) -> RangeInclusive<u64> {
        self.head.first_id..=self.head.last_id
    }

    /// How many messages it has.
    #[must_use]
    pub const fn messages(&self) -> u32 {
        self.head.count.saturating_sub(self.head.erased)
    }

    /// The state of this broker's copy.
    #[must_use]
    pub fn health(&self) -> Health {
        lock(&self.local).health
    }

    /// Takes the ID of the segment in which a read found damage.
    #[must_use]
    pub fn take_damaged_segment(&self) -> Option<u64> {
        lock(&self.local).damaged_in.take()
    }

    pub(super) fn segment(&self) -> Option<u64> {
        lock(&self.local).stored.as_ref()?.segment()
    }

    /// The key for a peer's [`StreamStore::chunk`](super::StreamStore::chunk).
    #[must_use]
    pub fn key(&self) -> Vec<u8> {
        postcard::to_stdvec(&(self.stream(), self.head)).unwrap_or_default()
    }

    pub(super) fn stored(&self) -> Option<StoredMessage> {
        lock(&self.local).stored.clone()
    }

    pub(super) fn in_memory(&self) -> Option<Arc<Message>> {
        let local = lock(&self.local);
        local.loaded.upgrade().or_else(|| local.stored.as_ref()?.in_memory())
    }

    /// Marks the chunk for loading. Returns false if it is already queued or cannot be loaded.
    pub(super) fn want(&self) -> bool {
        let mut local = lock(&self.local);
        local.health == Health::Whole && !std::mem::replace(&mut local.is_wanted, true)
    }

    /// Loads the body, from disk if necessary. It stays available to readers until the result is
    /// dropped. After a failure, the chunk is no longer [`Health::Whole`].
    pub(super) fn load(&self) -> Result<Body, MessageLost> {
        let Some(stored) = self.stored() else {
            let source = io::ErrorKind::NotFound.into();
            return Err(MessageLost { bytes: self.head.bytes.into(), source });
        };
        let loaded = stored.load();
        let mut local = lock(&self.local);
        local.is_wanted = false;
        // A peer's copy may have replaced it meanwhile.
        if local.stored.as_ref().is_some_and(|current| current.key() == stored.key()) {
            local.health = if loaded.is_ok() { Health::Whole } else { Health::Damaged };
            if loaded.as_ref().is_err_and(|lost| is_damage(&lost.source)) {
                (local.stored, local.damaged_in) = (None, stored.segment());
            }
        }
        let body = loaded.map(|body| local.loaded.upgrade().unwrap_or(body))?;
        local.loaded = Arc::downgrade(&body);
        Ok(Body(body))
    }

    /// Installs a peer's copy. Returns false if it does not match this chunk.
    pub(super) fn replace(&self, body: &[u8], messages: &dyn MessageStore) -> bool {
        let is_same = ChunkHead::of(self.head.first, body) == self.head;
        if is_same {
            let stored = messages.keep(body_of(body));
            let local = &mut *lock(&self.local);
            (local.stored, local.health, local.is_wanted) = (Some(stored), Health::Whole, false);
        }
        is_same
    }

    /// False if its file may be readable again later.
    pub(super) fn give_up(&self) -> bool {
        let mut local = lock(&self.local);
        if local.stored.is_none() {
            local.health = Health::Lost;
        }
        local.health == Health::Lost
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
