//! Verifies, repairs and copies a running node's files, other than message segments. IO.
//!
//! The state in memory is intact, so a new snapshot replaces any damaged log or snapshot file.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use broker_core::cluster_state::Scope;
use broker_records::Owner;
use openraft::{AsyncRuntime, EntryPayload};

use super::log_repair::record;
use super::open_storage::{Stores, index_after, intact_snapshot};
use super::rejoin::ReplicaGuard;
use super::state_machine::StateMachine;
use super::status::StatusReader;
use super::type_config::{Entry, Raft, SnapshotMeta};
use super::{RaftGroup, RaftPhase};
use crate::node_identity::Identity;
use crate::runtime_traits::{Environment, spawn};
use crate::storage::{
    Backlog, Checkpoint, Copies, Marker, PendingCopy, RecordKind, SnapshotStore, is_unreadable,
    verify_segment,
};
use crate::storage_health::Part;

/// Interval between checks of a repair in progress, and of the quarantine.
const PAUSE: Duration = Duration::from_millis(500);

/// Interval between checks for files that were quarantined after startup.
const IDLE_PAUSE: Duration = Duration::from_secs(5);

/// Checks after which an unfinished repair is left to the next scrub.
const REPAIR_CHECKS: u32 = 60;

/// How long copies and summaries of entries are collected for one write.
const COPY_DELAY: Duration = Duration::from_millis(5);

/// Maximum time that an erasure waits for its snapshot.
const ERASURE_WAIT: Duration = Duration::from_secs(3);

impl<E: Environment> RaftGroup<E> {
    /// On the only voter, waits briefly for the snapshot that follows an erasure. Until then, a
    /// lost log entry could undo the erasure.
    pub async fn await_erasure_snapshot(&self) {
        let applied = self.machine.applied_index();
        let covered = async {
            while self.machine.growth().snapshot_index < applied {
                if !self.machine.growth().is_building_snapshot {
                    self.messages().request_snapshot();
                }
                E::Runtime::sleep(PAUSE / 10).await;
            }
        };
        if self.stores.directory.checkpoint.get(|it| it.is_only_voter) {
            let _ = E::Runtime::timeout(ERASURE_WAIT, covered).await;
        }
    }

    /// Verifies and repairs the log, the snapshot and the small files once, at an average rate.
    pub async fn scrub_files(&self, bytes_per_second: u64) {
        let scrubber =
            FileScrubber::new(self.raft.clone(), self.stores.clone(), self.guard.clone());
        scrubber.scrub(bytes_per_second).await;
    }
}

/// Verifies and repairs the log, the snapshot and the small files.
pub(super) struct FileScrubber<E: Environment> {
    raft: Raft<E>,
    stores: Arc<Stores<E>>,
    guard: ReplicaGuard<E>,
}

impl<E: Environment> FileScrubber<E> {
    pub(super) const fn new(raft: Raft<E>, stores: Arc<Stores<E>>, guard: ReplicaGuard<E>) -> Self {
        Self { raft, stores, guard }
    }

    /// Makes one pass, at an average rate.
    pub(super) async fn scrub(&self, bytes_per_second: u64) {
        let time_for = |bytes: u64| Duration::from_millis(bytes * 1000 / bytes_per_second.max(1));
        let small = self.stores.on_disk(|directory| {
            if !directory.checkpoint.verify()? {
                directory.report_repair(Part::Identity, Checkpoint::FILE_NAME, "rewritten");
            }
            directory.verify_start_counter()?;
            Identity::repair(directory).map_err(io::Error::other)
        });
        let small = small.await;
        let snapshot = self.scrub_snapshot().await;
        E::Runtime::sleep(time_for(self.stores.machine.growth().snapshot_bytes)).await;
        let file_bytes = self.stores.log_segment_bytes();
        if let Err(error) = small.and(snapshot).and(self.scrub_log(time_for(file_bytes)).await) {
            tracing::warn!(%error, "cannot scrub the data directory");
        }
    }

    async fn scrub_snapshot(&self) -> io::Result<()> {
        let _file = self.stores.machine.file.lock().await;
        let Some(copies) = self.stores.machine.copies.clone() else { return Ok(()) };
        let expected = self.stores.machine.newest_snapshot();
        let is_intact = self.stores.on_disk(move |directory| {
            let is_intact = intact_snapshot(&directory.snapshots_path())? == expected;
            if is_intact && copies.are_maintained() && intact_snapshot(&copies.path())? != expected
            {
                if copies.path().join(SnapshotStore::FILE_NAME).exists() {
                    directory.report_repair(
                        Part::Snapshot,
                        "copies",
                        "the snapshot was copied again",
                    );
                }
                copies.copy_snapshot();
            }
            Ok(is_intact && copies.are_entries_intact())
        });
        if !is_intact.await? {
            self.stores.machine.replace_damaged_snapshot();
        }
        Ok(())
    }

    async fn scrub_log(&self, pause: Duration) -> io::Result<()> {
        let (end, mut batch) = (self.stores.directory.checkpoint.get(|it| it.log_end), 0);
        for sequence in self.stores.writer.first_segment()..=end.0 {
            let read =
                self.stores.on_disk(move |it| verify_segment(&it.log_path(), sequence, end, batch));
            match read.await {
                Ok(last) => batch = last,
                Err(_) if sequence < self.stores.writer.first_segment() => batch = 0,
                Err(error) if is_unreadable(&error) => {
                    let name = format!("{sequence:016x}.log");
                    self.stores.health.report_damage(Part::Log, &name, &error.to_string());
                    self.purge_segment(sequence).await?;
                    batch = 0;
                }
                Err(error) => return Err(error),
            }
            E::Runtime::sleep(pause).await;
        }
        if !self.guard.is_abstaining() {
            self.stores.health.report_all_repaired(Part::Log);
        }
        Ok(())
    }

