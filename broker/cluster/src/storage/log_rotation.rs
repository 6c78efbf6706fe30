//! Appends to, rotates and deletes write-ahead log segments. IO.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::free_space::is_full;
use super::log_index::{EntryIndex, SegmentReader};
use super::log_record_format::{GroupId, LogRecord, RecordKind};
use super::log_recovery::{RecoveredGroup, Recovery};
use super::log_segment::{
    SEGMENT_HEADER_BYTES, Spare, create_segment, segment_bytes, segment_path,
};
use super::{Checkpoint, DiskPath, File};
use broker_process::poison_free_lock::lock;

/// The state that each new segment repeats, so that earlier segments can be deleted.
#[derive(Default)]
struct HardState {
    vote: Option<Bytes>,
    committed: Option<Bytes>,
    purged: Option<(u64, Bytes)>,
}

impl HardState {
    fn from_recovered(group: &RecoveredGroup) -> Self {
        Self {
            vote: group.vote.clone(),
            committed: group.committed.clone(),
            purged: group.purged.clone(),
        }
    }

    fn apply_record(&mut self, record: &LogRecord) {
        match record.kind {
            RecordKind::Vote => self.vote = Some(record.payload.clone()),
            RecordKind::Committed => self.committed = Some(record.payload.clone()),
            RecordKind::Purge => self.purged = Some((record.index, record.payload.clone())),
            RecordKind::Entry | RecordKind::Truncate => {}
        }
    }

    fn records(&self, group: GroupId) -> impl Iterator<Item = LogRecord> {
        let record = |kind, index, payload: &Bytes| LogRecord {
            group,
            kind,
            index,
            payload: payload.clone(),
        };
        let vote = self.vote.as_ref().map(|p| record(RecordKind::Vote, 0, p));
        let committed = self.committed.as_ref().map(|p| record(RecordKind::Committed, 0, p));
        let purged = self.purged.as_ref().map(|(i, p)| record(RecordKind::Purge, *i, p));
        [vote, committed, purged].into_iter().flatten()
    }
}

/// Why a batch was not written.
#[derive(Debug)]
pub(super) enum WriteError {
    /// The disk is full. Nothing was synced, so the batch can be retried.
    Full(io::Error),
    /// The disk failed. The batch's state is unknown, so it must not be retried.
    Failed(io::Error),
}

impl WriteError {
    /// Classifies an error that occurred before the fsync.
    fn before_sync(error: io::Error) -> Self {
        match is_full(&error) {
            true => Self::Full(error),
            false => Self::Failed(error),
        }
    }
}

struct Active {
    sequence: u64,
    /// The segment's read handle.
    reader: Arc<SegmentReader>,
    file: Box<dyn File>,
    /// Where the next frame goes.
    offset: u64,
    /// The file's length.
    end: u64,
}

/// The segments and where to write next.
pub(super) struct SegmentFile {
    directory: DiskPath,
    segments: BTreeMap<u64, BTreeMap<GroupId, u64>>,
    /// Durably purged segments whose files still exist, oldest first.
    purged: VecDeque<u64>,
    hard_states: BTreeMap<GroupId, HardState>,
    batch: u64,
    /// The moving average of the batches' sizes.
    batch_bytes: u64,
    active: Option<Active>,
    spare: Option<Spare>,
    pub(super) checkpoint: Checkpoint,
    index: Arc<Mutex<EntryIndex>>,
}

