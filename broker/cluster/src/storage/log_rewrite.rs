//! Replaces a damaged write-ahead log one segment at a time, when a second log would not fit. IO.
//!
//! An intact entry stays in its segment, which is replaced atomically. The checkpoint refers to a
//! final segment that is written last, so the next start repeats an interrupted rewrite.

use std::io;

use super::log_segment::{header, segment_bytes, segment_path, segment_sequence};
use super::{DataDirectory, DiskPath, LogRecord, NewLog, OpenMode, set_ballast};

/// The output of a log repair.
pub(crate) enum RepairedLog<'a> {
    New(Box<NewLog<'a>>),
    InPlace(LogRewrite),
}

impl RepairedLog<'_> {
    pub(crate) fn push(&mut self, record: LogRecord) -> io::Result<()> {
        match self {
            Self::New(log) => log.push(record)?,
            Self::InPlace(log) => log.push(&record),
        }
        Ok(())
    }

    /// Declares that all entries from the damaged log's segments before `sequence` were pushed.
    pub(crate) fn advance(&mut self, sequence: u64) -> io::Result<()> {
        match self {
            Self::New(_) => Ok(()),
            Self::InPlace(log) => log.advance(sequence),
        }
    }

    /// Ends the log with its hard state, which must be in the last segment.
    pub(crate) fn finish(mut self, hard_state: Vec<LogRecord>) -> io::Result<()> {
        self.advance(u64::MAX)?;
        hard_state.into_iter().try_for_each(|record| self.push(record))?;
        match self {
            Self::New(log) => log.finish(),
            Self::InPlace(log) => log.replace_segment(),
        }
    }
}

/// A rewrite in progress.
pub(crate) struct LogRewrite {
    log: DiskPath,
    /// The current segment, and its new content.
    sequence: u64,
    content: Vec<u8>,
    last_sequence: u64,
    batch: u64,
}

impl LogRewrite {
    /// Whether the disk lacks the space for a second log with `added_bytes` of further records.
    pub(crate) fn is_needed(directory: &DataDirectory, added_bytes: u64) -> io::Result<bool> {
        let log = directory.log_path();
        let bytes: u64 = log.list()?.iter().flat_map(|it| it.open(OpenMode::Read)?.size()).sum();
        // In the worst case, the segments of a new log are half empty.
        let needed = 2 * (bytes + added_bytes + segment_bytes(&log));
        Ok(log.free_bytes().is_ok_and(|free| free < needed))
    }

    /// No other checkpoint points before the end of a segment header.
    pub(crate) fn was_interrupted(directory: &DataDirectory) -> bool {
        directory.checkpoint.get(|it| matches!(it.log_end, (1.., 0)))
    }

    /// `first` is the first segment with an entry to keep.
    pub(crate) fn begin(directory: &DataDirectory, first: Option<u64>) -> io::Result<Self> {
        let log = directory.log_path();
        if log.free_bytes()? < 2 * segment_bytes(&log) {
            set_ballast(directory.root(), false);
            directory.clear_quarantine("disk space is low", 0)?;
        }
        let (files, (synced, offset)) = (log.list()?, directory.checkpoint.get(|it| it.log_end));
        let highest = files.iter().filter_map(segment_sequence).max().unwrap_or(0);
        let last_sequence = (highest + 1).max(synced + u64::from(offset > 0));
        directory.checkpoint.update(|it| it.log_end = (last_sequence, 0))?;
        let sequence = first.unwrap_or(last_sequence);
        for file in files {
            match segment_sequence(&file) {
                Some(number) if number < sequence => file.remove()?,
                None if file.name() == "spare" || file.name().ends_with(".new") => {
                    _ = file.remove()
                }
                _ => {}
            }
        }
        Ok(Self { log, sequence, content: header(sequence), last_sequence, batch: 0 })
    }

    fn push(&mut self, record: &LogRecord) {
        self.batch += 1;
        record.append_frame(self.sequence, self.batch, &mut self.content);
    }

    /// Replaces the segments before `sequence`, but not the final one.
    fn advance(&mut self, sequence: u64) -> io::Result<()> {
        while self.sequence < sequence.min(self.last_sequence) {
            self.replace_segment()?;
            self.sequence += 1;
            self.content = header(self.sequence);
        }
        Ok(())
    }

    fn replace_segment(&self) -> io::Result<()> {
        let path = segment_path(&self.log, self.sequence);
        let temporary = self.log.join(format!("{}.new", path.name()));
        let file = temporary.open(OpenMode::Truncate)?;
        let bytes = self.content.len() as u64;
        file.write_all_at(&self.content, 0).map_err(|error| {
            let advice = format!("the repair of the Raft log requires {bytes} bytes of free space");
            io::Error::new(error.kind(), format!("{error}: {advice}"))
        })?;
        // The unused part is a hole, which takes no space.
        file.set_len(bytes.max(segment_bytes(&self.log)))?;
        file.sync_all()?;
        temporary.rename(&path)?;
        path.sync_parent()
    }
}
