//! The thread that moves the oldest messages to disk when the cache is full. IO.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_core::message_store::{MessageStore, StoredMessage};
use broker_core::router::Message;

use super::Segments;
use crate::storage::{DiskPath, Job, JobHandle, Next};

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
    margin_bytes: u64,
    job: Arc<dyn JobHandle>,
}

impl SpillStore {
    /// Opens an existing directory and starts the spill thread, caching up to `cache_bytes_max`.
    ///
    /// # Errors
    /// The directory cannot be read, or the thread cannot be started.
    pub fn open(directory: &DiskPath, cache_bytes_max: u64) -> io::Result<Self> {
        let sizes = directory.file_system().sizes();
        let segments = Arc::new(Segments::open(directory, sizes.message_segment_bytes)?);
        let job = spill_job(Arc::clone(&segments), cache_bytes_max);
        let job = directory.file_system().spawn("spill", job)?.into();
        Ok(Self { segments, cache_bytes_max, margin_bytes: sizes.spill_margin_bytes, job })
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
        if self.excess_bytes() > 0 {
            self.job.wake();
        }
        stored
    }

    fn is_behind(&self) -> bool {
        self.excess_bytes() > self.margin_bytes
    }

    fn request_repair(&self) {
        self.segments.request_repair();
    }

    fn erased(&self) {
        self.segments.erased();
    }
}

fn spill_job(segments: Arc<Segments>, cache_bytes_max: u64) -> Job {
    let mut is_failing = false;
    Box::new(move |is_closing| {
        if is_closing {
            return Next::Done;
        }
        // Spill below the limit, to avoid constant small writes.
        let Err(error) = segments.spill(cache_bytes_max / 4 * 3) else {
            is_failing = false;
            return Next::Idle(None);
        };
        segments.stats.failures.fetch_add(1, Ordering::Relaxed);
        if !std::mem::replace(&mut is_failing, true) {
            tracing::warn!(%error, "cannot write queued messages to disk: keeping them in memory");
        }
        Next::Retry(RETRY_PAUSE)
    })
}

#[cfg(test)]
#[path = "spill_test.rs"]
mod tests;
