//! Second copies for the only voter, which has no peer to repair from. IO.
//!
//! `queues/0.snapshot` duplicates the snapshot. `queues/entries` duplicates the later log entries
//! that others depend on, such as ACL changes and subscriptions, so that damage to the log costs
//! only the messages in it. It has a summary of each other entry. A copy that cannot be written is
//! omitted.

use std::io;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use broker_core::cluster_state::CommandBatch;
use broker_core::state::EntrySummary;
use broker_process::poison_free_lock::lock;
use bytes::Bytes;

use super::log_record_format::frame_at;
use super::{
    DataDirectory, DiskPath, File, GroupId, LogRecord, OpenMode, RecordKind, SnapshotStore,
};

/// An empty file that remains if the copies are lost.
const MARKER: &str = "second-copies";

/// Bytes of pending entries above which applying waits for their write.
const PENDING_BYTES_MAX: usize = 4 << 20;

/// An applied entry that awaits its write.
#[derive(Debug)]
pub(crate) enum PendingCopy {
    Whole(LogRecord),
    /// Stored as a `Committed` record.
    Summary {
        index: u64,
        batch: CommandBatch,
        last_id: u64,
    },
}

impl PendingCopy {
    fn into_record(self) -> LogRecord {
        match self {
            Self::Whole(record) => record,
            Self::Summary { index, batch, last_id } => {
                let summary = batch.decode().map(|(_, all)| EntrySummary::of(&all, last_id));
                let payload = postcard::to_vec(&summary.unwrap_or_default());
                let payload = payload.unwrap_or_default().into();
                LogRecord { group: GroupId::META, kind: RecordKind::Committed, index, payload }
            }
        }
    }
}

/// The state of the pending entries after one was added.
pub(crate) enum Backlog {
    Started,
    Growing,
    Full,
}

/// The content of `queues/entries`: log frames, of which the first only carries an index.
#[derive(Debug, Default)]
pub(crate) struct CopiedEntries {
    /// No entry is missing between this index and the last record. The file may be truncated.
    pub(crate) complete_from: Option<u64>,
    pub(crate) records: Vec<LogRecord>,
    pub(crate) bytes: u64,
}

#[derive(Debug)]
struct EntriesFile {
    file: Box<dyn File>,
    bytes: u64,
    last: Option<u64>,
}

#[derive(Debug)]
pub(crate) struct Copies {
    pub(crate) directory: DataDirectory,
    /// The index after the snapshot and the last written or skipped entry.
    next: AtomicU64,
    entries: Mutex<Option<EntriesFile>>,
    /// With their total size.
    pending: Mutex<(Vec<PendingCopy>, usize)>,
}

impl Copies {
    pub(crate) fn new(directory: &DataDirectory) -> Self {
        let (next, entries, pending) = Default::default();
        Self { directory: directory.share(), next, entries, pending }
    }

    pub(crate) fn path(&self) -> DiskPath {
        self.directory.root().join("queues")
    }

    /// Whether a data directory has had copies, and no earlier version has run since.
    pub(crate) fn exist_in(root: &DiskPath) -> bool {
        let names = [MARKER, "entries", SnapshotStore::FILE_NAME];
        names.into_iter().any(|name| root.join("queues").join(name).exists())
    }

    pub(crate) fn are_maintained(&self) -> bool {
        self.directory.checkpoint.get(|it| it.is_only_voter)
    }

    /// Notes an applied entry that needs no copy.
    pub(crate) fn skip(&self, index: u64) {
        self.next.fetch_max(index + 1, Relaxed);
    }

    /// Adds an applied entry to the next [`Self::flush`]. Does not block.
    pub(crate) fn enqueue(&self, copy: PendingCopy) -> Backlog {
        let (pending, bytes) = &mut *lock(&self.pending);
        *bytes += match &copy {
            PendingCopy::Whole(record) => record.payload.len(),
            PendingCopy::Summary { batch, .. } => batch.as_bytes().len(),
        };
        pending.push(copy);
        match pending.len() {
            _ if *bytes > PENDING_BYTES_MAX => Backlog::Full,
            1 => Backlog::Started,
            _ => Backlog::Growing,
        }
    }

