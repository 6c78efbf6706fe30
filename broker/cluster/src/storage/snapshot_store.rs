//! Snapshot files: one per Raft group, replaced atomically and accessed sequentially. IO.
//!
//! File: `[8 magic][u16 version][u32 meta length][meta][content][u32 crc of all before it]`.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use broker_core::message_store::{FileRange, ReadAt};
use bytes::{Buf, Bytes};

use super::log_record_format::GroupId;
use super::snapshot_content::{NewSnapshot, Replace, SnapshotContent, SnapshotError, SnapshotFile};
use super::{DiskPath, File, OpenMode};

const MAGIC: &[u8; 8] = b"DUNLINSN";

/// Version of the file's layout.
pub(super) const VERSION: u16 = 1;

/// Bytes before the meta.
const HEADER_BYTES: usize = 14;

/// Bytes between fsyncs, so that a large flush does not stall the write-ahead log.
const SYNC_BYTES: u64 = 8 << 20;

/// Read and write buffer size.
const BUFFER_BYTES: usize = 256 << 10;

/// File name suffix of incomplete snapshots.
const UNFINISHED: &str = ".unfinished";

/// The snapshots of one directory.
#[derive(Debug, Clone)]
pub struct SnapshotStore {
    directory: DiskPath,
    /// Number of files created.
    files_created: Arc<AtomicU64>,
}

impl SnapshotStore {
    /// The file of [`GroupId::META`].
    pub(crate) const FILE_NAME: &str = "0.snapshot";

    /// Reads the entire snapshot in `directory`, which may be in use. Blocks.
    pub(crate) fn verify(directory: &DiskPath) -> Result<SnapshotFile, SnapshotError> {
        let path = directory.join(Self::FILE_NAME);
        check(path.open(OpenMode::Read).map_err(|source| io_error(&path, source))?, path)
    }

    /// Replaces the snapshot in one directory with that in another. Blocks.
    pub(super) fn copy(from: &DiskPath, to: &DiskPath) -> io::Result<()> {
        let SnapshotFile { meta, content } = Self::verify(from).map_err(io::Error::other)?;
        let _ = to.join(Self::FILE_NAME).remove();
        // The log needs the last of the free space more.
        if to.free_bytes()? < 2 * content.range().bytes() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let mut file = Self::new(to).begin(GroupId::META, &meta).map_err(io::Error::other)?;
        for offset in (0..content.range().bytes()).step_by(BUFFER_BYTES) {
            file.write_all(&content.range().read(offset, BUFFER_BYTES)?)?;
        }
        file.finish().and_then(|copy| copy.make_current()).map_err(io::Error::other)
    }

    /// Opens the store in an existing `directory`, removing any unfinished snapshots.
    #[must_use]
    pub fn new(directory: &DiskPath) -> Self {
        for path in directory.list().unwrap_or_default() {
            if path.name().ends_with(UNFINISHED)
                && let Err(error) = path.remove()
            {
                tracing::warn!(%error, path = %path.display(), "cannot remove an unfinished snapshot");
            }
        }
        Self { directory: directory.clone(), files_created: Arc::default() }
    }

    fn path(&self, group: GroupId) -> DiskPath {
        self.directory.join(format!("{}.snapshot", group.0))
    }

    /// Starts a snapshot. The caller writes it, finishes it, then replaces the previous one.
    /// Blocks.
    ///
    /// # Errors
    /// `Io`.
    pub fn begin(
        &self,
        group: GroupId,
        meta: &[u8],
    ) -> Result<Box<dyn NewSnapshot>, SnapshotError> {
        let path = self.path(group);
        let number = self.files_created.fetch_add(1, Ordering::Relaxed);
        let unfinished = self.directory.join(format!("{}.{number}{UNFINISHED}", path.name()));
        let failed = |source| io_error(&unfinished, source);
        let file = unfinished.open(OpenMode::Truncate).map_err(failed)?;
        let is_replaced = AtomicBool::new(false);
        let pending = Pending { path, unfinished: unfinished.clone(), is_replaced };
        let mut header = Vec::with_capacity(HEADER_BYTES + meta.len());
        header.extend_from_slice(MAGIC);
        header.extend_from_slice(&VERSION.to_le_bytes());
        header.extend_from_slice(&(meta.len() as u32).to_le_bytes());
        header.extend_from_slice(meta);
        let start = header.len() as u64;
        let (hasher, buffer) = (crc32fast::Hasher::new(), Vec::new());
        let (header_crc, bytes, synced) = (crc32fast::hash(&header), 0, 0);
        let mut writer =
            SnapshotWriter { pending, file, hasher, buffer, start, header_crc, bytes, synced };
        writer.write_all(&header).map_err(failed)?;
        Ok(Box::new(writer))
    }

    /// Reads the group's entire snapshot, if there is one. Blocks.
    ///
    /// Call it once, at the start. A replaced file is emptied when its content is dropped.
    ///
    /// # Errors
    /// `Io`, `Damaged`, `Newer`.
    pub fn read(&self, group: GroupId) -> Result<Option<SnapshotFile>, SnapshotError> {
        let path = self.path(group);
        // A killed process may have left its last rename unsynced, and segments are about to be
        // deleted.
        let opened = path.open(OpenMode::Write);
        match opened.and_then(|file| path.sync_parent().map(|()| file)) {
            Ok(file) => check(file, path).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(io_error(&path, source)),
        }
    }
}

/// A snapshot that is being written.
#[derive(Debug)]
struct SnapshotWriter {
    pending: Pending,
    file: Box<dyn File>,
    hasher: crc32fast::Hasher,
    buffer: Vec<u8>,
    /// Where the content begins.
    start: u64,
    header_crc: u32,
    /// Bytes written or in the buffer.
    bytes: u64,
    synced: u64,
}

