//! Streaming encoding and decoding of Raft snapshots, which are never fully in memory. Pure.
//!
//! Layout, little endian: `[u8 version][u16 feature level][u8 number of secrets, 0 or 1][secret]
//! [u32 length][policy records as JSON][u64 messages]`, then per message `[u32 length][topic and
//! message as postcard]`, then the durable sessions in their own layout. Version 3 has no feature
//! level and a different session layout; it was written at level 1. Version 2 had no
//! secret or delayed messages, and version 1 no sessions.
//!
//! From feature level 4, `[u32 length][owners, serial and audit trail as JSON]` follows the
//! records.
//!
//! Version 5 is for a node's own disk, from level 7. Its queues link to messages in segments. A
//! backup embeds its messages, and remains version 4.

use std::io;
use std::sync::Arc;

use broker_policy::{Policy, Record};
use bytes::{Buf, Bytes};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::apply::ClusterState;
use super::feature_level::{FEATURE_LEVEL_FIRST, FEATURE_LEVEL_FLOOR, FEATURE_LEVEL_MAX, Feature};
use super::records::RecordsState;
use super::retained_store::{Content, Item, RetainedStore};
use super::secret::{CLUSTER_SECRET_BYTES, ClusterSecret};
use crate::message_store::{AwaitRepair, Block, FileRange, RangeReader, Sink, Source};
use crate::retained::RetainedMessage;
use crate::sorted_list::Sorted;
use crate::state::streams::ChunkOutput;
use crate::state::{Garbage, PreparedSnapshot, ReplicatedSnapshot, ReplicatedState};

/// Newest version of the layout.
const VERSION: u8 = 5;

/// The newest version that embeds its messages.
const WHOLE_VERSION: u8 = 4;

/// A point-in-time copy of the state. Cheap to take; another thread can do the slow writing.
#[derive(Debug, Clone)]
pub struct StateSnapshot {
    pub(super) records: RecordsState,
    pub(super) retained: Sorted<Item>,
    pub(super) sessions: ReplicatedSnapshot,
    pub(super) secret: Option<ClusterSecret>,
    pub(super) feature_level: u16,
}

/// A snapshot with all its indexes, for [`ClusterState::swap`].
#[derive(Debug)]
pub struct PreparedState {
    records: RecordsState,
    retained: Content,
    sessions: PreparedSnapshot,
    secret: Option<ClusterSecret>,
    feature_level: u16,
}

/// A snapshot cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// A newer version wrote the snapshot.
    #[error("state snapshot has version {found}, this broker supports up to {VERSION}: upgrade it")]
    NewerVersion {
        /// Its version.
        found: u8,
    },
    /// This version does not support the cluster's feature level.
    #[error(
        "the cluster is at feature level {level}, this broker supports up to {FEATURE_LEVEL_MAX}: \
         upgrade it"
    )]
    NewerFeatureLevel {
        /// The cluster's level.
        level: u16,
    },
    /// The snapshot is corrupt.
    #[error("state snapshot is damaged: {what}")]
    Damaged {
        /// The corrupt part.
        what: &'static str,
    },
    /// The state can't be written.
    #[error("cannot write the state snapshot")]
    Write {
        /// The cause.
        source: io::Error,
    },
}

impl ClusterState {
    /// The state as of the last applied entry.
    #[must_use]
    pub fn snapshot(&self) -> StateSnapshot {
        let mut records = self.records.clone();
        records.calendar = self.replicated().time().calendar();
        StateSnapshot {
            records,
            retained: self.retained().snapshot(),
            sessions: self.replicated().snapshot(),
            secret: self.secret().get().copied(),
            feature_level: self.feature_level(),
        }
    }

    /// Installs a snapshot. Existing handles from [`ClusterState::retained`],
    /// [`ClusterState::replicated`] and [`ClusterState::secret`] stay valid.
    pub fn install(&mut self, snapshot: StateSnapshot) {
        self.swap(snapshot.prepare(self.replicated()));
    }

    /// The fast second phase of [`Self::install`]. Returns the previous state.
    pub fn swap(&mut self, mut snapshot: PreparedState) -> Garbage {
        self.replicated().time().install(std::mem::take(&mut snapshot.records.calendar));
        let retained = self.retained().swap(snapshot.retained);
        let sessions = self.replicated().swap(snapshot.sessions);
        let earlier = std::mem::replace(&mut self.records, snapshot.records);
        if !Feature::OwnedRecords.is_enabled_at(snapshot.feature_level) {
            // The snapshot has no serial. Use one above the last and below the next log index.
            self.records.policy.set_serial(earlier.policy.serial() + 1);
        }
        self.set_feature_level(snapshot.feature_level);
        if let Some(secret) = snapshot.secret {
            self.secret().get_or_init(|| secret);
        }
        Box::new((earlier, retained, sessions))
    }
}

