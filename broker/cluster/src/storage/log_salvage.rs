//! Reads the intact records of a damaged write-ahead log, and writes its replacement. IO.

use std::io;

use bytes::Bytes;

use super::integrity_checkpoint::{Checkpoint, LogPosition};
use super::log_record_format::{ALIGNMENT, LogRecord, corrected_frame_at, frame_at};
use super::log_recovery::{Recovery, is_truncated, list_segments, written_bytes};
use super::log_rotation::{SegmentFile, WriteError};
use super::log_segment::{Header, SEGMENT_HEADER_BYTES, check_header, segment_bytes, segment_path};
use super::{DataDirectory, DiskPath, OpenMode, is_unreadable};

/// The replacement while it is being written, and once it is complete.
const UNFINISHED: &str = "log.unfinished";
const FINISHED: &str = "log.repaired";

const PAGE_BYTES: usize = 4096;

/// Bytes that the scrub reads at a time, unless a record is larger.
const WINDOW_BYTES: u64 = 64 << 10;

/// An intact record of a damaged log.
pub(crate) struct Salvaged {
    pub(crate) record: LogRecord,
    pub(crate) end: LogPosition,
    /// Whether records may be missing directly before it.
    pub(crate) follows_gap: bool,
}

/// Visits the intact records in order. Returns whether only unused space follows the last one.
pub(crate) fn salvage(
    directory: &DiskPath,
    mut visit: impl FnMut(Salvaged) -> io::Result<()>,
) -> io::Result<bool> {
    let (mut batch, mut has_gap) = (0, false);
    for sequence in list_segments(directory).map_err(io::Error::other)? {
        let content = read_pages(&segment_path(directory, sequence))?;
        let (mut offset, written) = (SEGMENT_HEADER_BYTES as usize, written_bytes(&content));
        while offset < written {
            let corrected = || corrected_frame_at(sequence, &content, offset).map(|it| it.0);
            let frame = frame_at(sequence, &content, offset).or_else(corrected);
            let found = frame.and_then(|it| Some((LogRecord::decode(it.body.clone()).ok()?, it)));
            let Some((record, frame)) = found else {
                (offset, has_gap) = (offset + ALIGNMENT, true);
                continue;
            };
            let follows_gap = has_gap || batch > 0 && frame.batch.saturating_sub(batch) > 1;
            (offset, batch, has_gap) = (offset + frame.bytes, frame.batch, false);
            visit(Salvaged { record, end: (sequence, offset as u64), follows_gap })?;
        }
        has_gap |= written == 0 || is_truncated(directory, &content, offset);
    }
    Ok(!has_gap && batch > 0)
}

/// Reads a file, with zeros in place of unreadable pages.
fn read_pages(path: &DiskPath) -> io::Result<Bytes> {
    let tolerate = |error| if is_unreadable(&error) { Ok(()) } else { Err(error) };
    let mut content = Vec::new();
    let read = path.open(OpenMode::Read).and_then(|file| {
        content = vec![0; file.size()? as usize];
        let mut pages = content.chunks_mut(PAGE_BYTES).zip((0..).step_by(PAGE_BYTES));
        pages.try_for_each(|(page, offset)| file.read_exact_at(page, offset).or_else(tolerate))
    });
    read.or_else(tolerate).map(|()| content.into())
}

/// Verifies a segment of a running log that is synced up to `end`. `batch` is the last batch of
/// the previous segment, or 0. Returns the last batch of this one.
pub(crate) fn verify_segment(
    directory: &DiskPath,
    sequence: u64,
    end: LogPosition,
    mut batch: u64,
) -> io::Result<u64> {
    let file = segment_path(directory, sequence).open(OpenMode::Read)?;
    let size = file.size()?;
    let read = |offset: u64, bytes: u64| {
        let mut window = vec![0; bytes.min(size.saturating_sub(offset)) as usize];
        file.read_exact_at(&mut window, offset.min(size)).map(|()| Bytes::from(window))
    };
    let (mut offset, mut wanted) = (SEGMENT_HEADER_BYTES, WINDOW_BYTES);
    let mut is_intact = check_header(sequence, &read(0, offset)?) == Header::Whole;
    while is_intact && (sequence, offset) < end {
        let (window, mut used) = (read(offset, wanted)?, 0);
        while let Some(frame) = frame_at(sequence, &window, used)
            && (batch == 0 || frame.batch <= batch + 1)
        {
            (used, batch) = (used + frame.bytes, frame.batch);
        }
        if sequence < end.0 && size >= segment_bytes(directory) && written_bytes(&window) == 0 {
            // If more was written, the next segment's first batch shows it.
            break;
        }
        is_intact = used > 0 || offset + wanted < size;
        (offset, wanted) = (offset + used as u64, if used > 0 { WINDOW_BYTES } else { wanted * 4 });
    }
    is_intact &= batch > 0 || offset == end.1;
    let damage = || io::Error::new(io::ErrorKind::InvalidData, format!("damaged at byte {offset}"));
    is_intact.then_some(batch).ok_or_else(damage)
}

/// A log that replaces the damaged one atomically.
pub(crate) struct NewLog<'a> {
    directory: &'a DataDirectory,
    file: SegmentFile,
    batch: Vec<LogRecord>,
    bytes: u64,
}

impl<'a> NewLog<'a> {
    pub(crate) fn begin(directory: &'a DataDirectory) -> io::Result<Self> {
        Self::resume(directory)?;
        let path = directory.root().join(UNFINISHED);
        path.create_dir()?;
        // Sequence numbers keep rising, so that a file of the old log never passes as current.
        let old = list_segments(&directory.log_path()).map_err(io::Error::other)?;
        let last = old.into_iter().fold(directory.checkpoint.get(|it| it.log_end.0), u64::max);
        let mut recovery = Recovery::default();
        recovery.segments.entry(last + 1).or_default();
        let file = SegmentFile::resume(&path, &mut recovery, Checkpoint::default())?;
        Ok(Self { directory, file, batch: Vec::new(), bytes: 0 })
    }

    pub(crate) fn push(&mut self, record: LogRecord) -> io::Result<()> {
        self.bytes += record.frame_bytes() as u64;
        self.batch.push(record);
        if self.bytes > segment_bytes(self.directory.root()) / 8 { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.bytes = 0;
        let written = self.file.write(&std::mem::take(&mut self.batch));
        written.map(drop).map_err(|(WriteError::Full(error) | WriteError::Failed(error))| error)
    }

    /// Quarantines the old log.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.flush()?;
        let finished = self.directory.root().join(FINISHED);
        self.directory.root().join(UNFINISHED).rename(&finished)?;
        finished.sync_parent()?;
        Self::resume(self.directory)
    }

    /// Completes or abandons an interrupted replacement.
    pub(crate) fn resume(directory: &DataDirectory) -> io::Result<()> {
        let [unfinished, finished] = [UNFINISHED, FINISHED].map(|name| directory.root().join(name));
        if unfinished.exists() {
            unfinished.remove_dir_all()?;
        }
        if finished.exists() {
            let log = directory.log_path();
            if log.list()?.is_empty() { log.remove_dir_all() } else { directory.quarantine(&log) }?;
            finished.rename(&log)?;
            log.sync_parent()?;
        }
        Ok(())
    }
}
