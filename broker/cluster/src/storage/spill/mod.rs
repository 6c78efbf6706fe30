//! Messages of durable sessions that memory has no room for, in files of their own. IO.
//!
//! Nothing here is durable: log and snapshots hold every message, and the folder is emptied at each
//! start. The messages that are kept for longest leave memory first, in the order in which they
//! came. A file goes with its last message; what a snapshot has, is read from there.

mod queue;
mod segment;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use broker_core::stored::{MessageLost, MessageStore, StoredMessage};
use tokio::sync::watch;

use broker_process::sync::lock;
use broker_process::vital;
use queue::Queue;
use segment::{SegmentWriter, WriteAt};

/// Bytes of messages that leave memory in one write.
const BATCH_BYTES: u64 = 1 << 20;

/// Bytes above the cache's limit from which the disk counts as too slow for what comes.
const MARGIN_BYTES: u64 = 16 << 20;

/// Wait before another try to write where there was no room.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// What a queued message takes of memory wherever its bytes are, about: its place in the queue, and
/// what says where it is.
const MESSAGE_COST_BYTES: u64 = 96;

/// What is in memory and on disk now, and what was written.
#[derive(Debug, Default)]
pub struct SpillStats {
    /// Bytes of messages in memory, with what each costs beside; those that are done with count for
    /// a while.
    pub cached_bytes: AtomicU64,
    /// Bytes written since the start.
    pub spilled_bytes: AtomicU64,
    /// Files.
    pub segments: AtomicU64,
    /// Their bytes.
    pub disk_bytes: AtomicU64,
    /// Writes that failed, mostly as the disk was full.
    pub failures: AtomicU64,
}

impl SpillStats {
    /// What queues take of memory, in bytes, about, that hold so many messages and bytes: only what is
    /// in the cache, and what says where the others are.
    #[must_use]
    pub fn memory_bytes(&self, messages: u64, bytes: u64) -> u64 {
        let cached = self.cached_bytes.load(Ordering::Relaxed).min(bytes);
        cached.saturating_add(messages.saturating_mul(MESSAGE_COST_BYTES))
    }
}

/// Keeps the newest messages in memory and moves the others to files. A clone is the same one; the
/// thread ends with the last.
#[derive(Debug, Clone)]
pub struct SpillStore {
    shared: Arc<Shared>,
    _thread: Arc<Thread>,
}

/// Ends the thread when it is dropped.
#[derive(Debug)]
struct Thread {
    shared: Arc<Shared>,
    handle: Mutex<Option<JoinHandle<()>>>,
}

#[derive(Debug)]
struct Shared {
    cache_bytes_max: u64,
    queue: Mutex<Queue>,
    wake: Condvar,
    stats: Arc<SpillStats>,
    lost: watch::Sender<Option<String>>,
}

impl SpillStore {
    /// Empties the folder, which must exist, and starts the thread that writes there. So many bytes
    /// of messages stay in memory.
    ///
    /// # Errors
    /// The folder can't be emptied, or the thread not be started.
    pub fn open(directory: &Path, cache_bytes_max: u64) -> io::Result<Self> {
        let write = |file: &File, bytes: &[u8], offset| file.write_all_at(bytes, offset);
        Self::open_with(directory, cache_bytes_max, Box::new(write))
    }

    /// As [`Self::open`]; `write` puts bytes into a file.
    fn open_with(directory: &Path, cache_bytes_max: u64, write: WriteAt) -> io::Result<Self> {
        for file in fs::read_dir(directory)? {
            fs::remove_file(file?.path())?;
        }
        let stats = Arc::<SpillStats>::default();
        let segments = SegmentWriter::new(directory, write, Arc::clone(&stats));
        let shared = Arc::new(Shared {
            cache_bytes_max,
            queue: Mutex::default(),
            wake: Condvar::new(),
            stats,
            lost: watch::Sender::new(None),
        });
        let for_thread = Arc::clone(&shared);
        let work = move || vital::thread("the spill thread", || run(&for_thread, segments));
        let handle = std::thread::Builder::new().name("spill".to_owned()).spawn(work)?;
        let (for_end, handle) = (Arc::clone(&shared), Mutex::new(Some(handle)));
        Ok(Self { shared, _thread: Arc::new(Thread { shared: for_end, handle }) })
    }

