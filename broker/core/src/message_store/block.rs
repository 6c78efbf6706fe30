//! Blocks: groups of messages that arrive together and move to disk together. Pure.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::damage::Fault;
use super::file_range::ReadAt;
use super::message_format::MessageHead;
use super::slots::Slots;
use crate::router::Message;

/// Approximate memory overhead per message.
const MESSAGE_COST: u64 = 80;

/// Memory per slot while the block is in memory, including spare vector capacity.
const SLOT_COST: u64 = 32;

/// Up to about 1,000 messages or 1 MiB. Lives while any of its messages is referenced.
#[derive(Debug)]
pub struct Block(Mutex<Content>);

#[derive(Debug)]
pub(super) struct Content {
    pub(super) slots: Slots,
    pub(super) bodies: Bodies,
    /// Indexed by number. Empty until a read fails.
    pub(super) faults: Vec<Option<Fault>>,
    /// Repaired messages that are not on disk yet, by number.
    pub(super) patches: BTreeMap<u16, Arc<Message>>,
}

#[derive(Debug)]
pub(super) enum Bodies {
    Memory(InMemory),
    File(InFile),
}

#[derive(Debug)]
pub(super) struct InMemory {
    /// Indexed by position. A message is freed with its last reference.
    pub(super) messages: Vec<Option<Arc<Message>>>,
    /// Whether writing to disk has started, so that no more messages are accepted.
    pub(super) is_closed: bool,
    /// This block's part of `cached_bytes`.
    cost: u64,
    cached_bytes: Arc<AtomicU64>,
}

#[derive(Debug, Clone)]
pub(super) struct InFile {
    pub(super) file: Arc<dyn ReadAt>,
    /// Where the first record begins.
    pub(super) offset: u64,
    /// The bytes of the table in front of it.
    pub(super) table_bytes: u32,
}

impl Block {
    /// An empty block whose memory counts in `cached_bytes`.
    pub(super) fn in_memory(cached_bytes: Arc<AtomicU64>) -> Arc<Self> {
        let memory = InMemory { messages: Vec::new(), is_closed: false, cost: 0, cached_bytes };
        Self::new(Slots::default(), Bodies::Memory(memory))
    }

    pub(super) fn new(slots: Slots, bodies: Bodies) -> Arc<Self> {
        let (faults, patches) = Default::default();
        Arc::new(Self(Mutex::new(Content { slots, bodies, faults, patches })))
    }

    #[inline]
    pub(super) fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether its messages are in memory.
    #[must_use]
    pub fn is_in_memory(&self) -> bool {
        matches!(self.content().bodies, Bodies::Memory(_))
    }

    /// Adds a message with one reference, and returns its number, or the message if full.
    pub(super) fn push(&self, message: Arc<Message>) -> Result<u16, Arc<Message>> {
        let Content { slots, bodies, .. } = &mut *self.content();
        match bodies {
            Bodies::Memory(memory) if !memory.is_closed && slots.has_capacity() => {
                let cost = message.bytes() as u64 + MESSAGE_COST + SLOT_COST;
                memory.cost += cost;
                memory.cached_bytes.fetch_add(cost, Ordering::Relaxed);
                let number = slots.push(MessageHead::of(&message));
                memory.messages.push(Some(message));
                Ok(number)
            }
            _ => Err(message),
        }
    }

    /// Decrements a slot's reference count.
    pub(super) fn release(&self, number: u16) {
        let Content { slots, bodies, .. } = &mut *self.content();
        let position = slots.position(number);
        if slots.release(position)
            && let Bodies::Memory(memory) = bodies
            && let Some(message) = memory.messages[position].take()
        {
            let cost = message.bytes() as u64 + MESSAGE_COST;
            memory.cost -= cost;
            memory.cached_bytes.fetch_sub(cost, Ordering::Relaxed);
        }
    }
}

impl Drop for InMemory {
    fn drop(&mut self) {
        self.cached_bytes.fetch_sub(self.cost, Ordering::Relaxed);
    }
}
