//! Storage-independent snapshot types for Raft.

use std::fmt::Debug;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use broker_core::message_store::FileRange;
use bytes::Bytes;

use super::SegmentRef;
use super::snapshot_store::VERSION;

/// Why a snapshot can't be used.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// A file can't be read or written.
    #[error("cannot access the snapshot {}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The file is corrupt.
    #[error("snapshot {} is damaged", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
    },
    /// A newer version wrote the file.
    #[error("snapshot {} has version {version}, this broker reads up to {VERSION}: run a newer one", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: u16,
    },
}

/// A snapshot being written. It is discarded if dropped before it is finished.
pub trait NewSnapshot: io::Write + Send {
    /// Syncs the snapshot without making it the current one. May block.
    ///
    /// # Errors
    /// The disk fails.
    fn finish(self: Box<Self>) -> Result<SnapshotContent, SnapshotError>;
}

/// Replaces the previous snapshot with a finished one.
pub trait Replace: Debug + Send + Sync {
    /// Performs the replacement durably. Idempotent. May block.
    ///
    /// # Errors
    /// The disk fails. Either the old or the new snapshot remains.
    fn replace(&self) -> Result<(), SnapshotError>;
}

/// A complete snapshot's content. It stays readable even after the snapshot is replaced.
#[derive(Debug, Clone)]
pub struct SnapshotContent {
    range: FileRange,
    /// The file's running CRC before and after the content.
    pub(crate) crcs: (u32, u32),
    pending: Option<Arc<dyn Replace>>,
    /// The referenced segments, once attached.
    pub segments: Arc<[SegmentRef]>,
}

impl SnapshotContent {
    /// Wraps a snapshot that is not yet the current one.
    #[must_use]
    pub fn new(range: FileRange, crcs: (u32, u32), pending: Arc<dyn Replace>) -> Self {
        Self { pending: Some(pending), ..Self::in_place(range, crcs) }
    }

    /// Wraps the current snapshot.
    #[must_use]
    pub fn in_place(range: FileRange, crcs: (u32, u32)) -> Self {
        Self { range, crcs, pending: None, segments: Arc::default() }
    }

    /// The bytes.
    #[must_use]
    pub const fn range(&self) -> &FileRange {
        &self.range
    }

    /// Makes this the current snapshot, unless it already is. May block.
    ///
    /// # Errors
    /// As [`Replace::replace`].
    pub fn make_current(&self) -> Result<(), SnapshotError> {
        self.pending.as_ref().map_or(Ok(()), |pending| pending.replace())
    }
}

/// A snapshot with its metadata.
#[derive(Debug, Clone)]
pub struct SnapshotFile {
    /// The metadata, encoded by the group.
    pub meta: Bytes,
    /// The state.
    pub content: SnapshotContent,
}