impl SegmentFile {
    /// Resumes after the recovered records, taking the segments and tail from `recovery`.
    pub(super) fn resume(
        directory: &DiskPath,
        recovery: &mut Recovery,
        checkpoint: Checkpoint,
    ) -> io::Result<Self> {
        let active = match recovery.tail.take() {
            Some((sequence, file, offset)) => {
                let meta = recovery.groups.get(&GroupId::META);
                let next = meta.and_then(RecoveredGroup::next_index).or(Some(0));
                checkpoint.advance(
                    (sequence, offset),
                    next,
                    meta.and_then(|it| it.vote.as_deref()),
                );
                let end = file.size()?;
                let reader = SegmentReader::new(directory, sequence);
                Some(Active { sequence, reader, file, offset, end })
            }
            None => None,
        };
        recovery.index.first_segment = recovery.segments.keys().next().copied().unwrap_or(1);
        let groups = recovery.groups.iter();
        Ok(Self {
            directory: directory.clone(),
            segments: std::mem::take(&mut recovery.segments),
            purged: VecDeque::new(),
            hard_states: groups.map(|(group, g)| (*group, HardState::from_recovered(g))).collect(),
            batch: recovery.last_batch,
            batch_bytes: 0,
            active,
            spare: Spare::find(directory),
            checkpoint,
            index: Arc::new(Mutex::new(std::mem::take(&mut recovery.index))),
        })
    }

    /// An empty log with this file as its only segment, for tests of write ordering.
    #[cfg(test)]
    pub(super) fn with_file(file: Box<dyn File>, directory: &DiskPath) -> Self {
        let (sequence, offset, end) = (1, SEGMENT_HEADER_BYTES, segment_bytes(directory));
        Self {
            directory: directory.clone(),
            segments: BTreeMap::new(),
            purged: VecDeque::new(),
            hard_states: BTreeMap::new(),
            batch: 0,
            batch_bytes: 0,
            active: Some(Active {
                sequence,
                reader: SegmentReader::new(directory, sequence),
                file,
                offset,
                end,
            }),
            spare: None,
            checkpoint: Checkpoint::default(),
            index: Arc::default(),
        }
    }

    /// The index of written entries.
    pub(super) fn index(&self) -> Arc<Mutex<EntryIndex>> {
        Arc::clone(&self.index)
    }

    /// The part of the disk reserve that the spare segment covers.
    pub(super) fn spare_bytes(&self) -> u64 {
        if self.spare.is_some() { segment_bytes(&self.directory) } else { 0 }
    }

    /// Preallocates the next segment once the active one is half full.
    pub(super) fn preallocate_next(&mut self) -> Result<(), WriteError> {
        let is_near = self.active.as_ref().is_some_and(|active| active.offset > active.end / 2);
        if is_near && self.spare.is_none() {
            self.spare = Some(
                Spare::create(&self.directory, self.batch_bytes)
                    .map_err(WriteError::before_sync)?,
            );
        }
        Ok(())
    }

    /// Starts a new segment early, so that the current one can be deleted once it is purged.
    pub(super) fn seal(&mut self) -> Result<(), WriteError> {
        if self.active.is_some() {
            if self.spare.is_none() {
                let spare = Spare::reserve(&self.directory);
                self.spare = Some(spare.map_err(WriteError::before_sync)?);
            }
            self.rotate(0)?;
            self.retire_purged();
        }
        Ok(())
    }

    /// Writes and syncs one batch; returns its bytes.
    pub(super) fn write(&mut self, records: &[LogRecord]) -> Result<usize, WriteError> {
        if records.is_empty() {
            return Ok(0);
        }
        let bytes = records.iter().map(LogRecord::frame_bytes).sum::<usize>() as u64;
        let has_space = self.active.as_ref().is_some_and(|a| a.offset + bytes <= a.end);
        if !has_space {
            self.rotate(bytes)?;
        }
        for record in records {
            self.hard_states.entry(record.group).or_default().apply_record(record);
        }
        let Some(mut active) = self.active.take() else {
            return Err(WriteError::Failed(io::Error::other("no active log segment")));
        };
        let written = self.write_frames(&mut active, records);
        self.active = Some(active);
        let written = written?;
        if records.iter().any(|record| record.kind == RecordKind::Purge) {
            self.retire_purged();
        }
        Ok(written)
    }

