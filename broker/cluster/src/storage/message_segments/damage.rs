//! Tracks damaged message segments, and scrubs the others. IO. See ADR 20.
//!
//! A damaged segment takes no more writes. `raft/message_repair.rs` repairs its messages, and the
//! next snapshot relocates the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use broker_core::message_store::{Block, FileRange, ReadAt, check_records, is_process_error};
use broker_process::poison_free_lock::lock;
use tokio::sync::{Notify, watch};

use super::{SegmentRef, Segments};

/// The damage that any thread has found. No method blocks on the disk.
#[derive(Debug, Default)]
pub struct Damage {
    segments: Mutex<BTreeMap<u64, Stage>>,
    found: Notify,
    /// The error of a failed fsync.
    pub(super) failure: watch::Sender<Option<String>>,
}

#[derive(Debug, Default)]
struct Stage {
    is_reported: bool,
    is_verified: bool,
    has_losses: bool,
}

impl Damage {
    /// Marks a segment as damaged, and has its messages verified.
    pub(super) fn mark_suspect(&self, id: u64) {
        lock(&self.segments).entry(id).or_default().is_verified = false;
        self.found.notify_one();
    }

    /// Has all damaged segments verified again, and the state scanned for damaged messages.
    pub(crate) fn rescan(&self) {
        lock(&self.segments).values_mut().for_each(|stage| stage.is_verified = false);
        self.found.notify_one();
    }

    /// Waits for new damage. Cancel-safe.
    pub(crate) async fn wait_found(&self) {
        self.found.notified().await;
    }

    /// Takes the segments to verify, and calls `report` once for each segment.
    pub(crate) fn take_suspects(&self, report: impl Fn(u64)) -> BTreeSet<u64> {
        let mut suspects = BTreeSet::new();
        for (&id, stage) in lock(&self.segments).iter_mut() {
            if !std::mem::replace(&mut stage.is_reported, true) {
                report(id);
            }
            if !std::mem::replace(&mut stage.is_verified, true) {
                suspects.insert(id);
            }
        }
        suspects
    }

    /// Has a damaged segment quarantined instead of deleted.
    pub(crate) fn record_loss(&self, id: u64) {
        lock(&self.segments).entry(id).and_modify(|stage| stage.has_losses = true);
    }

    pub(super) fn contains(&self, id: u64) -> bool {
        lock(&self.segments).contains_key(&id)
    }

    /// Forgets a segment, and returns whether to quarantine it.
    pub(super) fn remove(&self, id: u64) -> bool {
        lock(&self.segments).remove(&id).is_some_and(|stage| stage.has_losses)
    }
}

/// A snapshot file that contains messages, as after a restore.
#[derive(Debug)]
pub(super) struct Embedded(pub(super) Arc<dyn ReadAt>, pub(super) Arc<Damage>);

impl ReadAt for Embedded {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }

    fn report_damage(&self) {
        self.1.rescan();
    }
}

impl Segments {
    /// The damage that has been found.
    #[must_use]
    pub fn damage(&self) -> &Damage {
        &self.damage
    }

    /// Requests a snapshot soon, regardless of the log size.
    pub fn request_snapshot(&self) {
        self.is_snapshot_requested.store(true, Relaxed);
        self.snapshot_requested.notify_one();
    }

    /// Waits for [`Self::request_snapshot`]. Cancel-safe.
    pub async fn wait_snapshot_requested(&self) {
        self.snapshot_requested.notified().await;
    }

    /// Writes a block with its repaired messages to the active segment.
    pub(crate) fn rewrite_block(&self, block: &Block) -> io::Result<()> {
        lock(&self.table).append_block(block, self.segment_bytes)
    }

    /// Whether a segment is intact. Otherwise its repair starts. Blocks.
    pub(crate) fn is_intact(&self, segment: &SegmentRef) -> bool {
        self.verify(segment.id, 0..segment.range.bytes(), u64::MAX).is_some()
    }

    /// Verifies about `bytes_max` bytes at a position, which is a segment ID and an offset. Advances
    /// the position and returns the verified bytes; `None` after the last segment. Blocks.
    pub(crate) fn scrub(&self, position: &mut (u64, u64), bytes_max: u64) -> Option<u64> {
        let table = lock(&self.table);
        let mut rows = table.rows.range(position.0..);
        // A segment that is being received may end within a record.
        let (&id, row) =
            rows.find(|(_, row)| row.bytes > 0 && !row.is_awaited && row.is_referenced())?;
        let (end, _kept) = (row.bytes, Arc::clone(&row.segment));
        drop(table);
        let start = if id == position.0 { position.1 } else { 0 };
        let verified = self.verify(id, start..end, bytes_max);
        *position = match verified {
            Some(bytes) if start + bytes < end => (id, start + bytes),
            _ => (id.checked_add(1)?, 0),
        };
        verified.or(Some(bytes_max))
    }

    /// Opens the file again, because an open file stays readable after it is deleted or replaced.
    fn verify(&self, id: u64, range: std::ops::Range<u64>, bytes_max: u64) -> Option<u64> {
        let verified = match self.files.reopen(id) {
            Ok(file) => {
                check_records(&FileRange::new(file, 0, range.end).after(range.start), bytes_max)
            }
            Err(error) if is_process_error(&error) => return None,
            Err(_) => None,
        };
        if verified.is_none() {
            self.damage.mark_suspect(id);
        }
        verified
    }
}
