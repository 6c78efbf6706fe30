//! Opens a node's log, snapshot and segments at startup, repairing any damage. IO. See ADR 26.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use broker_core::cluster_state::ClusterState;
use broker_core::message_store::MessageStore;
use broker_core::types::NodeId;
use broker_process::logging::ErrorChain;

use super::config::{RaftConfig, RaftStartError};
use super::encoding::decode;
use super::log_repair::{keep_intact_entries, keep_prefix};
use super::log_store::LogStore;
use super::rejoin::{LOG_CONFLICT_SUFFIX, initial_voting};
use super::state_machine::StateMachine;
use super::type_config::{LogId, SnapshotMeta};
use super::vote_eligibility::Voting;
use crate::runtime_traits::Environment;
use crate::storage::{
    Copies, DataDirectory, DiskPath, GroupId, LogError, LogWriter, Marker, NewLog, SnapshotError,
    SnapshotStore, SpillStore, is_full, is_unreadable,
};
use crate::storage_health::{Health, Part};

/// A node's storage, as recovered from its data directory.
pub(super) struct Stores<E: Environment> {
    pub(super) writer: LogWriter,
    pub(super) log: LogStore<E>,
    pub(super) messages: SpillStore,
    pub(super) machine: StateMachine<E>,
    pub(super) directory: DataDirectory,
    pub(super) health: Health,
}

/// The storage, a start counter above that of any earlier process on this disk, and the right to vote.
type Recovered<E> = (Arc<Stores<E>>, u64, Voting);

const fn storage_error(source: io::Error) -> RaftStartError {
    RaftStartError::State { source }
}

/// The index after an entry.
pub(super) fn index_after(last: Option<LogId>) -> u64 {
    last.map_or(0, |last| last.index + 1)
}

impl<E: Environment> Stores<E> {
    pub(super) fn recover(
        config: &RaftConfig,
        this: NodeId,
        directory: &DataDirectory,
    ) -> Result<Recovered<E>, RaftStartError> {
        let is_only_voter = config.is_standalone || directory.checkpoint.get(|it| it.is_only_voter);
        NewLog::resume(directory).map_err(storage_error)?;
        if directory.has_marker(Marker::Discard) && !is_only_voter {
            let note = directory.marker_path(Marker::Discard).read().unwrap_or_default();
            if let Some((name, reason)) = String::from_utf8_lossy(&note).split_once(' ')
                && let Some(part) = Part::ALL.into_iter().find(|part| part.as_str() == name)
            {
                if reason.ends_with(LOG_CONFLICT_SUFFIX) {
                    let detail = format!(
                        "{reason}: the cluster lacks committed entries, as after a volume rollback; \
                         they remain in this broker's latest damaged-<number> directory"
                    );
                    directory.health.report_loss(Part::Log, "", &detail);
                }
                directory.health.report_damage(part, "", reason);
            }
            discard_replica(directory).map_err(storage_error)?;
        }
        directory
            .set_rebuilding(directory.is_rebuilding() && !is_only_voter)
            .map_err(storage_error)?;
        let mut snapshot = recover_snapshot(directory, is_only_voter).map_err(storage_error)?;
        let start = directory.count_start().map_err(|source| RaftStartError::Start { source })?;
        // The log, and then the snapshot's content, may each need a repair.
        for _ in 0..2 {
            let error = match Self::open(config, (this, start), directory, snapshot) {
                Err(error) if error.is_damage() => error,
                opened => return opened,
            };
            let detail = ErrorChain(&error).to_string();
            directory.health.report_damage(Part::Log, "", &detail);
            if matches!(error, RaftStartError::State { .. }) {
                let file = directory.snapshots_path().join(SnapshotStore::FILE_NAME);
                snapshot = directory.quarantine(&file).map(|()| None).map_err(storage_error)?;
            }
            let repaired = match error {
                _ if is_only_voter => keep_intact_entries(directory, snapshot, config),
                RaftStartError::Log { .. } => match keep_prefix(directory, snapshot) {
                    Err(error) if is_full(&error) => discard_replica(directory),
                    kept => kept,
                },
                _ => discard_replica(directory),
            };
            repaired.map_err(storage_error)?;
            snapshot = intact_snapshot(&directory.snapshots_path()).map_err(storage_error)?;
        }
        Self::open(config, (this, start), directory, snapshot)
    }

