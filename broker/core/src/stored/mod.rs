//! Queued messages, wherever their bytes are: in memory, or in a file that others write.
//!
//! Pure: it reads files through [`ReadAt`] and writes none. See ADR 20.
//!
//! Messages that arrive together form a [`Block`]. A queue holds a [`StoredMessage`], which names a
//! block and a slot in it. A block moves to a file, or to another file, without a change to any queue.

mod block;
mod cache;
mod extent;
mod message;
mod range;
mod record;
mod sink;
mod slots;
mod source;

use std::sync::Arc;

pub use block::Block;
pub use cache::Cache;
pub use extent::{Extent, Placement};
pub(crate) use message::MessageKey;
pub use message::{MessageLost, StoredMessage, is_damage};
pub use range::{FileRange, RangeReader, ReadAt};
pub use record::check_records;
pub(crate) use sink::{Link, Sink};
pub(crate) use source::Source;

use crate::router::Message;

/// Keeps the messages of queues, and moves them out of memory.
pub trait MessageStore: std::fmt::Debug + Send + Sync {
    /// Keeps a message for as long as the result or a clone of it lives. It is called where log
    /// entries are applied, so it never waits for a disk.
    fn keep(&self, message: Arc<Message>) -> StoredMessage;

    /// Whether messages come faster than they can leave memory: whoever has more for the log waits a
    /// little with it.
    fn is_behind(&self) -> bool {
        false
    }

    /// A message can't be read any more.
    fn lost(&self, _lost: &MessageLost) {}

    /// A user's messages were erased. Their bytes must leave the files too.
    fn erased(&self) {}
}
