//! Segments that are not what was written. IO. See ADR 23.
//!
//! The next snapshot empties such a segment. Streams do without their damaged chunks until a peer has
//! sent them. A damaged message of a queue stops the broker.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use broker_core::stored::{Block, MessageLost, MessageStore, Placement, ReadAt, is_damage};
use broker_process::sync::lock;

use super::{SegmentDamaged, Segments};

impl Segments {
    /// Has the next snapshot check what is alive in a segment, and move it to another.
    pub fn suspect(&self, id: u64) {
        if lock(&self.suspects).insert(id) {
            tracing::warn!(file = super::files::file_name(id), "a segment is missing or damaged");
        }
        self.ask_for_snapshot();
    }

    /// Has a snapshot made soon, however short the log is.
    pub fn ask_for_snapshot(&self) {
        self.is_snapshot_asked.store(true, Relaxed);
        self.asked.notify_one();
    }

    /// Waits for [`Self::ask_for_snapshot`]. Cancel-safe.
    pub async fn snapshot_asked(&self) {
        self.asked.notified().await;
    }

    /// Reads the blocks of suspects. A segment with a damaged message is reported, and leaves the set.
    pub(super) fn check_blocks(&self, blocks: &[Arc<Block>], suspects: &mut BTreeSet<u64>) {
        for block in blocks {
            if let Some(Placement { segment: id, extent }) = block.placement()
                && suspects.contains(&id)
                && let Err(error) = block.check()
            {
                suspects.remove(&id);
                if is_damage(&error) {
                    let source = io::Error::other(SegmentDamaged { id, offset: extent.start });
                    self.lost(&MessageLost { bytes: extent.end - extent.start, source });
                }
            }
        }
    }

    /// The block at an offset of a segment, of which a snapshot lists so many bytes.
    pub(super) fn open_block(&self, id: u64, bytes: u64, offset: u64) -> io::Result<Arc<Block>> {
        let mut table = lock(&self.table);
        let file: Arc<dyn ReadAt> = table.row(id).segment.clone();
        let is_short = table.row(id).is_short;
        drop(table);
        let block = Block::open(file, bytes, offset)?;
        if let Some(Placement { extent, .. }) = block.placement().filter(|_| is_short) {
            self.files.read(id, extent.end - 1, &mut [0])?;
        }
        Ok(block)
    }
}
