//! The operating system's files and threads. IO.

use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, LazyLock, Mutex};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};
use std::{fs, io};

use broker_process::atomic_file::sync_parent;
use broker_process::critical_tasks;
use broker_process::poison_free_lock::lock;
use rustix::fs::{FallocateFlags, fallocate};

use super::file_system::{File, FileSystem, Job, JobHandle, Next, OpenMode, Sizes};
use crate::runtime_traits::{Environment, Process};

/// Bytes of a removed file that are freed at a time.
const FREE_BYTES: u64 = 8 << 20;

static COMPLETED_SYNCS: AtomicU64 = AtomicU64::new(0);

#[derive(Debug)]
pub(super) struct OsFileSystem;

impl FileSystem for OsFileSystem {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>> {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(mode != OpenMode::Read)
            .create(matches!(mode, OpenMode::Create | OpenMode::Truncate))
            .truncate(mode == OpenMode::Truncate)
            .mode(0o600)
            .open(path)?;
        Ok(Box::new(OsFile(file)))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        fs::read_dir(directory)?.map(|entry| entry.map(|entry| entry.path())).collect()
    }

    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }

    fn created(&self, path: &Path) -> Option<u64> {
        let created = fs::metadata(path).ok()?.created().ok()?;
        Some(created.duration_since(std::time::UNIX_EPOCH).ok()?.as_nanos() as u64)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let found = rustix::fs::statvfs(path)?;
        Ok(found.f_bavail.saturating_mul(found.f_frsize))
    }

    fn completed_syncs(&self) -> u64 {
        COMPLETED_SYNCS.load(Relaxed)
    }

    fn sizes(&self) -> Sizes {
        Sizes {
            log_segment_bytes: 8 << 20,
            log_cache_bytes: 8 << 20,
            message_segment_bytes: 64 << 20,
            spill_margin_bytes: 16 << 20,
        }
    }

    fn now(&self) -> Duration {
        static START: LazyLock<Instant> = LazyLock::new(Instant::now);
        START.elapsed()
    }

    fn random(&self) -> io::Result<u64> {
        let mut bytes = [0; 8];
        Process::fill_random(&mut bytes)?;
        Ok(u64::from_be_bytes(bytes))
    }

    fn spawn(&self, name: &'static str, job: Job) -> io::Result<Box<dyn JobHandle>> {
        let signals = Arc::<Signals>::default();
        let own = Arc::clone(&signals);
        let work = move || critical_tasks::thread(name, || run(job, &own));
        let handle = thread::Builder::new().name(name.to_owned()).spawn(work)?;
        let thread = handle.thread().clone();
        Ok(Box::new(JobThread { signals, thread, handle: Mutex::new(Some(handle)) }))
    }
}

#[derive(Debug)]
struct OsFile(fs::File);

impl File for OsFile {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.0.set_len(bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data().inspect(|()| _ = COMPLETED_SYNCS.fetch_add(1, Relaxed))
    }

    fn sync_all(&self) -> io::Result<()> {
        self.0.sync_all().inspect(|()| _ = COMPLETED_SYNCS.fetch_add(1, Relaxed))
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        Ok(fallocate(&self.0, FallocateFlags::empty(), 0, bytes)?)
    }

    fn discard(self: Box<Self>, path: &Path) {
        let path = path.to_owned();
        let discard = move || free_in_steps(&self.0, &path);
        let _ = thread::Builder::new().name("discard".to_owned()).spawn(discard);
    }
}

/// Truncates an unlinked file gradually. Freeing all blocks at once would stall log fsyncs on a
/// disk with discard enabled. After an error, closing the file frees the rest.
fn free_in_steps(file: &fs::File, path: &Path) -> io::Result<()> {
    let metadata = file.metadata()?;
    if metadata.nlink() > 0 || metadata.len() <= FREE_BYTES {
        return Ok(());
    }
    // A crash must not undo the unlink.
    sync_parent(path)?;
    for steps_left in (1..metadata.len().div_ceil(FREE_BYTES)).rev() {
        let began = Instant::now();
        file.set_len(steps_left * FREE_BYTES)?;
        file.sync_all()?;
        // Leave half of the disk time to the log.
        thread::sleep(began.elapsed());
    }
    Ok(())
}

#[derive(Debug, Default)]
struct Signals {
    is_woken: AtomicBool,
    is_closing: AtomicBool,
}

#[derive(Debug)]
struct JobThread {
    signals: Arc<Signals>,
    thread: Thread,
    handle: Mutex<Option<JoinHandle<()>>>,
}

impl JobHandle for JobThread {
    fn wake(&self) {
        if !self.signals.is_woken.swap(true, SeqCst) {
            self.thread.unpark();
        }
    }

    fn finish(&self) {
        self.signals.is_closing.store(true, SeqCst);
        self.thread.unpark();
        let handle = lock(&self.handle).take();
        if let Some(handle) = handle
            && self.thread.id() != thread::current().id()
            && handle.join().is_err()
        {
            tracing::error!(thread = self.thread.name(), "a storage thread panicked");
        }
    }
}

impl Drop for JobThread {
    fn drop(&mut self) {
        self.finish();
    }
}

fn run(mut job: Job, signals: &Signals) {
    let Signals { is_woken, is_closing } = signals;
    loop {
        is_woken.swap(false, SeqCst);
        let (timeout, is_idle) = match job(is_closing.load(SeqCst)) {
            Next::Now => continue,
            Next::Idle(timeout) => (timeout, true),
            Next::Retry(pause) => (Some(pause), false),
            Next::Done => return,
        };
        let since = Instant::now();
        while !(is_closing.load(SeqCst) || is_idle && is_woken.load(SeqCst)) {
            match timeout.map(|timeout| timeout.checked_sub(since.elapsed())) {
                None => thread::park(),
                Some(Some(left)) => thread::park_timeout(left),
                Some(None) => break,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unlinked_file_is_truncated() {
        let directory = tempfile::tempdir().unwrap();
        let (path, link) = (directory.path().join("snapshot"), directory.path().join("link"));
        let file = fs::File::create(&path).unwrap();
        file.set_len(3 * FREE_BYTES).unwrap();
        fs::hard_link(&path, &link).unwrap();
        for (name, steps_left) in [(&path, 3), (&link, 1)] {
            fs::remove_file(name).unwrap();
            free_in_steps(&file, &path).unwrap();
            assert_eq!(file.metadata().unwrap().len(), steps_left * FREE_BYTES);
        }
    }
}
