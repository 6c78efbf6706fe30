//! File access for message segments. IO.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex};

use broker_core::message_store::ReadAt;
use broker_process::poison_free_lock::lock;

use crate::storage::{DataDirectory, DiskPath, File, OpenMode};

/// Maximum open files. The earliest opened is closed first.
const OPEN_MAX: usize = 256;

/// The name of a segment's file.
pub(crate) fn file_name(id: u64) -> String {
    format!("{id:016x}.segment")
}

/// Segment files by ID. Every call may block or return a disk error.
#[derive(Debug)]
pub(super) struct SegmentFiles {
    path: DiskPath,
    /// Kept open, because running out of descriptors would otherwise count as a failed fsync.
    directory: Box<dyn File>,
    open: Mutex<VecDeque<(u64, Arc<dyn File>)>>,
}

#[derive(Debug)]
struct Reopened(Box<dyn File>, u64);

impl ReadAt for Reopened {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }

    fn segment(&self) -> Option<u64> {
        Some(self.1)
    }
}

impl SegmentFiles {
    /// The free space beyond one log segment.
    pub(super) fn spare_bytes(&self) -> u64 {
        let free = self.path.free_bytes().unwrap_or(u64::MAX);
        free.saturating_sub(self.path.file_system().sizes().log_segment_bytes)
    }

    pub(super) fn new(path: &DiskPath) -> io::Result<Self> {
        Ok(Self {
            path: path.clone(),
            directory: path.open(OpenMode::Read)?,
            open: Mutex::default(),
        })
    }

    fn file(&self, id: u64, creates: bool) -> io::Result<Arc<dyn File>> {
        if let Some((_, file)) = lock(&self.open).iter().rfind(|(open, _)| *open == id) {
            return Ok(Arc::clone(file));
        }
        let path = self.path.join(file_name(id));
        let mode = if creates { OpenMode::Create } else { OpenMode::Write };
        // Clients may have taken all other descriptors.
        let opened = path.open(mode).or_else(|_| {
            lock(&self.open).pop_front();
            path.open(mode)
        })?;
        let file: Arc<dyn File> = opened.into();
        let mut open = lock(&self.open);
        if open.len() >= OPEN_MAX {
            open.pop_front();
        }
        open.push_back((id, Arc::clone(&file)));
        Ok(file)
    }

    /// Opens the file that has the segment's name now.
    pub(super) fn reopen(&self, id: u64) -> io::Result<Arc<dyn ReadAt>> {
        Ok(Arc::new(Reopened(self.path.join(file_name(id)).open(OpenMode::Read)?, id)))
    }

    /// Moves a file, if it exists, to a quarantine directory beside the segments' directory.
    pub(super) fn quarantine(&self, id: u64) -> io::Result<()> {
        let path = self.path.join(file_name(id));
        if !path.exists() {
            return Ok(());
        }
        let aside = DataDirectory::new_quarantine(&self.path.parent())?;
        path.rename(&aside.join(path.name()))
    }

    /// The identifiers of all files.
    pub(super) fn list(&self) -> io::Result<Vec<u64>> {
        let mut ids = Vec::new();
        for file in self.path.list()? {
            let digits = file.name().strip_suffix(".segment");
            ids.extend(digits.and_then(|digits| u64::from_str_radix(digits, 16).ok()));
        }
        Ok(ids)
    }

    /// Fills the buffer from `offset` on.
    pub(super) fn read(&self, id: u64, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file(id, false)?.read_exact_at(buffer, offset)
    }

    /// Writes at `offset`. At 0 it creates the file, if need be.
    pub(super) fn write(&self, id: u64, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file(id, offset == 0)?.write_all_at(bytes, offset)
    }

    /// Returns once the file and its name are durable.
    pub(super) fn sync(&self, id: u64) -> io::Result<()> {
        self.file(id, false)?.sync_data()?;
        self.directory.sync_all()
    }

    /// Truncates a file to `bytes`. Returns `UnexpectedEof` if it is shorter.
    pub(super) fn truncate(&self, id: u64, bytes: u64) -> io::Result<()> {
        let file = self.file(id, false)?;
        match file.size()?.checked_sub(bytes) {
            None => Err(io::ErrorKind::UnexpectedEof.into()),
            Some(0) => Ok(()),
            Some(_) => file.set_len(bytes),
        }
    }

    /// Removes a file, if it exists.
    pub(super) fn remove(&self, id: u64) -> io::Result<()> {
        lock(&self.open).retain(|(open, _)| *open != id);
        match self.path.join(file_name(id)).remove() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}
