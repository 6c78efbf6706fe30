//! openraft's state machine around [`ClusterState`]. It is in memory, except for messages that the
//! [`MessageStore`] spills, and is snapshotted to disk.
//!
//! [`MessageStore`]: broker_core::stored::MessageStore
//!
//! A restart rebuilds it from the snapshot and the subsequent log entries.

use std::io;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex};

use broker_core::cluster_state::{
    ClusterState, Effect, FEATURE_LEVEL_FIRST, Outcome, PreparedState, RetainedStore, Scope,
    SharedSecret, StateSnapshot, TermStart,
};
use broker_core::message_store::FileRange;
use broker_core::state::{DeferredWork, Garbage, ReplicatedState};
use broker_core::types::NodeId;
use broker_policy::Policy;
use broker_records::audit::Trail;
use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, Membership, OptionalSend};
use tokio::sync::watch;

use super::backup_restore::CompactionGuard;
use super::encoding::{decode, encode};
use super::record_edits::EditQueue;
use super::sessions::{AppliedIndex, SessionEvents};
use super::snapshot_builder::SnapshotBuilder;
use super::state_checksums::Checksums;
use super::type_config::{
    BatchOutcome, LogId, MemberNode, Snapshot, SnapshotMeta, StoredMembership, TypeConfig,
};
use crate::runtime_traits::{Environment, Process, spawn};
use crate::storage::{
    Copies, GroupId, Segments, SnapshotContent, SnapshotFile, SnapshotStore, into_io,
};
use broker_process::poison_free_lock::lock;

/// Bytes of a snapshot that are copied at a time.
const COPY_BYTES: usize = 1 << 20;

/// The policy as of an applied log entry.
#[derive(Debug, Clone, Default)]
pub struct AppliedPolicy {
    /// The entry's index; 0 for the initial empty policy.
    pub log_index: u64,
    /// The policy.
    pub policy: Arc<Policy>,
}

struct Inner {
    state: ClusterState,
    applied: Option<LogId>,
    membership: StoredMembership,
    /// The snapshot on disk, with its metadata.
    snapshot: Option<Snapshot>,
    growth: LogGrowth,
}

/// Log growth since the last snapshot.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LogGrowth {
    /// Entries applied since.
    pub(super) entries: u64,
    /// Their bytes.
    pub(super) bytes: u64,
    /// Bytes of the snapshot.
    pub(super) snapshot_bytes: u64,
    /// The last entry that it covers.
    pub(super) snapshot_index: Option<u64>,
    /// The end of a log with lost entries. A new member must receive a snapshot in its place.
    pub(super) repaired_index: Option<u64>,
    /// Whether a snapshot is in progress.
    pub(super) is_building_snapshot: bool,
}

/// The Raft state machine. Clones share state.
#[derive(Clone)]
pub(super) struct StateMachine<E: Environment = Process> {
    pub(super) group: GroupId,
    pub(super) store: SnapshotStore,
    pub(super) segments: Arc<Segments>,
    /// The watches below are written under this lock, so never take it while borrowing one.
    inner: Arc<Mutex<Inner>>,
    /// The state's stores, which other threads reach without that lock.
    retained: Arc<RetainedStore>,
    replicated: Arc<ReplicatedState>,
    /// Held while replacing the snapshot file. A local snapshot must not overwrite a newer one from
    /// the leader, because the log before that one is purged.
    pub(super) file: Arc<tokio::sync::Mutex<()>>,
    policy: watch::Sender<AppliedPolicy>,
    pub(super) trail: watch::Sender<Trail>,
    /// `None` without a data directory.
    pub(super) copies: Option<Arc<Copies>>,
    pub(super) edit_queue: Arc<EditQueue>,
    pub(super) checksums: Arc<Checksums>,
    feature_level: watch::Sender<u16>,
    applied: Arc<AppliedIndex>,
    /// This node's ID and start counter.
    this: (NodeId, u64),
    events: Arc<SessionEvents>,
    environment: PhantomData<E>,
}

