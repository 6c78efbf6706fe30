//! A simulated disk: Raft log, one snapshot and segments. Only synced log entries survive a crash.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use broker_cluster::storage::{
    Completion, GroupId, LogRecord, NewSnapshot, RecordKind, RecoveredGroup, Replace,
    SnapshotContent, SnapshotError, SnapshotFile,
};
use broker_cluster::{GroupLog, SnapshotStorage};
use broker_core::message_store::FileRange;
use bytes::Bytes;
use tokio::sync::{Notify, watch};

use crate::environment::{sleep, spawn};
use crate::random::Random;
use crate::segments::{self, Files};

/// The half-open range of fsync latency, in milliseconds.
const SYNC: (u64, u64) = (1, 6);

/// The fsync latency range of a slow disk.
const SLOW_SYNC: (u64, u64) = (50, 900);

/// The Raft log cache size, kept small to force disk reads.
const LOG_CACHED_BYTES_MAX: usize = 4 << 10;

/// A shared handle to a simulated disk, which survives process restarts.
#[derive(Debug, Clone)]
pub(crate) struct Disk(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    random: Random,
    /// Synced records.
    records: Vec<LogRecord>,
    /// Records being synced. Only some survive a crash.
    in_flight: Vec<LogRecord>,
    snapshot: Option<SnapshotFile>,
    files: Files,
    /// Changes of snapshots and segments that succeed before the disk is full.
    writes_left: u64,
    /// The generation of the process that may use the disk. Earlier ones have exited.
    start: u64,
    is_slow: bool,
    /// Syncs never complete.
    is_hung: bool,
    /// The next sync fails.
    is_failing: bool,
}

impl Disk {
    pub(crate) fn new(random: Random) -> Self {
        Self(Arc::new(Mutex::new(State {
            random,
            records: Vec::new(),
            in_flight: Vec::new(),
            snapshot: None,
            files: Files::new(),
            writes_left: u64::MAX,
            start: 0,
            is_slow: false,
            is_hung: false,
            is_failing: false,
        })))
    }

