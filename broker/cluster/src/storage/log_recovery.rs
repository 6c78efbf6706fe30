//! Recovers the write-ahead log at startup, truncating torn writes. IO.
//!
//! Only the last batch of the last segment may be incomplete, as it was never acknowledged.
//! Corruption elsewhere, or before the checkpoint, is an error: acknowledged records are lost.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::log_index::{EntryIndex, SegmentReader};
use super::log_record_format::{
    ALIGNMENT, BodyError, Frame, GroupId, LogRecord, RecordKind, corrected_frame_at, frame_at,
};
use super::log_segment::{
    Header, SEGMENT_HEADER_BYTES, check_header, is_empty_after_header, segment_bytes, segment_path,
    segment_sequence,
};
use super::{DiskPath, File, LogPosition, OpenMode, is_unreadable};

/// Why the log can't be used.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// A file can't be read or written.
    #[error("cannot access the log at {}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Acknowledged records are corrupt.
    #[error("log segment {} is damaged at byte {offset}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The byte offset.
        offset: u64,
    },
    /// A segment is missing.
    #[error("log segment {} is missing", path.display())]
    Missing {
        /// The file that should be there.
        path: PathBuf,
    },
    /// A newer version wrote the segment.
    #[error("log segment {} was written by a newer broker: {reason}", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// The unsupported version or record kind.
        reason: String,
    },
}

/// Recovery statistics, for logging and tests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Segments read.
    pub segments: usize,
    /// Records read.
    pub records: u64,
    /// Bytes truncated from an incomplete last batch.
    pub truncated_bytes: u64,
    /// Complete records in the truncated bytes.
    pub truncated_records: u64,
}

/// The recovered log state of one Raft group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecoveredGroup {
    /// The last vote, in its owner's encoding.
    pub vote: Option<Bytes>,
    /// The last committed log id, in its owner's encoding.
    pub committed: Option<Bytes>,
    /// Index and encoded log id of the last purged entry.
    pub purged: Option<(u64, Bytes)>,
    /// Contiguous entries by index. Older payloads are `None` and must be read from disk.
    pub entries: VecDeque<(u64, Option<Bytes>)>,
    /// The number of leading entries without a cached payload.
    evicted: usize,
    /// Bytes of the payloads.
    bytes: usize,
}

/// Maximum size of the cached payloads. Older ones are read from disk again.
const RECOVERED_BYTES_MAX: usize = 8 << 20;

impl RecoveredGroup {
    /// The index of the next entry, unless the log has never had one.
    pub(crate) fn next_index(&self) -> Option<u64> {
        let last = self.entries.back().map(|(index, _)| *index);
        last.or(self.purged.as_ref().map(|(index, _)| *index)).map(|index| index + 1)
    }

    /// Applies the group's next record; false if it is out of sequence.
    fn apply_record(&mut self, record: LogRecord) -> bool {
        match record.kind {
            RecordKind::Vote => self.vote = Some(record.payload),
            RecordKind::Committed => self.committed = Some(record.payload),
            RecordKind::Truncate => self.drop_from(record.index),
            RecordKind::Purge => {
                while self.entries.front().is_some_and(|(index, _)| *index <= record.index) {
                    let payload = self.entries.pop_front().and_then(|(_, payload)| payload);
                    self.bytes -= payload.map_or(0, |payload| payload.len());
                    self.evicted = self.evicted.saturating_sub(1);
                }
                self.purged = Some((record.index, record.payload));
            }
            RecordKind::Entry => {
                if self.purged.as_ref().is_some_and(|(purged, _)| record.index <= *purged) {
                    return true;
                }
                self.drop_from(record.index);
                let is_next = self.next_index().is_none_or(|next| next == record.index);
                // Earlier segments were deleted by a purge whose record comes later.
                let is_first = self.entries.is_empty() && self.next_index() < Some(record.index);
                if !is_next && !is_first {
                    return false;
                }
                self.bytes += record.payload.len();
                self.entries.push_back((record.index, Some(record.payload)));
                while self.bytes > RECOVERED_BYTES_MAX && self.evicted + 1 < self.entries.len() {
                    let payload =
                        self.entries.get_mut(self.evicted).and_then(|entry| entry.1.take());
                    self.bytes -= payload.map_or(0, |payload| payload.len());
                    self.evicted += 1;
                }
            }
        }
        true
    }