impl<E: Environment> StateMachine<E> {
    /// Loads the snapshot on disk into the initial `state`. Blocks.
    pub(super) fn open(
        store: SnapshotStore,
        segments: Arc<Segments>,
        group: GroupId,
        this: (NodeId, u64),
        state: ClusterState,
    ) -> io::Result<Self> {
        let found = store.read(group).map_err(io::Error::other)?;
        let machine = Self {
            group,
            store,
            segments,
            retained: Arc::clone(state.retained()),
            replicated: Arc::clone(state.replicated()),
            inner: Arc::new(Mutex::new(Inner {
                state,
                applied: None,
                membership: StoredMembership::default(),
                snapshot: None,
                growth: LogGrowth::default(),
            })),
            file: Arc::default(),
            policy: watch::Sender::new(AppliedPolicy::default()),
            trail: watch::Sender::default(),
            copies: None,
            edit_queue: Arc::default(),
            checksums: Arc::default(),
            feature_level: watch::Sender::new(FEATURE_LEVEL_FIRST),
            applied: Arc::default(),
            this,
            events: Arc::default(),
            environment: PhantomData,
        };
        if let Some(SnapshotFile { meta, content }) = found {
            let meta: SnapshotMeta = decode("snapshot meta", &meta)?;
            let content = machine.segments.recover(content)?;
            let state = match meta.last_membership.nodes().count() {
                1 => machine.segments.salvage_state(&content)?,
                _ => machine.segments.read_state(&content)?,
            };
            machine
                .install(Snapshot { meta, snapshot: content }, state.prepare(&machine.replicated));
        }
        Ok(machine)
    }

    /// Watches the applied policy.
    pub(super) fn watch_policy(&self) -> watch::Receiver<AppliedPolicy> {
        self.policy.subscribe()
    }

    /// Watches the cluster's feature level.
    pub(super) fn watch_feature_level(&self) -> watch::Receiver<u16> {
        self.feature_level.subscribe()
    }

    /// The retained messages; the store stays the same over restores.
    pub(super) fn retained(&self) -> Arc<RetainedStore> {
        Arc::clone(&self.retained)
    }

    /// The replicated state; the handle stays the same over restores.
    pub(super) fn state(&self) -> Arc<ReplicatedState> {
        Arc::clone(&self.replicated)
    }

    /// The cluster secret, once set; the handle stays the same over restores.
    pub(super) fn secret(&self) -> SharedSecret {
        Arc::clone(lock(&self.inner).state.secret())
    }

    /// The effects of applied entries on local workers.
    pub(super) fn session_events(&self) -> Arc<SessionEvents> {
        Arc::clone(&self.events)
    }

    /// Watches the index of the last applied entry.
    pub(super) fn watch_applied(&self) -> Arc<AppliedIndex> {
        Arc::clone(&self.applied)
    }

    /// Waits until an entry is applied.
    pub(super) async fn wait_applied(&self, log_index: u64) {
        self.applied.wait_applied(log_index).await;
    }

    /// Index of the last applied entry.
    pub(super) fn applied_index(&self) -> Option<u64> {
        lock(&self.inner).applied.map(|applied| applied.index)
    }

    /// Copies the state, with the ID of the last applied entry.
    pub(super) fn copy(&self) -> Option<(LogId, StateSnapshot)> {
        let inner = lock(&self.inner);
        Some((inner.applied?, inner.state.snapshot()))
    }

    /// The starts of the latest applied terms, newest first.
    pub(super) fn terms(&self, count_max: usize) -> Vec<TermStart> {
        lock(&self.inner).state.terms().iter().rev().take(count_max).copied().collect()
    }

    /// Whether this node has applied a different start of the same term.
    pub(super) fn conflicts_with(&self, start: &TermStart) -> bool {
        lock(&self.inner).state.terms().iter().any(|own| own.conflicts_with(start))
    }

    /// The membership as of the last applied entry.
    pub(super) fn membership(&self) -> Membership<u64, MemberNode> {
        lock(&self.inner).membership.membership().clone()
    }

    /// Writes an externally supplied snapshot without installing it.
    pub(super) async fn write_snapshot(
        &self,
        meta: SnapshotMeta,
        content: FileRange,
    ) -> io::Result<Snapshot> {
        let (store, group) = (self.store.clone(), self.group);
        E::blocking(move || {
            let mut file = store.begin(group, &encode(&meta)?).map_err(into_io)?;
            for offset in (0..content.bytes()).step_by(COPY_BYTES) {
                file.write_all(&content.read(offset, COPY_BYTES)?)?;
            }
            let snapshot = file.finish().map_err(into_io)?;
            Ok(Snapshot { meta, snapshot })
        })
        .await
    }

