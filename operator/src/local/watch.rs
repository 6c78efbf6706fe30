//! Watches manifests for changes. IO.
//!
//! The kernel reports most changes. Polling every two seconds finds the rest: on some network and
//! container file systems, behind symbolic links, and in a replaced directory.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use broker_config::FileVersion;
use notify::{RecommendedWatcher, RecursiveMode, Watcher as _};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// One pending notification is enough.
const CHANGES_MAX: usize = 1;
/// Debounce delay, because editors write in several steps.
const SETTLE: Duration = Duration::from_millis(10);
/// The polling interval.
const LOOK: Duration = Duration::from_secs(2);

/// Path and version of each file.
type Listing = BTreeSet<(PathBuf, FileVersion)>;

/// Watches files and directories.
#[derive(Debug)]
pub(crate) struct ManifestWatch {
    paths: Vec<PathBuf>,
    notifications: mpsc::Receiver<()>,
    /// Whether a change is being debounced.
    is_debouncing: bool,
    /// Stored, because callers cancel their wait more often than the polling interval.
    poll_at: Instant,
    /// The listing at the last change.
    seen: Listing,
    watcher: Option<RecommendedWatcher>,
}

impl ManifestWatch {
    pub(crate) fn new(paths: Vec<PathBuf>) -> Self {
        let (tell, notifications) = mpsc::channel(CHANGES_MAX);
        let watched = paths.clone();
        let is_watched = move |path: &PathBuf| {
            path.ancestors().take(2).any(|it| watched.iter().any(|one| one == it))
        };
        let watcher = notify::recommended_watcher(move |event: notify::Result<notify::Event>| {
            let is_unrelated = event.is_ok_and(|event| {
                event.kind.is_access()
                    || !(event.need_rescan() || event.paths.iter().any(&is_watched))
            });
            if !is_unrelated {
                // If the channel is full, a notification is already pending.
                let _ = tell.try_send(());
            }
        });
        let (watcher, poll_at) = (watcher.ok(), Instant::now() + LOOK);
        let mut this = Self {
            paths,
            notifications,
            is_debouncing: false,
            poll_at,
            seen: Listing::new(),
            watcher,
        };
        if !this.subscribe() {
            tracing::warn!(
                "file notifications are unavailable; polling manifests every two seconds"
            );
        }
        this
    }

    /// Returns whether all paths are watched. A file is watched through its directory, because editors
    /// replace files.
    fn subscribe(&mut self) -> bool {
        let Some(watcher) = &mut self.watcher else { return false };
        let directories =
            self.paths.iter().map(|it| it.parent().filter(|_| !it.is_dir()).unwrap_or(it));
        directories.filter(|it| watcher.watch(it, RecursiveMode::NonRecursive).is_err()).count()
            == 0
    }

    /// Waits until the manifests should be reloaded. Cancel-safe: no change is lost.
    pub(crate) async fn changed(&mut self) {
        while !self.is_debouncing {
            tokio::select! {
                Some(()) = self.notifications.recv() => self.is_debouncing = true,
                () = tokio::time::sleep_until(self.poll_at) => {
                    self.poll_at = Instant::now() + LOOK;
                    self.is_debouncing = listing(&self.paths) != self.seen;
                }
            }
        }
        tokio::time::sleep(SETTLE).await;
        // A directory may have been replaced. If it is missing, polling finds its successor.
        self.subscribe();
        while self.notifications.try_recv().is_ok() {}
        self.seen = listing(&self.paths);
        self.is_debouncing = false;
    }
}

fn listing(paths: &[PathBuf]) -> Listing {
    let entries = paths.iter().flat_map(std::fs::read_dir).flatten().flatten();
    let files = entries.map(|entry| entry.path()).chain(paths.to_vec()).filter_map(|path| {
        let file = path.metadata().ok().filter(std::fs::Metadata::is_file)?;
        Some((path, FileVersion::from_metadata(&file)))
    });
    files.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With a real clock, a busy machine could let the change settle before the cancellation.
    #[tokio::test(start_paused = true)]
    async fn a_change_is_reported_even_after_a_cancelled_wait() {
        let dir = tempfile::tempdir().unwrap();
        let mut watch = ManifestWatch::new(vec![dir.path().into()]);
        std::fs::write(dir.path().join("a.yaml"), "x").unwrap();
        let deadline = tokio::time::Instant::now() + Duration::from_secs(30);
        while !watch.is_debouncing {
            assert!(tokio::time::Instant::now() < deadline);
            // Cancelled while the change settles.
            let _ = tokio::time::timeout(Duration::from_millis(5), watch.changed()).await;
        }
        watch.changed().await;
        assert!(!watch.is_debouncing);
    }

    #[test]
    fn a_replacement_with_the_same_size_and_modification_time_is_a_change() {
        let dir = tempfile::tempdir().unwrap();
        let (file, draft) = (dir.path().join("a.yaml"), dir.path().join("draft"));
        let [before, after] = ["Allow", "Deny "].map(|text| {
            std::fs::write(&draft, text).unwrap();
            std::fs::File::open(&draft).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
            std::fs::rename(&draft, &file).unwrap();
            listing(&[dir.path().into()])
        });
        assert_ne!(before, after);
    }

    /// Waits as `local up` does, which cancels the wait ten times a second.
    async fn notices_a_change(watch: &mut ManifestWatch) -> bool {
        for _ in 0..100 {
            if tokio::time::timeout(Duration::from_millis(100), watch.changed()).await.is_ok() {
                return true;
            }
        }
        false
    }

    #[tokio::test(start_paused = true)]
    async fn a_dir_that_replaces_the_watched_one_is_followed() {
        let dir = tempfile::tempdir().unwrap();
        let (project, watched) = (dir.path().join("project"), dir.path().join("project/manifests"));
        std::fs::create_dir_all(&watched).unwrap();
        let mut watch = ManifestWatch::new(vec![watched.clone()]);
        assert!(!notices_a_change(&mut watch).await, "nothing has changed");
        // The kernel sends no event when a parent directory moves.
        std::fs::rename(&project, dir.path().join("earlier")).unwrap();
        std::fs::create_dir_all(&watched).unwrap();
        std::fs::write(watched.join("users.yaml"), "x").unwrap();
        assert!(notices_a_change(&mut watch).await, "the new watched");
        std::fs::remove_file(watched.join("users.yaml")).unwrap();
        assert!(notices_a_change(&mut watch).await, "a deletion in it");
    }

    #[tokio::test(start_paused = true)]
    async fn a_file_is_followed_through_replacements_and_its_neighbours_are_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let (file, draft) = (dir.path().join("a.yaml"), dir.path().join("b.yaml"));
        let mut watch = ManifestWatch::new(vec![file.clone()]);
        std::fs::write(&draft, "").unwrap();
        assert!(!notices_a_change(&mut watch).await);
        for text in ["x", "xx", "xxx"] {
            std::fs::write(&draft, text).unwrap();
            std::fs::rename(&draft, &file).unwrap();
            assert!(notices_a_change(&mut watch).await, "{text}");
        }
    }
}
