//! Notices changes in the folder of manifests. IO.
//!
//! The kernel reports most changes. A look every two seconds finds the others: those on some network and container
//! file systems, behind symbolic links, and in a folder that has replaced the watched one.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use notify::{RecommendedWatcher, RecursiveMode, Watcher as _};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Reports that wait; more would say nothing new.
const CHANGES_MAX: usize = 1;
/// How long after a change its neighbours are waited for: editors write in several steps.
const SETTLE: Duration = Duration::from_millis(10);
/// The time between two looks.
const LOOK: Duration = Duration::from_secs(2);

/// Path, modification time and size of each file.
type Listing = BTreeSet<(PathBuf, Option<SystemTime>, u64)>;

/// Watches one folder.
#[derive(Debug)]
pub(crate) struct FolderWatch {
    folder: PathBuf,
    told: mpsc::Receiver<()>,
    /// A change was noticed and its neighbours are waited for.
    is_settling: bool,
    /// A field, because callers cancel their wait more often than a look is due.
    look_at: Instant,
    /// The folder at the last change.
    seen: Listing,
    watcher: Option<RecommendedWatcher>,
}

impl FolderWatch {
    pub(crate) fn new(folder: &Path) -> Self {
        let (tell, told) = mpsc::channel(CHANGES_MAX);
        let watcher = notify::recommended_watcher(move |event: notify::Result<notify::Event>| {
            let is_reading = event.is_ok_and(|event| event.kind.is_access());
            if !is_reading {
                // Full: a change is told already.
                let _ = tell.try_send(());
            }
        });
        let watcher = watcher.ok().and_then(|mut watcher| {
            watcher.watch(folder, RecursiveMode::NonRecursive).ok()?;
            Some(watcher)
        });
        if watcher.is_none() {
            tracing::warn!(
                folder = %folder.display(),
                "the system does not tell of changes in this folder; it is looked at every two seconds"
            );
        }
        let (folder, look_at) = (folder.to_owned(), Instant::now() + LOOK);
        Self { folder, told, is_settling: false, look_at, seen: Listing::new(), watcher }
    }

    /// Ends when the folder should be read again. Cancel-safe: a noticed change is not forgotten.
    pub(crate) async fn changed(&mut self) {
        while !self.is_settling {
            tokio::select! {
                Some(()) = self.told.recv() => self.is_settling = true,
                () = tokio::time::sleep_until(self.look_at) => {
                    self.look_at = Instant::now() + LOOK;
                    self.is_settling = listing(&self.folder) != self.seen;
                }
            }
        }
        tokio::time::sleep(SETTLE).await;
        if let Some(watcher) = &mut self.watcher {
            // The path may name another folder now. If it names none, a later look finds the new one.
            let _ = watcher.watch(&self.folder, RecursiveMode::NonRecursive);
        }
        while self.told.try_recv().is_ok() {}
        self.seen = listing(&self.folder);
        self.is_settling = false;
    }
}

fn listing(folder: &Path) -> Listing {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let files = entries.filter_map(|entry| {
        let file = std::fs::metadata(entry.path()).ok().filter(std::fs::Metadata::is_file)?;
        Some((entry.path(), file.modified().ok(), file.len()))
    });
    files.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// On a real clock, a busy machine lets the change settle before the wait is given up.
    #[tokio::test(start_paused = true)]
    async fn a_change_is_told_even_when_waiting_for_it_was_given_up() {
        let dir = tempfile::tempdir().unwrap();
        let mut watch = FolderWatch::new(dir.path());
        std::fs::write(dir.path().join("a.yaml"), "x").unwrap();
        let deadline = tokio::time::Instant::now() + Duration::from_secs(30);
        while !watch.is_settling {
            assert!(tokio::time::Instant::now() < deadline);
            // Given up while the change settles.
            let _ = tokio::time::timeout(Duration::from_millis(5), watch.changed()).await;
        }
        watch.changed().await;
        assert!(!watch.is_settling);
    }

    /// Waits as `local up` does, which cancels the wait ten times a second.
    async fn notices_a_change(watch: &mut FolderWatch) -> bool {
        for _ in 0..100 {
            if tokio::time::timeout(Duration::from_millis(100), watch.changed()).await.is_ok() {
                return true;
            }
        }
        false
    }

    #[tokio::test(start_paused = true)]
    async fn a_folder_that_replaces_the_watched_one_is_followed() {
        let dir = tempfile::tempdir().unwrap();
        let (project, folder) = (dir.path().join("project"), dir.path().join("project/manifests"));
        std::fs::create_dir_all(&folder).unwrap();
        let mut watch = FolderWatch::new(&folder);
        assert!(!notices_a_change(&mut watch).await, "nothing has changed");
        // The kernel reports nothing of a parent that moves.
        std::fs::rename(&project, dir.path().join("earlier")).unwrap();
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::write(folder.join("users.yaml"), "x").unwrap();
        assert!(notices_a_change(&mut watch).await, "the new folder");
        std::fs::remove_file(folder.join("users.yaml")).unwrap();
        assert!(notices_a_change(&mut watch).await, "a deletion in it");
    }
}
