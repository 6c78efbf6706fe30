//! The write-ahead log's writer thread, with group commit: one fsync per batch. IO.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::{Notify, watch};

use super::free_space::{FreeSpace, SpaceMonitor};
use super::log_index::EntryIndex;
use super::log_record_format::{BODY_BYTES_MAX, GroupId, LogRecord};
use super::log_recovery::{LogError, RecoveredGroup, RecoveryReport, recover};
use super::log_rotation::{SegmentFile, WriteError};
use super::{Checkpoint, DiskPath, JobHandle, Next};
use broker_process::latency::Latency;
use broker_process::poison_free_lock::lock;

/// Maximum queued bytes. Further appends wait.
const QUEUED_BYTES_MAX: usize = 32 << 20;

/// Free space check interval while idle, because other writers also fill the disk.
const IDLE_PAUSE: Duration = Duration::from_secs(5);

/// Free space check interval while the disk is full.
const FULL_PAUSE: Duration = Duration::from_millis(500);

/// Called on the writer thread once the records are durable or the write has failed.
pub type Completion = Box<dyn FnOnce(io::Result<()>) + Send>;

/// The log's counters since the start.
#[derive(Debug, Default)]
pub struct LogWriterStats {
    /// Fsync calls, one per batch.
    pub syncs: AtomicU64,
    /// Records written.
    pub records: AtomicU64,
    /// Bytes written, frames and padding included.
    pub bytes: AtomicU64,
    /// Write and fsync latency per batch, excluding waits for disk space.
    pub sync: Latency,
}

#[derive(Default)]
struct Queue {
    records: Vec<LogRecord>,
    bytes: usize,
    completions: Vec<Completion>,
    /// Each group's latest deferred record, written with the next batch.
    deferred: BTreeMap<GroupId, LogRecord>,
    is_closed: bool,
    /// Set after a failed write. The failure is permanent.
    failure: Option<String>,
}

struct Append {
    records: Vec<LogRecord>,
    bytes: usize,
    completion: Completion,
}

struct Shared {
    queue: Mutex<Queue>,
    directory: DiskPath,
    space_available: Notify,
    stats: LogWriterStats,
    space: FreeSpace,
    is_rotation_due: AtomicBool,
    /// The appends that have been queued, and those that are durable.
    queued: AtomicU64,
    completed: AtomicU64,
    is_hung: AtomicBool,
    index: Arc<Mutex<EntryIndex>>,
}

/// The write-ahead log of this node. Cheap to clone; the thread ends when [`LogWriter::close`] is
/// called or the last clone is dropped.
#[derive(Clone)]
pub struct LogWriter {
    shared: Arc<Shared>,
    job: Arc<dyn JobHandle>,
    pub(crate) checkpoint: Checkpoint,
}

impl LogWriter {
    /// Recovers the log in `directory` and starts the writer thread.
    ///
    /// # Errors
    /// See [`LogError`]. An incomplete last batch is truncated, and is not an error.
    pub fn open(
        directory: &DiskPath,
    ) -> Result<(Self, BTreeMap<GroupId, RecoveredGroup>, RecoveryReport), LogError> {
        Self::open_checked(directory, Checkpoint::default(), false)
    }

    /// Like [`Self::open`], for a log that must reach its checkpoint. With `has_state`, other files
    /// show that it cannot be empty.
    pub(crate) fn open_checked(
        directory: &DiskPath,
        checkpoint: Checkpoint,
        has_state: bool,
    ) -> Result<(Self, BTreeMap<GroupId, RecoveredGroup>, RecoveryReport), LogError> {
        let failed = |source| LogError::Io { path: directory.path().to_owned(), source };
        let mut recovery = recover(directory, checkpoint.get(|it| it.log_end))?;
        if has_state && recovery.groups.is_empty() {
            return Err(LogError::Missing { path: directory.path().to_owned() });
        }
        let file = SegmentFile::resume(directory, &mut recovery, checkpoint).map_err(failed)?;
        let writer = Self::start(file, directory).map_err(failed)?;
        Ok((writer, recovery.groups, recovery.report))
    }