    fn with<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        act(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Opens the disk for a new process. Returns the log writer, the recovered log, the snapshots
    /// and the process generation.
    pub(crate) fn open(&self) -> (SimLog, RecoveredGroup, SimSnapshots, u64) {
        let access = self.access();
        let (start, recovered) = self.with(|state| {
            let mut recovered = RecoveredGroup::default();
            for record in &state.records {
                let is_in_order = recovered.take(record.clone());
                assert!(is_in_order, "the log has a hole before {record:?}");
            }
            (state.start, recovered)
        });
        let log = SimLog { disk: self.clone(), start, queue: Arc::default(), wake: Arc::default() };
        spawn(log.clone().write());
        (log, recovered, access, start)
    }

    /// Opens snapshots and segments for a new process.
    pub(crate) fn access(&self) -> SimSnapshots {
        self.with(|state| {
            state.start += 1;
            SimSnapshots { disk: self.clone(), start: state.start }
        })
    }

    pub(crate) fn files<T>(&self, act: impl FnOnce(&mut Files) -> T) -> T {
        self.with(|state| act(&mut state.files))
    }

    pub(crate) fn random(&self) -> u64 {
        self.with(|state| state.random.number())
    }

    pub(crate) fn is_slow(&self) -> bool {
        self.with(|state| state.is_slow)
    }

    #[cfg(test)]
    pub(crate) fn allow_writes(&self, writes: u64) {
        self.with(|state| state.writes_left = writes);
    }

    /// Simulates a crash: unsynced data is lost, except for part of the write in progress.
    pub(crate) fn crash(&self) {
        self.with(|state| {
            state.start += 1;
            state.is_failing = false;
            state.is_hung = false;
            state.writes_left = u64::MAX;
            segments::crash(&mut state.files, &mut state.random);
            let mut in_flight = std::mem::take(&mut state.in_flight);
            let kept = state.random.place(in_flight.len() + 1);
            in_flight.truncate(kept);
            state.records.append(&mut in_flight);
        });
    }

    pub(crate) fn set_slow(&self, is_slow: bool) {
        self.with(|state| state.is_slow = is_slow);
    }

    /// Blocks all syncs until the process exits.
    #[cfg(test)]
    pub(crate) fn hang(&self) {
        self.with(|state| state.is_hung = true);
    }

    /// Makes the next sync fail.
    pub(crate) fn fail(&self) {
        self.with(|state| state.is_failing = true);
    }
}

#[derive(Default)]
struct Queue {
    records: Vec<LogRecord>,
    completions: Vec<Completion>,
    /// Written with the next batch.
    note: Option<LogRecord>,
    failure: Option<String>,
}

/// A shared handle to one process's log writer.
#[derive(Clone)]
pub(crate) struct SimLog {
    disk: Disk,
    start: u64,
    queue: Arc<Mutex<Queue>>,
    wake: Arc<Notify>,
}

impl SimLog {
    fn with<T>(&self, act: impl FnOnce(&mut Queue) -> T) -> T {
        act(&mut self.queue.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Writes batches, each with one sync, until the process ends or the disk fails.
    async fn write(self) {
        loop {
            self.wake.notified().await;
            loop {
                let (mut records, completions) = self.with(|queue| {
                    let completions = std::mem::take(&mut queue.completions);
                    (std::mem::take(&mut queue.records), completions)
                });
                if completions.is_empty() {
                    break;
                }
                records.extend(self.with(|queue| queue.note.take()));
                // After a failed write, all later writes fail.
                let synced = match self.with(|queue| queue.failure.clone()) {
                    Some(failure) => Err(failure),
                    None => self.sync(records).await,
                };
                if let Err(failure) = &synced {
                    self.with(|queue| queue.failure = Some(failure.clone()));
                }
                for completion in completions {
                    completion(synced.clone().map_err(io::Error::other));
                }
            }
        }
    }

    async fn sync(&self, records: Vec<LogRecord>) -> Result<(), String> {
        let over = || Err("the process has ended".to_owned());
        let time = self.disk.with(|state| {
            if state.start != self.start {
                return None;
            }
            let (least, most) = if state.is_slow { SLOW_SYNC } else { SYNC };
            state.in_flight = records;
            Some(state.random.millis(least, most))
        });
        let Some(time) = time else { return over() };
        sleep(time).await;
        while self.disk.with(|state| state.is_hung && state.start == self.start) {
            sleep(time).await;
        }
        self.disk.with(|state| {
            if state.start != self.start {
                return over();
            }
            if state.is_failing {
                return Err("the disk fails".to_owned());
            }
            let mut synced = std::mem::take(&mut state.in_flight);
            state.records.append(&mut synced);
            Ok(())
        })
    }
}

impl GroupLog for SimLog {
    async fn append(&self, records: Vec<LogRecord>, completion: Completion) -> io::Result<()> {
        let failure = self.with(|queue| queue.failure.clone());
        if let Some(failure) = failure {
            completion(Err(io::Error::other(failure.clone())));
            return Err(io::Error::other(failure));
        }
        self.with(|queue| {
            queue.records.extend(records);
            queue.completions.push(completion);
        });
        self.wake.notify_one();
        Ok(())
    }

    async fn append_durably(&self, records: Vec<LogRecord>) -> io::Result<()> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let completion = Box::new(move |result| drop(sender.send(result)));
        self.append(records, completion).await?;
        receiver.await.map_err(io::Error::other)?
    }

    fn note(&self, record: LogRecord) {
        self.with(|queue| queue.note = Some(record));
    }

    fn read_entries(&self, _group: GroupId, range: Range<u64>) -> io::Result<Vec<Bytes>> {
        Ok(self.disk.with(|state| {
            let mut entries = BTreeMap::new();
            for record in &state.records {
                match record.kind {
                    RecordKind::Entry => {
                        drop(entries.split_off(&record.index));
                        entries.insert(record.index, record.payload.clone());
                    }
                    RecordKind::Truncate => drop(entries.split_off(&record.index)),
                    RecordKind::Purge => entries = entries.split_off(&(record.index + 1)),
                    RecordKind::Vote | RecordKind::Committed => {}
                }
            }
            let from = range.start;
            let found = entries.range(range);
            let found = (from..).zip(found).take_while(|(expected, (index, _))| expected == *index);
            found.map(|(_, (_, payload))| payload.clone()).collect()
        }))
    }

    fn cached_bytes_max(&self) -> usize {
        LOG_CACHED_BYTES_MAX
    }

    fn is_disk_low(&self) -> watch::Receiver<bool> {
        watch::channel(false).1
    }

    fn reserve(&self, _snapshot_bytes: u64) {}

    fn close(&self) {
        self.with(|queue| queue.failure = Some("the log is closed".to_owned()));
    }
}

/// A shared handle to one process's snapshots and segments.
#[derive(Debug, Clone)]
pub(crate) struct SimSnapshots {
    pub(crate) disk: Disk,
    start: u64,
}

impl SimSnapshots {
    pub(crate) fn may_write(&self) -> io::Result<()> {
        self.disk.with(|state| {
            if state.start != self.start {
                return Err(io::Error::other("the process has ended"));
            }
            state.writes_left =
                state.writes_left.checked_sub(1).ok_or(io::ErrorKind::StorageFull)?;
            Ok(())
        })
    }
}

impl SnapshotStorage for SimSnapshots {
    fn begin(&self, _group: GroupId, meta: &[u8]) -> Result<Box<dyn NewSnapshot>, SnapshotError> {
        let (snapshots, meta) = (self.clone(), Bytes::copy_from_slice(meta));
        Ok(Box::new(SimSnapshot { snapshots, meta, content: Vec::new() }))
    }

    fn read(&self, _group: GroupId) -> Result<Option<SnapshotFile>, SnapshotError> {
        Ok(self.disk.with(|state| state.snapshot.clone()))
    }
}

/// A snapshot that is being written.
struct SimSnapshot {
    snapshots: SimSnapshots,
    meta: Bytes,
    content: Vec<u8>,
}

impl io::Write for SimSnapshot {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.content.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl NewSnapshot for SimSnapshot {
    fn finish(self: Box<Self>) -> Result<SnapshotContent, SnapshotError> {
        let Self { snapshots, meta, content } = *self;
        let range = FileRange::from(content);
        let content = SnapshotContent::in_place(range.clone());
        let replacing = SimReplace { snapshots, file: SnapshotFile { meta, content } };
        Ok(SnapshotContent::new(range, Arc::new(replacing)))
    }
}

/// Replaces the previous snapshot.
#[derive(Debug)]
struct SimReplace {
    snapshots: SimSnapshots,
    file: SnapshotFile,
}

impl Replace for SimReplace {
    fn replace(&self) -> Result<(), SnapshotError> {
        let failed = |source| SnapshotError::Io { path: "snapshot".into(), source };
        self.snapshots.may_write().map_err(failed)?;
        self.snapshots.disk.with(|state| state.snapshot = Some(self.file.clone()));
        // The rename may be done when its sync fails.
        self.snapshots.may_write().map_err(failed)
    }
}