    /// Whether entries are missing between the last purged one and the first.
    fn has_gap(&self) -> bool {
        let first = self.entries.front().map(|(index, _)| *index);
        self.purged.as_ref().is_some_and(|(purged, _)| first > Some(purged + 1))
    }

    /// Copies the retained data, because a small slice would keep a whole segment in memory.
    fn detach_from_segments(&mut self) {
        let entries = self.entries.iter_mut().filter_map(|(_, payload)| payload.as_mut());
        let purged = self.purged.as_mut().map(|(_, payload)| payload);
        let hard_state = self.vote.as_mut().into_iter().chain(&mut self.committed).chain(purged);
        for payload in entries.chain(hard_state) {
            *payload = Bytes::copy_from_slice(payload);
        }
    }

    fn drop_from(&mut self, first: u64) {
        while self.entries.back().is_some_and(|(index, _)| *index >= first) {
            let payload = self.entries.pop_back().and_then(|(_, payload)| payload);
            self.bytes -= payload.map_or(0, |payload| payload.len());
        }
        self.evicted = self.evicted.min(self.entries.len());
    }
}

/// The state from which the writer resumes.
#[derive(Default)]
pub(super) struct Recovery {
    /// The position up to which the log is known to have been synced.
    synced: LogPosition,
    pub(super) groups: BTreeMap<GroupId, RecoveredGroup>,
    pub(super) report: RecoveryReport,
    /// Highest entry index of each group, by segment, for deletion.
    pub(super) segments: BTreeMap<u64, BTreeMap<GroupId, u64>>,
    /// The last segment with the offset after its last record; `None` when there is none.
    pub(super) tail: Option<(u64, Box<dyn File>, u64)>,
    pub(super) last_batch: u64,
    /// The entries' locations.
    pub(super) index: EntryIndex,
}

/// Reads every segment of the directory.
pub(super) fn recover(directory: &DiskPath, synced: LogPosition) -> Result<Recovery, LogError> {
    let mut sequences = list_segments(directory)?;
    if let Some(&last) = sequences.last().filter(|last| **last > synced.0)
        && remove_if_unused(directory, last)?
    {
        sequences.pop();
    }
    let mut recovery = Recovery { synced, ..Recovery::default() };
    if sequences.last().copied().unwrap_or(0) < synced.0 {
        return Err(LogError::Missing {
            path: segment_path(directory, synced.0).path().to_owned(),
        });
    }
    for (position, &sequence) in sequences.iter().enumerate() {
        let is_last = position + 1 == sequences.len();
        if position > 0 && sequences[position - 1] + 1 != sequence {
            let path = segment_path(directory, sequences[position - 1] + 1).path().to_owned();
            return Err(LogError::Missing { path });
        }
        read_segment(&mut recovery, directory, sequence, is_last)?;
    }
    recovery.groups.values_mut().for_each(RecoveredGroup::detach_from_segments);
    if recovery.groups.values().any(RecoveredGroup::has_gap)
        && let Some(first) = sequences.first()
    {
        return Err(LogError::Damaged {
            path: segment_path(directory, *first).path().to_owned(),
            offset: 0,
        });
    }
    Ok(recovery)
}