impl StateSnapshot {
    /// The slow first phase of [`ClusterState::install`] into `store`. May run on any thread.
    #[must_use]
    pub fn prepare(self, store: &ReplicatedState) -> PreparedState {
        let Self { records, retained, sessions, secret, feature_level } = self;
        let sessions = store.prepare(sessions, records.policy.team_quotas());
        let retained = RetainedStore::prepare(retained);
        PreparedState { records, retained, sessions, secret, feature_level }
    }

    /// Writes the state with all its messages, for a backup. It rises to at least the floor level.
    ///
    /// # Errors
    /// `Write`: `out` fails, or a message can't be read.
    pub fn write(&self, out: &mut dyn io::Write) -> Result<(), SnapshotError> {
        self.write_to(&mut Sink::new(out)).map_err(|source| SnapshotError::Write { source })
    }

    /// Makes the backup's whole age count towards deadlines after a restore. Only the retention of
    /// orphans restarts, as they would otherwise expire at once.
    #[must_use]
    pub fn for_backup(mut self) -> Self {
        self.records.calendar.clear_mark();
        self.records.terms.clear();
        self.sessions.orphans.restart_retention();
        self.sessions.downtime.clear_last_batch();
        self
    }

    /// Like [`Self::write`], but passes stream chunks to `out` without reading them.
    ///
    /// # Errors
    /// `out` fails, or a message can't be read.
    pub fn write_incremental(&self, out: &mut dyn ChunkOutput) -> io::Result<()> {
        self.write_to(&mut Sink::incremental(out))
    }

    /// The secret for the pack IDs of an incremental backup; `None` if there are no chunks to share.
    #[must_use]
    pub fn pack_secret(&self) -> Option<ClusterSecret> {
        self.secret.filter(|_| self.sessions.streams.has_chunks())
    }

    /// Makes [`Self::write`] wait for a peer to repair damaged messages.
    #[must_use]
    pub fn with_repairs(mut self, repairs: Arc<dyn AwaitRepair>) -> Self {
        self.sessions.streams.repairs = Some(repairs);
        self
    }

    /// The sessions, feeds and streams.
    #[must_use]
    pub const fn replicated(&self) -> &ReplicatedSnapshot {
        &self.sessions
    }

    /// The policy.
    #[must_use]
    pub const fn policy(&self) -> &Policy {
        &self.records.policy
    }

    /// Writes a snapshot for the local disk, and returns its message blocks. The caller must
    /// persist the blocks before dropping this snapshot, or the links will dangle.
    ///
    /// # Errors
    /// `out` fails, or a message can't be read. Also fails below the floor level, because the log
    /// may continue at that level.
    pub fn write_local(&self, out: &mut dyn io::Write) -> io::Result<Vec<Arc<Block>>> {
        if self.feature_level < FEATURE_LEVEL_FLOOR {
            return Err(io::Error::other("the feature level must rise before a snapshot"));
        }
        let mut sink = Sink::linking(out);
        self.write_to(&mut sink)?;
        Ok(sink.finish())
    }

    fn write_to(&self, sink: &mut Sink<'_>) -> io::Result<()> {
        sink.repairs.clone_from(&self.sessions.streams.repairs);
        sink.put(&[if sink.has_links() { VERSION } else { WHOLE_VERSION }])?;
        sink.put(&self.feature_level.max(FEATURE_LEVEL_FLOOR).to_le_bytes())?;
        sink.put(&[u8::from(self.secret.is_some())])?;
        if let Some(secret) = &self.secret {
            sink.put(secret.as_bytes())?;
        }
        write_json(sink, &Vec::from_iter(self.records.policy.records().records()))?;
        write_json(sink, &self.records.section())?;
        let messages = self.retained.len() as u64;
        sink.put(&messages.to_le_bytes())?;
        for item in self.retained.iter() {
            sink.put_part(&(&*item.topic, &*item.message))?;
        }
        self.sessions.write(sink)
    }

    /// Reads the output of [`StateSnapshot::write`]. Queued messages stay in the file.
    ///
    /// # Errors
    /// `NewerVersion`, `Damaged`.
    pub fn read(content: &FileRange) -> Result<Self, SnapshotError> {
        Self::read_from(content, Source::default())
    }

    /// Whether these bytes need [`Self::read_linked`].
    ///
    /// # Errors
    /// They can't be read.
    pub fn is_linked(content: &FileRange) -> io::Result<bool> {
        Ok(content.read(0, 1)? == [VERSION])
    }

