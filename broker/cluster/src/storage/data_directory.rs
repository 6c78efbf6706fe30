//! The broker's data directory, locked by one process at a time. IO.

use std::fmt;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::DiskPath;

/// The start counter's file name.
const STARTS: &str = "starts";

/// Name prefix of quarantine directories for corrupt data.
const ASIDE: &str = "damaged-";

/// Counts the quarantine directories in a data directory.
#[must_use]
pub fn count_set_aside(data_directory: &Path) -> u64 {
    let entries = fs::read_dir(data_directory).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(ASIDE)).count() as u64
}

/// A locked data directory. Dropping it releases the lock.
#[derive(Debug)]
pub struct DataDirectory {
    /// The damage found in this directory, and its repairs.
    pub health: crate::health::Health,
    root: DiskPath,
    _lock: Option<File>,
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
            holder(&locks, file.ino())
        });
        Self { process }
    }
}

/// Finds the holder of a file lock by inode only, because some file systems report a different
/// device. Spec: proc_locks(5).
fn holder(locks: &str, inode: u64) -> Option<u32> {
    let inode = format!(":{inode}");
    locks.lines().find_map(|line| {
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        // Lines for blocked waiters have an arrow in this position.
        let [_, "FLOCK", _, _, process, file, ..] = words[..] else { return None };
        file.ends_with(&inode).then(|| process.parse().ok()).flatten()
    })
}

fn failed(path: &DiskPath) -> impl Fn(io::Error) -> DataDirectoryError {
    move |source| DataDirectoryError::Io { path: path.path().to_owned(), source }
}

impl DataDirectory {
    /// Opens the directory, creating it (mode 0700) when it is not there, and locks it.
    ///
    /// # Errors
    /// `Io`; `InUse` when another process has it open.
    pub fn open(path: &Path) -> Result<Self, DataDirectoryError> {
        let Self { health, root, .. } = Self::unlocked(path.into())?;
        let lock_path = root.join("lock");
        let lock = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(lock_path.path())
            .map_err(failed(&lock_path))?;
        match lock.try_lock() {
            Ok(()) => {
                // Earlier versions kept copies of messages there, and emptied it at each start.
                let _ = root.join("queues").remove_dir_all();
                Ok(Self { health, root, _lock: Some(lock) })
            }
            Err(TryLockError::WouldBlock) => {
                let (path, holder) = (path.to_owned(), LockHolder::of(&lock));
                Err(DataDirectoryError::InUse { path, holder })
            }
            Err(TryLockError::Error(source)) => Err(failed(&lock_path)(source)),
        }
    }

    /// Opens the directory without a lock, on a file system that no other process uses.
    ///
    /// # Errors
    /// `Io`.
    pub fn unlocked(root: DiskPath) -> Result<Self, DataDirectoryError> {
        if root.free_bytes().is_ok_and(|free| free < super::ballast_bytes(&root)) {
            super::set_ballast(&root, false);
        }
        let this = Self { health: Default::default(), root, _lock: None };
        for path in [&this.root, &this.log_path(), &this.snapshots_path(), &this.segments_path()] {
            path.create_dir().map_err(failed(path))?;
        }
        Ok(this)
    }

    /// Increments and returns the start counter. Unlike a clock, it never decreases.
    ///
    /// # Errors
    /// `Io` if the counter cannot be stored.
    pub fn count_start(&self) -> Result<u64, DataDirectoryError> {
        let path = self.root.join(STARTS);
        let earlier = self.starts().map_err(failed(&path))?.unwrap_or(0);
        let start: u64 = u64::saturating_add(earlier, 1);
        path.write_atomically(start.to_string().as_bytes()).map_err(failed(&path))?;
        Ok(start)
    }

