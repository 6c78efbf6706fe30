//! Blocks whose messages are built from other stored data on each read. Pure. See ADR 23.
//!
//! Such a block behaves like one in a file, so it is verified and repaired in the same way. The
//! next snapshot moves its remaining messages to a segment, which releases the source.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use super::block::{Block, Bodies, InFile};
use super::message_format::{MessageHead, append};
use super::slots::Slots;
use super::{ReadAt, StoredMessage};
use crate::router::Message;

/// Maximum messages per block.
pub(crate) const DERIVED_MAX: usize = 1_000;

/// Builds the messages of one block.
pub(crate) trait MessageSource: Debug + Send + Sync + 'static {
    /// The message at this index. May block.
    fn build(&self, index: usize) -> io::Result<Message>;

    /// See [`ReadAt::report_damage`].
    fn report_damage(&self);
}

/// Presents the messages as a file of records.
#[derive(Debug)]
struct Records<S> {
    source: S,
    starts: Vec<u64>,
}

impl<S: MessageSource> ReadAt for Records<S> {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let first = self.starts.binary_search(&offset).or(Err(io::ErrorKind::InvalidData))?;
        let mut records = Vec::with_capacity(buffer.len());
        for index in first..self.starts.len() {
            append(&self.source.build(index)?, &mut records);
            if records.len() >= buffer.len() {
                break;
            }
        }
        buffer.copy_from_slice(records.get(..buffer.len()).ok_or(io::ErrorKind::InvalidData)?);
        Ok(())
    }

    fn report_damage(&self) {
        self.source.report_damage();
    }
}

/// Returns a handle for each of at most [`DERIVED_MAX`] messages, without building any.
pub(crate) fn lazy_handles(
    source: impl MessageSource,
    heads: &[MessageHead],
) -> Vec<StoredMessage> {
    let (mut slots, mut starts) = (Slots::default(), Vec::with_capacity(heads.len()));
    for head in heads {
        starts.push(slots.end().into());
        slots.push(*head);
    }
    let place = InFile { file: Arc::new(Records { source, starts }), offset: 0, table_bytes: 0 };
    let block = Block::new(slots, Bodies::File(place));
    (0..heads.len() as u16)
        .map(|it| StoredMessage::already_counted(Arc::clone(&block), it))
        .collect()
}
