//! Extents: the encoding of a block in a segment file. Pure.
//!
//! An extent is a sequence of records (`message_format.rs`). The first record's frame is the slot table, as
//! postcard, and the messages follow. A snapshot's manifest repeats the tables, because applying
//! log entries depends on them.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::block::{Block, Bodies, Content, InFile};
use super::damage::Fault;
use super::file_range::{FileRange, ReadAt};
use super::message_format::{
    MESSAGE_HEADER_BYTES, append, append_placeholder, decode_head, salt_at, toggle_salt, verify,
};
use super::slots::{Slots, SlotsForm};
use crate::router::Message;
use crate::types::{Millis, QoS};

/// A block's referenced messages at one point in time, encoded for writing.
#[derive(Debug)]
pub struct Extent {
    bytes: Vec<u8>,
    table_bytes: u32,
    positions: Vec<usize>,
    /// The numbers of the repaired messages that it makes durable.
    patched: Vec<u16>,
}

/// The metadata needed to open a block without reading its file.
#[derive(Serialize, Deserialize)]
pub struct BlockTable {
    slots: SlotsForm,
    table_bytes: u32,
    faults: Vec<Option<Fault>>,
}

/// A block's location on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    /// The identifier of the segment.
    pub segment: u64,
    /// Its extent in that file.
    pub extent: Range<u64>,
}

impl Extent {
    /// Binds the records' checksums to the location where the extent will be written.
    pub fn salt(&mut self, segment: u64, offset: u64) {
        let mut at = 0;
        while let Some(head) = self.bytes.get(at..).and_then(decode_head) {
            toggle_salt(&mut self.bytes[at..], salt_at(Some(segment), offset + at as u64));
            at += head.record_bytes();
        }
    }

    /// The bytes to write.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

impl Block {
    /// Opens the block whose extent starts at `offset` in a file of `file_bytes`.
    ///
    /// # Errors
    /// The file can't be read. `InvalidData` if it has no table there.
    pub fn open(file: Arc<dyn ReadAt>, file_bytes: u64, offset: u64) -> io::Result<Arc<Self>> {
        let (range, damaged) =
            (FileRange::new(Arc::clone(&file), 0, file_bytes), io::ErrorKind::InvalidData);
        let head = decode_head(&range.read(offset, MESSAGE_HEADER_BYTES)?).ok_or(damaged)?;
        let mut table = range.read(offset, MESSAGE_HEADER_BYTES + head.bytes as usize)?;
        let is_intact = verify(&mut table, head, salt_at(file.segment(), offset));
        let frame = is_intact.then(|| &table[MESSAGE_HEADER_BYTES..]);
        let form = postcard::from_bytes(frame.ok_or(damaged)?).or(Err(damaged))?;
        let (offset, table_bytes) = (offset + table.len() as u64, table.len() as u32);
        Ok(Self::new(Slots::from_form(form), Bodies::File(InFile { file, offset, table_bytes })))
    }

    /// A placeholder for a block that cannot be opened. Links into it do not resolve.
    #[must_use]
    pub fn missing() -> Arc<Self> {
        Self::in_memory(Arc::default())
    }

    /// Like [`Self::missing`], but links resolve to damaged messages of size 0. The queues' sizes
    /// then differ from those on other brokers.
    #[must_use]
    pub fn unknown() -> Arc<Self> {
        Self::damaged(Slots::unknown())
    }

    /// Like [`Self::open`], with the result of [`Self::table`].
    #[must_use]
    pub fn with_table(file: Arc<dyn ReadAt>, offset: u64, table: BlockTable) -> Arc<Self> {
        let BlockTable { slots, table_bytes, faults } = table;
        let place = InFile { file, offset: offset.saturating_add(table_bytes.into()), table_bytes };
        let block = Self::new(Slots::from_form(slots), Bodies::File(place));
        block.content().faults = faults;
        block
    }

    /// The block's metadata, if it is on disk.
    #[must_use]
    pub fn table(&self) -> Option<BlockTable> {
        let Content { slots, bodies: Bodies::File(place), faults, .. } = &*self.content() else {
            return None;
        };
        Some(BlockTable {
            slots: slots.to_form(),
            table_bytes: place.table_bytes,
            faults: faults.clone(),
        })
    }

