//! Handles corrupt message segments. IO. See ADR 23.
//!
//! The next snapshot evacuates a corrupt segment. Corrupt stream chunks are unavailable until
//! repaired from a peer. A corrupt queued message stops the broker.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use broker_core::message_store::{Block, MessageLost, MessageStore, Placement, ReadAt, is_damage};
use broker_process::sync::lock;

use super::{SegmentDamaged, Segments};

impl Segments {
    /// Marks a segment so that the next snapshot verifies and relocates its live data.
    pub fn suspect(&self, id: u64) {
        if lock(&self.suspects).insert(id) {
            tracing::warn!(file = super::files::file_name(id), "a segment is missing or damaged");
        }
        self.ask_for_snapshot();
    }

    /// Requests a snapshot soon, regardless of the log size.
    pub fn ask_for_snapshot(&self) {
        self.is_snapshot_asked.store(true, Relaxed);
        self.asked.notify_one();
    }

    /// Waits for [`Self::ask_for_snapshot`]. Cancel-safe.
    pub async fn snapshot_asked(&self) {
        self.asked.notified().await;
    }

    /// Verifies suspect segments. Any with a corrupt message is reported and removed from the set.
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

    /// Opens the block at `offset` in a segment whose listed length is `bytes`.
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
