//! The broker's data directory, locked by one process at a time. IO.

use std::fmt;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use super::{Checkpoint, Copies, DiskPath, OpenMode, is_unreadable};
use crate::storage_health::{Health, Part};

/// The start counter's file name.
const STARTS: &str = "starts";

/// Maximum increase of the start counter. Random steps keep a rolled-back counter from repeating
/// a value unnoticed.
const START_STEP_MAX: u64 = 256;

/// The increase of a start counter that may be stale.
const START_LEAP: u64 = 1 << 16;

/// A file whose presence is a flag.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Marker {
    /// The node may have lost synced entries, and has not caught up since.
    Rebuilding,
    /// The next start must quarantine the replica.
    Discard,
    /// The only voter may start even if it has lost records.
    AcceptRecordLoss,
}

/// A locked data directory. Dropping it, and any clones, releases the lock.
#[derive(Debug, Clone)]
pub struct DataDirectory {
    /// The damage found in this directory, and its repairs.
    pub health: Health,
    pub(crate) checkpoint: Checkpoint,
    /// This process's quarantine directory.
    pub(super) quarantine: Arc<Mutex<Option<DiskPath>>>,
    root: DiskPath,
    _lock: Option<Arc<File>>,
}

/// Why the data directory can't be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirectoryError {
    /// It can't be created, opened or locked.
    #[error("cannot open the data directory {}", path.display())]
    Io {
        /// The directory, or the file within.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Another process holds the lock.
    #[error("data directory {} is in use by {holder}: give each broker its own", path.display())]
    InUse {
        /// The directory.
        path: PathBuf,
        /// The lock holder.
        holder: LockHolder,
    },
}

/// The process that has locked a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LockHolder {
    /// Its PID; `None` if it is not visible, for example in another container.
    pub process: Option<u32>,
}

impl fmt::Display for LockHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(process) = self.process else { return f.write_str("another process") };
        write!(f, "process {process}")?;
        match fs::read_to_string(format!("/proc/{process}/comm")) {
            Ok(name) => write!(f, " ({})", name.trim_end()),
            Err(_) => Ok(()),
        }
    }
}

impl LockHolder {
    fn of(lock: &File) -> Self {
        let process = lock.metadata().ok().and_then(|file| {
            let locks = fs::read_to_string("/proc/locks").ok()?;
            find_lock_holder(&locks, file.ino())
        });
        Self { process }
    }
}

/// Finds the holder of a file lock by inode only, because some file systems report a different
/// device. Spec: proc_locks(5).
fn find_lock_holder(locks: &str, inode: u64) -> Option<u32> {
    let inode = format!(":{inode}");
    locks.lines().find_map(|line| {
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        // Lines for blocked waiters have an arrow in this position.
        let [_, "FLOCK", _, _, process, file, ..] = words[..] else { return None };
        file.ends_with(&inode).then(|| process.parse().ok()).flatten()
    })
}

fn io_error_at(path: &DiskPath) -> impl Fn(io::Error) -> DataDirectoryError {
    move |source| DataDirectoryError::Io { path: path.path().to_owned(), source }
}

impl DataDirectory {
    /// Opens the directory, creating it (mode 0700) when it is not there, and locks it.
    ///
    /// # Errors
    /// `Io`; `InUse` when another process has it open.
    pub fn open(path: &Path) -> Result<Self, DataDirectoryError> {
        let root = DiskPath::from(path);
        root.create_dir().map_err(io_error_at(&root))?;
        let lock_path = root.join("lock");
        let lock = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(lock_path.path())
            .map_err(io_error_at(&lock_path))?;
        match lock.try_lock() {
            Ok(()) => {
                // Earlier versions kept copies of messages there, and emptied it at each start.
                if !Copies::exist_in(&root) {
                    let _ = root.join("queues").remove_dir_all();
                }
                Ok(Self { _lock: Some(Arc::new(lock)), ..Self::open_unlocked(root)? })
            }
            Err(TryLockError::WouldBlock) => {
                let (path, holder) = (path.to_owned(), LockHolder::of(&lock));
                Err(DataDirectoryError::InUse { path, holder })
            }
            Err(TryLockError::Error(source)) => Err(io_error_at(&lock_path)(source)),
        }
    }