    /// The block's location, if it is in a segment.
    #[must_use]
    pub fn placement(&self) -> Option<Placement> {
        let Content { slots, bodies: Bodies::File(place), .. } = &*self.content() else {
            return None;
        };
        let start = place.offset - u64::from(place.table_bytes);
        let extent = start..place.offset + u64::from(slots.end());
        Some(Placement { segment: place.file.segment()?, extent })
    }

    /// The bytes of unreferenced records.
    #[must_use]
    pub fn dead_bytes(&self) -> u64 {
        let slots = &self.content().slots;
        u64::from(slots.end())
            - slots.referenced().map(|at| slots.span(at).len() as u64).sum::<u64>()
    }

    /// Encodes the referenced messages. Only one thread at a time may be between this call and
    /// [`Self::move_to`].
    ///
    /// # Errors
    /// `ResourceBusy` if a message is unreadable, but the error may be transient. Corrupt messages
    /// become placeholders instead.
    pub fn extent(&self) -> io::Result<Extent> {
        let mut content = self.content();
        let (slots, patched) = (content.slots.clone(), content.patches.keys().copied().collect());
        let (messages, place): (Vec<_>, _) = match &mut content.bodies {
            Bodies::Memory(memory) => {
                memory.is_closed = true;
                (memory.messages.iter().flatten().cloned().collect(), None)
            }
            Bodies::File(place) => (Vec::new(), Some(place.clone())),
        };
        drop(content);
        let positions: Vec<usize> = slots.referenced().collect();
        let held = slots.compacted(&positions);
        let table = postcard::to_vec(&held.to_form()).map_err(io::Error::other)?;
        let table_bytes = (MESSAGE_HEADER_BYTES + table.len()) as u32;
        let mut bytes = Vec::with_capacity((table_bytes + held.end()) as usize);
        append(&Message::from_frame(QoS::AtMostOnce, false, Millis::NEVER, table), &mut bytes);
        messages.iter().for_each(|message| append(message, &mut bytes));
        if let Some(place) = place {
            self.copy_records(&place, &slots, &mut bytes)?;
        }
        Ok(Extent { bytes, table_bytes, positions, patched })
    }

    /// Appends the referenced records, and marks the unreadable ones.
    fn copy_records(&self, place: &InFile, slots: &Slots, out: &mut Vec<u8>) -> io::Result<()> {
        let (mut all, mut result) = (vec![0; slots.end() as usize], Ok(()));
        let is_read = place.file.read_exact_at(&mut all, place.offset).is_ok();
        for at in slots.referenced() {
            let (number, span, head) = (slots.number(at), slots.span(at), slots.head(at));
            let patch = self.content().patches.get(&number).cloned();
            if let Some(patch) = patch {
                append(&patch, out);
            } else if is_read && verify(&mut all[span.clone()], head, place.salt(span.start)) {
                out.extend_from_slice(&all[span]);
            } else if let Err(error) = place.read_record(span.start, head).map(|it| out.extend(it))
            {
                self.record_read_failure(number, place, &error);
                append_placeholder(head, out);
                if let Some(Fault::Unreadable(_)) = self.content().fault(number) {
                    result = Err(io::Error::new(io::ErrorKind::ResourceBusy, error));
                }
            }
        }
        result
    }

    /// Switches the block to reading from its extent at `offset` in this file.
    pub fn move_to(&self, extent: &Extent, file: Arc<dyn ReadAt>, offset: u64) {
        let (offset, table_bytes) = (offset + u64::from(extent.table_bytes), extent.table_bytes);
        let bodies = Bodies::File(InFile { file, offset, table_bytes });
        let mut content = self.content();
        let slots = content.slots.compacted(&extent.positions);
        content.slots = slots;
        content.patches.retain(|number, _| extent.patched.binary_search(number).is_err());
        if content.faults.iter().all(Option::is_none) {
            content.faults = Vec::new();
        }
        let earlier = std::mem::replace(&mut content.bodies, bodies);
        // Readers don't wait while the messages are freed.
        drop(content);
        drop(earlier);
    }
}