/// Removes a segment whose rotation was interrupted. It lacks the hard state, and a batch number that
/// would reveal a gap before it.
fn remove_if_unused(directory: &DiskPath, sequence: u64) -> Result<bool, LogError> {
    let segment = segment_path(directory, sequence);
    let is_unused = segment.read().map(Bytes::from).is_ok_and(|content| {
        is_empty_after_header(&content)
            && !matches!(check_header(sequence, &content), Header::Newer { .. })
    });
    if is_unused {
        let path = segment.path().to_owned();
        tracing::warn!(path = %path.display(), "removing a log segment that was never used");
        segment
            .remove()
            .and_then(|()| segment.sync_parent())
            .map_err(|source| LogError::Io { path, source })?;
    }
    Ok(is_unused)
}

pub(super) fn list_segments(directory: &DiskPath) -> Result<Vec<u64>, LogError> {
    let failed = |source| LogError::Io { path: directory.path().to_owned(), source };
    let mut sequences: Vec<u64> =
        directory.list().map_err(failed)?.iter().filter_map(segment_sequence).collect();
    sequences.sort_unstable();
    Ok(sequences)
}

fn read_segment(
    recovery: &mut Recovery,
    directory: &DiskPath,
    sequence: u64,
    is_last: bool,
) -> Result<(), LogError> {
    let segment = segment_path(directory, sequence);
    let path = segment.path().to_owned();
    let failed = |source| LogError::Io { path: path.clone(), source };
    let content = match segment.read().or_else(|_| segment.read()) {
        Err(error) if is_unreadable(&error) => return Err(LogError::Damaged { path, offset: 0 }),
        read => Bytes::from(read.map_err(failed)?),
    };
    match check_header(sequence, &content) {
        Header::Whole => {}
        // The segment contains records, so its header was once complete.
        Header::Unfinished => return Err(LogError::Damaged { path, offset: 0 }),
        Header::Newer { version } => {
            let reason = format!("segment version {version}");
            return Err(LogError::Newer { path, reason });
        }
    }
    recovery.report.segments += 1;
    recovery.segments.insert(sequence, BTreeMap::new());

    let mut offset = SEGMENT_HEADER_BYTES as usize;
    let reader = SegmentReader::new(directory, sequence);
    while let Some(frame) = frame_at(sequence, &content, offset) {
        recover_frame(recovery, &path, sequence, &reader, offset, &frame)?;
        offset += frame.bytes;
    }
    let rest = examine_trailing_data(sequence, &content, offset);
    if sequence == recovery.synced.0 && (offset as u64) < recovery.synced.1
        || is_truncated(directory, &content, offset)
    {
        return Err(LogError::Damaged { path, offset: offset as u64 });
    }
    if rest.written_bytes > 0 {
        // A torn write leaves zeros, not a flipped bit.
        let flipped =
            corrected_frame_at(sequence, &content, offset).filter(|it| content[it.1] != 0);
        if !is_last || flipped.is_some() || rest.has_damaged_synced_batch(recovery.last_batch) {
            return Err(LogError::Damaged { path, offset: offset as u64 });
        }
        zero_torn_batch(&segment, offset as u64, rest.written_bytes).map_err(failed)?;
        recovery.report.truncated_bytes += rest.written_bytes;
        recovery.report.truncated_records += rest.records;
        tracing::warn!(
            path = %path.display(),
            offset,
            cut_bytes = rest.written_bytes,
            cut_records = rest.records,
            "truncated an incomplete batch from the log; it had not been acknowledged"
        );
    }
    if is_last {
        let file = segment.open(OpenMode::Write).map_err(failed)?;
        if (content.len() as u64) < segment_bytes(directory) {
            file.set_len(segment_bytes(directory)).map_err(failed)?;
        }
        // After a kill or a failed fsync, the last batch may be only in the page cache.
        let from = if sequence == recovery.synced.0 { recovery.synced.1 } else { 0 };
        if let Some(unsynced) = content.get(from as usize..offset).filter(|it| !it.is_empty()) {
            file.write_all_at(unsynced, from).and_then(|()| file.sync_all()).map_err(failed)?;
            segment.sync_parent().map_err(failed)?;
        }
        recovery.tail = Some((sequence, file, offset as u64));
    }
    Ok(())
}