    /// Reads a snapshot that links to the blocks returned by [`Self::write_local`].
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn read_linked(content: &FileRange, blocks: &[Arc<Block>]) -> Result<Self, SnapshotError> {
        Self::read_from(content, Source::linked(blocks))
    }

    fn read_from(content: &FileRange, mut source: Source<'_>) -> Result<Self, SnapshotError> {
        let damaged = |what| SnapshotError::Damaged { what };
        let mut reader = content.reader();
        let version = reader.take(1).ok_or_else(|| damaged("no version"))?[0];
        if version > VERSION {
            return Err(SnapshotError::NewerVersion { found: version });
        }
        let feature_level = match version {
            ..4 => FEATURE_LEVEL_FIRST,
            _ => reader.take(2).ok_or_else(|| damaged("feature level"))?.get_u16_le(),
        };
        if feature_level > FEATURE_LEVEL_MAX {
            return Err(SnapshotError::NewerFeatureLevel { level: feature_level });
        }
        if source.has_links() != (version > WHOLE_VERSION) {
            return Err(damaged("segments are missing"));
        }
        let secret = match version {
            ..3 => None,
            _ => read_secret(&mut reader)?,
        };
        let records = read_records(&mut reader, feature_level)?;
        let retained = read_retained(&mut reader)?;
        let (sessions, left) = match version {
            4.. => {
                let sessions = ReplicatedSnapshot::read(&mut reader, &mut source, feature_level);
                (sessions, reader.remaining())
            }
            1 => (Some(ReplicatedSnapshot::default()), reader.remaining()),
            _ => {
                let rest = content.read(reader.offset(), usize::MAX);
                let mut rest = Bytes::from(rest.map_err(|_| damaged("session"))?);
                let sessions = ReplicatedSnapshot::decode_legacy(&mut rest, version > 2);
                (sessions, rest.len() as u64)
            }
        };
        let sessions = sessions.ok_or_else(|| damaged("session"))?;
        match left {
            0 => Ok(Self { records, retained, sessions, secret, feature_level }),
            _ => Err(damaged("trailing bytes after the last session")),
        }
    }
}

fn write_json(sink: &mut Sink<'_>, value: &impl Serialize) -> io::Result<()> {
    let json = serde_json::to_vec(value).map_err(io::Error::other)?;
    sink.put(&u32::try_from(json.len()).map_err(io::Error::other)?.to_le_bytes())?;
    sink.put(&json)
}

fn read_json<T: DeserializeOwned>(reader: &mut RangeReader<'_>) -> Option<T> {
    let length = reader.take(4)?.get_u32_le();
    serde_json::from_slice(reader.take(length as usize)?).ok()
}

fn read_records(reader: &mut RangeReader<'_>, level: u16) -> Result<RecordsState, SnapshotError> {
    let damaged = |what| SnapshotError::Damaged { what };
    let records: Vec<Record> = read_json(reader).ok_or_else(|| damaged("policy records"))?;
    let state = if Feature::OwnedRecords.is_enabled_at(level) {
        let section = read_json(reader).ok_or_else(|| damaged("owners and audit trail"))?;
        RecordsState::restore(records, section)
    } else {
        Policy::from_records(records).ok().map(RecordsState::from)
    };
    state.ok_or_else(|| damaged("policy record"))
}

fn read_secret(reader: &mut RangeReader<'_>) -> Result<Option<ClusterSecret>, SnapshotError> {
    let damaged = |what| SnapshotError::Damaged { what };
    match reader.take(1) {
        Some([0]) => Ok(None),
        Some([1]) => {
            let secret = reader.take(CLUSTER_SECRET_BYTES).map(TryInto::try_into);
            let secret = secret.and_then(Result::ok).ok_or_else(|| damaged("secret"))?;
            Ok(Some(ClusterSecret(secret)))
        }
        _ => Err(damaged("number of secrets")),
    }
}

fn read_retained(reader: &mut RangeReader<'_>) -> Result<Sorted<Item>, SnapshotError> {
    let damaged = |what| SnapshotError::Damaged { what };
    let messages = reader.take(8).ok_or_else(|| damaged("message count"))?.get_u64_le();
    let mut retained = Sorted::<Item>::default();
    for _ in 0..messages {
        let (topic, message): (Box<str>, RetainedMessage) =
            reader.take_part().ok_or_else(|| damaged("message"))?;
        let item = Item { topic: Arc::from(topic), message: Arc::new(message) };
        if retained.last().is_some_and(|last| last.topic >= item.topic) {
            return Err(damaged("topics are out of order"));
        }
        retained.push(item);
    }
    Ok(retained)
}