    fn open(
        config: &RaftConfig,
        this: (NodeId, u64),
        directory: &DataDirectory,
        snapshot: Option<LogId>,
    ) -> Result<Recovered<E>, RaftStartError> {
        let (group, checkpoint, copies) =
            (GroupId::META, &directory.checkpoint, Copies::new(directory));
        let has_copies = Copies::exist_in(directory.root());
        let has_state = snapshot.is_some() || has_copies;
        let synced = checkpoint.get(|it| it.log_next);
        let (writer, mut groups, report) =
            LogWriter::open_checked(&directory.log_path(), checkpoint.clone(), has_state)
                .map_err(|source| RaftStartError::Log { source })?;
        tracing::info!(
            segments = report.segments,
            records = report.records,
            cut_bytes = report.truncated_bytes,
            cut_records = report.truncated_records,
            "write-ahead log read"
        );
        let recovered = groups.remove(&group).unwrap_or_default();
        let (end, covered) = (recovered.next_index().unwrap_or(0), index_after(snapshot));
        let first = recovered.entries.front().map_or(end, |(index, _)| *index);
        if covered < first {
            return Err(RaftStartError::SnapshotMissing { first, covered });
        }
        // Missing first segments leave no gap if the log is now empty, or was never purged.
        if recovered.entries.is_empty() && covered < synced && !directory.is_rebuilding()
            || first > 0 && recovered.purged.is_none()
        {
            let path = directory.log_path().path().to_owned();
            return Err(RaftStartError::Log { source: LogError::Missing { path } });
        }
        let messages = SpillStore::open(&directory.segments_path(), config.cache_bytes_max)
            .map_err(storage_error)?;
        let snapshots = SnapshotStore::new(&directory.snapshots_path());
        let seed = directory.root().file_system().random().map_err(storage_error)?;
        let log = LogStore::open(writer.clone(), group, &recovered).map_err(storage_error)?;
        let kept: Arc<dyn MessageStore> = Arc::new(messages.clone());
        let state = ClusterState::with_batch_size(seed, kept, config.timing.sessions_at_once);
        let segments = Arc::clone(messages.as_ref());
        let mut machine =
            StateMachine::open(snapshots, segments, group, this, state).map_err(storage_error)?;
        let membership = log.membership_from(covered).unwrap_or_else(|| machine.membership());
        checkpoint.set_voters(&Vec::from_iter(membership.voter_ids())).map_err(storage_error)?;
        let recorded = checkpoint.update(|it| {
            it.snapshot_next = covered;
            // Without copies, another version may have written the log.
            let known = it.configuration_next.filter(|_| has_copies);
            it.configuration_next = it.is_only_voter.then(|| known.unwrap_or(end));
        });
        recorded.map_err(storage_error)?;
        copies.retain_entries(covered, end);
        if snapshot.is_some() && !copies.path().join(SnapshotStore::FILE_NAME).exists() {
            copies.copy_snapshot();
        }
        machine.copies = Some(Arc::new(copies));
        if !directory.is_rebuilding() {
            directory.health.report_all_repaired(Part::Snapshot);
        }
        let voting = initial_voting(directory, log.is_pristine()).map_err(storage_error)?;
        let (directory, health) = (directory.share(), config.health.clone());
        Ok((Arc::new(Self { writer, log, messages, machine, directory, health }), this.1, voting))
    }

    /// Runs blocking work on the data directory.
    pub(super) async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&DataDirectory) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let directory = self.directory.clone();
        E::blocking(move || work(&directory)).await
    }

    /// The size at which the log starts a new file.
    pub(super) fn log_segment_bytes(&self) -> u64 {
        self.directory.root().file_system().sizes().log_segment_bytes
    }

    /// The size of the message segments.
    pub(super) fn segment_bytes(&self) -> u64 {
        self.machine.segments.stats().disk_bytes.load(Relaxed)
    }

    pub(super) fn is_disk_low(&self) -> bool {
        *self.writer.watch_disk_low().borrow()
    }
}

/// Leaves a cluster member with only its identity and its vote.
fn discard_replica(directory: &DataDirectory) -> io::Result<()> {
    directory.set_marker(Marker::Discard, true)?;
    directory.quarantine_replica()?;
    directory.checkpoint.update(|it| it.snapshot_next = 0)?;
    keep_prefix(directory, None)?;
    directory.set_marker(Marker::Discard, false)
}

/// The last entry of the snapshot in a directory; `None` if it is missing or damaged.
pub(super) fn intact_snapshot(directory: &DiskPath) -> io::Result<Option<LogId>> {
    match SnapshotStore::verify(directory).or_else(|_| SnapshotStore::verify(directory)) {
        Ok(file) => Ok(decode::<SnapshotMeta>("snapshot meta", &file.meta)?.last_log_id),
        Err(SnapshotError::Damaged { .. }) => Ok(None),
        Err(SnapshotError::Io { source, .. }) if is_unreadable(&source) => Ok(None),
        Err(error) => Err(io::Error::other(error)),
    }
}

/// Replaces a damaged or stale snapshot with its copy, or quarantines it. This precedes loading,
/// which truncates the segments to the snapshot's manifest.
fn recover_snapshot(directory: &DataDirectory, is_only_voter: bool) -> io::Result<Option<LogId>> {
    let (own, copies) = (directory.snapshots_path(), Copies::new(directory).path());
    let [file, copied_file] = [&own, &copies].map(|it| it.join(SnapshotStore::FILE_NAME));
    let found = intact_snapshot(&own)?;
    let copy = if is_only_voter { intact_snapshot(&copies)? } else { None };
    let expected = directory.checkpoint.get(|it| it.snapshot_next).max(index_after(copy));
    if copy < found && copied_file.exists() {
        copied_file.remove()?;
        if is_only_voter && copy.is_none() {
            directory.report_repair(Part::Snapshot, "copies", "the snapshot was copied again");
        }
    }
    if index_after(found) >= expected && file.exists() == found.is_some() {
        return Ok(found);
    }
    directory.health.report_damage(
        Part::Snapshot,
        file.name(),
        "the file is damaged, missing or stale",
    );
    if is_only_voter && found.is_some() && found >= copy {
        return Ok(found);
    }
    directory.quarantine(&file)?;
    if copy.is_some() {
        copied_file.rename(&file)?;
        file.sync_parent()?;
    }
    Ok(copy)
}
