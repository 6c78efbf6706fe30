//! Resolves messages while a snapshot is read, without loading them into memory. Pure.

use std::sync::Arc;

use super::block::{Bodies, InFile};
use super::damage::Fault;
use super::message_format::skip_record;
use super::slots::{BLOCK_BYTES, Slots};
use super::{Block, Link, RangeReader, StoredMessage};

/// The counterpart of [`super::Sink`].
#[derive(Debug, Default)]
pub(crate) struct Source<'a> {
    /// `None` if the snapshot contains its messages.
    listed: Option<&'a [Arc<Block>]>,
    last_block_index: usize,
    /// The block of the latest contained messages, and where it begins.
    open_block: Option<(Arc<Block>, u64)>,
}

impl<'a> Source<'a> {
    /// For a snapshot that links to messages in these blocks.
    pub(crate) fn linked(blocks: &'a [Arc<Block>]) -> Self {
        Self { listed: Some(blocks), ..Self::default() }
    }

    pub(crate) const fn has_links(&self) -> bool {
        self.listed.is_some()
    }

    /// `None` if there is no such message.
    pub(crate) fn resolve_link(&mut self, Link { step, number }: Link) -> Option<StoredMessage> {
        self.last_block_index = self.last_block_index.checked_add_signed(step)?;
        let block = self.listed?.get(self.last_block_index)?;
        let slots = &mut block.content().slots;
        slots.contains(number).then(|| {
            slots.add_ref(slots.position(number));
            StoredMessage::already_counted(Arc::clone(block), number)
        })
    }

    /// Reads the next embedded message; `None` if invalid.
    pub(crate) fn take_message(&mut self, reader: &mut RangeReader<'_>) -> Option<StoredMessage> {
        let (file, offset) = reader.file_position();
        let (head, is_placeholder) = skip_record(reader)?;
        self.open_block.take_if(|(block, start)| {
            offset - *start >= u64::from(BLOCK_BYTES) || !block.content().slots.has_capacity()
        });
        let (block, start) = self.open_block.get_or_insert_with(|| {
            let place = InFile { file: Arc::clone(file), offset, table_bytes: 0 };
            (Block::new(Slots::default(), Bodies::File(place)), offset)
        });
        let mut content = block.content();
        content.slots.skip_to((offset - *start) as u32);
        let number = content.slots.push(head);
        if is_placeholder {
            content.set_fault(number, Some(Fault::Corrupt));
        }
        Some(StoredMessage::already_counted(Arc::clone(block), number))
    }
}