    /// Starts the thread.
    fn start(file: SegmentFile, directory: &DiskPath) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            queue: Mutex::default(),
            directory: directory.clone(),
            space_available: Notify::new(),
            stats: LogWriterStats::default(),
            space: FreeSpace::default(),
            is_rotation_due: AtomicBool::default(),
            queued: AtomicU64::default(),
            completed: AtomicU64::default(),
            is_hung: AtomicBool::default(),
            index: file.index(),
        });
        let (watch, checkpoint) = (SpaceMonitor::new(directory), file.checkpoint.clone());
        let mut writer = BatchWriter { shared: Arc::clone(&shared), file, watch, stalled: None };
        let step = Box::new(move |is_closing| writer.step(is_closing));
        Ok(Self {
            shared,
            checkpoint,
            job: directory.file_system().spawn("log-writer", step)?.into(),
        })
    }

    /// Queues records in order, waiting while the queue is full. After a crash the log contains a
    /// prefix of whole records.
    ///
    /// # Errors
    /// When the log is closed, an earlier write has failed, or a record is too long; the completion
    /// is called with the error as well.
    pub async fn append(&self, records: Vec<LogRecord>, completion: Completion) -> io::Result<()> {
        let shared = &self.shared;
        let longest = records.iter().map(|record| record.payload.len()).max().unwrap_or(0);
        if longest > BODY_BYTES_MAX / 2 {
            let error = || io::Error::other(format!("log record of {longest} bytes is too long"));
            completion(Err(error()));
            return Err(error());
        }
        let bytes = records.iter().map(LogRecord::frame_bytes).sum::<usize>();
        let mut append = Some(Append { records, bytes, completion });
        loop {
            // Register before checking, so that no wake-up is missed.
            let mut space_available = std::pin::pin!(shared.space_available.notified());
            space_available.as_mut().enable();
            if let Some(result) = shared.try_queue(&mut append) {
                self.job.wake();
                return result;
            }
            space_available.await;
        }
    }

    /// Queues records and waits until they are durable.
    ///
    /// # Errors
    /// As [`LogWriter::append`], and when the write itself fails.
    pub async fn append_durably(&self, records: Vec<LogRecord>) -> io::Result<()> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let completion = Box::new(move |result| {
            // The caller may have cancelled; the records are written regardless.
            let _ = sender.send(result);
        });
        self.append(records, completion).await?;
        receiver.await.map_err(io::Error::other)?
    }

    /// Defers a record until the next batch or close, replacing the group's previous deferred
    /// record. For hints that help after a restart but need not be durable.
    pub fn append_deferred(&self, record: LogRecord) {
        self.shared.lock().deferred.insert(record.group, record);
    }

    /// Flushes the queue and stops the thread. Later appends fail.
    pub fn close(&self) {
        self.shared.lock().is_closed = true;
        self.job.finish();
    }

    /// Size of a group's entry cache. Older entries are read on demand.
    #[must_use]
    pub fn cached_bytes_max(&self) -> usize {
        self.shared.directory.file_system().sizes().log_cache_bytes
    }

    /// Reads the payloads of durable entries from the start of `range`; fewer if some are purged.
    /// Blocks.
    ///
    /// # Errors
    /// An entry is unreadable or corrupt, possibly because of a concurrent purge.
    pub fn read_entries(&self, group: GroupId, range: Range<u64>) -> io::Result<Vec<Bytes>> {
        let places = lock(&self.shared.index).locations(group, range);
        places.iter().map(super::log_index::EntryLocation::read).collect()
    }

    /// Watches whether disk space is so low that optional log writes should be rejected.
    #[must_use]
    pub fn watch_disk_low(&self) -> watch::Receiver<bool> {
        self.shared.space.watch()
    }

    /// Includes a snapshot of this size in the low-disk threshold.
    pub fn reserve(&self, snapshot_bytes: u64) {
        self.shared.space.reserve(snapshot_bytes);
    }

    /// The space reserved for the next snapshot.
    #[must_use]
    pub fn reserved_bytes(&self) -> u64 {
        self.shared.space.snapshot_bytes()
    }

    /// Whether a write is waiting for disk space, or for a hung disk.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        self.shared.space.is_stalled.load(Ordering::Relaxed) || self.is_hung()
    }

    /// While an append waits for the disk, but not for space: a number that grows with each completed
    /// write. All syncs count, because one append may need several.
    pub(crate) fn pending_progress(&self) -> Option<u64> {
        let Shared { queued, completed, space, directory, .. } = &*self.shared;
        let completed = completed.load(Ordering::Relaxed);
        let is_pending = completed < queued.load(Ordering::Relaxed);
        (is_pending && !space.is_stalled.load(Ordering::Relaxed))
            .then(|| completed + directory.file_system().completed_syncs())
    }

    /// Whether the disk has made no [progress](Self::pending_progress) for too long.
    pub(crate) fn is_hung(&self) -> bool {
        self.shared.is_hung.load(Ordering::Relaxed)
    }

    /// The writer thread cannot notice that itself. Returns the previous value.
    pub(crate) fn set_hung(&self, is_hung: bool) -> bool {
        self.shared.is_hung.swap(is_hung, Ordering::Relaxed)
    }

    /// Makes the next append, even an empty one, start a new file if the disk has space for it.
    pub fn rotate(&self) {
        self.shared.is_rotation_due.store(true, Ordering::Relaxed);
    }

    /// The sequence number of the oldest segment that is not purged.
    pub(crate) fn first_segment(&self) -> u64 {
        lock(&self.shared.index).first_segment
    }

    /// Free disk space at the last check, if known.
    #[must_use]
    pub fn free_bytes(&self) -> Option<u64> {
        self.shared.space.free_bytes()
    }

    /// Counters since the start.
    #[must_use]
    pub fn stats(&self) -> &LogWriterStats {
        &self.shared.stats
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        lock(&self.queue)
    }

    /// Queues the append; `None` if the queue is full.
    fn try_queue(&self, append: &mut Option<Append>) -> Option<io::Result<()>> {
        let mut queue = self.lock();
        let error = queue.error();
        let is_full =
            |append: &mut Append| queue.bytes > 0 && queue.bytes + append.bytes > QUEUED_BYTES_MAX;
        if error.is_none() && append.as_mut().is_some_and(is_full) {
            return None;
        }
        let append = append.take()?;
        if let Some(error) = error {
            drop(queue);
            (append.completion)(Err(io::Error::other(error.to_string())));
            return Some(Err(error));
        }
        queue.records.extend(append.records);
        queue.bytes += append.bytes;
        self.queued.fetch_add(1, Ordering::Relaxed);
        queue.completions.push(append.completion);
        Some(Ok(()))
    }
}