fn recover_frame(
    recovery: &mut Recovery,
    path: &Path,
    sequence: u64,
    reader: &Arc<SegmentReader>,
    offset: usize,
    frame: &Frame,
) -> Result<(), LogError> {
    let path = || path.to_owned();
    let offset = offset as u64;
    let record = match LogRecord::decode(frame.body.clone()) {
        Ok(record) => record,
        Err(BodyError::Short { .. }) => {
            return Err(LogError::Damaged { path: path(), offset });
        }
        Err(newer) => return Err(LogError::Newer { path: path(), reason: newer.to_string() }),
    };
    if recovery.last_batch > 0 && frame.batch > recovery.last_batch + 1 {
        return Err(LogError::Damaged { path: path(), offset });
    }
    recovery.last_batch = recovery.last_batch.max(frame.batch);
    recovery.report.records += 1;
    if record.kind == RecordKind::Entry {
        let highest = recovery.segments.entry(sequence).or_default();
        let highest = highest.entry(record.group).or_default();
        *highest = record.index.max(*highest);
    }
    recovery.index.insert(&record, reader, offset);
    if recovery.groups.entry(record.group).or_default().apply_record(record) {
        Ok(())
    } else {
        Err(LogError::Damaged { path: path(), offset })
    }
}

/// The data after the last valid record.
struct TrailingData {
    /// Up to the last byte that is not zero.
    written_bytes: u64,
    /// Whole records in it.
    records: u64,
    /// The lowest and the highest batch among them.
    batches: Option<(u64, u64)>,
}

impl TrailingData {
    /// Whether a synced batch, meaning one followed by a later batch, is missing a record. `before`
    /// is the last valid record's batch. A batch that lacks only its last record is
    /// indistinguishable from a complete batch followed by a torn one.
    fn has_damaged_synced_batch(&self, before: u64) -> bool {
        // The missing data belongs to the preceding record's batch or to the next.
        self.batches
            .is_some_and(|(first, last)| last > before + 1 || first <= before && last > before)
    }
}

/// The length without trailing zeros.
pub(super) fn written_bytes(content: &[u8]) -> usize {
    const ZEROS: &[u8] = &[0; 4096];
    // Most of a preallocated segment is zeros, which are skipped a page at a time.
    let zeros = content.rchunks_exact(ZEROS.len()).take_while(|page| *page == ZEROS).count();
    let used = &content[..content.len() - zeros * ZEROS.len()];
    used.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

/// Whether a segment whose records end at `offset` has lost more than unused space.
pub(super) fn is_truncated(directory: &DiskPath, content: &[u8], offset: usize) -> bool {
    (content.len() as u64) < segment_bytes(directory) && content.get(offset) != Some(&0)
}

fn examine_trailing_data(sequence: u64, content: &Bytes, offset: usize) -> TrailingData {
    let written = written_bytes(content).saturating_sub(offset);
    let mut found = TrailingData { written_bytes: written as u64, records: 0, batches: None };
    let mut at = offset;
    while at < offset + written {
        match frame_at(sequence, content, at) {
            Some(frame) => {
                found.records += 1;
                let (first, last) = found.batches.unwrap_or((frame.batch, frame.batch));
                found.batches = Some((first.min(frame.batch), last.max(frame.batch)));
                at += frame.bytes;
            }
            None => at += ALIGNMENT,
        }
    }
    found
}

/// Zeroes the torn batch, so that no fragment remains after a later, shorter one.
fn zero_torn_batch(path: &DiskPath, offset: u64, bytes: u64) -> io::Result<()> {
    let file = path.open(OpenMode::Write)?;
    file.write_all_at(&vec![0u8; bytes as usize], offset)?;
    file.sync_all()
}
