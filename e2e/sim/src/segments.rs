//! Simulated segment files. After a crash, synced data survives and the rest is arbitrary.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use broker_cluster::storage::{SegmentFiles, Segments};
use broker_core::message_store::{MessageLost, MessageStore, StoredMessage};
use broker_core::router::Message;

use crate::disk::SimSnapshots;
use crate::random::Random;

/// Small, so that every run has many segments and compacts some.
const SEGMENT_BYTES: u64 = 1_500;
const CACHED_BYTES_MAX: u64 = 2_000;

#[derive(Debug, Default)]
pub(crate) struct File {
    pub(crate) bytes: Vec<u8>,
    /// The length of the synced prefix.
    synced: usize,
}

pub(crate) type Files = BTreeMap<u64, File>;

pub(crate) fn crash(files: &mut Files, random: &mut Random) {
    files.retain(|_, file| {
        file.bytes.truncate(file.synced + random.place(file.bytes.len() - file.synced + 1));
        file.bytes[file.synced..].iter_mut().step_by(40).for_each(|byte| *byte ^= 1);
        file.synced > 0 || random.percent(50)
    });
}

impl SegmentFiles for SimSnapshots {
    fn list(&self) -> io::Result<Vec<u64>> {
        Ok(self.disk.files(|files| files.keys().copied().collect()))
    }

    fn read(&self, id: u64, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.disk.files(|files| {
            let file = files.get(&id).ok_or(io::ErrorKind::NotFound)?;
            let mut rest = file.bytes.get(offset as usize..).unwrap_or_default();
            io::Read::read_exact(&mut rest, buffer)
        })
    }

    fn write(&self, id: u64, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.may_write()?;
        self.disk.files(|files| {
            let file = files.entry(id).or_default();
            file.synced = file.synced.min(offset as usize);
            file.bytes.resize(offset as usize, 0);
            file.bytes.extend_from_slice(bytes);
        });
        Ok(())
    }

    fn sync(&self, id: u64) -> io::Result<()> {
        self.may_write()?;
        let sync = |file: &mut File| file.synced = file.bytes.len();
        Ok(self.disk.files(|files| files.get_mut(&id).map(sync)).ok_or(io::ErrorKind::NotFound)?)
    }

    fn cut(&self, id: u64, bytes: u64) -> io::Result<()> {
        self.read(id, bytes - 1, &mut [0])?;
        self.write(id, bytes, &[])
    }

    fn remove(&self, id: u64) -> io::Result<()> {
        self.may_write()?;
        self.disk.files(|files| files.remove(&id));
        Ok(())
    }
}

/// The real message store, without its thread.
#[derive(Debug, Clone)]
pub(crate) struct SimMessages {
    access: SimSnapshots,
    segments: Arc<Segments>,
}

impl SimMessages {
    pub(crate) fn open(access: &SimSnapshots, random: u64) -> Self {
        let segments = Segments::open(Arc::new(access.clone()), SEGMENT_BYTES, random);
        Self { access: access.clone(), segments: Arc::new(segments.expect("a list never fails")) }
    }
}

impl AsRef<Arc<Segments>> for SimMessages {
    fn as_ref(&self) -> &Arc<Segments> {
        &self.segments
    }
}

impl MessageStore for SimMessages {
    fn keep(&self, message: Arc<Message>) -> StoredMessage {
        // After a failure the messages stay in memory.
        let _ = self.segments.spill(CACHED_BYTES_MAX);
        self.segments.keep(message)
    }

    fn is_behind(&self) -> bool {
        self.access.disk.is_slow()
    }

    fn lost(&self, lost: &MessageLost) {
        assert!(self.access.may_write().is_err(), "a running broker has lost a message: {lost:?}");
    }
}