    async fn purge_segment(&self, sequence: u64) -> io::Result<()> {
        let Stores { writer, log, machine, .. } = &*self.stores;
        writer.rotate();
        log.wait_synced().await?;
        let last = log.last_id();
        for _ in 0..REPAIR_CHECKS {
            if writer.first_segment() > sequence {
                return Ok(());
            }
            match machine.newest_snapshot().filter(|it| Some(*it) >= last) {
                Some(it) => {
                    self.raft.trigger().purge_log(it.index).await.map_err(io::Error::other)?
                }
                None if machine.growth().entries > 0 => machine.segments.request_snapshot(),
                None => {}
            }
            E::Runtime::sleep(PAUSE).await;
        }
        Err(io::Error::other("a damaged log segment has entries that are not in a snapshot yet"))
    }
}

/// Deletes the quarantine when it may hold erased personal data, or its space is needed. Without
/// a quorum it stays, as it may hold the last copy of some entries.
pub(super) async fn expire_quarantine<E: Environment>(
    status: Arc<StatusReader<E>>,
    stores: Arc<Stores<E>>,
    mut has_quarantine: bool,
) {
    let (machine, mut checked) = (&stores.machine, None);
    loop {
        E::Runtime::sleep(if has_quarantine { PAUSE } else { IDLE_PAUSE }).await;
        let status = status.get();
        if !status.has_leader_contact {
            continue;
        }
        // An erasure that arrives in a snapshot is visible only in the audit trail.
        let snapshot = machine.newest_snapshot();
        let is_erased = machine.segments.erasure_count() > 0
            || checked != snapshot && machine.trail.borrow().may_have_erased();
        if stores.is_disk_low() || is_erased && status.phase == RaftPhase::Serving {
            let reason = if is_erased { "personal data was erased" } else { "disk space is low" };
            let erased_at = match machine.segments.erasure_count() {
                _ if status.phase != RaftPhase::Serving => 0,
                0 => machine.trail.borrow().last_erasure().unwrap_or(0),
                _ => u64::MAX,
            };
            has_quarantine =
                stores.on_disk(move |it| it.clear_quarantine(reason, erased_at)).await.is_err();
        } else if !is_erased {
            checked = snapshot;
        }
    }
}

impl<E: Environment> StateMachine<E> {
    pub(super) fn replace_damaged_snapshot(&self) {
        if let Some(copies) = &self.copies {
            let detail = "the file is damaged, missing or stale";
            copies.directory.health.report_damage(Part::Snapshot, SnapshotStore::FILE_NAME, detail);
        }
        self.segments.request_snapshot();
    }

    pub(super) fn report_losses(&self, losses: &[String]) {
        if let Some(copies) = &self.copies {
            let losses = losses.iter().map(|detail| (String::new(), detail.clone()));
            copies.directory.health.report_losses(Part::Log, losses);
        }
        self.segments.request_snapshot();
    }

    /// Copies an applied entry that later ones depend on, and summarises any other. Only a
    /// configuration change waits for the write.
    pub(super) async fn copy_entry(&self, entry: Entry, scope: Scope) -> io::Result<()> {
        let Some(copies) = &self.copies else { return Ok(()) };
        let index = entry.log_id.index;
        if !copies.are_maintained() && !matches!(entry.payload, EntryPayload::Membership(_)) {
            copies.skip(index);
            return Ok(());
        }
        let last_id = self.state().last_message_id();
        let backlog = copies.enqueue(match entry.payload {
            EntryPayload::Normal(batch) if scope == Scope::Messages => {
                PendingCopy::Summary { index, batch, last_id }
            }
            _ => PendingCopy::Whole(record(RecordKind::Entry, index, &entry)?),
        });
        if scope == Scope::Configuration {
            return self.with_copies(true, move |it| it.sync_configuration(index)).await;
        }
        match backlog {
            Backlog::Full => self.with_copies(false, |_| {}).await?,
            Backlog::Started => {
                let machine = self.clone();
                spawn::<E>(async move {
                    E::Runtime::sleep(COPY_DELAY).await;
                    let _ = machine.with_copies(false, |_| {}).await;
                });
            }
            Backlog::Growing => {}
        }
        Ok(())
    }

    /// Records and copies the snapshot that has just replaced the previous one.
    pub(super) async fn on_snapshot_replaced(&self, meta: &SnapshotMeta) -> io::Result<()> {
        let next = index_after(meta.last_log_id);
        self.with_copies(false, move |copies| {
            copies.copy_snapshot();
            copies.retain_entries(next, u64::MAX);
            let _ = copies.directory.checkpoint.update(|it| it.snapshot_next = next);
            copies.directory.health.report_all_repaired(Part::Snapshot);
        })
        .await
    }

    /// With `checks_policy`, first records whether policy files could restore every record.
    pub(super) async fn with_copies(
        &self,
        checks_policy: bool,
        work: impl FnOnce(&Copies) + Send + 'static,
    ) -> io::Result<()> {
        let Some(copies) = self.copies.clone() else { return Ok(()) };
        let policy = checks_policy.then(|| self.watch_policy().borrow().policy.clone());
        E::blocking(move || {
            if let Some(policy) = policy {
                let is_in_files =
                    copies.are_maintained() && policy.records().is_owned_by(Owner::File);
                let marked = copies.directory.set_marker(Marker::AcceptRecordLoss, is_in_files);
                marked.or_else(|error| if is_in_files { Ok(()) } else { Err(error) })?;
            }
            copies.flush();
            work(&copies);
            Ok(())
        })
        .await
    }
}