    /// Log growth since the last snapshot.
    pub(super) fn growth(&self) -> LogGrowth {
        lock(&self.inner).growth
    }

    /// The last entry that the snapshot on disk covers.
    pub(super) fn newest_snapshot(&self) -> Option<LogId> {
        lock(&self.inner).snapshot.as_ref().and_then(|snapshot| snapshot.meta.last_log_id)
    }

    /// Records that a new snapshot on disk covers the entries in `replaced`.
    pub(super) fn replace_snapshot(&self, snapshot: Snapshot, replaced: LogGrowth) {
        let mut inner = lock(&self.inner);
        let growth = &mut inner.growth;
        growth.entries = growth.entries.saturating_sub(replaced.entries);
        growth.bytes = growth.bytes.saturating_sub(replaced.bytes);
        growth.snapshot_bytes = snapshot.snapshot.range().bytes();
        growth.snapshot_index = snapshot.meta.last_log_id.map(|last| last.index);
        inner.snapshot = Some(snapshot);
    }

    /// Records that no snapshot is in progress.
    pub(super) fn on_snapshot_ended(&self) {
        lock(&self.inner).growth.is_building_snapshot = false;
    }

    /// Returns the earlier state.
    fn install(&self, snapshot: Snapshot, state: PreparedState) -> Garbage {
        let meta = &snapshot.meta;
        let mut inner = lock(&self.inner);
        let earlier = inner.state.swap(state);
        inner.applied = meta.last_log_id;
        inner.membership = meta.last_membership.clone();
        inner.growth = LogGrowth {
            snapshot_bytes: snapshot.snapshot.range().bytes(),
            snapshot_index: meta.last_log_id.map(|last| last.index),
            is_building_snapshot: inner.growth.is_building_snapshot,
            ..LogGrowth::default()
        };
        inner.snapshot = Some(snapshot);
        self.feature_level.send_replace(inner.state.feature_level());
        self.publish_policy(&inner);
        self.trail.send_replace(inner.state.audit_trail().clone());
        self.events.mark_all_ready();
        self.events.transit.on_snapshot_installed();
        self.segments.damage().rescan();
        self.applied.set(inner.applied.map_or(0, |applied| applied.index));
        earlier
    }

    fn publish_policy(&self, inner: &Inner) {
        let log_index = inner.applied.map_or(0, |applied| applied.index);
        let policy = Arc::new(inner.state.policy().clone());
        self.policy.send_replace(AppliedPolicy { log_index, policy });
    }

    /// Below the floor, a checksum would be of a layout that this version does not write.
    fn offer_for_checksum(&self, log_id: LogId, state: &ClusterState) {
        if self.replicated.has_reached_floor() {
            let copy = (log_id, state.snapshot(), CompactionGuard::new(&self.segments));
            self.checksums.offer(copy).into_iter().for_each(drop_in_background::<E>);
        }
    }

    /// Applies one entry and returns the outcome for its proposer.
    fn apply_entry(&self, entry: &super::type_config::Entry) -> io::Result<(BatchOutcome, Scope)> {
        let mut inner = lock(&self.inner);
        let log_index = entry.log_id.index;
        let mut outcome = BatchOutcome::default();
        let (mut has_new_policy, mut scope) = (false, Scope::Messages);
        if inner.applied.is_some_and(|last| last.leader_id != entry.log_id.leader_id) {
            inner.state.start_term(entry.log_id.leader_id.term, log_index);
        }
        match &entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(membership) => {
                log_membership(log_index, membership);
                scope = Scope::Configuration;
                inner.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
            }
            EntryPayload::Normal(batch) => {
                let applied = inner.state.apply(log_index, batch).map_err(|error| {
                    io::Error::new(
                        io::ErrorKind::InvalidData,
                        format!("cannot apply log entry {log_index}: {error}"),
                    )
                })?;
                inner.growth.bytes += batch.as_bytes().len() as u64;
                for effect in applied.effects {
                    match effect {
                        Effect::PolicyChanged => has_new_policy = true,
                        Effect::Audited { id, entries } => {
                            entries.iter().for_each(|entry| crate::records::log(entry));
                            self.trail.send_replace(inner.state.audit_trail().clone());
                            self.edit_queue.record_applied(id);
                        }
                        Effect::Replayed { losses } => {
                            inner.growth.repaired_index = Some(log_index);
                            self.report_losses(&losses);
                        }
                        Effect::EditOvertaken { id } => self.edit_queue.record_conflict(id),
                        Effect::FeatureLevelRaised { level } => {
                            _ = self.feature_level.send_replace(level)
                        }
                        Effect::SessionsReady { sessions } => {
                            let (node, start) = self.this;
                            self.events.push_ready_sessions(node, start, sessions);
                        }
                        Effect::Live { message } => {
                            let is_own = (message.node, message.start) == self.this
                                || message.local_number.is_some();
                            self.events.transit.track(log_index, &message, is_own);
                            if is_own {
                                self.events.push_live_message(message);
                            }
                        }
                        Effect::Dropped { node, start, drops } => {
                            if (node, start) == self.this {
                                self.events.record_drops(drops);
                            }
                        }
                    }
                }
                (outcome.outcomes, scope) = (applied.outcomes, applied.scope);
            }
        }
        if outcome.outcomes.contains(&Outcome::Checksum) {
            self.offer_for_checksum(entry.log_id, &inner.state);
        }
        inner.applied = Some(entry.log_id);
        inner.growth.entries += 1;
        if has_new_policy {
            self.publish_policy(&inner);
        }
        self.applied.set(log_index);
        Ok((outcome, scope))
    }
}

