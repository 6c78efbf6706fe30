//! A streaming snapshot writer. Pure: the caller supplies the output.

use std::collections::HashMap;
use std::io;
use std::mem;
use std::sync::Arc;

use foldhash::fast::FixedState;
use serde::{Deserialize, Serialize};

use super::message_format::append_placeholder;
use super::{AwaitRepair, Block, Health, MessageLost, StoredMessage};
use crate::router::Message;
use crate::state::streams::ChunkOutput;

/// Maximum items per part of a list. A shorter part ends the list.
pub(super) const LIST_PART: usize = 4_096;

/// A reference to a message that stays in its segment.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Link {
    /// The block's index in the snapshot's list, relative to the previous link's.
    pub(super) step: isize,
    pub(super) number: u16,
}

enum Output<'a> {
    Full(&'a mut dyn io::Write),
    Incremental(&'a mut dyn ChunkOutput),
}

impl Output<'_> {
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Full(out) => out.write_all(bytes),
            Self::Incremental(out) => out.write_all(bytes),
        }
    }
}

/// The output of a snapshot.
pub(crate) struct Sink<'a> {
    out: Output<'a>,
    scratch: Vec<u8>,
    has_links: bool,
    /// Whether links describe messages instead of locating them.
    is_canonical: bool,
    /// Set for a backup.
    pub(crate) repairs: Option<Arc<dyn AwaitRepair>>,
    /// The blocks of all messages so far, and their indexes by address.
    blocks: Vec<Arc<Block>>,
    block_indexes: HashMap<usize, isize, FixedState>,
    last_block_index: isize,
}

impl<'a> Sink<'a> {
    /// For a snapshot that contains its messages.
    pub(crate) fn new(out: &'a mut dyn io::Write) -> Self {
        Self::with_output(Output::Full(out))
    }

    /// For an incremental backup.
    pub(crate) fn incremental(out: &'a mut dyn ChunkOutput) -> Self {
        Self::with_output(Output::Incremental(out))
    }

    pub(crate) fn chunk_output(&mut self) -> Option<&mut dyn ChunkOutput> {
        match &mut self.out {
            Output::Full(_) => None,
            Output::Incremental(out) => Some(&mut **out),
        }
    }

    fn with_output(out: Output<'a>) -> Self {
        let (scratch, blocks, block_indexes, is_canonical, repairs) = Default::default();
        Self {
            out,
            scratch,
            has_links: false,
            is_canonical,
            repairs,
            blocks,
            block_indexes,
            last_block_index: 0,
        }
    }

    /// For a snapshot that links to its messages.
    pub(crate) fn linking(out: &'a mut dyn io::Write) -> Self {
        Self { has_links: true, ..Self::new(out) }
    }

    /// For a checksum. The output is equal on all brokers, but cannot be read back.
    pub(crate) fn canonical(out: &'a mut dyn io::Write) -> Self {
        Self { is_canonical: true, ..Self::linking(out) }
    }

    pub(crate) const fn has_links(&self) -> bool {
        self.has_links
    }

    pub(crate) fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.out.write_all(bytes)
    }

    /// `[u32 length][the value as postcard]`.
    pub(crate) fn put_part<T: Serialize>(&mut self, value: &T) -> io::Result<()> {
        self.scratch.clear();
        self.scratch.extend_from_slice(&[0; 4]);
        postcard::to_extend(value, &mut self.scratch).map_err(io::Error::other)?;
        let length = u32::try_from(self.scratch.len() - 4).map_err(io::Error::other)?;
        self.scratch[..4].copy_from_slice(&length.to_le_bytes());
        self.out.write_all(&self.scratch)
    }

    /// Writes a list of any length, in parts.
    pub(crate) fn put_list<I, T: Serialize>(
        &mut self,
        mut items: impl Iterator<Item = I>,
        mut form: impl FnMut(&mut Self, I) -> T,
    ) -> io::Result<()> {
        loop {
            let part: Vec<T> = items.by_ref().take(LIST_PART).map(|it| form(self, it)).collect();
            self.put_part(&part)?;
            if part.len() < LIST_PART {
                return Ok(());
            }
        }
    }

    /// Writes a message in its file format.
    pub(crate) fn put_message<Tag>(&mut self, message: &StoredMessage<Tag>) -> io::Result<()> {
        self.link(message);
        let mut record = mem::take(&mut self.scratch);
        record.clear();
        if self.read_or_repair(message, || message.append_record(&mut record))?.is_none() {
            append_placeholder(message.head(), &mut record);
        }
        self.scratch = record;
        self.out.write_all(&self.scratch)
    }

    /// Reads a message, and again after its repair if that fails. `None` if it is omitted.
    pub(crate) fn read_or_repair<Tag, T>(
        &self,
        message: &StoredMessage<Tag>,
        mut read: impl FnMut() -> Result<T, MessageLost>,
    ) -> io::Result<Option<T>> {
        let result = read().or_else(|_| {
            self.repairs.iter().for_each(|repairs| repairs.await_repair(&message.tagged(())));
            read()
        });
        let omit = || self.repairs.as_ref().is_some_and(|it| it.omit(&message.tagged(())));
        if result.is_err() && message.health() != Health::Lost && !omit() {
            return Err(io::Error::other(
                "a stored message is damaged and has not been repaired yet: retry, or use another broker",
            ));
        }
        Ok(result.ok())
    }

    /// The same for a message in memory.
    pub(crate) fn put_loaded(&mut self, message: &Message) -> io::Result<()> {
        self.scratch.clear();
        super::message_format::append(message, &mut self.scratch);
        self.out.write_all(&self.scratch)
    }

    /// Links must be followed in the order in which they were made.
    pub(crate) fn link<Tag>(&mut self, message: &StoredMessage<Tag>) -> Link {
        if self.is_canonical {
            let head = message.head();
            let mixed = head.expires_at.0 as u32 ^ head.bytes.rotate_left(16);
            let number = u16::from(head.qos.as_u8()) << 1 | u16::from(head.retain);
            return Link { step: mixed.cast_signed() as isize, number };
        }
        let (address, number) = message.key();
        let place = *self.block_indexes.entry(address).or_insert_with(|| {
            self.blocks.push(Arc::clone(&message.block));
            self.blocks.len() as isize - 1
        });
        Link { step: place - mem::replace(&mut self.last_block_index, place), number }
    }

    /// The blocks of the snapshot's messages.
    pub(crate) fn finish(self) -> Vec<Arc<Block>> {
        self.blocks
    }
}
