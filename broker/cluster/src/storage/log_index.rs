//! Indexes the disk locations of log entries, so that they need not stay in memory. IO: reads.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::log_record_format::{ALIGNMENT, GroupId, LogRecord, RecordKind, frame_at};
use super::log_segment::segment_path;
use super::{DiskPath, File, OpenMode};

/// A segment that entries are read from.
#[derive(Debug)]
pub(super) struct SegmentReader {
    sequence: u64,
    path: DiskPath,
    file: OnceLock<Box<dyn File>>,
}

impl SegmentReader {
    pub(super) fn new(directory: &DiskPath, sequence: u64) -> Arc<Self> {
        let path = segment_path(directory, sequence);
        Arc::new(Self { sequence, path, file: OnceLock::new() })
    }

    fn file(&self) -> io::Result<&dyn File> {
        if let Some(file) = self.file.get() {
            return Ok(file.as_ref());
        }
        let file = self.path.open(OpenMode::Read)?;
        Ok(self.file.get_or_init(|| file).as_ref())
    }
}

/// The location of an entry's frame.
#[derive(Debug, Clone)]
pub(super) struct EntryLocation {
    segment: Arc<SegmentReader>,
    /// In units of the frames' alignment.
    offset: u32,
    bytes: u32,
}

impl EntryLocation {
    /// Reads the entry's payload.
    pub(super) fn read(&self) -> io::Result<Bytes> {
        let mut frame = vec![0; self.bytes as usize];
        let offset = u64::from(self.offset) * ALIGNMENT as u64;
        self.segment.file()?.read_exact_at(&mut frame, offset)?;
        let damaged = || {
            let path = self.segment.path.display();
            let text = format!("log segment {path} is damaged at byte {offset}");
            io::Error::new(io::ErrorKind::InvalidData, text)
        };
        let frame = frame_at(self.segment.sequence, &Bytes::from(frame), 0).ok_or_else(damaged)?;
        Ok(LogRecord::decode(frame.body).map_err(io::Error::other)?.payload)
    }
}

/// The locations of a group's contiguous entries.
#[derive(Debug, Default)]
struct Locations {
    first: u64,
    locations: VecDeque<EntryLocation>,
}

/// The durable entries of all groups.
#[derive(Debug, Default)]
pub(super) struct EntryIndex {
    groups: BTreeMap<GroupId, Locations>,
    /// The oldest segment that is not purged.
    pub(super) first_segment: u64,
}

impl EntryIndex {
    /// Indexes a durable record at the given location.
    pub(super) fn insert(&mut self, record: &LogRecord, segment: &Arc<SegmentReader>, offset: u64) {
        let Locations { first, locations } = self.groups.entry(record.group).or_default();
        match record.kind {
            RecordKind::Vote | RecordKind::Committed => {}
            RecordKind::Truncate => locations.truncate(offset_from(*first, record.index)),
            RecordKind::Purge => {
                let gone = offset_from(*first, record.index.saturating_add(1)).min(locations.len());
                locations.drain(..gone);
                *first += gone as u64;
            }
            RecordKind::Entry => {
                if locations.is_empty() {
                    *first = record.index;
                }
                locations.truncate(offset_from(*first, record.index));
                locations.push_back(EntryLocation {
                    segment: Arc::clone(segment),
                    offset: (offset / ALIGNMENT as u64) as u32,
                    bytes: record.frame_bytes() as u32,
                });
            }
        }
    }

    /// Returns the locations of the existing entries from the start of `range`.
    pub(super) fn locations(&self, group: GroupId, range: Range<u64>) -> Vec<EntryLocation> {
        let Some(Locations { first, locations }) = self.groups.get(&group) else {
            return Vec::new();
        };
        if range.start < *first {
            return Vec::new();
        }
        let (start, end) = (offset_from(*first, range.start), offset_from(*first, range.end));
        let end = end.min(locations.len());
        if start < end { locations.range(start..end).cloned().collect() } else { Vec::new() }
    }
}

fn offset_from(first: u64, index: u64) -> usize {
    usize::try_from(index.saturating_sub(first)).unwrap_or(usize::MAX)
}
