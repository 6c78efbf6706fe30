//! The cache of in-memory blocks, ordered by age. Pure.

use std::collections::VecDeque;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, Weak};

use super::{Block, MessageStore, StoredMessage};
use crate::router::Message;
use crate::state::lock;

/// Groups new messages into blocks, which stay in memory until spilled to disk.
#[derive(Debug, Default)]
pub struct Cache {
    blocks: Mutex<VecDeque<Weak<Block>>>,
    bytes: Arc<AtomicU64>,
}

impl Cache {
    /// A cache that keeps its size in `bytes`.
    #[must_use]
    pub fn new(bytes: Arc<AtomicU64>) -> Self {
        Self { blocks: Mutex::default(), bytes }
    }

    /// The oldest block that is still in memory.
    #[must_use]
    pub fn oldest(&self) -> Option<Arc<Block>> {
        let mut blocks = lock(&self.blocks);
        loop {
            match upgrade_if_cached(blocks.front()?) {
                None => drop(blocks.pop_front()),
                found => return found,
            }
        }
    }
}

fn upgrade_if_cached(block: &Weak<Block>) -> Option<Arc<Block>> {
    block.upgrade().filter(|block| block.is_in_memory())
}

impl MessageStore for Cache {
    fn keep(&self, mut message: Arc<Message>) -> StoredMessage {
        let mut blocks = lock(&self.blocks);
        let mut newest = blocks.back().and_then(Weak::upgrade);
        if newest.is_none() {
            blocks.pop_back();
        }
        loop {
            let block = newest.take().unwrap_or_else(|| {
                if blocks.len() == blocks.capacity() {
                    blocks.retain(|block| upgrade_if_cached(block).is_some());
                }
                let block = Block::in_memory(Arc::clone(&self.bytes));
                blocks.push_back(Arc::downgrade(&block));
                block
            });
            match block.push(message) {
                Ok(number) => return StoredMessage::already_counted(block, number),
                Err(refused) => message = refused,
            }
        }
    }
}