/// Logs each change of voters and learners, so that any broker's log output shows the membership
/// history.
fn log_membership(log_index: u64, membership: &Membership<u64, MemberNode>) {
    let name =
        |id: u64| membership.get_node(&id).map_or_else(|| id.to_string(), |n| n.name.clone());
    let names = |ids: &mut dyn Iterator<Item = u64>| ids.map(name).collect::<Vec<_>>().join(",");
    let voters = membership.get_joint_config().iter();
    let voters: Vec<_> = voters.map(|set| names(&mut set.iter().copied())).collect();
    let voters = voters.join(" and ");
    let learners = names(&mut membership.non_write_voter_ids());
    tracing::info!(log_index, voters, learners, "membership applied");
}

impl<E: Environment> RaftStateMachine<TypeConfig<E>> for StateMachine<E> {
    type SnapshotData = SnapshotContent;
    type SnapshotBuilder = SnapshotBuilder<E>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let inner = lock(&self.inner);
        Ok((inner.applied, inner.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig<E>>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let (outcome, scope) = self.apply_entry(&entry)?;
            self.copy_entry(entry, scope).await?;
            if let Some(responder) = responder {
                responder.send(outcome);
            }
            let DeferredWork { needs_pause, garbage } = self.replicated.take_deferred_work();
            if !garbage.is_empty() {
                drop_in_background::<E>(garbage);
            }
            // A lagging follower receives many batches at once.
            if needs_pause {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder<E> {
        let mut inner = lock(&self.inner);
        inner.growth.is_building_snapshot = true;
        SnapshotBuilder {
            machine: self.clone(),
            replaced: inner.growth,
            meta: SnapshotMeta {
                last_log_id: inner.applied,
                last_membership: inner.membership.clone(),
            },
            state: Some(inner.state.snapshot()),
            watermark: self.segments.watermark(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        content: SnapshotContent,
    ) -> io::Result<()> {
        let snapshot = Snapshot { meta: meta.clone(), snapshot: content.clone() };
        let _file = self.file.lock().await;
        if let Some(checkpoint) = self.copies.as_ref().map(|it| it.directory.checkpoint.clone()) {
            let voters = Vec::from_iter(meta.last_membership.voter_ids());
            E::blocking(move || checkpoint.set_voters(&voters)).await?;
        }
        let (replicated, segments) = (self.state(), Arc::clone(&self.segments));
        let state = E::blocking(move || {
            let state = segments.read_state(&content)?;
            segments.commit(&content)?;
            Ok(state.prepare(&replicated))
        })
        .await?;
        drop_in_background::<E>(self.install(snapshot, state));
        self.on_snapshot_replaced(meta).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(lock(&self.inner).snapshot.clone())
    }
}

/// Frees something large on another thread.
pub(super) fn drop_in_background<E: Environment>(garbage: impl Send + 'static) {
    let free = move || {
        drop(garbage);
        Ok(())
    };
    spawn::<E>(async move { drop(E::blocking(free).await) });
}