    /// Opens the directory without a lock, on a file system that no other process uses.
    ///
    /// # Errors
    /// `Io`.
    pub fn open_unlocked(root: DiskPath) -> Result<Self, DataDirectoryError> {
        if root.free_bytes().is_ok_and(|free| free < super::ballast_bytes(&root)) {
            super::set_ballast(&root, false);
        }
        let (checkpoint, health) =
            (Checkpoint::load(&root), Health::load(root.join("repairs.json")));
        let this = Self { health, checkpoint, quarantine: Arc::default(), root, _lock: None };
        for path in [&this.root, &this.log_path(), &this.snapshots_path(), &this.segments_path()] {
            path.create_dir().map_err(io_error_at(path))?;
        }
        Ok(this)
    }

    /// A handle that does not keep the directory locked.
    pub(crate) fn share(&self) -> Self {
        Self { _lock: None, ..self.clone() }
    }

    /// Raises and returns the start counter. Unlike a clock, it never decreases.
    ///
    /// # Errors
    /// `Io` if the counter cannot be stored.
    pub fn count_start(&self) -> Result<u64, DataDirectoryError> {
        let path = self.root.join(STARTS);
        let count = || {
            let earlier = self.verify_start_counter()?;
            let is_stale = self.is_copy() || earlier == 0 && !self.log_path().list()?.is_empty();
            let step = 1 + self.root.file_system().random()? % START_STEP_MAX;
            let start = earlier.saturating_add(step + u64::from(is_stale) * START_LEAP);
            match path.write_atomically(start.to_string().as_bytes()) {
                // A full broker must start to free space. The text never shrinks, and fits a sector.
                Err(error) if super::is_full(&error) && earlier > 0 => {
                    let file = path.open(super::OpenMode::Write)?;
                    file.write_all_at(start.to_string().as_bytes(), 0)?;
                    file.sync_all()?;
                }
                written => written?,
            }
            self.checkpoint.update(|it| {
                it.skipped_starts.rotate_right(1);
                (it.start, it.skipped_starts[0]) = (start, (earlier, start));
            })?;
            io::Result::Ok(start)
        };
        count().map_err(io_error_at(&path))
    }

    /// Whether a start counter that a peer has seen proves that this directory was rolled back.
    pub(crate) fn is_rolled_back(&self, seen: u64) -> bool {
        let contains = |&(before, after): &(u64, u64)| before < seen && seen < after;
        self.checkpoint.get(|it| seen > it.start || it.skipped_starts.iter().any(contains))
    }

    /// Returns the start counter, restoring its file from the checkpoint if necessary.
    pub(crate) fn verify_start_counter(&self) -> io::Result<u64> {
        let (path, copy) = (self.root.join(STARTS), self.checkpoint.get(|it| it.start));
        let stored: Option<u64> = match path.read() {
            Ok(text) => String::from_utf8_lossy(&text).trim().parse().ok(),
            Err(error) if is_unreadable(&error) => (!path.exists()).then_some(0),
            Err(error) => return Err(error),
        };
        // Older versions update only the file.
        if let Some(stored) = stored.filter(|it| (copy..1 << 31).contains(it) || *it == copy) {
            return Ok(stored);
        }
        self.quarantine(&path)?;
        path.write_atomically(copy.to_string().as_bytes())?;
        self.report_repair(Part::Identity, STARTS, "the start counter was restored from its copy");
        Ok(copy)
    }

    /// Reports a repair that is already complete.
    pub(crate) fn report_repair(&self, part: Part, name: &str, detail: &str) {
        self.health.report_damage(part, name, detail);
        self.health.report_repaired(part, name);
    }

    pub(crate) fn marker_path(&self, marker: Marker) -> DiskPath {
        self.root.join(match marker {
            Marker::Rebuilding => "rebuilding",
            Marker::Discard => "discard",
            Marker::AcceptRecordLoss => "accept-record-loss",
        })
    }

    pub(crate) fn has_marker(&self, marker: Marker) -> bool {
        self.marker_path(marker).exists()
    }

    /// Creates or removes a marker durably.
    pub(crate) fn set_marker(&self, marker: Marker, is_set: bool) -> io::Result<()> {
        let path = self.marker_path(marker);
        if path.exists() == is_set {
            return Ok(());
        }
        if is_set { path.open(OpenMode::Create)?.sync_all() } else { path.remove() }?;
        path.sync_parent()
    }

