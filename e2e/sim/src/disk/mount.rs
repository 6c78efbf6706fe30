//! One process's access to a simulated disk.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use broker_cluster::storage::{File, FileSystem, Job, JobHandle, OpenMode, Sizes};
use broker_process::poison_free_lock::lock;

use super::inode::{Inode, eio};
use super::{Disk, Failure, Names, SIZES, Volume};
use crate::environment::elapsed;
use crate::process_state::ProcessState;

#[derive(Debug, Clone)]
pub(super) struct Mount {
    pub(super) disk: Disk,
    pub(super) process: ProcessState,
}

impl Mount {
    /// Admits one change to the disk, which may fail in the way `kind`.
    fn change(&self, kind: Failure) -> io::Result<MutexGuard<'_, Volume>> {
        let mut volume = self.disk.volume();
        match &mut volume.failure {
            _ if self.process.is_over() => {}
            Some((Failure::Crash, 0)) => {
                volume.failure = None;
                self.process.end();
            }
            #[cfg(test)]
            Some((Failure::Full, 0)) => return Err(ErrorKind::StorageFull.into()),
            Some((failure, 0)) if *failure == kind => {
                volume.failure = None;
                return Err(eio());
            }
            Some((_, left)) => *left = left.saturating_sub(1),
            None => {}
        }
        match self.process.is_over() {
            true => Err(io::Error::other("the process has ended")),
            false => Ok(volume),
        }
    }
}

fn key(path: &Path) -> &str {
    path.to_str().unwrap_or_default()
}

fn require(names: &Names, path: Option<&Path>) -> io::Result<()> {
    Ok(path.and_then(|path| names.get(key(path))).map(drop).ok_or(ErrorKind::NotFound)?)
}

/// Removes and returns a file, or a directory with its contents.
fn take_tree(names: &mut Names, root: &Path) -> Names {
    let (root, prefix) = (key(root), format!("{}/", key(root)));
    names.extract_if(.., |path, _| path == root || path.starts_with(&prefix)).collect()
}

impl FileSystem for Mount {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>> {
        if matches!(mode, OpenMode::Create | OpenMode::Truncate) && !self.exists(path) {
            let mut volume = self.change(Failure::Write)?;
            require(&volume.names, path.parent())?;
            volume.change_names().insert(key(path).to_owned(), Some(Arc::default()));
        }
        let inode = self.disk.volume().names.get(key(path)).ok_or(ErrorKind::NotFound)?.clone();
        let file = OpenFile { mount: self.clone(), inode };
        if mode == OpenMode::Truncate && file.size()? > 0 {
            file.set_len(0)?;
        }
        Ok(Box::new(file))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        let (volume, prefix) = (self.disk.volume(), format!("{}/", key(directory)));
        if volume.names.get(key(directory)).ok_or(ErrorKind::NotFound)?.is_some() {
            return Err(ErrorKind::NotADirectory.into());
        }
        let is_entry =
            |path: &&String| path.strip_prefix(&prefix).is_some_and(|it| !it.contains('/'));
        Ok(volume.names.keys().filter(is_entry).map(PathBuf::from).collect())
    }

    fn exists(&self, path: &Path) -> bool {
        self.disk.volume().names.contains_key(key(path))
    }

    fn created(&self, _: &Path) -> Option<u64> {
        Some(self.disk.volume().restores)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        if !self.exists(path) {
            let directories = path.ancestors().map(|path| (key(path).to_owned(), None));
            self.change(Failure::Write)?.change_names().extend(directories);
        }
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut volume = self.change(Failure::Write)?;
        require(&volume.names, Some(from))?;
        require(&volume.names, to.parent())?;
        let names = volume.change_names();
        for (path, inode) in take_tree(names, from) {
            names.insert(path.replacen(key(from), key(to), 1), inode);
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.remove_dir_all(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        require(&self.disk.volume().names, Some(path))?;
        take_tree(self.change(Failure::Write)?.change_names(), path);
        Ok(())
    }

    fn free_bytes(&self, _: &Path) -> io::Result<u64> {
        Ok(self.disk.volume().free_bytes())
    }

    fn sizes(&self) -> Sizes {
        SIZES
    }

    fn now(&self) -> Duration {
        elapsed()
    }

    fn random(&self) -> io::Result<u64> {
        Ok(self.disk.volume().random.number())
    }

    fn spawn(&self, _: &'static str, job: Job) -> io::Result<Box<dyn JobHandle>> {
        Ok(super::job::start(self.clone(), job))
    }
}

#[derive(Debug)]
struct OpenFile {
    mount: Mount,
    /// `None` for a directory.
    inode: Option<Arc<Mutex<Inode>>>,
}

impl OpenFile {
    fn inode(&self) -> io::Result<MutexGuard<'_, Inode>> {
        Ok(lock(self.inode.as_ref().ok_or(ErrorKind::IsADirectory)?))
    }
}

impl File for OpenFile {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.inode()?.read(buffer, offset as usize)
    }

    /// A full disk takes the part that fits.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let (volume, size) = (self.mount.change(Failure::Write)?, self.size()?);
        let free = if offset + bytes.len() as u64 > size { volume.free_bytes() } else { 0 };
        let fits = bytes.len().min((size + free).saturating_sub(offset) as usize);
        if fits > 0 {
            self.inode()?.write(&bytes[..fits], offset as usize);
        }
        if fits < bytes.len() { Err(ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.inode()?.cached.len() as u64)
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        let _volume = self.mount.change(Failure::Write)?;
        self.inode()?.resize(bytes as usize);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        match (self.mount.change(Failure::Sync), &self.inode) {
            (Ok(_), Some(inode)) => lock(inode).sync(),
            (Ok(mut volume), None) => volume.journal.clear(),
            (Err(error), Some(inode)) if error.raw_os_error().is_some() => {
                lock(inode).fail_sync();
                return Err(error);
            }
            (Err(error), _) => return Err(error),
        }
        Ok(())
    }
}
