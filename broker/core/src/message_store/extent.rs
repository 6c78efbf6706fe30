//! Extents: the encoding of a block in a segment file. Pure.
//!
//! An extent is a sequence of records (`record.rs`). The first record's frame is the slot table, as
//! postcard, and the messages follow. Startup therefore reads only the tables.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::block::{Block, Bodies, Content, InFile};
use super::file_range::{FileRange, ReadAt};
use super::record::{MESSAGE_HEADER_BYTES, append, check_records, decode, decode_head};
use super::slots::Slots;
use crate::router::Message;
use crate::types::{Millis, QoS};

/// A block's referenced messages at one point in time, encoded for writing.
#[derive(Debug)]
pub struct Extent {
    bytes: Vec<u8>,
    table_bytes: u32,
    positions: Vec<usize>,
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
        let table = range.read(offset, MESSAGE_HEADER_BYTES + head.bytes as usize)?;
        let form = postcard::from_bytes(decode(&table).ok_or(damaged)?.frame()).or(Err(damaged))?;
        let (offset, table_bytes) = (offset + table.len() as u64, table.len() as u32);
        Ok(Self::new(Slots::from_form(form), Bodies::File(InFile { file, offset, table_bytes })))
    }

    /// A placeholder for a block that cannot be opened. Links into it do not resolve.
    #[must_use]
    pub fn missing() -> Arc<Self> {
        Self::in_memory(Arc::default())
    }

    /// Verifies the referenced messages of a block on disk.
    ///
    /// # Errors
    /// The file can't be read. `InvalidData` if one of them is damaged.
    pub fn check(&self) -> io::Result<()> {
        check_records(&self.extent()?.bytes.into()).map_err(|_| io::ErrorKind::InvalidData.into())
    }

    /// The block's location, if it is in a segment.
    #[must_use]
    pub fn placement(&self) -> Option<Placement> {
        let Content { slots, bodies: Bodies::File(place) } = &*self.content() else { return None };
        let start = place.offset - u64::from(place.table_bytes);
        let extent = start..place.offset + u64::from(slots.end());
        Some(Placement { segment: place.file.segment()?, extent })
    }

    /// The bytes of unreferenced records.
    #[must_use]
    pub fn dead_bytes(&self) -> u64 {
        let slots = &self.content().slots;
        u64::from(slots.end()) - slots.held().map(|at| slots.span(at).len() as u64).sum::<u64>()
    }

    /// Encodes the referenced messages. Only one thread at a time may be between this call and
    /// [`Self::move_to`].
    ///
    /// # Errors
    /// The block's file can't be read.
    pub fn extent(&self) -> io::Result<Extent> {
        let mut content = self.content();
        let slots = content.slots.clone();
        let (messages, place): (Vec<_>, _) = match &mut content.bodies {
            Bodies::Memory(memory) => {
                memory.is_closed = true;
                (memory.messages.iter().flatten().cloned().collect(), None)
            }
            Bodies::File(place) => (Vec::new(), Some(place.clone())),
        };
        drop(content);
        let positions: Vec<usize> = slots.held().collect();
        let held = slots.only(&positions);
        let table = postcard::to_stdvec(&held.to_form()).map_err(io::Error::other)?;
        let table_bytes = (MESSAGE_HEADER_BYTES + table.len()) as u32;
        let mut bytes = Vec::with_capacity((table_bytes + held.end()) as usize);
        append(&Message::from_frame(QoS::AtMostOnce, false, Millis::NEVER, table), &mut bytes);
        messages.iter().for_each(|message| append(message, &mut bytes));
        if let Some(InFile { file, offset, .. }) = place {
            // Records keep their checksums, so a copy hides no damage.
            let mut records = vec![0; positions.last().map_or(0, |at| slots.span(*at).end)];
            file.read_exact_at(&mut records, offset)?;
            positions.iter().for_each(|at| bytes.extend_from_slice(&records[slots.span(*at)]));
        }
        Ok(Extent { bytes, table_bytes, positions })
    }

    /// Switches the block to reading from its extent at `offset` in this file.
    pub fn move_to(&self, extent: &Extent, file: Arc<dyn ReadAt>, offset: u64) {
        let (offset, table_bytes) = (offset + u64::from(extent.table_bytes), extent.table_bytes);
        let bodies = Bodies::File(InFile { file, offset, table_bytes });
        let mut content = self.content();
        let slots = content.slots.only(&extent.positions);
        let earlier = std::mem::replace(&mut *content, Content { slots, bodies });
        // Readers don't wait while the messages are freed.
        drop(content);
        drop(earlier);
    }
}
