//! The thread that moves the oldest messages to disk when the cache is full. IO.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use broker_core::message_store::{MessageLost, MessageStore, StoredMessage};
use broker_core::router::Message;
use broker_process::critical;

use super::Segments;
use super::files::SegmentDirectory;

/// Size at which a segment is sealed.
const SEGMENT_BYTES: u64 = 64 << 20;

/// Cache overshoot at which the disk counts as too slow for the incoming messages.
const MARGIN_BYTES: u64 = 16 << 20;

/// Retry delay while the disk is full.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Approximate memory overhead per queued message: its queue slot and its location.
const MESSAGE_COST_BYTES: u64 = 32;

/// Memory usage, disk usage and write counters.
#[derive(Debug, Default)]
pub struct SpillStats {
    /// Bytes of cached messages, including overhead.
    pub cached_bytes: Arc<AtomicU64>,
    /// Bytes written since the start.
    pub spilled_bytes: AtomicU64,
    /// Number of segment files.
    pub segments: AtomicU64,
    /// Total size of the segment files.
    pub disk_bytes: AtomicU64,
    /// Failed writes, usually because the disk was full.
    pub failures: AtomicU64,
}

impl SpillStats {
    /// Estimates the memory used by queues of this size: cached bodies plus per-message overhead.
    #[must_use]
    pub fn memory_bytes(&self, messages: u64, bytes: u64) -> u64 {
        let cached = self.cached_bytes.load(Ordering::Relaxed).min(bytes);
        cached.saturating_add(messages.saturating_mul(MESSAGE_COST_BYTES))
    }
}

/// Caches the newest messages and spills the rest to disk. Clones share one thread, which stops
/// when the last is dropped.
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
    /// Opens an existing directory and starts the spill thread, caching up to `cache_bytes_max`.
    /// For `random`, see [`Segments::open`].
    ///
    /// # Errors
    /// The directory cannot be read, or the thread cannot be started.
    pub fn open(directory: &Path, cache_bytes_max: u64, random: u64) -> io::Result<Self> {
        let files = Arc::new(SegmentDirectory::new(directory)?);
        let segments = Arc::new(Segments::open(files, SEGMENT_BYTES, random)?);
        let is_closed = Arc::<AtomicBool>::default();
        let (own, ends) = (Arc::clone(&segments), Arc::clone(&is_closed));
        let work =
            move || critical::thread("the spill thread", || run(&own, cache_bytes_max, &ends));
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
            tracing::error!("the spill thread panicked");
        }
    }
}

fn run(segments: &Segments, cache_bytes_max: u64, is_closed: &AtomicBool) {
    let mut is_failing = false;
    while !is_closed.load(Ordering::Acquire) {
        // Spill below the limit, to avoid constant small writes.
        let Err(error) = segments.spill(cache_bytes_max / 4 * 3) else {
            is_failing = false;
            thread::park();
            continue;
        };
        segments.stats.failures.fetch_add(1, Ordering::Relaxed);
        if !std::mem::replace(&mut is_failing, true) {
            tracing::warn!(%error, "cannot write queued messages to disk: keeping them in memory");
        }
        thread::sleep(RETRY_PAUSE);
    }
}

#[cfg(test)]
#[path = "spill_test.rs"]
mod tests;