impl Queue {
    fn error(&self) -> Option<io::Error> {
        if let Some(failure) = &self.failure {
            return Some(io::Error::other(format!("an earlier log write failed: {failure}")));
        }
        self.is_closed.then(|| io::Error::other("the log is closed"))
    }
}

type Batch = (Vec<LogRecord>, Vec<Completion>);

impl Shared {
    /// Takes the queued batch, if there is one. Deferred records form one only when closing.
    fn next_batch(&self, is_closing: bool) -> Option<Batch> {
        let mut queue = self.lock();
        if queue.completions.is_empty() && (queue.deferred.is_empty() || !is_closing) {
            return None;
        }
        queue.bytes = 0;
        let mut records = std::mem::take(&mut queue.records);
        records.extend(std::mem::take(&mut queue.deferred).into_values());
        Some((records, std::mem::take(&mut queue.completions)))
    }
}

/// The writer thread's state.
struct BatchWriter {
    shared: Arc<Shared>,
    file: SegmentFile,
    watch: SpaceMonitor,
    /// A batch that waits for disk space. Its attempts synced nothing, so the next one uses the
    /// same batch number and offset.
    stalled: Option<Batch>,
}

impl BatchWriter {
    /// Writes at most one batch, and monitors disk space.
    fn step(&mut self, is_closing: bool) -> Next {
        let batch = self.stalled.take().or_else(|| self.shared.next_batch(is_closing));
        let Some((records, completions)) = batch else {
            if is_closing {
                return Next::Done;
            }
            self.watch.check_free_space(&self.shared.space, self.file.spare_bytes());
            let pause = if self.shared.space.is_low() { FULL_PAUSE } else { IDLE_PAUSE };
            return Next::Idle(Some(pause));
        };
        self.shared.space_available.notify_waiters();
        match self.write(&records) {
            Ok(()) => {
                self.shared.completed.fetch_add(completions.len() as u64, Ordering::Relaxed);
                completions.into_iter().for_each(|completion| completion(Ok(())));
            }
            Err(WriteError::Full(_)) if !is_closing => {
                self.watch.check_while_full(&self.shared.space);
                self.stalled = Some((records, completions));
                return Next::Retry(FULL_PAUSE);
            }
            Err(WriteError::Full(error) | WriteError::Failed(error)) => {
                return fail_permanently(&self.shared, &error, completions);
            }
        }
        if let Err(error) = remove_purged(&self.shared, &mut self.file) {
            return fail_permanently(&self.shared, &error, Vec::new());
        }
        self.watch.check_free_space(&self.shared.space, self.file.spare_bytes());
        match self.file.preallocate_next() {
            Ok(()) => {}
            Err(WriteError::Full(_)) => self.shared.space.set_low(true),
            Err(WriteError::Failed(error)) => {
                return fail_permanently(&self.shared, &error, Vec::new());
            }
        }
        Next::Now
    }

