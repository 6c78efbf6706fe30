//! A simulated disk with a journalling file system, on which the real storage code runs.
//!
//! After a power loss, a file has its synced content and any of its unsynced sectors. Changes of
//! names survive in order, at least up to the last sync of a directory.

mod inode;
mod job;
mod mount;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use broker_cluster::storage::{DiskPath, Sizes};
use broker_process::poison_free_lock::lock;

use crate::process_state::ProcessState;
use crate::random::Random;
use inode::Inode;

/// Small, so that every run rotates, spills and compacts files, and reads them back.
pub(crate) const SIZES: Sizes = Sizes {
    log_segment_bytes: 16 << 10,
    log_cache_bytes: 4 << 10,
    message_segment_bytes: 1_500,
    spill_margin_bytes: 4 << 10,
};

/// A capacity that no run fills.
pub(crate) const LARGE_BYTES: u64 = 16 << 20;

/// Files by path; `None` for a directory.
type Names = BTreeMap<String, Option<Arc<Mutex<Inode>>>>;

/// The content of all files, by path.
pub(crate) type Image = BTreeMap<String, Vec<u8>>;

/// A shared handle to a simulated disk, which survives process restarts.
#[derive(Debug, Clone)]
pub(crate) struct Disk(Arc<Mutex<Volume>>);

/// What happens instead of a change to the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The process ends.
    Crash,
    /// One change other than a sync returns `EIO`.
    Write,
    /// One sync returns `EIO`.
    Sync,
    /// All changes return `ENOSPC`.
    #[cfg(test)]
    Full,
}

#[derive(Debug)]
pub(crate) struct Volume {
    random: Random,
    names: Names,
    /// The names before each change since the last sync of a directory.
    journal: Vec<Names>,
    /// Stands for the creation time of all directories.
    restores: u64,
    /// The process that has mounted the disk last.
    process: ProcessState,
    /// The next failure, and how many changes succeed before it.
    pub(crate) failure: Option<(Failure, u64)>,
    pub(crate) capacity: u64,
    pub(crate) is_slow: bool,
    /// Background jobs make no progress. A restart ends that.
    pub(crate) is_hung: bool,
    /// Whether it was ever damaged or full, or returned an error.
    pub(crate) was_faulty: bool,
}

impl Disk {
    pub(crate) fn new(random: Random) -> Self {
        Self(Arc::new(Mutex::new(Volume {
            random,
            names: Names::new(),
            journal: Vec::new(),
            restores: 0,
            process: ProcessState::default(),
            failure: None,
            capacity: LARGE_BYTES,
            is_slow: false,
            is_hung: false,
            was_faulty: false,
        })))
    }

    pub(crate) fn volume(&self) -> MutexGuard<'_, Volume> {
        lock(&self.0)
    }

    /// Gives a process its data directory, for as long as it lives.
    pub(crate) fn mount(&self, process: &ProcessState) -> DiskPath {
        std::mem::replace(&mut self.volume().process, process.clone()).end();
        let mount = mount::Mount { disk: self.clone(), process: process.clone() };
        DiskPath::new(Arc::new(mount), "/simulated")
    }

    /// Ends the process. Usually the machine loses power too; otherwise the page cache survives.
    pub(crate) fn crash(&self) {
        let Volume { random, names, journal, process, is_hung, .. } = &mut *self.volume();
        process.end();
        *is_hung = false;
        if random.percent(70) {
            let kept = random.place(journal.len() + 1);
            if let Some(earlier) = journal.drain(..).nth(kept) {
                *names = earlier;
            }
            names.values().flatten().for_each(|file| lock(file).lose_power(random));
        }
    }
}

impl Volume {
    /// Lowers the capacity so that `free` bytes remain.
    pub(crate) fn shrink(&mut self, free: u64) {
        (self.capacity, self.was_faulty) = (self.used_bytes() + free, true);
    }

    fn used_bytes(&self) -> u64 {
        self.names.values().flatten().map(|file| lock(file).cached.len() as u64).sum()
    }

    fn free_bytes(&self) -> u64 {
        self.capacity.saturating_sub(self.used_bytes())
    }

    fn change_names(&mut self) -> &mut Names {
        self.journal.push(self.names.clone());
        &mut self.names
    }

    /// Writes everything back and drops the page cache, as the kernel does sooner or later.
    pub(crate) fn write_back(&mut self) {
        self.journal.clear();
        self.names.values().flatten().for_each(|file| lock(file).evict());
    }

    pub(crate) fn image(&self) -> Image {
        let files = self.names.iter().filter_map(|(path, file)| Some((path, file.as_ref()?)));
        files.map(|(path, file)| (path.clone(), lock(file).cached.clone())).collect()
    }

    /// A file to damage, which is created if necessary.
    pub(crate) fn file(&mut self, path: &str) -> MutexGuard<'_, Inode> {
        lock(self.names.entry(path.to_owned()).or_default().get_or_insert_default())
    }

    /// Replaces the data directory with a copy of these files.
    pub(crate) fn restore(&mut self, image: Image) {
        self.names.retain(|_, file| file.is_none());
        (self.restores, self.was_faulty) = (self.restores + 1, true);
        for (path, content) in image {
            self.file(&path).corrupt(|bytes| *bytes = content);
        }
    }

    pub(crate) fn lose_file(&mut self, path: &str) {
        self.names.remove(path);
    }
}
