//! Second copies for the only voter, which has no peer to repair from. IO.
//!
//! `copies/0.snapshot` duplicates the snapshot. `copies/entries` duplicates the later log entries
//! that others depend on, such as ACL changes and subscriptions, so that damage to the log costs
//! only the messages in it. A copy that cannot be written is omitted.

use std::io;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use broker_process::poison_free_lock::lock;
use bytes::Bytes;

use super::log_record_format::frame_at;
use super::{
    DataDirectory, DiskPath, File, GroupId, LogRecord, OpenMode, RecordKind, SnapshotStore,
};

/// The content of `copies/entries`: log frames, of which the first only carries an index.
#[derive(Debug, Default)]
pub(crate) struct CopiedEntries {
    /// No structural entry is missing from this index on. `None` if the file is damaged.
    pub(crate) complete_from: Option<u64>,
    pub(crate) records: Vec<LogRecord>,
    bytes: u64,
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
    /// The index after the snapshot and the last applied structural entry.
    next: AtomicU64,
    entries: Mutex<Option<EntriesFile>>,
}

impl Copies {
    pub(crate) fn new(directory: &DataDirectory) -> Self {
        Self { directory: directory.share(), next: AtomicU64::new(0), entries: Mutex::default() }
    }

    pub(crate) fn path(&self) -> DiskPath {
        self.directory.root().join("copies")
    }

    pub(crate) fn are_kept(&self) -> bool {
        self.directory.checkpoint.get(|it| it.is_only_voter)
    }

    /// Notes an applied structural entry that needs no copy.
    pub(crate) fn skip(&self, index: u64) {
        self.next.fetch_max(index + 1, Relaxed);
    }

    /// Copies an applied structural entry.
    pub(crate) fn append(&self, record: &LogRecord, must_sync: bool) {
        let mut entries = lock(&self.entries);
        if entries.is_none() || !self.are_kept() {
            *entries = self.write_entries(self.next.load(Relaxed), &[]);
        }
        self.skip(record.index);
        let Some(open) = entries.as_mut().filter(|it| it.last < Some(record.index)) else { return };
        let mut frame = Vec::new();
        record.append_frame(0, 0, &mut frame);
        let written = open.file.write_all_at(&frame, open.bytes);
        (open.bytes, open.last) = (open.bytes + frame.len() as u64, Some(record.index));
        if written.is_err() || must_sync && open.file.sync_data().is_err() {
            *entries = self.write_entries(record.index + 1, &[]);
        }
    }

    pub(crate) fn read_entries(&self) -> CopiedEntries {
        let content = Bytes::from(self.path().join("entries").read().unwrap_or_default());
        let (mut offset, mut records) = (0, Vec::new());
        while let Some(frame) = frame_at(0, &content, offset) {
            offset += frame.bytes;
            records.extend(LogRecord::decode(frame.body));
        }
        let first = (!records.is_empty()).then(|| records.remove(0).index);
        let complete_from = first.filter(|_| offset == content.len());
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
        if !self.are_kept() {
            let _ = self.path().remove_dir_all();
            return None;
        }
        let (path, mut content) = (self.path().join("entries"), Vec::new());
        let (group, kind) = (GroupId::META, RecordKind::Truncate);
        let head = LogRecord { group, kind, index, payload: Bytes::new() };
        [head].iter().chain(records).for_each(|record| record.append_frame(0, 0, &mut content));
        let written = self.create().and_then(|()| path.write_atomically(&content));
        let file = or_remove(&path, written.and_then(|()| path.open(OpenMode::Write)))?;
        let last = records.last().map(|record| record.index);
        Some(EntriesFile { file, bytes: content.len() as u64, last })
    }

    /// Duplicates the current snapshot.
    pub(crate) fn copy_snapshot(&self) {
        if self.are_kept() {
            let (from, to) = (self.directory.snapshots_path(), self.path());
            let copied = self.create().and_then(|()| SnapshotStore::copy(&from, &to));
            or_remove(&to.join(SnapshotStore::FILE_NAME), copied);
        }
    }

    fn create(&self) -> io::Result<()> {
        let path = self.path();
        if path.exists() { Ok(()) } else { path.create_dir().and_then(|()| path.sync_parent()) }
    }
}

/// Removes a copy that could not be updated.
fn or_remove<T>(path: &DiskPath, result: io::Result<T>) -> Option<T> {
    if let Err(error) = &result
        && path.remove().and_then(|()| path.sync_parent()).is_ok()
    {
        tracing::warn!(%error, path = %path.display(), "cannot keep a second copy");
    }
    result.ok()
}