    pub(crate) fn is_rebuilding(&self) -> bool {
        self.checkpoint.get(|it| it.is_rebuilding) || self.has_marker(Marker::Rebuilding)
    }

    /// Stores the flag twice, so that it survives further damage.
    pub(crate) fn set_rebuilding(&self, is_rebuilding: bool) -> io::Result<()> {
        self.checkpoint.update(|it| {
            it.is_rebuilding = is_rebuilding;
            it.is_only_voter &= !is_rebuilding;
        })?;
        self.set_marker(Marker::Rebuilding, is_rebuilding)
    }

    /// Whether the directory was copied or restored since [`Self::accept_copy`].
    pub(crate) fn is_copy(&self) -> bool {
        self.checkpoint.get(|it| it.created).is_some_and(|known| Some(known) != self.created_at())
    }

    pub(crate) fn mark_as_copy(&self) -> io::Result<()> {
        self.checkpoint.update(|it| it.created = Some(u64::MAX))
    }

    pub(crate) fn accept_copy(&self) -> io::Result<()> {
        let created = self.created_at();
        self.checkpoint.update(|it| it.created = created)
    }

    /// Uses a subdirectory, because the root may be a mount point that outlives its content.
    fn created_at(&self) -> Option<u64> {
        self.root.file_system().created(self.snapshots_path().path())
    }

    /// The directory itself.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.root.path()
    }

    /// The directory itself, on its file system.
    #[must_use]
    pub const fn root(&self) -> &DiskPath {
        &self.root
    }

    /// The write-ahead log directory.
    #[must_use]
    pub fn log_path(&self) -> DiskPath {
        self.root.join("log")
    }

    /// The directory of queued message bodies.
    #[must_use]
    pub fn segments_path(&self) -> DiskPath {
        self.root.join("segments")
    }

    /// The snapshot directory.
    #[must_use]
    pub fn snapshots_path(&self) -> DiskPath {
        self.root.join("snapshots")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_in_use_is_refused_until_it_is_released() {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("data");
        let held = DataDirectory::open(&path).unwrap();
        let error = DataDirectory::open(&path).unwrap_err();
        assert!(matches!(error, DataDirectoryError::InUse { .. }), "{error}");
        if Path::new("/proc/locks").exists() {
            let own = format!("in use by process {} (", std::process::id());
            assert!(error.to_string().contains(&own), "{error}");
        }
        drop(held);
        DataDirectory::open(&path).unwrap();
    }

    #[test]
    fn the_holder_of_a_lock_is_found_by_its_file() {
        let locks = "1: POSIX  ADVISORY  WRITE 7 08:01:42 0 EOF\n\
                     2: FLOCK  ADVISORY  WRITE 8 08:01:142 0 EOF\n\
                     3: FLOCK  ADVISORY  WRITE 9 08:01:42 0 EOF\n\
                     3: -> FLOCK  ADVISORY  WRITE 10 08:01:42 0 EOF\n";
        assert_eq!(find_lock_holder(locks, 42), Some(9));
        assert_eq!(find_lock_holder(locks, 4), None);
        assert_eq!(LockHolder { process: None }.to_string(), "another process");
    }

    #[test]
    fn only_a_start_counter_that_no_process_used_proves_a_rollback() {
        let temporary = tempfile::tempdir().unwrap();
        let open = || DataDirectory::open(temporary.path()).unwrap();
        let starts = [(); 3].map(|()| open().count_start().unwrap());
        let directory = open();
        assert!((1..2_000).filter(|seen| !directory.is_rolled_back(*seen)).eq(starts));
        assert!(!directory.is_rolled_back(0));
    }

    #[test]
    fn the_start_counter_rises_even_if_its_file_is_damaged_or_stale() {
        let temporary = tempfile::tempdir().unwrap();
        let count = || DataDirectory::open(temporary.path()).unwrap().count_start().unwrap();
        let mut last = count();
        for damage in [&b"\xFF\xFE"[..], b"?", b"", b"1", b"18446744073709551615"] {
            fs::write(temporary.path().join(STARTS), damage).unwrap();
            let earlier = std::mem::replace(&mut last, count());
            assert!((1..=START_STEP_MAX).contains(&(last - earlier)));
        }
    }
}