impl SnapshotWriter {
    fn write_buffer(&mut self) -> io::Result<()> {
        self.file.write_all_at(&self.buffer, self.bytes - self.buffer.len() as u64)?;
        self.buffer.clear();
        if self.bytes - self.synced >= SYNC_BYTES {
            self.synced = self.bytes;
            self.file.sync_data()?;
        }
        Ok(())
    }
}

impl Write for SnapshotWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.hasher.update(bytes);
        self.buffer.extend_from_slice(bytes);
        self.bytes += bytes.len() as u64;
        if self.buffer.len() >= BUFFER_BYTES {
            self.write_buffer()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.write_buffer()
    }
}

impl NewSnapshot for SnapshotWriter {
    fn finish(mut self: Box<Self>) -> Result<SnapshotContent, SnapshotError> {
        let content_bytes = self.bytes - self.start;
        let crc = self.hasher.clone().finalize();
        self.buffer.extend_from_slice(&crc.to_le_bytes());
        self.bytes += size_of_val(&crc) as u64;
        let written = self.write_buffer().and_then(|()| self.file.sync_all());
        let Self { pending, file, start, header_crc, .. } = *self;
        written.map_err(|source| io_error(&pending.unfinished, source))?;
        let range = FileRange::new(
            Arc::new(Readable { file: Some(file), path: pending.unfinished.clone() }),
            start,
            content_bytes,
        );
        Ok(SnapshotContent::new(range, (header_crc, crc), Arc::new(pending)))
    }
}

/// A file that will replace another. It is removed if dropped before then.
#[derive(Debug)]
struct Pending {
    path: DiskPath,
    unfinished: DiskPath,
    is_replaced: AtomicBool,
}

impl Replace for Pending {
    fn replace(&self) -> Result<(), SnapshotError> {
        if self.is_replaced.swap(true, Ordering::Relaxed) {
            return Ok(());
        }
        let replaced = self.unfinished.rename(&self.path);
        let replaced = replaced.and_then(|()| self.path.sync_parent());
        replaced.map_err(|source| io_error(&self.path, source))
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if !self.is_replaced.load(Ordering::Relaxed)
            && let Err(error) = self.unfinished.remove()
        {
            let path = self.unfinished.display();
            tracing::warn!(%error, %path, "cannot remove an unfinished snapshot");
        }
    }
}

/// Keeps a snapshot file open while messages are read from it, even after it is replaced.
#[derive(Debug)]
struct Readable {
    file: Option<Box<dyn File>>,
    path: DiskPath,
}

impl ReadAt for Readable {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let file = self.file.as_ref().ok_or(io::ErrorKind::NotFound)?;
        file.read_exact_at(buffer, offset)
    }
}

impl Drop for Readable {
    fn drop(&mut self) {
        // Freeing blocks can be slow, and this may be the cluster thread.
        if let Some(file) = self.file.take() {
            file.discard(self.path.path());
        }
    }
}

fn io_error(path: &DiskPath, source: io::Error) -> SnapshotError {
    SnapshotError::Io { path: path.path().to_owned(), source }
}

/// Reads the file from beginning to end.
fn check(file: Box<dyn File>, path: DiskPath) -> Result<SnapshotFile, SnapshotError> {
    let failed = |source| io_error(&path, source);
    let damaged = || SnapshotError::Damaged { path: path.path().to_owned() };
    let bytes = file.size().map_err(failed)?;
    let end = bytes.checked_sub(4).ok_or_else(damaged)?;
    let file = Readable { file: Some(file), path: path.clone() };
    let mut header = [0; HEADER_BYTES];
    if end < HEADER_BYTES as u64 {
        return Err(damaged());
    }
    file.read_exact_at(&mut header, 0).map_err(failed)?;
    let mut fields = &header[MAGIC.len()..];
    let (version, meta_bytes) = (fields.get_u16_le(), u64::from(fields.get_u32_le()));
    if &header[..MAGIC.len()] != MAGIC {
        return Err(damaged());
    }
    // Every version must keep this checksum, or a flipped bit would pass as a newer version.
    let crc = crc_of(&file, end).map_err(failed)?;
    if crc != stored_crc(&file, end).map_err(failed)? {
        return Err(damaged());
    }
    if version > VERSION {
        return Err(SnapshotError::Newer { path: path.path().to_owned(), version });
    }
    let start =
        Some(HEADER_BYTES as u64 + meta_bytes).filter(|it| *it <= end).ok_or_else(damaged)?;
    let crcs = (crc_of(&file, start).map_err(failed)?, crc);
    let mut meta = vec![0; meta_bytes as usize];
    file.read_exact_at(&mut meta, HEADER_BYTES as u64).map_err(failed)?;
    let range = FileRange::new(Arc::new(file), start, end - start);
    Ok(SnapshotFile { meta: Bytes::from(meta), content: SnapshotContent::in_place(range, crcs) })
}

fn crc_of(file: &Readable, end: u64) -> io::Result<u32> {
    let mut hasher = crc32fast::Hasher::new();
    let mut buffer = vec![0; BUFFER_BYTES];
    let mut offset = 0;
    while offset < end {
        let count = (end - offset).min(BUFFER_BYTES as u64) as usize;
        file.read_exact_at(&mut buffer[..count], offset)?;
        hasher.update(&buffer[..count]);
        offset += count as u64;
    }
    Ok(hasher.finalize())
}

fn stored_crc(file: &Readable, end: u64) -> io::Result<u32> {
    let mut crc = [0; 4];
    file.read_exact_at(&mut crc, end)?;
    Ok(u32::from_le_bytes(crc))
}

#[cfg(test)]
#[path = "snapshot_store_test.rs"]
mod tests;
