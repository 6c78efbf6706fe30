//! Keeps damaged files in `damaged-<number>` directories, for diagnosis. IO.

use std::io;
use std::path::Path;

use broker_process::poison_free_lock::lock;
use rustix::io::Errno;

use super::{Copies, DataDirectory, DiskPath, OpenMode};

const PREFIX: &str = "damaged-";

/// Maximum directories. The oldest stays, because later damage is often its consequence.
const DIRECTORIES_MAX: usize = 3;

/// Counts the quarantine directories in a data directory.
#[must_use]
pub fn count_set_aside(data_directory: &Path) -> u64 {
    numbered(&data_directory.into()).len() as u64
}

/// Whether a read failed because of the file, rather than permissions or exhausted resources.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
    matches!(error.kind(), InvalidData | NotFound | UnexpectedEof)
        || matches!(Errno::from_io_error(error), Some(Errno::IO | Errno::BADMSG | Errno::UCLEAN))
}

fn numbered(root: &DiskPath) -> Vec<(u64, DiskPath)> {
    let number = |path: DiskPath| Some((path.name().strip_prefix(PREFIX)?.parse().ok()?, path));
    let mut all: Vec<_> = root.list().unwrap_or_default().into_iter().filter_map(number).collect();
    all.sort_by_key(|(number, _)| *number);
    all
}

impl DataDirectory {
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

    /// Quarantines the log, snapshot and segments; deletes them if their replacement would not fit.
    pub(crate) fn quarantine_replica(&self) -> io::Result<()> {
        let parts = [self.log_path(), self.snapshots_path(), self.segments_path()];
        let files = parts.iter().flat_map(|part| part.list().unwrap_or_default());
        let bytes: u64 = files.flat_map(|file| file.open(OpenMode::Read)?.size()).sum();
        let fits = self.root().free_bytes()? > bytes;
        if !fits {
            self.clear_quarantine("the disk is nearly full")?;
        }
        self.quarantine(&Copies::new(self).path())?;
        for part in &parts {
            if fits { self.quarantine(part) } else { part.remove_dir_all() }?;
            part.create_dir()?;
        }
        self.log_path().sync_parent()
    }

    pub(crate) fn has_quarantine(&self) -> bool {
        !numbered(self.root()).is_empty()
    }

    pub(crate) fn clear_quarantine(&self, reason: &str) -> io::Result<()> {
        numbered(self.root()).iter().try_for_each(|(_, path)| {
            tracing::info!(path = %path.display(), reason, "deleting quarantined data");
            path.remove_dir_all().and_then(|()| path.sync_parent())
        })
    }

    pub(super) fn new_quarantine(root: &DiskPath) -> io::Result<DiskPath> {
        let all = numbered(root);
        let mut surplus = all.iter().skip(1).rev().skip(DIRECTORIES_MAX - 2);
        surplus.try_for_each(|(_, path)| path.remove_dir_all())?;
        let number = all.last().map_or(1, |(number, _)| number.saturating_add(1));
        let path = root.join(format!("{PREFIX}{number}"));
        path.create_dir().and_then(|()| path.sync_parent()).map(|()| path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_and_the_latest_quarantines_are_kept() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(temporary.path()).unwrap();
        let file = directory.root().join("starts");
        for number in 1..=11 {
            file.write_atomically(&[number]).unwrap();
            directory.quarantine(&file).unwrap();
        }
        let kept = numbered(directory.root()).into_iter();
        let kept: Vec<_> = kept.flat_map(|(_, path)| path.join("starts").read().unwrap()).collect();
        assert_eq!(kept, [1, 10, 11]);
    }
}
