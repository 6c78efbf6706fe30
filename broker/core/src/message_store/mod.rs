//! Storage of queued messages, in memory or in files.
//!
//! Pure: it reads files through [`ReadAt`] and writes none. See ADR 20.
//!
//! Messages that arrive together form a [`Block`]. A queue holds a [`StoredMessage`], which refers
//! to a block and a slot. A block can move to disk, or between files, without changing any queue.

mod block;
mod block_format;
mod cache;
mod damage;
mod derived;
mod file_range;
mod message;
mod message_format;
mod slots;
mod snapshot_sink;
mod snapshot_source;

use std::sync::Arc;

pub use block::Block;
pub use block_format::{BlockTable, Extent, Placement};
pub use cache::Cache;
pub use damage::{AwaitRepair, Health, READ_TRIES_MAX, is_process_error};
pub(crate) use derived::{DERIVED_MAX, MessageSource, lazy_handles};
pub use file_range::{FileRange, RangeReader, ReadAt};
pub(crate) use message::MessageKey;
pub use message::{MessageLost, StoredMessage, is_damage};
pub(crate) use message_format::MessageHead;
pub use message_format::check_records;
pub(crate) use snapshot_sink::{Link, Sink};
pub(crate) use snapshot_source::Source;

use crate::router::Message;

/// Stores queued messages, and spills them to disk.
pub trait MessageStore: std::fmt::Debug + Send + Sync {
    /// Stores a message until its last handle is dropped. Called while applying log entries, so it
    /// never blocks on the disk.
    fn keep(&self, message: Arc<Message>) -> StoredMessage;

    /// Whether messages arrive faster than they can be spilled, so proposers should slow down.
    fn is_behind(&self) -> bool {
        false
    }

    /// Reports that a delivery is waiting for a damaged message.
    fn request_repair(&self) {}

    /// Reports that a user's messages were erased, and must also be purged from disk.
    fn erased(&self) {}
}
