//! Monitors free disk space for the log and the next snapshot. IO.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use super::DiskPath;
use super::log_segment::zeroed;

/// Interval between checks.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// Log segments to reserve space for, in addition to a snapshot. The ballast is part of them.
const SEGMENTS_RESERVED: u64 = 2;

/// Checks per log segment written, however little time has passed.
const LOOKS_PER_SEGMENT: u64 = 16;

/// Disk space state, shared between threads.
#[derive(Debug)]
pub(super) struct FreeSpace {
    is_low: watch::Sender<bool>,
    /// Whether a log write is waiting for space.
    pub(super) is_stalled: AtomicBool,
    /// Estimated size of the next snapshot.
    snapshot_bytes: AtomicU64,
    /// Free bytes at the last check.
    free_bytes: AtomicU64,
}

impl Default for FreeSpace {
    fn default() -> Self {
        let (snapshot_bytes, free_bytes) = (AtomicU64::new(0), AtomicU64::new(u64::MAX));
        Self {
            is_low: watch::Sender::new(false),
            is_stalled: false.into(),
            snapshot_bytes,
            free_bytes,
        }
    }
}

impl FreeSpace {
    pub(super) fn is_low(&self) -> bool {
        *self.is_low.borrow()
    }

    pub(super) fn watch(&self) -> watch::Receiver<bool> {
        self.is_low.subscribe()
    }

    /// Reserves space for a snapshot of this size.
    pub(super) fn reserve(&self, snapshot_bytes: u64) {
        self.snapshot_bytes.store(snapshot_bytes, Ordering::Relaxed);
    }

    pub(super) fn snapshot_bytes(&self) -> u64 {
        self.snapshot_bytes.load(Ordering::Relaxed)
    }

    /// Free bytes at the last check; `None` before the first.
    pub(super) fn free_bytes(&self) -> Option<u64> {
        let free = self.free_bytes.load(Ordering::Relaxed);
        (free != u64::MAX).then_some(free)
    }

    pub(super) fn set_low(&self, is_low: bool) {
        self.is_low.send_if_modified(|known| {
            let has_changed = *known != is_low;
            *known = is_low;
            if has_changed && is_low {
                tracing::warn!(
                    "the disk is nearly full: rejecting messages that must be stored; free up \
                     space, or enlarge the volume"
                );
            } else if has_changed {
                tracing::info!("the disk has free space again: accepting messages");
            }
            has_changed
        });
    }
}

/// Checks free disk space periodically.
pub(super) struct SpaceMonitor {
    directory: DiskPath,
    checked_at: Option<Duration>,
    /// Log bytes written since then.
    written: u64,
}

impl SpaceMonitor {
    pub(super) fn new(directory: &DiskPath) -> Self {
        Self { directory: directory.clone(), checked_at: None, written: 0 }
    }

    /// Accounts for a log write. Its messages need space again in the next snapshot or in segments.
    pub(super) fn record_write(&mut self, space: &FreeSpace, bytes: u64) {
        space.is_stalled.store(false, Ordering::Relaxed);
        space.snapshot_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.written += bytes;
    }

    /// Marks disk space as low after a failed write, regardless of the reported free space.
    pub(super) fn check_while_full(&self, space: &FreeSpace) {
        if let Ok(free) = self.directory.free_bytes() {
            space.free_bytes.store(free, Ordering::Relaxed);
        }
        space.is_stalled.store(true, Ordering::Relaxed);
        space.set_low(true);
    }

    /// Checks free space, unless checked recently. `ready_bytes` is the preallocated space.
    pub(super) fn check_free_space(&mut self, space: &FreeSpace, ready_bytes: u64) {
        let now = self.directory.file_system().now();
        let segment = self.directory.file_system().sizes().log_segment_bytes;
        if self.written < segment / LOOKS_PER_SEGMENT
            && self.checked_at.is_some_and(|at| now.saturating_sub(at) < LOOK_INTERVAL)
        {
            return;
        }
        (self.checked_at, self.written) = (Some(now), 0);
        match self.directory.free_bytes() {
            Ok(free) => {
                space.free_bytes.store(free, Ordering::Relaxed);
                let (snapshot, ballast) = (space.snapshot_bytes(), ballast_bytes(&self.directory));
                // Hysteresis: leaving the low state requires extra space.
                let more = if space.is_low() { segment } else { 0 };
                let needed = SEGMENTS_RESERVED * segment - ballast + snapshot + more;
                space.set_low(free.saturating_add(ready_bytes) < needed);
            }
            // Free space is unknown, so rely on write errors.
            Err(_) => space.set_low(false),
        }
    }
}

/// A file that holds space for a start or a snapshot after another process has filled the disk.
const BALLAST: &str = "ballast";

/// The size of the ballast file.
pub(crate) fn ballast_bytes(path: &DiskPath) -> u64 {
    path.file_system().sizes().log_segment_bytes / 2
}

/// Creates or removes a data directory's ballast file. The broker also works without it.
pub(crate) fn set_ballast(root: &DiskPath, is_held: bool) {
    let path = root.join(BALLAST);
    let _ = if is_held {
        zeroed(&path, ballast_bytes(root), u64::MAX).map(drop)
    } else {
        path.remove()
    };
}

/// Whether an error means that the disk is full.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Converts to an I/O error, preserving an underlying disk error.
pub(crate) fn into_io(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    let source = error.source().and_then(|source| source.downcast_ref::<io::Error>());
    match source.map(io::Error::kind) {
        Some(kind) => io::Error::new(kind, error),
        None => io::Error::other(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_low_only_while_the_next_snapshot_would_not_fit() {
        let directory = tempfile::tempdir().unwrap();
        let path = DiskPath::from(directory.path());
        let free = path.free_bytes().unwrap();
        assert!(free > 0);
        let space = FreeSpace::default();
        assert_eq!(space.free_bytes(), None);
        for (snapshot_bytes, is_low) in [(0, false), (free * 2, true), (0, false)] {
            space.reserve(snapshot_bytes);
            SpaceMonitor::new(&path).check_free_space(&space, 0);
            assert_eq!(space.is_low(), is_low, "{snapshot_bytes} of {free}");
        }
        assert!(space.free_bytes().is_some());
        SpaceMonitor::new(&path.join("missing")).check_free_space(&space, 0);
        assert!(!space.is_low());
    }
}
