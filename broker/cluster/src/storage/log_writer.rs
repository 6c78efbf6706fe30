//! The write-ahead log's writer thread, with group commit: one fsync per batch. IO.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::{Notify, watch};

use super::free_space::{FreeSpace, SpaceWatch};
use super::log_index::EntryIndex;
use super::log_recovery::{LogError, RecoveredGroup, RecoveryReport, recover};
use super::record::{BODY_BYTES_MAX, GroupId, LogRecord};
use super::segment_file::{SegmentFile, WriteError};
use broker_process::critical;
use broker_process::latency::Latency;
use broker_process::sync::lock;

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
    notes: BTreeMap<GroupId, LogRecord>,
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
    wake: Condvar,
    room: Notify,
    stats: LogWriterStats,
    space: FreeSpace,
    index: Arc<Mutex<EntryIndex>>,
}

/// The write-ahead log of this node. Cheap to clone; the thread ends when [`LogWriter::close`] is
/// called or the last clone is dropped.
#[derive(Clone)]
pub struct LogWriter {
    handle: Arc<Handle>,
}

struct Handle {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl LogWriter {
    /// Recovers the log in `directory` and starts the writer thread.
    ///
    /// # Errors
    /// See [`LogError`]. An incomplete last batch is truncated, and is not an error.
    pub fn open(
        directory: &Path,
    ) -> Result<(Self, BTreeMap<GroupId, RecoveredGroup>, RecoveryReport), LogError> {
        let failed = |source| LogError::Io { path: directory.to_owned(), source };
        let mut recovery = recover(directory)?;
        let file = SegmentFile::resume(directory, &mut recovery).map_err(failed)?;
        let writer = Self::start(file, directory).map_err(failed)?;
        Ok((writer, recovery.groups, recovery.report))
    }

    /// Starts the thread.
    fn start(file: SegmentFile, directory: &Path) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            queue: Mutex::default(),
            wake: Condvar::new(),
            room: Notify::new(),
            stats: LogWriterStats::default(),
            space: FreeSpace::default(),
            index: file.index(),
        });
        let watch = SpaceWatch::new(directory);
        let for_thread = Arc::clone(&shared);
        let thread = std::thread::Builder::new()
            .name("log-writer".to_owned())
            .spawn(move || critical::thread("the log writer", || run(&for_thread, file, watch)))?;
        let handle = Handle { shared, thread: Mutex::new(Some(thread)) };
        Ok(Self { handle: Arc::new(handle) })
    }

    /// Queues records in order, waiting while the queue is full. After a crash the log contains a
    /// prefix of whole records.
    ///
    /// # Errors
    /// When the log is closed, an earlier write has failed, or a record is too long; the completion
    /// is called with the error as well.
    pub async fn append(&self, records: Vec<LogRecord>, completion: Completion) -> io::Result<()> {
        let shared = &self.handle.shared;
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
            let mut room = std::pin::pin!(shared.room.notified());
            room.as_mut().enable();
            if let Some(result) = shared.try_queue(&mut append) {
                return result;
            }
            room.await;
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
    pub fn note(&self, record: LogRecord) {
        self.handle.shared.lock().notes.insert(record.group, record);
    }

    /// Flushes the queue and stops the thread. Later appends fail.
    pub fn close(&self) {
        self.handle.close();
    }

    /// Reads the payloads of durable entries from the start of `range`; fewer if some are purged.
    /// Blocks.
    ///
    /// # Errors
    /// An entry is unreadable or corrupt, possibly because of a concurrent purge.
    pub fn read_entries(&self, group: GroupId, range: Range<u64>) -> io::Result<Vec<Bytes>> {
        let places = lock(&self.handle.shared.index).places(group, range);
        places.iter().map(super::log_index::EntryLocation::read).collect()
    }

    /// Watches whether disk space is so low that optional log writes should be rejected.
    #[must_use]
    pub fn is_disk_low(&self) -> watch::Receiver<bool> {
        self.handle.shared.space.watch()
    }

    /// Includes a snapshot of this size in the low-disk threshold.
    pub fn reserve(&self, snapshot_bytes: u64) {
        self.handle.shared.space.reserve(snapshot_bytes);
    }

    /// Free disk space at the last check, if known.
    #[must_use]
    pub fn free_bytes(&self) -> Option<u64> {
        self.handle.shared.space.free_bytes()
    }

    /// Counters since the start.
    #[must_use]
    pub fn stats(&self) -> &LogWriterStats {
        &self.handle.shared.stats
    }
}