    fn write_frames(
        &mut self,
        active: &mut Active,
        records: &[LogRecord],
    ) -> Result<usize, WriteError> {
        // The counter advances only after the fsync, so a retry keeps its batch number.
        let batch = self.batch + 1;
        let mut frames = Vec::with_capacity(records.iter().map(LogRecord::frame_bytes).sum());
        let mut offsets = Vec::with_capacity(records.len());
        let highest = self.segments.entry(active.sequence).or_default();
        for record in records {
            offsets.push(active.offset + frames.len() as u64);
            record.append_frame(active.sequence, batch, &mut frames);
            if record.kind == RecordKind::Entry {
                let highest = highest.entry(record.group).or_default();
                *highest = record.index.max(*highest);
            }
        }
        active.file.write_all_at(&frames, active.offset).map_err(WriteError::before_sync)?;
        active.file.sync_data().map_err(WriteError::Failed)?;
        active.offset += frames.len() as u64;
        self.batch = batch;
        let next = records.iter().rev().find_map(|record| match record.kind {
            RecordKind::Entry => Some(record.index + 1),
            RecordKind::Truncate => Some(record.index),
            _ => None,
        });
        let vote = self.hard_states.get(&GroupId::META).and_then(|hard| hard.vote.as_deref());
        self.checkpoint.advance((active.sequence, active.offset), next, vote);
        self.batch_bytes = (self.batch_bytes * 15 + frames.len() as u64) / 16;
        let mut index = lock(&self.index);
        for (record, offset) in records.iter().zip(offsets) {
            index.insert(record, &active.reader, offset);
        }
        Ok(frames.len())
    }

    /// Starts a segment with space for `bytes`, beginning with every group's hard state.
    fn rotate(&mut self, bytes: u64) -> Result<(), WriteError> {
        let sequence = self.segments.keys().next_back().map_or(1, |last| last + 1);
        let head: Vec<LogRecord> =
            self.hard_states.iter().flat_map(|(group, hard)| hard.records(*group)).collect();
        let head_bytes = head.iter().map(LogRecord::frame_bytes).sum::<usize>() as u64;
        let end = (SEGMENT_HEADER_BYTES + head_bytes + bytes).max(segment_bytes(&self.directory));
        let spare = self.spare.take_if(|spare| end <= spare.bytes);
        let end = spare.as_ref().map_or(end, |spare| spare.bytes);
        let file = create_segment(&self.directory, sequence, end, spare);
        let (file, offset) = (file.map_err(WriteError::before_sync)?, SEGMENT_HEADER_BYTES);
        let reader = SegmentReader::new(&self.directory, sequence);
        self.segments.insert(sequence, BTreeMap::new());
        let mut active = Active { sequence, reader, file, offset, end };
        if !head.is_empty()
            && let Err(error) = self.write_frames(&mut active, &head)
        {
            self.segments.remove(&sequence);
            let _ = segment_path(&self.directory, sequence).remove();
            return Err(error);
        }
        self.active = Some(active);
        Ok(())
    }

    /// Retires the oldest fully purged segments, except the active one.
    fn retire_purged(&mut self) {
        let Some(active) = self.active.as_ref().map(|active| active.sequence) else { return };
        while let Some((&sequence, highest)) = self.segments.first_key_value() {
            let is_purged = highest.iter().all(|(group, highest)| {
                let purged = self.hard_states.get(group).and_then(|hard| hard.purged.as_ref());
                purged.is_some_and(|(purged, _)| purged >= highest)
            });
            if sequence == active || !is_purged {
                break;
            }
            self.segments.remove(&sequence);
            self.purged.push_back(sequence);
            lock(&self.index).first_segment = sequence + 1;
        }
    }

    /// Deletes the oldest purged segment; false if there is none. Each deletion takes milliseconds,
    /// and a purge may cover hundreds.
    pub(super) fn remove_one_purged(&mut self) -> io::Result<bool> {
        let Some(sequence) = self.purged.pop_front() else { return Ok(false) };
        let path = segment_path(&self.directory, sequence);
        path.remove().or_else(|error| if path.exists() { Err(error) } else { Ok(()) })?;
        path.sync_parent()?;
        Ok(true)
    }
}
