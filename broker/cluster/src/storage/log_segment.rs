//! Write-ahead log segment files, preallocated so that an fsync writes no metadata. IO.

use std::io;

use bytes::{Buf, BufMut, Bytes};

use super::log_recovery::written_bytes;
use super::{DiskPath, File, OpenMode};

/// Batch size from which journalling is cheaper than zero-filling, so blocks are only reserved.
const LARGE_BATCH_BYTES: u64 = 32 << 10;

/// A segment that holds fewer batches than this is followed by a larger one, because a rotation
/// costs six syncs.
const BATCHES_FEW: u64 = 32;

/// The size of that larger segment, as a multiple of the usual one.
const GROWTH: u64 = 4;

/// The free space that it requires, likewise. The disk reserve counts only usual segments.
const FREE_SEGMENTS_MIN: u64 = 128;

/// Where the first frame starts.
pub(super) const SEGMENT_HEADER_BYTES: u64 = 64;

/// Version of the segment's layout.
const SEGMENT_VERSION: u16 = 1;

const SEGMENT_MAGIC: &[u8; 8] = b"DUNLINLG";

/// The result of checking a segment header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Header {
    /// The header is valid.
    Whole,
    /// Segment creation was interrupted or, if data follows, the header is corrupt.
    Unfinished,
    /// A newer version wrote the segment.
    Newer {
        /// Its version.
        version: u16,
    },
}

/// Segment size, including the header. Zero-filled on creation, because unwritten extents would
/// cost a file system journal entry per fsync.
pub(super) fn segment_bytes(directory: &DiskPath) -> u64 {
    directory.file_system().sizes().log_segment_bytes
}

/// The size of the next segment, for batches of about `batch_bytes`.
const fn next_segment_bytes(usual: u64, batch_bytes: u64, free_bytes: u64) -> u64 {
    match batch_bytes > usual / BATCHES_FEW && free_bytes >= FREE_SEGMENTS_MIN * usual {
        true => GROWTH * usual,
        false => usual,
    }
}

/// A segment's file name.
pub(super) fn segment_path(directory: &DiskPath, sequence: u64) -> DiskPath {
    directory.join(format!("{sequence:016x}.log"))
}

/// Parses the sequence number from a segment's file name; `None` for other files.
pub(super) fn segment_sequence(path: &DiskPath) -> Option<u64> {
    let name = path.name().strip_suffix(".log")?;
    (name.len() == 16).then(|| u64::from_str_radix(name, 16).ok()).flatten()
}

/// Turns the spare into a segment, or creates one of `bytes`. Writes the header last, and syncs it.
/// Removes the file on failure.
pub(super) fn create_segment(
    directory: &DiskPath,
    sequence: u64,
    bytes: u64,
    spare: Option<Spare>,
) -> io::Result<Box<dyn File>> {
    let path = segment_path(directory, sequence);
    let file = match spare {
        Some(Spare { file, .. }) => {
            spare_path(directory).rename(&path)?;
            file
        }
        None => zeroed(&path, bytes, 0)?,
    };
    let headed = file.write_all_at(&header(sequence), 0).and_then(|()| file.sync_all());
    if let Err(error) = headed.and_then(|()| path.sync_parent()) {
        remove_unfinished(&path);
        return Err(error);
    }
    Ok(file)
}

/// A preallocated, unnumbered segment, which reserves disk space before it is needed.
#[derive(Debug)]
pub(super) struct Spare {
    file: Box<dyn File>,
    pub(super) bytes: u64,
}

impl Spare {
    /// Creates the spare, for batches of about `batch_bytes`.
    pub(super) fn create(directory: &DiskPath, batch_bytes: u64) -> io::Result<Self> {
        let free_bytes = directory.free_bytes().unwrap_or(0);
        let bytes = next_segment_bytes(segment_bytes(directory), batch_bytes, free_bytes);
        Ok(Self { file: zeroed(&spare_path(directory), bytes, batch_bytes)?, bytes })
    }

