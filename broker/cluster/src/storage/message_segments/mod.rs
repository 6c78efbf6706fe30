//! Append-only segment files for the bodies of queued messages. IO. See ADR 20.
//!
//! A message is written at most once, unless its segment is compacted. The Raft log keeps it until
//! a snapshot syncs and lists the segments. Startup truncates the files to that manifest and
//! replays the log.

mod compaction;
mod damage;
mod files;
mod manifest;
mod spill;
mod table;

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};

use broker_core::message_store::{Cache, FileRange, MessageStore, StoredMessage};
use broker_core::router::Message;
use broker_process::poison_free_lock::lock;
use tokio::sync::Notify;

use super::DiskPath;
pub use damage::Damage;
use files::SegmentFiles;
pub(crate) use files::file_name as segment_name;
pub use manifest::Watermark;
pub use spill::{SpillStats, SpillStore};
use table::Table;

/// The part of a segment that a snapshot references. Keeps the file alive.
#[derive(Debug, Clone)]
pub struct SegmentRef {
    /// Unique across the cluster: a peer's copy has the same bytes, or a prefix of them.
    pub id: u64,
    /// Its bytes.
    pub range: FileRange,
}

/// A slot table is unreadable, and the snapshot is too old to have a copy.
#[derive(Debug, thiserror::Error)]
#[error("segments/{} is missing, or damaged at byte {offset}", segment_name(*id))]
pub struct SegmentDamaged {
    id: u64,
    offset: u64,
}

/// A node's queued messages. Methods that return an [`io::Result`] may block on the disk.
#[derive(Debug)]
pub struct Segments {
    cache: Cache,
    files: Arc<SegmentFiles>,
    /// Held during disk I/O, so the cluster thread never takes it.
    table: Mutex<Table>,
    segment_bytes: u64,
    stats: Arc<SpillStats>,
    erasures: AtomicU64,
    rewrites: AtomicU64,
    is_compacting: AtomicBool,
    damage: Arc<Damage>,
    is_snapshot_requested: AtomicBool,
    snapshot_requested: Notify,
}

impl Segments {
    /// Opens the store. Existing files are ignored until a snapshot lists them. Segments are sealed
    /// at `segment_bytes`.
    pub fn open(directory: &DiskPath, segment_bytes: u64) -> io::Result<Self> {
        let files = Arc::new(SegmentFiles::new(directory)?);
        // Makes segment IDs unique across processes.
        let random = directory.file_system().random()?;
        let stats = Arc::<SpillStats>::default();
        let mut table = Table::new(Arc::clone(&files), Arc::clone(&stats), random);
        let damage = Arc::clone(&table.damage);
        for id in files.list()? {
            table.row(id);
        }
        let (cache, table) = (Cache::new(Arc::clone(&stats.cached_bytes)), Mutex::new(table));
        let (erasures, is_compacting, is_snapshot_requested, snapshot_requested) =
            Default::default();
        Ok(Self {
            cache,
            files,
            table,
            segment_bytes,
            stats,
            erasures,
            rewrites: AtomicU64::default(),
            is_compacting,
            damage,
            is_snapshot_requested,
            snapshot_requested,
        })
    }

    /// Memory and disk usage.
    #[must_use]
    pub const fn stats(&self) -> &Arc<SpillStats> {
        &self.stats
    }

    /// Spills the oldest messages to disk until at most `cached_bytes_max` remain in memory.
    pub fn spill(&self, cached_bytes_max: u64) -> io::Result<()> {
        while self.stats.cached_bytes.load(Relaxed) > cached_bytes_max {
            let mut table = lock(&self.table);
            let Some(block) = self.cache.oldest() else { break };
            table.append_block(&block, self.segment_bytes)?;
        }
        Ok(())
    }

    /// Removes the files that no message and no snapshot needs. The node's snapshot must be open.
    pub fn remove_unused_files(&self) -> io::Result<()> {
        while lock(&self.table).remove_unused()? {}
        Ok(())
    }

    /// Appends a peer's segment data if `offset` is the local length. Returns the new length.
    pub fn receive(&self, id: u64, offset: u64, bytes: &[u8]) -> io::Result<u64> {
        let mut table = lock(&self.table);
        if self.damage.contains(id) {
            table.row(id).is_awaited = false;
            self.damage.mark_suspect(id);
            table.remove_unused()?;
            return Err(io::Error::other(format!("segment {id:016x} is being replaced")));
        }
        table.row(id).is_awaited = true;
        if offset == table.row(id).bytes && !bytes.is_empty() {
            table.append(id, bytes)?;
        }
        Ok(table.row(id).bytes)
    }

    /// How many full compactions this process has requested.
    pub(crate) fn rewrite_count(&self) -> u64 {
        self.rewrites.load(Relaxed)
    }

    /// Requests snapshots that rewrite every segment that contains removed messages.
    pub(crate) fn compact_all(&self) {
        self.rewrites.fetch_add(1, Relaxed);
        self.request_snapshot();
    }

    /// How many erasures this process has applied.
    pub(crate) fn erasure_count(&self) -> u64 {
        self.erasures.load(Relaxed)
    }

    /// The disk space that the next snapshot may need for segments.
    #[must_use]
    pub fn space_needed(&self) -> u64 {
        let copied =
            compaction::compaction_budget(self.stats.disk_bytes.load(Relaxed), self.segment_bytes);
        self.stats.cached_bytes.load(Relaxed) + copied
    }

    /// Whether segments wait for the next snapshot, to be compacted or repaired.
    #[must_use]
    pub fn is_compacting(&self) -> bool {
        self.is_compacting.load(Relaxed) || self.is_snapshot_requested.load(Relaxed)
    }

    /// Waits for an fsync to fail and returns the error. The broker must then stop. Cancel-safe.
    pub async fn wait_for_failure(&self) -> String {
        let mut failure = self.damage.failure.subscribe();
        let found = failure.wait_for(Option::is_some).await.map(|reason| reason.clone());
        match found {
            Ok(reason) => reason.unwrap_or_default(),
            // The sender lives as long as this does.
            Err(_) => std::future::pending().await,
        }
    }
}

impl MessageStore for Segments {
    fn keep(&self, message: Arc<Message>) -> StoredMessage {
        self.cache.keep(message)
    }

    fn request_repair(&self) {
        self.damage.rescan();
    }

    fn erased(&self) {
        self.erasures.fetch_add(1, Relaxed);
        self.compact_all();
    }
}