    /// What is kept where.
    #[must_use]
    pub fn stats(&self) -> &Arc<SpillStats> {
        &self.shared.stats
    }

    /// Waits until a message can't be read back; says which and why. The broker must then stop: a
    /// new start finds the message in log and snapshot. Cancel-safe.
    pub async fn failure(&self) -> String {
        let mut lost = self.shared.lost.subscribe();
        match lost.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or_default(),
            // The sender lives as long as this does.
            Err(_) => std::future::pending().await,
        }
    }
}

impl MessageStore for SpillStore {
    fn kept(&self, message: &StoredMessage) {
        let bytes = {
            let mut queue = lock(&self.shared.queue);
            queue.push(message);
            queue.bytes()
        };
        self.shared.stats.cached_bytes.store(bytes, Ordering::Relaxed);
        if bytes > self.shared.cache_bytes_max {
            self.shared.wake.notify_one();
        }
    }

    fn is_behind(&self) -> bool {
        let bytes = self.shared.stats.cached_bytes.load(Ordering::Relaxed);
        bytes > self.shared.cache_bytes_max.saturating_add(MARGIN_BYTES)
    }

    fn lost(&self, lost: &MessageLost) {
        let reason = broker_process::telemetry::Chain(lost).to_string();
        self.shared.lost.send_if_modified(|known| {
            let is_first = known.is_none();
            known.get_or_insert(reason);
            is_first
        });
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        lock(&self.shared.queue).close();
        self.shared.wake.notify_one();
        if let Some(thread) = lock(&self.handle).take()
            && thread.join().is_err()
        {
            tracing::error!("the thread that moves messages to disk panicked");
        }
    }
}

impl Shared {
    /// Moves messages to disk until the cache has some room again.
    fn spill(&self, segments: &mut SegmentWriter) -> io::Result<()> {
        let mut swept = lock(&self.queue).take();
        swept.sweep();
        lock(&self.queue).put_back(swept);
        loop {
            let has_more = self.spill_batch(segments);
            let bytes = lock(&self.queue).bytes();
            self.stats.cached_bytes.store(bytes, Ordering::Relaxed);
            if !has_more? {
                return Ok(());
            }
        }
    }

    /// Moves some messages to disk; false when there is nothing to do.
    fn spill_batch(&self, segments: &mut SegmentWriter) -> io::Result<bool> {
        // Some more than must be, so that there is not always a little to do.
        let target = self.cache_bytes_max / 4 * 3;
        let batch = lock(&self.queue).next_batch(target, BATCH_BYTES);
        if batch.is_empty() {
            return Ok(false);
        }
        let written = segments.write(&batch);
        if written.is_err() {
            lock(&self.queue).unread(batch);
        }
        written.map(|()| true)
    }
}

/// The one thread that writes: whoever adds messages never does.
fn run(shared: &Shared, mut segments: SegmentWriter) {
    let mut is_failing = false;
    loop {
        let is_idle =
            |queue: &mut Queue| !queue.is_closed() && queue.bytes() <= shared.cache_bytes_max;
        let woken = shared.wake.wait_while(lock(&shared.queue), is_idle);
        if woken.unwrap_or_else(PoisonError::into_inner).is_closed() {
            return;
        }
        let Err(error) = shared.spill(&mut segments) else {
            is_failing = false;
            continue;
        };
        shared.stats.failures.fetch_add(1, Ordering::Relaxed);
        if !std::mem::replace(&mut is_failing, true) {
            tracing::warn!(%error, "queued messages stay in memory: they can't be written");
        }
        let is_open = |queue: &mut Queue| !queue.is_closed();
        let queue = lock(&shared.queue);
        drop(shared.wake.wait_timeout_while(queue, RETRY_PAUSE, is_open));
    }
}

/// Where segments lie, by their number.
fn segment_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number:016x}.queue"))
}

#[cfg(test)]
#[path = "spill_test.rs"]
mod tests;
