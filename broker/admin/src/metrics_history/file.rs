//! A fixed-size file that falls back to memory while disk writes fail. IO.
//!
//! Writes are not synced. They reach the kernel, so only a power failure loses samples.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

pub(super) const FILE_NAME: &str = "history";
/// In-memory writes before the disk is retried: about five minutes' worth.
pub(super) const WRITES_BEFORE_RETRY: u32 = 180;

pub(super) struct HistoryFile {
    path: PathBuf,
    size: usize,
    place: Place,
}

enum Place {
    Disk(File),
    Memory { bytes: Vec<u8>, writes: u32 },
}

impl HistoryFile {
    pub(super) fn open(dir: &Path, size: usize) -> Self {
        let path = dir.join(FILE_NAME);
        let place = match allocate(&path, size) {
            Ok(file) => Place::Disk(file),
            Err(error) => fall_back_to_memory(&path, size, &error),
        };
        Self { path, size, place }
    }

    /// Returns an empty vector on a read error.
    pub(super) fn read(&self, offset: usize, length: usize) -> Vec<u8> {
        match &self.place {
            Place::Memory { bytes, .. } => bytes[offset..offset + length].to_vec(),
            Place::Disk(file) => {
                let mut bytes = vec![0; length];
                file.read_exact_at(&mut bytes, offset as u64).map(|()| bytes).unwrap_or_default()
            }
        }
    }

    pub(super) fn write(&mut self, offset: usize, new: &[u8]) {
        if let Place::Disk(file) = &self.place
            && let Err(error) = file.write_all_at(new, offset as u64)
        {
            self.place = fall_back_to_memory(&self.path, self.size, &error);
        }
        let Place::Memory { bytes, writes } = &mut self.place else { return };
        bytes[offset..offset + new.len()].copy_from_slice(new);
        *writes = (*writes + 1) % WRITES_BEFORE_RETRY;
        if *writes == 0
            && let Ok(file) = allocate(&self.path, self.size)
            && file.write_all_at(bytes, 0).is_ok()
        {
            self.place = Place::Disk(file);
        }
    }
}

/// Preallocates the file, so samples can still be written on a full disk.
fn allocate(path: &Path, size: usize) -> io::Result<File> {
    let mut options = OpenOptions::new();
    let file =
        options.read(true).write(true).create(true).truncate(false).mode(0o600).open(path)?;
    let (length, zeros) = (file.metadata()?.len(), [0; 4_096]);
    for offset in (length..size as u64).step_by(zeros.len()) {
        file.write_all_at(&zeros, offset)?;
    }
    if file.metadata()?.len() > size as u64 {
        file.set_len(size as u64)?;
    }
    Ok(file)
}

fn fall_back_to_memory(path: &Path, size: usize, error: &io::Error) -> Place {
    let file = path.display();
    tracing::warn!(%file, %error, "cannot write the metrics history; keeping it in memory");
    let mut bytes = vec![0; size];
    // Unreadable data becomes a gap.
    let _ = File::open(path).and_then(|file| file.read_exact_at(&mut bytes, 0));
    Place::Memory { bytes, writes: 0 }
}
