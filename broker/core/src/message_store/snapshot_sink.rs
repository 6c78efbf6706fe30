//! A streaming snapshot writer. Pure: the caller supplies the output.

use std::collections::HashMap;
use std::io;
use std::mem;
use std::sync::Arc;

use foldhash::fast::FixedState;
use serde::{Deserialize, Serialize};

use super::{Block, StoredMessage};
use crate::router::Message;

/// Maximum items per part of a list. A shorter part ends the list.
pub(super) const LIST_PART: usize = 4_096;

/// A reference to a message that stays in its segment.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Link {
    /// The block's index in the snapshot's list, relative to the previous link's.
    pub(super) step: isize,
    pub(super) number: u16,
}

/// The output of a snapshot.
pub(crate) struct Sink<'a> {
    out: &'a mut dyn io::Write,
    scratch: Vec<u8>,
    has_links: bool,
    /// The blocks of all messages so far, and their indexes by address.
    blocks: Vec<Arc<Block>>,
    places: HashMap<usize, isize, FixedState>,
    last_place: isize,
}

impl<'a> Sink<'a> {
    /// For a snapshot that contains its messages.
    pub(crate) fn new(out: &'a mut dyn io::Write) -> Self {
        let (scratch, blocks, places) = Default::default();
        Self { out, scratch, has_links: false, blocks, places, last_place: 0 }
    }

    /// For a snapshot that links to its messages.
    pub(crate) fn linking(out: &'a mut dyn io::Write) -> Self {
        Self { has_links: true, ..Self::new(out) }
    }

    pub(crate) const fn has_links(&self) -> bool {
        self.has_links
    }

    pub(crate) fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.out.write_all(bytes)
    }

    /// `[u32 length][the value as postcard]`.
    pub(crate) fn put_part<T: Serialize>(&mut self, value: &T) -> io::Result<()> {
        let mut scratch = mem::take(&mut self.scratch);
        scratch.clear();
        scratch.extend_from_slice(&[0; 4]);
        self.scratch = postcard::to_extend(value, scratch).map_err(io::Error::other)?;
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
        self.scratch.clear();
        message.append_record(&mut self.scratch).map_err(io::Error::other)?;
        self.out.write_all(&self.scratch)
    }

    /// The same for a message in memory.
    pub(crate) fn put_loaded(&mut self, message: &Message) -> io::Result<()> {
        self.scratch.clear();
        super::record::append(message, &mut self.scratch);
        self.out.write_all(&self.scratch)
    }

    /// Links must be followed in the order in which they were made.
    pub(crate) fn link<Tag>(&mut self, message: &StoredMessage<Tag>) -> Link {
        let (address, number) = message.key();
        let place = *self.places.entry(address).or_insert_with(|| {
            self.blocks.push(Arc::clone(&message.block));
            self.blocks.len() as isize - 1
        });
        Link { step: place - mem::replace(&mut self.last_place, place), number }
    }

    /// The blocks of the snapshot's messages.
    pub(crate) fn finish(self) -> Vec<Arc<Block>> {
        self.blocks
    }
}
