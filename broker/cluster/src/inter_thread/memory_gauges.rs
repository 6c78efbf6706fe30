//! Memory budget and data directory gauges for `/metrics`.

use std::sync::atomic::{AtomicU64, Ordering};

use broker_core::memory_budget::Pressure;

/// The memory monitor's gauges.
#[derive(Debug, Default)]
pub struct MemoryCounters {
    budget: AtomicU64,
    resident: AtomicU64,
    pressure: AtomicU64,
    changes: AtomicU64,
    open_files: AtomicU64,
    quarantine_dirs: AtomicU64,
}

/// A snapshot of [`MemoryCounters`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MemoryReading {
    /// The memory budget in bytes; 0 if unknown.
    pub budget: u64,
    /// Resident memory in bytes.
    pub resident: u64,
    /// Memory pressure level: 0, 1 or 2.
    pub pressure: u64,
    /// Number of pressure level changes.
    pub changes: u64,
    /// The limit on open files, including sockets; 0 if unlimited.
    pub open_files: u64,
    /// Quarantine directories with corrupt data in the data directory.
    pub quarantine_dirs: u64,
}

impl MemoryCounters {
    /// Reads everything.
    #[must_use]
    pub fn read(&self) -> MemoryReading {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        MemoryReading {
            budget: get(&self.budget),
            resident: get(&self.resident),
            pressure: get(&self.pressure),
            changes: get(&self.changes),
            open_files: get(&self.open_files),
            quarantine_dirs: get(&self.quarantine_dirs),
        }
    }

    /// Sets the memory budget.
    pub fn set_budget(&self, bytes: u64) {
        self.budget.store(bytes, Ordering::Relaxed);
    }

    /// Sets the resident memory size.
    pub fn set_resident(&self, bytes: u64) {
        self.resident.store(bytes, Ordering::Relaxed);
    }

    /// Sets the memory pressure level.
    pub fn set_pressure(&self, pressure: Pressure) {
        self.pressure.store(pressure as u64, Ordering::Relaxed);
        self.changes.fetch_add(1, Ordering::Relaxed);
    }

    /// Sets the number of quarantine directories.
    pub fn set_quarantine_dirs(&self, dirs: u64) {
        self.quarantine_dirs.store(dirs, Ordering::Relaxed);
    }

    /// Sets the open file limit.
    pub fn set_open_files(&self, files: u64) {
        self.open_files.store(files, Ordering::Relaxed);
    }
}
