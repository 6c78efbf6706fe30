//! The thread that moves the oldest messages to disk when the cache is full. IO.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use broker_core::router::Message;
use broker_core::stored::{MessageLost, MessageStore, StoredMessage};
use broker_process::vital;

use super::Segments;
use super::files::Folder;

/// Bytes after which a file takes no more.
const SEGMENT_BYTES: u64 = 64 << 20;

/// Bytes above the cache's limit from which the disk counts as too slow for what comes.
const MARGIN_BYTES: u64 = 16 << 20;

/// Wait before another try to write where there was no room.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// What a queued message takes of memory wherever its bytes are, about: its place in the queue, and
/// what says where it is.
const MESSAGE_COST_BYTES: u64 = 32;

/// What is in memory and on disk now, and what was written.
#[derive(Debug, Default)]
pub struct SpillStats {
    /// Bytes of messages in memory, with what each costs beside.
    pub cached_bytes: Arc<AtomicU64>,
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
    segments: Arc<Segments>,
    cache_bytes_max: u64,
    thread: Arc<Thread>,
}

/// Ends the thread when it is dropped.
#[derive(Debug)]
struct Thread {
    is_closed: Arc<AtomicBool>,
    handle: Option<JoinHandle<()>>,
}

impl SpillStore {
    /// Opens the folder, which must exist, and starts the thread. So many bytes of messages stay in
    /// memory. `random` is as at [`Segments::open`].
    ///
    /// # Errors
    /// The folder can't be read, or the thread not be started.
    pub fn open(directory: &Path, cache_bytes_max: u64, random: u64) -> io::Result<Self> {
        let files = Arc::new(Folder::new(directory)?);
        let segments = Arc::new(Segments::open(files, SEGMENT_BYTES, random)?);
        let is_closed = Arc::<AtomicBool>::default();
        let (own, ends) = (Arc::clone(&segments), Arc::clone(&is_closed));
        let work = move || vital::thread("the spill thread", || run(&own, cache_bytes_max, &ends));
        let handle = Some(thread::Builder::new().name("spill".to_owned()).spawn(work)?);
        Ok(Self { segments, cache_bytes_max, thread: Arc::new(Thread { is_closed, handle }) })
    }

    fn excess_bytes(&self) -> u64 {
        self.segments
            .stats
            .cached_bytes
            .load(Ordering::Relaxed)
            .saturating_sub(self.cache_bytes_max)
    }
}

impl AsRef<Arc<Segments>> for SpillStore {
    fn as_ref(&self) -> &Arc<Segments> {
        &self.segments
    }
}

impl MessageStore for SpillStore {
    fn keep(&self, message: Arc<Message>) -> StoredMessage {
        let stored = self.segments.keep(message);
        if self.excess_bytes() > 0
            && let Some(handle) = &self.thread.handle
        {
            handle.thread().unpark();
        }
        stored
    }

    fn is_behind(&self) -> bool {
        self.excess_bytes() > MARGIN_BYTES
    }

    fn lost(&self, lost: &MessageLost) {
        self.segments.lost(lost);
    }

    fn erased(&self) {
        self.segments.erased();
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        self.is_closed.store(true, Ordering::Release);
        let Some(handle) = self.handle.take() else { return };
        handle.thread().unpark();
        if handle.join().is_err() {
            tracing::error!("the thread that moves messages to disk panicked");
        }
    }
}

fn run(segments: &Segments, cache_bytes_max: u64, is_closed: &AtomicBool) {
    let mut is_failing = false;
    while !is_closed.load(Ordering::Acquire) {
        // Some more than must be, so that there is not always a little to do.
        let Err(error) = segments.spill(cache_bytes_max / 4 * 3) else {
            is_failing = false;
            thread::park();
            continue;
        };
        segments.stats.failures.fetch_add(1, Ordering::Relaxed);
        if !std::mem::replace(&mut is_failing, true) {
            tracing::warn!(%error, "queued messages stay in memory: they can't be written");
        }
        thread::sleep(RETRY_PAUSE);
    }
}

#[cfg(test)]
#[path = "spill_test.rs"]
mod tests;