    /// `None` before the first start.
    fn starts(&self) -> io::Result<Option<u64>> {
        match self.root.join(STARTS).read() {
            Ok(text) => {
                let no_number = || io::Error::new(io::ErrorKind::InvalidData, "not a number");
                String::from_utf8_lossy(&text).trim().parse().map(Some).map_err(|_| no_number())
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Quarantines a corrupt start counter and resumes from `above`, which must exceed all earlier
    /// values. Returns the file's new path; `None` if it was intact.
    ///
    /// # Errors
    /// `Io`: it can't be read or written.
    pub fn repair_starts(&self, above: u64) -> Result<Option<DiskPath>, DataDirectoryError> {
        let path = self.root.join(STARTS);
        match self.starts() {
            Ok(_) => Ok(None),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                let aside = self.set_file_aside(STARTS)?;
                path.write_atomically(above.to_string().as_bytes()).map_err(failed(&path))?;
                Ok(Some(aside))
            }
            Err(source) => Err(failed(&path)(source)),
        }
    }

    /// Quarantines the log and snapshots, but not the identity. Returns their new location.
    ///
    /// # Errors
    /// `Io`: something can't be moved.
    pub fn set_aside(&self) -> Result<DiskPath, DataDirectoryError> {
        let aside = self.new_aside()?;
        for directory in [&self.log_path(), &self.snapshots_path(), &self.segments_path()] {
            if directory.exists() {
                directory.rename(&aside.join(directory.name())).map_err(failed(directory))?;
            }
            directory.create_dir().map_err(failed(directory))?;
        }
        self.log_path().sync_parent().map_err(failed(&self.root))?;
        Ok(aside)
    }

    /// Quarantines one file and returns its new path.
    ///
    /// # Errors
    /// `Io`: it can't be moved.
    pub fn set_file_aside(&self, name: &str) -> Result<DiskPath, DataDirectoryError> {
        let (path, aside) = (self.root.join(name), self.new_aside()?.join(name));
        path.rename(&aside).map_err(failed(&path))?;
        path.sync_parent().map_err(failed(&path))?;
        Ok(aside)
    }

    /// Creates a quarantine directory.
    fn new_aside(&self) -> Result<DiskPath, DataDirectoryError> {
        Self::new_aside_in(&self.root)
    }

    pub(super) fn new_aside_in(root: &DiskPath) -> Result<DiskPath, DataDirectoryError> {
        let names = (1u64..).map(|number| root.join(format!("{ASIDE}{number}")));
        let mut free = names.skip_while(|path| path.exists());
        let aside = free.next().unwrap_or_else(|| root.join(ASIDE));
        aside.create_dir().map_err(failed(&aside))?;
        Ok(aside)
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
        assert_eq!(holder(locks, 42), Some(9));
        assert_eq!(holder(locks, 4), None);
        assert_eq!(LockHolder { process: None }.to_string(), "another process");
    }

    #[test]
    fn what_is_set_aside_is_kept_and_each_time_elsewhere() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(&temporary.path().join("data")).unwrap();
        for number in 1..3 {
            fs::write(directory.log_path().join("1.log"), number.to_string()).unwrap();
            let aside = directory.set_aside().unwrap();
            assert!(aside.path().ends_with(format!("damaged-{number}")));
            assert_eq!(fs::read_to_string(aside.join("log/1.log")).unwrap(), number.to_string());
            assert!(aside.join("snapshots").path().is_dir());
            assert_eq!(fs::read_dir(directory.log_path()).unwrap().count(), 0);
        }
    }

    #[test]
    fn starts_are_counted_and_a_count_that_is_no_number_is_named() {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("data");
        for expected in 1..4 {
            let directory = DataDirectory::open(&path).unwrap();
            assert_eq!(directory.count_start().unwrap(), expected);
        }
        fs::write(path.join("starts"), "?").unwrap();
        let error = DataDirectory::open(&path).unwrap().count_start().unwrap_err();
        assert!(error.to_string().ends_with("starts"), "{error}");
    }

    #[test]
    fn a_count_of_starts_that_is_none_is_set_aside_and_goes_on_above_all_before() {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("data");
        let directory = DataDirectory::open(&path).unwrap();
        assert_eq!(directory.repair_starts(1_000).unwrap(), None);
        directory.count_start().unwrap();
        assert_eq!(directory.repair_starts(1_000).unwrap(), None);
        for damage in [&b"\xFF\xFE"[..], b"?", b""] {
            fs::write(path.join("starts"), damage).unwrap();
            let aside = directory.repair_starts(1_000).unwrap().unwrap();
            assert_eq!(fs::read(aside).unwrap(), damage);
            assert_eq!(directory.count_start().unwrap(), 1_001);
        }
        assert_eq!(count_set_aside(&path), 3);
    }
}