impl Handle {
    fn close(&self) {
        self.shared.lock().is_closed = true;
        self.shared.wake.notify_one();
        let thread = lock(&self.thread).take();
        if let Some(thread) = thread
            && thread.thread().id() != std::thread::current().id()
            && thread.join().is_err()
        {
            tracing::error!("the log writer panicked");
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.close();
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
        queue.completions.push(append.completion);
        drop(queue);
        self.wake.notify_one();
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
    /// Waits for the next batch while monitoring disk space; `None` once closed.
    fn next_batch(&self, file: &SegmentFile, watch: &mut SpaceWatch) -> Option<Batch> {
        let mut queue = self.lock();
        while queue.records.is_empty() && queue.completions.is_empty() && !queue.is_closed {
            let pause = if self.space.is_low() { FULL_PAUSE } else { IDLE_PAUSE };
            let waited = self.wake.wait_timeout(queue, pause);
            let (woken, waited) = waited.unwrap_or_else(PoisonError::into_inner);
            queue = woken;
            if waited.timed_out() {
                watch.look(&self.space, file.spare_bytes());
            }
        }
        let is_idle = queue.records.is_empty() && queue.completions.is_empty();
        if is_idle && queue.notes.is_empty() {
            return None;
        }
        queue.bytes = 0;
        let mut records = std::mem::take(&mut queue.records);
        records.extend(std::mem::take(&mut queue.notes).into_values());
        Some((records, std::mem::take(&mut queue.completions)))
    }

    /// Sleeps until a timeout or close. Returns whether the log is closed.
    fn pause(&self) -> bool {
        let queue = self.lock();
        let is_open = |queue: &mut Queue| !queue.is_closed;
        let waited = self.wake.wait_timeout_while(queue, FULL_PAUSE, is_open);
        waited.unwrap_or_else(PoisonError::into_inner).0.is_closed
    }
}

/// Writes a batch, retrying while the disk is full. A failed attempt synced nothing, so the retry
/// uses the same batch number and offset.
fn write(
    shared: &Shared,
    file: &mut SegmentFile,
    watch: &mut SpaceWatch,
    records: &[LogRecord],
) -> io::Result<usize> {
    loop {
        let started = Instant::now();
        match file.write(records) {
            Ok(bytes) => {
                if bytes > 0 {
                    shared.stats.syncs.fetch_add(1, Ordering::Relaxed);
                    shared.stats.sync.note(started.elapsed());
                }
                return Ok(bytes);
            }
            Err(WriteError::Failed(error)) => return Err(error),
            Err(WriteError::Full(_)) if file.remove_one_purged()? => {}
            Err(WriteError::Full(error)) => {
                watch.look_while_full(&shared.space);
                if shared.pause() {
                    return Err(error);
                }
            }
        }
    }
}

fn run(shared: &Shared, mut file: SegmentFile, mut watch: SpaceWatch) {
    while let Some((records, completions)) = shared.next_batch(&file, &mut watch) {
        shared.room.notify_waiters();
        match write(shared, &mut file, &mut watch, &records) {
            Ok(bytes) => {
                shared.stats.records.fetch_add(records.len() as u64, Ordering::Relaxed);
                shared.stats.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
                for completion in completions {
                    completion(Ok(()));
                }
            }
            Err(error) => return fail(shared, &error, completions),
        }
        if let Err(error) = remove_purged(shared, &mut file) {
            return fail(shared, &error, Vec::new());
        }
        watch.look(&shared.space, file.spare_bytes());
        match file.prepare() {
            Ok(()) => {}
            Err(WriteError::Full(_)) => shared.space.set_low(true),
            Err(WriteError::Failed(error)) => return fail(shared, &error, Vec::new()),
        }
    }
}

/// Removes at least one purged segment, continuing until an append is waiting.
fn remove_purged(shared: &Shared, file: &mut SegmentFile) -> io::Result<()> {
    while file.remove_one_purged()? && shared.lock().completions.is_empty() {}
    Ok(())
}

/// Fails permanently. A failed fsync may drop dirty pages, so a retry could falsely succeed.
fn fail(shared: &Shared, error: &io::Error, mut completions: Vec<Completion>) {
    tracing::error!(%error, "writing the log failed; this broker must stop");
    {
        let mut queue = shared.lock();
        queue.failure = Some(error.to_string());
        queue.records.clear();
        completions.append(&mut queue.completions);
    }
    shared.room.notify_waiters();
    for completion in completions {
        completion(Err(io::Error::new(error.kind(), error.to_string())));
    }
}

#[cfg(test)]
#[path = "log_writer_test.rs"]
mod tests;
