//! Keeps damaged files in `damaged-<number>` directories, for diagnosis. IO.

use std::io;
use std::path::Path;

use broker_process::poison_free_lock::lock;
use rustix::io::Errno;

use super::{Copies, DataDirectory, DiskPath, OpenMode};

const PREFIX: &str = "damaged-";

/// Marks a replica that may have entries which the cluster lacks. Holds its last erasure's time.
const DIVERGED: &str = "diverged";

/// Maximum directories per kind. The oldest stays, because later damage is often its consequence.
const DIRECTORIES_MAX: usize = 3;

/// Counts the quarantine directories in a data directory.
#[must_use]
pub fn count_quarantines(data_directory: &Path) -> u64 {
    list_quarantines(&data_directory.into()).len() as u64
}

/// Whether a read failed because of the file, rather than permissions or exhausted resources.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
    match Errno::from_io_error(error) {
        Some(Errno::IO | Errno::BADMSG) => true,
        #[cfg(target_os = "linux")]
        Some(Errno::UCLEAN) => true,
        _ => matches!(error.kind(), InvalidData | NotFound | UnexpectedEof),
    }
}

fn list_quarantines(root: &DiskPath) -> Vec<(u64, DiskPath)> {
    let number = |path: DiskPath| Some((path.name().strip_prefix(PREFIX)?.parse().ok()?, path));
    let mut all: Vec<_> = root.list().unwrap_or_default().into_iter().filter_map(number).collect();
    all.sort_by_key(|(number, _)| *number);
    all
}

/// The time of a diverged replica's last erasure, or 0. `None` for any other directory.
fn read_diverged(directory: &DiskPath) -> Option<u64> {
    let marker = directory.join(DIVERGED);
    let content = marker.exists().then(|| marker.read().unwrap_or_default())?;
    Some(String::from_utf8_lossy(&content).parse().unwrap_or(0))
}

fn write_diverged(directory: &DiskPath, erased_at: u64) -> io::Result<()> {
    let marker = directory.join(DIVERGED);
    if marker.write_atomically(erased_at.to_string().as_bytes()).is_err() && !marker.exists() {
        // An empty file fits on a full disk.
        marker.open(OpenMode::Create)?.sync_all()?;
    }
    marker.sync_parent()
}

impl DataDirectory {
    /// Keeps the replica, once quarantined, until an erasure later than `erased_at`.
    pub(crate) fn mark_diverged(&self, erased_at: u64) -> io::Result<()> {
        write_diverged(self.root(), erased_at)
    }

    /// Quarantines a file or directory, if it exists.
    pub(crate) fn quarantine(&self, path: &DiskPath) -> io::Result<()> {
        if !path.exists() {
            return Ok(());
        }
        let mut current = lock(&self.quarantine);
        let usable = current.take().filter(|it| it.exists() && !it.join(path.name()).exists());
        let directory = usable.map_or_else(|| Self::new_quarantine(self.root()), Ok)?;
        let to = current.insert(directory).join(path.name());
        path.rename(&to)?;
        tracing::warn!(from = %path.display(), to = %to.display(), "quarantined damaged data");
        to.sync_parent().and_then(|()| path.sync_parent())
    }

    /// Quarantines the log, snapshot and segments. Deletes them if their replacement would not
    /// fit, unless they have diverged.
    pub(crate) fn quarantine_replica(&self) -> io::Result<()> {
        let parts = [self.log_path(), self.snapshots_path(), self.segments_path()];
        let files = parts.iter().flat_map(|part| part.list().unwrap_or_default());
        let bytes: u64 = files.flat_map(|file| file.open(OpenMode::Read)?.size()).sum();
        let fits = self.root().free_bytes()? > bytes;
        if !fits {
            self.clear_quarantine("the disk is nearly full", 0)?;
        }
        let diverged = read_diverged(self.root());
        if let Some(erased_at) = diverged {
            let directory = Self::new_quarantine(self.root())?;
            write_diverged(&directory, erased_at)?;
            *lock(&self.quarantine) = Some(directory);
        }
        self.quarantine(&Copies::new(self).path())?;
        for part in &parts {
            if fits || diverged.is_some() { self.quarantine(part) } else { part.remove_dir_all() }?;
            part.create_dir()?;
        }
        if diverged.is_some() {
            self.root().join(DIVERGED).remove()?;
        }
        self.log_path().sync_parent()
    }

    pub(crate) fn has_quarantine(&self) -> bool {
        !list_quarantines(self.root()).is_empty()
    }

    /// Deletes the quarantine, but a diverged replica only if it missed the erasure at `erased_at`.
    pub(crate) fn clear_quarantine(&self, reason: &str, erased_at: u64) -> io::Result<()> {
        let mut all = list_quarantines(self.root());
        all.retain(|(_, path)| read_diverged(path).is_none_or(|own| own < erased_at));
        all.iter().try_for_each(|(_, path)| {
            tracing::info!(path = %path.display(), reason, "deleting quarantined data");
            path.remove_dir_all().and_then(|()| path.sync_parent())
        })
    }

    pub(super) fn new_quarantine(root: &DiskPath) -> io::Result<DiskPath> {
        let all = list_quarantines(root);
        let (diverged, damaged): (Vec<&DiskPath>, Vec<&DiskPath>) =
            all.iter().map(|(_, path)| path).partition(|path| read_diverged(path).is_some());
        for kind in [diverged, damaged] {
            let mut surplus = kind.into_iter().skip(1).rev().skip(DIRECTORIES_MAX - 2);
            surplus.try_for_each(DiskPath::remove_dir_all)?;
        }
        let number = all.last().map_or(1, |(number, _)| number.saturating_add(1));
        let path = root.join(format!("{PREFIX}{number}"));
        path.create_dir().and_then(|()| path.sync_parent()).map(|()| path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diverged_replica_is_kept_until_an_erasure_that_it_missed() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(temporary.path()).unwrap();
        directory.quarantine_replica().unwrap();
        directory.log_path().join("entries").write_atomically(b"acknowledged").unwrap();
        directory.mark_diverged(7).unwrap();
        directory.quarantine_replica().unwrap();
        let kept = list_quarantines(directory.root()).pop().unwrap().1.join("log/entries");
        for _ in 0..=DIRECTORIES_MAX {
            directory.quarantine_replica().unwrap();
        }
        directory.clear_quarantine("low disk space", 0).unwrap();
        directory.clear_quarantine("an erasure that it applied", 7).unwrap();
        assert_eq!(count_quarantines(temporary.path()), 1);
        assert_eq!(kept.read().unwrap(), b"acknowledged");
        directory.clear_quarantine("a later erasure", 8).unwrap();
        assert!(!directory.has_quarantine());
    }

    #[test]
    fn the_first_and_the_latest_quarantines_are_kept() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(temporary.path()).unwrap();
        let file = directory.root().join("starts");
        for number in 1..=11 {
            file.write_atomically(&[number]).unwrap();
            directory.quarantine(&file).unwrap();
        }
        let kept = list_quarantines(directory.root()).into_iter();
        let kept: Vec<_> = kept.flat_map(|(_, path)| path.join("starts").read().unwrap()).collect();
        assert_eq!(kept, [1, 10, 11]);
    }
}
