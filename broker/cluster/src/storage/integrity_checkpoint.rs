//! The `checkpoint` file, which records what the other files must contain. IO.
//!
//! Without it, a truncated, zeroed or stale log is indistinguishable from a torn write. It is
//! updated after the data that it describes is durable, so it may lag but is never ahead.
//!
//! File: `[u32 crc of the rest][postcard]`, padded to one sector and overwritten in place.

use std::io;
use std::sync::{Arc, Mutex};

use broker_process::poison_free_lock::lock;
use serde::{Deserialize, Serialize};

use super::{DiskPath, File, OpenMode};

const SECTOR_BYTES: usize = 512;

/// A position in the write-ahead log: segment sequence number and byte offset.
pub(crate) type LogPosition = (u64, u64);

/// The file's content. Append new fields only: they read as zero from older files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Expected {
    /// A copy of the node ID, cluster ID and broker name.
    pub(crate) identity: Option<(u64, String, String)>,
    /// A copy of the start counter.
    pub(crate) start: u64,
    /// The end of the synced log.
    pub(crate) log_end: LogPosition,
    /// The index after the last synced entry.
    pub(crate) log_next: u64,
    /// The index after the last entry in the snapshot.
    pub(crate) snapshot_next: u64,
    /// A copy of the encoded vote.
    pub(crate) vote: Vec<u8>,
    /// Whether no other voter has the data. A truncated log could claim that falsely.
    pub(crate) is_only_voter: bool,
    /// Whether the node may have lost synced entries, and has not caught up since.
    pub(crate) is_rebuilding: bool,
    /// When the directory was created, which changes if it is restored from a copy.
    pub(crate) created: Option<u64>,
    /// The start counter before and after each recent start. No process had a value in between.
    pub(crate) skipped_starts: [(u64, u64); 8],
    /// No acknowledged entry of the only voter changes its configuration from this index on.
    pub(crate) configuration_next: Option<u64>,
}

/// Clones share the file. The default has none.
#[derive(Debug, Clone, Default)]
pub(crate) struct Checkpoint(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    path: Option<DiskPath>,
    /// Locked during writes, unlike `expected`.
    file: Mutex<Option<Box<dyn File>>>,
    expected: Mutex<Expected>,
}

impl Checkpoint {
    pub(crate) const FILE_NAME: &str = "checkpoint";

    /// A missing or damaged file expects nothing.
    pub(super) fn load(root: &DiskPath) -> Self {
        let path = root.join(Self::FILE_NAME);
        let expected = read(&path);
        let file = expected.as_ref().and_then(|_| path.open(OpenMode::Write).ok());
        let (file, expected) = (Mutex::new(file), Mutex::new(expected.unwrap_or_default()));
        Self(Arc::new(Shared { path: Some(path), file, expected }))
    }

    /// Does not block.
    pub(crate) fn get<T>(&self, field: impl FnOnce(&Expected) -> T) -> T {
        field(&lock(&self.0.expected))
    }

    /// Makes a change durable.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Expected)) -> io::Result<()> {
        let before = self.get(Expected::clone);
        change(&mut lock(&self.0.expected));
        if self.get(|now| *now == before) { Ok(()) } else { self.write(true) }
    }

    /// Records the log's progress. An fsync would double the commit latency, so only new votes and
    /// segments get one. After a failure the file merely lags.
    pub(super) fn advance(&self, end: LogPosition, next: Option<u64>, vote: Option<&[u8]>) {
        let mut expected = lock(&self.0.expected);
        let vote = vote.filter(|vote| *vote != expected.vote);
        let must_sync = vote.is_some() || end.0 != expected.log_end.0;
        expected.log_end = end;
        expected.log_next = next.unwrap_or(expected.log_next);
        if let Some(vote) = vote {
            expected.vote = vote.to_vec();
        }
        drop(expected);
        let _ = self.write(must_sync);
    }

    /// Call before a membership becomes durable.
    pub(crate) fn set_voters(&self, voters: &[u64]) -> io::Result<()> {
        self.update(|it| {
            let is_alone = it.identity.as_ref().is_some_and(|(this, ..)| voters == [*this]);
            it.is_only_voter = is_alone && !it.is_rebuilding;
        })
    }

    /// Replaces the file unless it is intact. Returns whether it was.
    pub(crate) fn verify(&self) -> io::Result<bool> {
        let mut file = lock(&self.0.file);
        let (Some(path), Some(open)) = (&self.0.path, &*file) else { return Ok(true) };
        let mut head = [0; 4];
        let is_intact = read(path).is_some()
            && open.read_exact_at(&mut head, 0).is_ok()
            && path.read().is_ok_and(|named| named.starts_with(&head));
        file.take_if(|_| !is_intact);
        drop(file);
        if is_intact { Ok(true) } else { self.write(true).map(|()| false) }
    }

    fn write(&self, must_sync: bool) -> io::Result<()> {
        let Some(path) = &self.0.path else { return Ok(()) };
        let mut file = lock(&self.0.file);
        let mut bytes = Vec::with_capacity(SECTOR_BYTES);
        bytes.extend([0; 4]);
        self.get(|it| postcard::to_extend(it, &mut bytes)).map_err(io::Error::other)?;
        bytes.resize(bytes.len().next_multiple_of(SECTOR_BYTES), 0);
        let crc = crc32fast::hash(&bytes[4..]);
        bytes[..4].copy_from_slice(&crc.to_le_bytes());
        file.take_if(|file| {
            file.write_all_at(&bytes, 0).is_err() || must_sync && file.sync_data().is_err()
        });
        if file.is_none() {
            path.write_atomically(&bytes)?;
            *file = Some(path.open(OpenMode::Write)?);
        }
        Ok(())
    }
}

fn read(path: &DiskPath) -> Option<Expected> {
    let bytes = path.read().ok()?;
    let (crc, rest) = bytes.split_first_chunk()?;
    postcard::from_bytes(rest).ok().filter(|_| crc32fast::hash(rest) == u32::from_le_bytes(*crc))
}
