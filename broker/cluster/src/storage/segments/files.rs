//! File access for message segments. IO.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use broker_process::sync::lock;

/// Maximum open files. The earliest opened is closed first.
const OPEN_MAX: usize = 256;

/// Segment files by ID. Every call may block or return a disk error.
pub trait SegmentFiles: Debug + Send + Sync {
    /// The identifiers of all files.
    fn list(&self) -> io::Result<Vec<u64>>;

    /// Fills the buffer from `offset` on.
    fn read(&self, id: u64, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// Writes at `offset`. At 0 it creates the file, if need be.
    fn write(&self, id: u64, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Returns once the file and its name are durable.
    fn sync(&self, id: u64) -> io::Result<()>;

    /// Truncates a file to `bytes`. Returns `UnexpectedEof` if it is shorter.
    fn cut(&self, id: u64, bytes: u64) -> io::Result<()>;

    /// Removes a file, if it exists.
    fn remove(&self, id: u64) -> io::Result<()>;
}

/// The name of a segment's file.
pub(super) fn file_name(id: u64) -> String {
    format!("{id:016x}.segment")
}

#[derive(Debug)]
pub(super) struct SegmentDirectory {
    path: PathBuf,
    /// Kept open, because running out of descriptors would otherwise count as a failed fsync.
    directory: File,
    open: Mutex<VecDeque<(u64, Arc<File>)>>,
}

impl SegmentDirectory {
    pub(super) fn new(path: &Path) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), directory: File::open(path)?, open: Mutex::default() })
    }

    fn file(&self, id: u64, creates: bool) -> io::Result<Arc<File>> {
        if let Some((_, file)) = lock(&self.open).iter().rfind(|(open, _)| *open == id) {
            return Ok(Arc::clone(file));
        }
        let path = self.path.join(file_name(id));
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(creates).truncate(false).mode(0o600);
        // Clients may have taken all other descriptors.
        let file = Arc::new(options.open(&path).or_else(|_| {
            lock(&self.open).pop_front();
            options.open(&path)
        })?);
        let mut open = lock(&self.open);
        if open.len() >= OPEN_MAX {
            open.pop_front();
        }
        open.push_back((id, Arc::clone(&file)));
        Ok(file)
    }
}

impl SegmentFiles for SegmentDirectory {
    fn list(&self) -> io::Result<Vec<u64>> {
        let mut ids = Vec::new();
        for file in fs::read_dir(&self.path)? {
            let name = file?.file_name();
            let digits = name.to_str().and_then(|name| name.strip_suffix(".segment"));
            ids.extend(digits.and_then(|digits| u64::from_str_radix(digits, 16).ok()));
        }
        Ok(ids)
    }

    fn read(&self, id: u64, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file(id, false)?.read_exact_at(buffer, offset)
    }

    fn write(&self, id: u64, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file(id, offset == 0)?.write_all_at(bytes, offset)
    }

    fn sync(&self, id: u64) -> io::Result<()> {
        self.file(id, false)?.sync_data()?;
        self.directory.sync_all()
    }

    fn cut(&self, id: u64, bytes: u64) -> io::Result<()> {
        let file = self.file(id, false)?;
        match file.metadata()?.len().checked_sub(bytes) {
            None => Err(io::ErrorKind::UnexpectedEof.into()),
            Some(0) => Ok(()),
            Some(_) => file.set_len(bytes),
        }
    }

    fn remove(&self, id: u64) -> io::Result<()> {
        lock(&self.open).retain(|(open, _)| *open != id);
        match fs::remove_file(self.path.join(file_name(id))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}
