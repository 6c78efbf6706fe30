//! The interface between storage and the operating system, which a simulation replaces.

use std::fmt::Debug;
use std::io;
use std::path::{Display, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::os_file_system::OsFileSystem;

/// Files, and everything else that makes storage nondeterministic. Any file access may block.
pub trait FileSystem: Debug + Send + Sync {
    /// Opens a file. Only its owner may access a new one.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>>;

    /// The paths of a directory's entries.
    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>>;

    /// Whether a file or directory exists.
    fn exists(&self, path: &Path) -> bool;

    /// The creation time in nanoseconds, which copying does not preserve; `None` if unsupported.
    fn created(&self, _path: &Path) -> Option<u64> {
        None
    }

    /// Creates a directory and its parents, unless they exist.
    fn create_dir(&self, path: &Path) -> io::Result<()>;

    /// Moves a file or directory atomically, replacing a file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file. It stays readable while it is open.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Removes a directory with its contents.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;

    /// The free space of the volume that holds `path`.
    fn free_bytes(&self, path: &Path) -> io::Result<u64>;

    /// The number of syncs that have returned, or 0 if they are not counted.
    fn completed_syncs(&self) -> u64 {
        0
    }

    /// The sizes of files and caches.
    fn sizes(&self) -> Sizes;

    /// Monotonic time since an arbitrary instant.
    fn now(&self) -> Duration;

    /// A number that clients cannot predict.
    fn random(&self) -> io::Result<u64>;

    /// Runs a job's steps in the background.
    fn spawn(&self, name: &'static str, job: Job) -> io::Result<Box<dyn JobHandle>>;
}

/// How to open a file. Every mode allows reading.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// An existing file, read-only; or a directory, to sync it.
    Read,
    /// An existing file.
    Write,
    /// Creates the file if it is missing.
    Create,
    /// Creates the file, or empties it.
    Truncate,
}

/// An open file. The methods behave like those of [`std::fs::File`].
pub trait File: Debug + Send + Sync {
    /// Fills the buffer from `offset` on.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;

    /// Writes all bytes from `offset` on.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// The length in bytes.
    fn size(&self) -> io::Result<u64>;

    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, bytes: u64) -> io::Result<()>;

    /// Makes the content durable, but not the name.
    fn sync_data(&self) -> io::Result<()>;

    /// Also makes the metadata durable, or a directory's entries.
    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }

    /// Reserves blocks for the first `bytes` without writing them.
    fn allocate(&self, _bytes: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Closes a large file that may have been removed from `path`, without blocking.
    fn discard(self: Box<Self>, _path: &Path) {}
}

/// The sizes of files and caches. A simulation shrinks them, so that short runs exceed them.
#[derive(Debug, Clone, Copy)]
pub struct Sizes {
    /// A write-ahead log segment, including its header.
    pub log_segment_bytes: u64,
    /// The cache of log entries, used for replication and for applying entries.
    pub log_cache_bytes: usize,
    /// The size at which a message segment is sealed.
    pub message_segment_bytes: u64,
    /// The message cache overshoot at which the disk counts as too slow.
    pub spill_margin_bytes: u64,
}

/// One step of background work. Once the argument is true, the job must work towards `Done`.
pub type Job = Box<dyn FnMut(bool) -> Next + Send>;

/// When a job's next step runs. [`JobHandle::finish`] ends every wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// At once.
    Now,
    /// When the job is woken, or after the timeout.
    Idle(Option<Duration>),
    /// After this pause, even if the job is woken earlier.
    Retry(Duration),
    /// Never.
    Done,
}

/// Controls a job. Dropping it finishes the job.
pub trait JobHandle: Debug + Send + Sync {
    /// Ends the current or the next idle wait.
    fn wake(&self);

    /// Tells the job to close, and blocks until it is done.
    fn finish(&self);
}

/// A path on a [`FileSystem`], whose methods it forwards to.
#[derive(Debug, Clone)]
pub struct DiskPath {
    file_system: Arc<dyn FileSystem>,
    path: PathBuf,
}

impl From<&Path> for DiskPath {
    /// A path on the operating system's file system.
    fn from(path: &Path) -> Self {
        Self::new(Arc::new(OsFileSystem), path)
    }
}

impl DiskPath {
    /// A path on any file system.
    pub fn new(file_system: Arc<dyn FileSystem>, path: impl Into<PathBuf>) -> Self {
        Self { file_system, path: path.into() }
    }

    /// The file system that the path is on.
    #[must_use]
    pub fn file_system(&self) -> &dyn FileSystem {
        &*self.file_system
    }

    /// The bare path, for messages.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Formats the path.
    #[must_use]
    pub fn display(&self) -> Display<'_> {
        self.path.display()
    }

    /// The last component; empty unless it is UTF-8.
    #[must_use]
    pub fn name(&self) -> &str {
        self.path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    /// An entry of this directory.
    #[must_use]
    pub fn join(&self, name: impl AsRef<Path>) -> Self {
        self.with_path(self.path.join(name))
    }

    /// The directory that contains this path.
    #[must_use]
    pub fn parent(&self) -> Self {
        self.with_path(self.path.parent().unwrap_or(&self.path).to_owned())
    }

    fn with_path(&self, path: PathBuf) -> Self {
        Self::new(Arc::clone(&self.file_system), path)
    }

    /// Opens the file.
    pub fn open(&self, mode: OpenMode) -> io::Result<Box<dyn File>> {
        self.file_system.open(&self.path, mode)
    }

    /// Reads the whole file.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        let file = self.open(OpenMode::Read)?;
        let mut content = vec![0; file.size()? as usize];
        file.read_exact_at(&mut content, 0)?;
        Ok(content)
    }

    /// The directory's entries, sorted by name.
    pub fn list(&self) -> io::Result<Vec<Self>> {
        let mut paths = self.file_system.list(&self.path)?;
        paths.sort();
        Ok(paths.into_iter().map(|path| self.with_path(path)).collect())
    }

    /// Whether the file or directory exists.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.file_system.exists(&self.path)
    }

    /// Creates the directory, unless it exists.
    pub fn create_dir(&self) -> io::Result<()> {
        self.file_system.create_dir(&self.path)
    }

    /// Moves the file or directory.
    pub fn rename(&self, to: &Self) -> io::Result<()> {
        self.file_system.rename(&self.path, &to.path)
    }

    /// Removes the file.
    pub fn remove(&self) -> io::Result<()> {
        self.file_system.remove(&self.path)
    }

    /// Removes the directory with its contents.
    pub fn remove_dir_all(&self) -> io::Result<()> {
        self.file_system.remove_dir_all(&self.path)
    }

    /// The volume's free space.
    pub fn free_bytes(&self) -> io::Result<u64> {
        self.file_system.free_bytes(&self.path)
    }

    /// Syncs the parent directory, making a create, rename or remove durable.
    pub fn sync_parent(&self) -> io::Result<()> {
        let parent = self.path.parent().filter(|parent| !parent.as_os_str().is_empty());
        self.file_system.open(parent.unwrap_or(Path::new(".")), OpenMode::Read)?.sync_all()
    }

    /// Writes the file so that a crash leaves either the old or the new content.
    pub fn write_atomically(&self, content: &[u8]) -> io::Result<()> {
        let temporary = self.with_path(self.path.with_file_name(format!("{}.new", self.name())));
        let file = temporary.open(OpenMode::Truncate)?;
        file.write_all_at(content, 0)?;
        file.sync_all()?;
        temporary.rename(self)?;
        self.sync_parent()
    }
}

/// Only tests may bypass the file system.
#[cfg(test)]
impl AsRef<Path> for DiskPath {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}
