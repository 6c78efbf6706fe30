//! An in-memory destination for tests. Every operation yields first, so a test can interleave or
//! interrupt backups at each one.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use operator_core::backup::{Failure, Reason};
use parking_lot::Mutex;
use tokio::task::yield_now;

use super::ByteStream;
use super::packs::{once, read_to_end};

#[derive(Default)]
pub(crate) struct MemoryStore {
    pub(super) files: Mutex<BTreeMap<String, Vec<u8>>>,
    /// The capacity; 0 if unlimited.
    pub(super) bytes_max: AtomicUsize,
    pub(super) written: AtomicUsize,
    /// Counts down to a single failure; 0 if none is pending.
    pub(super) fails_in: AtomicUsize,
}

impl MemoryStore {
    fn inject_failure(&self) -> Result<(), Failure> {
        let left = self.fails_in.load(Relaxed);
        self.fails_in.store(left.saturating_sub(1), Relaxed);
        if left == 1 { Err(Reason::DestinationFailed.with_message("injected")) } else { Ok(()) }
    }

    pub(super) fn bytes(&self) -> usize {
        self.files.lock().values().map(Vec::len).sum()
    }

    pub(super) async fn list(&self, prefix: &str) -> Result<Vec<String>, Failure> {
        yield_now().await;
        self.inject_failure()?;
        let files = self.files.lock();
        let names = files.keys().filter_map(|name| name.strip_prefix(prefix));
        Ok(names.filter(|name| !name.contains('/')).map(str::to_owned).collect())
    }

    pub(super) async fn read(&self, name: &str) -> Result<ByteStream, Failure> {
        yield_now().await;
        self.inject_failure()?;
        let content = self.files.lock().get(name).cloned();
        content.map(once).ok_or_else(|| Reason::DestinationFailed.with_message("no such file"))
    }

    pub(super) async fn write(&self, name: &str, pieces: ByteStream) -> Result<(), Failure> {
        let content = read_to_end(pieces).await?;
        yield_now().await;
        self.inject_failure()?;
        if (1..self.bytes() + content.len()).contains(&self.bytes_max.load(Relaxed)) {
            return Err(Reason::DestinationFull.with_message("full"));
        }
        self.written.fetch_add(content.len(), Relaxed);
        self.files.lock().insert(name.to_owned(), content);
        self.inject_failure()
    }

    pub(super) async fn remove(&self, name: &str) -> Result<(), Failure> {
        yield_now().await;
        self.inject_failure()?;
        self.files.lock().remove(name);
        self.inject_failure()
    }
}
