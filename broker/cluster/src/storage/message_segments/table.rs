//! The table of a node's message segments, including the active one. IO, through [`SegmentFiles`].

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use broker_core::message_store::{Block, ReadAt, is_process_error};

use super::files::SegmentFiles;
use super::{Damage, SegmentRef, SpillStats, segment_name};

/// Bytes between fsyncs, so that a large flush does not stall the write-ahead log.
const SYNC_BYTES: u64 = 8 << 20;

/// A segment takes at most this fraction of a small disk, so that it can be copied or freed alone.
const SHARES: u64 = 16;

/// A file of extents, kept while a block or snapshot references it.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) id: u64,
    files: Arc<SegmentFiles>,
    damage: Arc<Damage>,
}

impl ReadAt for Segment {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.files.read(self.id, offset, buffer)
    }

    fn segment(&self) -> Option<u64> {
        Some(self.id)
    }

    fn report_damage(&self) {
        self.damage.mark_suspect(self.id);
    }
}

#[derive(Debug)]
pub(super) struct Row {
    pub(super) segment: Arc<Segment>,
    /// Length of the valid, immutable prefix. Data beyond it is overwritten.
    pub(super) bytes: u64,
    synced: u64,
    /// [`SpillStats::spilled_bytes`] at creation; `None` if another process created it.
    pub(super) created_at_bytes: Option<u64>,
    /// It may hold erased messages.
    pub(super) is_tainted: bool,
    /// An incoming snapshot references it.
    pub(super) is_awaited: bool,
}

impl Row {
    pub(super) fn is_referenced(&self) -> bool {
        Arc::strong_count(&self.segment) > 1
    }
}

#[derive(Debug)]
pub(super) struct Table {
    pub(super) rows: BTreeMap<u64, Row>,
    /// The segment being appended to. Only the process that created a segment appends to it.
    pub(super) active: Option<u64>,
    /// The segments referenced by the snapshot on disk.
    pub(super) committed: Vec<SegmentRef>,
    /// The number of rewrite requests reflected in the rows.
    pub(super) rewrites: u64,
    last_id: u64,
    pub(super) damage: Arc<Damage>,
    files: Arc<SegmentFiles>,
    stats: Arc<SpillStats>,
}

impl Table {
    pub(super) fn new(files: Arc<SegmentFiles>, stats: Arc<SpillStats>, random: u64) -> Self {
        let (rows, active, committed, rewrites, damage) = Default::default();
        Self { rows, active, committed, rewrites, last_id: random / 2, damage, files, stats }
    }

    /// Returns a segment's row, creating an empty one if necessary.
    pub(super) fn row(&mut self, id: u64) -> &mut Row {
        self.rows.entry(id).or_insert_with(|| {
            self.stats.segments.fetch_add(1, Relaxed);
            let (files, damage) = (Arc::clone(&self.files), Arc::clone(&self.damage));
            let segment = Arc::new(Segment { id, files, damage });
            Row {
                segment,
                bytes: 0,
                synced: 0,
                created_at_bytes: None,
                is_tainted: false,
                is_awaited: false,
            }
        })
    }

    /// Adopts a segment that an earlier process made durable.
    pub(super) fn adopt(&mut self, id: u64, bytes: u64) -> io::Result<()> {
        match self.files.truncate(id, bytes) {
            Ok(()) => {}
            Err(error) if is_process_error(&error) => {
                let text = format!("cannot open segments/{}: {error}", segment_name(id));
                return Err(io::Error::new(error.kind(), text));
            }
            Err(_) => self.damage.mark_suspect(id),
        }
        let row = self.row(id);
        (row.bytes, row.synced) = (bytes, bytes);
        self.stats.disk_bytes.fetch_add(bytes, Relaxed);
        Ok(())
    }

    /// Appends to a segment and returns the offset.
    pub(super) fn append(&mut self, id: u64, bytes: &[u8]) -> io::Result<u64> {
        let Row { bytes: offset, synced, .. } = *self.row(id);
        if offset - synced >= SYNC_BYTES {
            self.sync(id)?;
        }
        self.files.write(id, offset, bytes).inspect_err(|error| {
            if offset > 0 && error.kind() == io::ErrorKind::NotFound {
                self.damage.mark_suspect(id);
            }
        })?;
        self.row(id).bytes += bytes.len() as u64;
        self.stats.disk_bytes.fetch_add(bytes.len() as u64, Relaxed);
        Ok(offset)
    }

    /// Whether to seal a segment.
    fn is_full(&mut self, id: u64, segment_bytes: u64) -> bool {
        let bytes = self.row(id).bytes;
        let capacity =
            || self.files.spare_bytes().saturating_add(self.stats.disk_bytes.load(Relaxed));
        bytes >= segment_bytes || bytes >= segment_bytes / SHARES && bytes >= capacity() / SHARES
    }

    /// Moves a block to the end of the active segment. On failure, the block is unchanged.
    pub(super) fn append_block(&mut self, block: &Block, segment_bytes: u64) -> io::Result<()> {
        // Reading the block may find damage in the active segment.
        let mut extent = block.extent()?;
        self.active.take_if(|id| self.damage.contains(*id));
        if let Some(id) = self.active
            && self.is_full(id, segment_bytes)
        {
            self.active = None;
            self.sync(id)?;
        }
        let id = self.active.unwrap_or_else(|| {
            self.last_id += 1;
            self.row(self.last_id).created_at_bytes = Some(self.stats.spilled_bytes.load(Relaxed));
            self.last_id
        });
        self.active = Some(id);
        extent.salt(id, self.row(id).bytes);
        let offset = self.append(id, extent.bytes())?;
        self.stats.spilled_bytes.fetch_add(extent.bytes().len() as u64, Relaxed);
        block.move_to(&extent, Arc::<Segment>::clone(&self.row(id).segment), offset);
        Ok(())
    }

    /// Syncs a segment. A failed fsync may have dropped pages, so the broker must stop.
    pub(super) fn sync(&mut self, id: u64) -> io::Result<()> {
        if self.damage.failure.borrow().is_some() {
            return Err(io::Error::other("an earlier fsync of a segment failed"));
        }
        let Row { bytes, synced, .. } = *self.row(id);
        if synced < bytes {
            if let Err(error) = self.files.sync(id) {
                let reason = format!("cannot fsync segments/{}: {error}", segment_name(id));
                self.damage.failure.send_replace(Some(reason.clone()));
                return Err(io::Error::other(reason));
            }
            self.row(id).synced = bytes;
        }
        Ok(())
    }

    /// Removes one unreferenced segment; false if there is none.
    pub(super) fn remove_unused(&mut self) -> io::Result<bool> {
        let is_unused = |row: &&Row| !row.is_awaited && !row.is_referenced();
        let Some(row) = self.rows.values().find(is_unused) else { return Ok(false) };
        let (id, bytes) = (row.segment.id, row.bytes);
        self.rows.remove(&id);
        self.active.take_if(|active| *active == id);
        self.stats.segments.fetch_sub(1, Relaxed);
        self.stats.disk_bytes.fetch_sub(bytes, Relaxed);
        if self.damage.remove(id)
            && let Err(error) = self.files.quarantine(id)
        {
            tracing::warn!(%error, "cannot quarantine a damaged segment: deleting it");
        }
        self.files.remove(id).map(|()| true)
    }
}