    /// Writes the pending entries, without syncing them.
    pub(crate) fn flush(&self) {
        let mut entries = lock(&self.entries);
        let (pending, _) = std::mem::take(&mut *lock(&self.pending));
        let records = Vec::from_iter(pending.into_iter().map(PendingCopy::into_record));
        let Some(last) = records.last().map(|record| record.index) else { return };
        if entries.is_none() || !self.are_maintained() {
            *entries = self.write_entries(self.next.load(Relaxed), &[]);
        }
        self.skip(last);
        let Some(open) = entries.as_mut().filter(|it| it.last < Some(last)) else { return };
        let mut frames = Vec::new();
        let new = records.iter().filter(|record| open.last < Some(record.index));
        new.for_each(|record| record.append_frame(0, 0, &mut frames));
        let written = open.file.write_all_at(&frames, open.bytes);
        (open.bytes, open.last) = (open.bytes + frames.len() as u64, Some(last));
        if written.is_err() {
            *entries = self.write_entries(last + 1, &[]);
        }
    }

    /// Syncs a flushed configuration change, and records that the file must include it.
    pub(crate) fn sync_configuration(&self, index: u64) {
        let (mut entries, next) = (lock(&self.entries), Some(index + 1));
        if entries.as_ref().is_some_and(|open| open.file.sync_data().is_err()) {
            *entries = self.write_entries(index + 1, &[]);
        }
        let checkpoint = &self.directory.checkpoint;
        let _ = checkpoint.update(|it| it.configuration_next = it.configuration_next.max(next));
    }

    pub(crate) fn read_entries(&self) -> CopiedEntries {
        let content = Bytes::from(self.path().join("entries").read().unwrap_or_default());
        let (mut offset, mut records) = (0, Vec::new());
        while let Some(frame) = frame_at(0, &content, offset) {
            offset += frame.bytes;
            records.extend(LogRecord::decode(frame.body));
        }
        let complete_from = (!records.is_empty()).then(|| records.remove(0).index);
        CopiedEntries { complete_from, records, bytes: offset as u64 }
    }

    pub(crate) fn are_entries_intact(&self) -> bool {
        lock(&self.entries).as_ref().is_none_or(|open| open.bytes == self.read_entries().bytes)
    }

    /// Drops the entries outside `first..end`. At startup, log replay then adds any missing ones.
    pub(crate) fn retain_entries(&self, first: u64, end: u64) {
        let mut entries = lock(&self.entries);
        let next = self.next.fetch_max(first, Relaxed).max(first);
        let CopiedEntries { complete_from, mut records, bytes } = self.read_entries();
        let is_current = entries.as_ref().map_or(next == first, |open| open.bytes == bytes);
        let from = complete_from.filter(|from| is_current && *from <= next);
        records.retain(|record| from.is_some() && (first..end).contains(&record.index));
        *entries = self.write_entries(from.unwrap_or(next).max(first), &records);
    }

    fn write_entries(&self, index: u64, records: &[LogRecord]) -> Option<EntriesFile> {
        if !self.are_maintained() {
            let _ = self.path().remove_dir_all();
            return None;
        }
        let (path, mut content) = (self.path().join("entries"), Vec::new());
        let (group, kind) = (GroupId::META, RecordKind::Truncate);
        let head = LogRecord { group, kind, index, payload: Bytes::new() };
        [head].iter().chain(records).for_each(|record| record.append_frame(0, 0, &mut content));
        let written = self.create().and_then(|()| path.write_atomically(&content));
        let file = remove_on_error(&path, written.and_then(|()| path.open(OpenMode::Write)))?;
        let last = records.last().map(|record| record.index);
        Some(EntriesFile { file, bytes: content.len() as u64, last })
    }

    /// Duplicates the current snapshot.
    pub(crate) fn copy_snapshot(&self) {
        if self.are_maintained() {
            let (from, to) = (self.directory.snapshots_path(), self.path());
            let copied = self.create().and_then(|()| SnapshotStore::copy(&from, &to));
            remove_on_error(&to.join(SnapshotStore::FILE_NAME), copied);
        }
    }

    fn create(&self) -> io::Result<()> {
        let (path, marker) = (self.path(), self.path().join(MARKER));
        if path.exists() && marker.exists() {
            return Ok(());
        }
        path.create_dir().and_then(|()| path.sync_parent())?;
        marker.open(OpenMode::Truncate)?.sync_all().and_then(|()| marker.sync_parent())
    }
}

/// Removes a copy that could not be updated.
fn remove_on_error<T>(path: &DiskPath, result: io::Result<T>) -> Option<T> {
    if let Err(error) = &result
        && path.remove().and_then(|()| path.sync_parent()).is_ok()
    {
        tracing::warn!(%error, path = %path.display(), "cannot keep a second copy");
    }
    result.ok()
}