    /// Writes a batch. On a full disk, it first removes purged segments.
    fn write(&mut self, records: &[LogRecord]) -> Result<(), WriteError> {
        let Self { shared, file, watch, .. } = self;
        if shared.is_rotation_due.swap(false, Ordering::Relaxed)
            && let Err(error @ WriteError::Failed(_)) = file.seal()
        {
            return Err(error);
        }
        loop {
            let started = Instant::now();
            match file.write(records) {
                Ok(0) => return Ok(()),
                Ok(bytes) => {
                    watch.record_write(&shared.space, bytes as u64);
                    shared.stats.syncs.fetch_add(1, Ordering::Relaxed);
                    shared.stats.sync.record(started.elapsed());
                    shared.stats.records.fetch_add(records.len() as u64, Ordering::Relaxed);
                    shared.stats.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
                    return Ok(());
                }
                Err(WriteError::Full(_))
                    if file.remove_one_purged().map_err(WriteError::Failed)? => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// Removes at least one purged segment, continuing until an append is waiting.
fn remove_purged(shared: &Shared, file: &mut SegmentFile) -> io::Result<()> {
    while file.remove_one_purged()? && shared.lock().completions.is_empty() {}
    Ok(())
}

/// Fails permanently. A failed fsync may drop dirty pages, so a retry could falsely succeed.
fn fail_permanently(shared: &Shared, error: &io::Error, mut completions: Vec<Completion>) -> Next {
    tracing::error!(%error, "writing the log failed; this broker must stop");
    {
        let mut queue = shared.lock();
        queue.failure = Some(error.to_string());
        queue.records.clear();
        completions.append(&mut queue.completions);
    }
    shared.space_available.notify_waiters();
    for completion in completions {
        completion(Err(io::Error::new(error.kind(), error.to_string())));
    }
    Next::Done
}

#[cfg(test)]
#[path = "log_writer_test.rs"]
mod tests;