    /// Creates a spare that may stay nearly empty. Zero-filling it would wear out flash storage.
    pub(super) fn reserve(directory: &DiskPath) -> io::Result<Self> {
        let bytes = segment_bytes(directory);
        Ok(Self { file: zeroed(&spare_path(directory), bytes, u64::MAX)?, bytes })
    }

    /// Returns the spare left by an earlier process, if it is intact.
    pub(super) fn find(directory: &DiskPath) -> Option<Self> {
        let file = spare_path(directory).open(OpenMode::Write).ok()?;
        let content = spare_path(directory).read().ok()?;
        let bytes = content.len() as u64;
        let is_whole = [1, GROWTH].map(|it| it * segment_bytes(directory)).contains(&bytes);
        (is_whole && written_bytes(&content) == 0).then_some(Self { file, bytes })
    }
}

fn spare_path(directory: &DiskPath) -> DiskPath {
    directory.join("spare")
}

/// A file of zeros, synced.
pub(super) fn zeroed(path: &DiskPath, bytes: u64, batch_bytes: u64) -> io::Result<Box<dyn File>> {
    let file = path.open(OpenMode::Truncate)?;
    static ZEROS: [u8; 128 << 10] = [0; 128 << 10];
    let is_reserved = batch_bytes >= LARGE_BATCH_BYTES && file.allocate(bytes).is_ok();
    let mut offset = if is_reserved { bytes } else { 0 };
    while offset < bytes {
        let length = (bytes - offset).min(ZEROS.len() as u64);
        if let Err(error) = file.write_all_at(&ZEROS[..length as usize], offset) {
            remove_unfinished(path);
            return Err(error);
        }
        offset += length;
    }
    if let Err(error) = file.sync_all() {
        remove_unfinished(path);
        return Err(error);
    }
    Ok(file)
}

/// Removes a file that was never used.
fn remove_unfinished(path: &DiskPath) {
    if let Err(error) = path.remove() {
        tracing::warn!(%error, path = %path.display(), "cannot remove an unfinished log segment");
    }
}

/// Reads a segment's header.
pub(super) fn check_header(sequence: u64, content: &Bytes) -> Header {
    let Some(mut bytes) = content.get(..SEGMENT_HEADER_BYTES as usize) else {
        return Header::Unfinished;
    };
    if &bytes[..8] != SEGMENT_MAGIC {
        return Header::Unfinished;
    }
    bytes.advance(8);
    let version = bytes.get_u16_le();
    // Every version must keep this checksum, or a flipped bit would pass as a newer version.
    if version > SEGMENT_VERSION && content[18..22] == crc32fast::hash(&content[..18]).to_le_bytes()
    {
        return Header::Newer { version };
    }
    let is_whole = content[..SEGMENT_HEADER_BYTES as usize] == header(sequence);
    if is_whole { Header::Whole } else { Header::Unfinished }
}

/// Whether a segment contains no record data. Zeros are synced before the header, so only zeros can
/// follow a torn header.
pub(super) fn is_empty_after_header(content: &Bytes) -> bool {
    written_bytes(content) <= SEGMENT_HEADER_BYTES as usize
}

pub(super) fn header(sequence: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(SEGMENT_HEADER_BYTES as usize);
    bytes.put_slice(SEGMENT_MAGIC);
    bytes.put_u16_le(SEGMENT_VERSION);
    bytes.put_u64_le(sequence);
    let crc = crc32fast::hash(&bytes);
    bytes.put_u32_le(crc);
    bytes.resize(SEGMENT_HEADER_BYTES as usize, 0);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_grow_only_for_large_batches_on_a_disk_with_plenty_of_space() {
        let mebibytes = |batch, free| next_segment_bytes(8 << 20, batch, free) >> 20;
        assert_eq!(mebibytes(1 << 20, 1 << 30), 32);
        assert_eq!([mebibytes(256 << 10, 1 << 30), mebibytes(1 << 20, 1 << 29)], [8, 8]);
    }
}
