//! Exports the replicated state for a backup, and bootstraps a cluster from one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use broker_core::cluster_state::{
    ClusterState, Command, CommandBatch, SnapshotError, StateSnapshot,
};
use broker_core::message_store::{FileRange, MessageStore};
use broker_core::state::LogGap;
use broker_policy::Policy;
use openraft::raft::AppendEntriesRequest;
use openraft::{EntryPayload, Membership, RaftLogReader as _};

use super::RaftGroup;
use super::encoding::{Layout as _, LogIdForm, VoteForm};
use super::membership::MembershipError;
use super::message_repair::RepairWaiter;
use super::open_storage::index_after;
use super::status::{GroupStatus, RaftRole};
use super::type_config::{Entry, LogId, MemberNode, SnapshotMeta, StoredMembership, Vote};
use crate::runtime_traits::{Environment, PeerLinks};
use crate::storage::{NewSnapshot, Segments, into_io};

/// Timeout for the restored node, the only voter, to become leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// Highest log index and term allowed in a backup, so that the log can continue after them.
const LOG_NUMBER_MAX: u64 = u64::MAX / 2;

/// The whole state as of one log entry: cheap to take, expensive to write.
#[derive(Debug, Clone)]
pub struct StateCopy {
    /// The entry's index.
    pub log_index: u64,
    /// Its term.
    pub log_term: u64,
    state: StateSnapshot,
    repairs: Arc<RepairWaiter>,
    /// It is dropped after the state.
    _guard: CompactionGuard,
}

/// Triggers compaction after a state copy is dropped, because the copy pins removed messages in
/// their segments.
#[derive(Debug, Clone)]
pub(super) struct CompactionGuard {
    segments: Arc<Segments>,
    erasure_count: u64,
    rewrite_count: u64,
}

impl CompactionGuard {
    pub(super) fn new(segments: &Arc<Segments>) -> Self {
        Self {
            segments: Arc::clone(segments),
            erasure_count: segments.erasure_count(),
            rewrite_count: segments.rewrite_count(),
        }
    }
}

impl Drop for CompactionGuard {
    fn drop(&mut self) {
        if self.segments.erasure_count() != self.erasure_count {
            self.segments.erased();
        } else if self.segments.rewrite_count() != self.rewrite_count {
            self.segments.compact_all();
        }
    }
}

impl StateCopy {
    fn new(last: LogId, state: StateSnapshot, guard: CompactionGuard, may_omit: bool) -> Self {
        let repairs = Arc::new(RepairWaiter::new(may_omit));
        let state = state.for_backup().with_repairs(Arc::<RepairWaiter>::clone(&repairs));
        Self { log_index: last.index, log_term: last.leader_id.term, state, repairs, _guard: guard }
    }

    /// Describes the damaged messages that [`Self::write`] has omitted. May be slow.
    #[must_use]
    pub fn omissions(&self) -> Vec<String> {
        self.repairs.omitted(self.state.replicated()).iter().map(ToString::to_string).collect()
    }

    /// The state.
    #[must_use]
    pub const fn state(&self) -> &StateSnapshot {
        &self.state
    }

    /// Writes the state. May be slow.
    ///
    /// # Errors
    /// `out` fails.
    pub fn write(&self, out: &mut dyn io::Write) -> io::Result<()> {
        self.state.write(out).map_err(io::Error::other)
    }
}

/// Why state from a backup can't be used.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// The log index or term is implausibly high.
    #[error(
        "invalid backup header: log index {log_index} and term {log_term} must not exceed \
         {LOG_NUMBER_MAX}; use another backup"
    )]
    OutOfRange {
        /// The entry's index.
        log_index: u64,
        /// Its term.
        log_term: u64,
    },
    /// The state can't be read.
    #[error(transparent)]
    State(#[from] SnapshotError),
}

/// Validated state from a backup.
#[derive(Debug, Clone)]
pub struct CheckedState {
    log_index: u64,
    log_term: u64,
    content: FileRange,
    is_latest: bool,
    policy: Policy,
    awaits_policy: bool,
}

impl CheckedState {
    /// Validates the state. May be slow.
    ///
    /// # Errors
    /// The state is unreadable, or its log index or term is out of range.
    pub fn check(log_index: u64, log_term: u64, content: FileRange) -> Result<Self, CheckError> {
        if log_index.max(log_term) > LOG_NUMBER_MAX {
            return Err(CheckError::OutOfRange { log_index, log_term });
        }
        let policy = StateSnapshot::read(&content)?.policy().clone();
        Ok(Self { log_index, log_term, content, is_latest: false, policy, awaits_policy: false })
    }

    /// Sets whether logins wait until the operator has replaced the backup's policy.
    #[must_use]
    pub fn awaiting_policy(self, awaits_policy: bool) -> Self {
        Self { awaits_policy, ..self }
    }

    /// Declares that no client has seen a later state, so that QoS 2 exchanges continue unchanged.
    #[must_use]
    pub fn mark_as_latest(self) -> Self {
        Self { is_latest: true, ..self }
    }
}

type Payload = EntryPayload<CommandBatch, Membership<u64, MemberNode>>;

pub(super) fn stopped_error(error: impl Display) -> MembershipError {
    MembershipError::Stopped { reason: error.to_string() }
}

fn former_leader_vote(term: u64) -> Result<Vote, MembershipError> {
    // No node has ID 0.
    Vote::from_form(VoteForm::committed(term, 0)).map_err(stopped_error)
}

impl<E: Environment> RaftGroup<E> {
    /// The state as of the last entry that this node has applied; `None` before the first.
    #[must_use]
    pub fn copy_state(&self) -> Option<StateCopy> {
        let guard = CompactionGuard::new(self.messages());
        let (log_id, state) = self.machine.copy()?;
        Some(StateCopy::new(log_id, state, guard, false))
    }

    /// Like [`Self::copy_state`], with the rest of the log applied to the copy. Without a leader, a
    /// node cannot know which of its last entries were committed and acknowledged. The copy omits
    /// damaged messages that no peer repairs in time.
    ///
    /// # Errors
    /// The log cannot be read or applied.
    pub async fn copy_state_with_log(&self) -> io::Result<Option<StateCopy>> {
        let guard = CompactionGuard::new(self.messages());
        let (mut last, applied) = self.machine.copy().unzip();
        let entries = self.stores.log.clone().try_get_log_entries(index_after(last)..).await?;
        E::blocking(move || {
            let mut state = ClusterState::default();
            applied.into_iter().for_each(|applied| state.install(applied));
            for Entry { log_id, payload } in entries {
                if log_id.index != index_after(last.replace(log_id)) {
                    return Err(io::Error::other("the log was purged meanwhile: try again"));
                }
                if let EntryPayload::Normal(batch) = payload {
                    state.apply(log_id.index, &batch).map_err(io::Error::other)?;
                }
            }
            Ok(last.map(|last| StateCopy::new(last, state.snapshot(), guard, true)))
        })
        .await
    }

    /// Creates a temporary file for an incoming backup, removed after its last reader. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn create_spool_file(&self) -> io::Result<Box<dyn NewSnapshot>> {
        self.machine.store.begin(self.machine.group, &[]).map_err(into_io)
    }

    /// Bootstraps the cluster from a backup, with this node as its only voter. The log continues
    /// after the backup's entry, as if a former leader had sent it as a snapshot. The future must
    /// not be cancelled.
    ///
    /// # Errors
    /// `AlreadyInitialised` when the node has ever voted or written a log entry; `Stopped`;
    /// `TimedOut` when it does not lead in time.
    pub async fn restore(&self, restored: CheckedState) -> Result<GroupStatus, MembershipError> {
        let _lock = self.level.membership_lock.lock().await;
        if !self.stores.log.is_pristine() {
            return Err(MembershipError::AlreadyInitialised);
        }
        let CheckedState { log_index, log_term, content, is_latest, policy, awaits_policy } =
            restored;
        let this = self.links.node_id().0;
        let last_log_id = LogId::from_form(LogIdForm::new(log_term, log_index));
        let last_log_id = last_log_id.map_err(stopped_error)?;
        let node = MemberNode { name: self.links.name().to_owned() };
        let membership =
            Membership::new(vec![BTreeSet::from([this])], BTreeMap::from([(this, node)]))
                .map_err(stopped_error)?;
        let meta = SnapshotMeta {
            last_log_id: Some(last_log_id),
            last_membership: StoredMembership::new(Some(last_log_id), membership),
        };
        let vote = former_leader_vote(log_term)?;
        let snapshot = self.machine.write_snapshot(meta, content).await;
        let snapshot = snapshot.map_err(stopped_error)?;
        // The only voter would elect itself before the marker is appended.
        self.raft.runtime_config().elect(false);
        let installed = self.raft.install_full_snapshot(vote, snapshot).await;
        installed.map_err(stopped_error)?;
        let marker = self.rewind_marker().filter(|_| !is_latest);
        let mark = policy
            .set_provisional(awaits_policy)
            .and_then(|it| self.command_payload(&Command::ApplyPolicy(it)));
        let last = self.append_as_leader(
            log_term,
            Some(last_log_id),
            marker.into_iter().chain(mark).collect(),
        );
        let last = last.await;
        self.raft.runtime_config().elect(true);
        self.lead_after(last?).await
    }

    /// The entry that must precede all clients' operations after history was lost.
    pub(super) fn rewind_marker(&self) -> Option<Payload> {
        self.command_payload(&Command::LogGap(LogGap::Rewound))
    }

    fn command_payload(&self, command: &Command) -> Option<Payload> {
        Some(EntryPayload::Normal(CommandBatch::new(
            self.level.retained_limits,
            [&command.encode().ok()?],
        )))
    }

    /// Appends entries as if a leader of `term` had sent them. Returns the last index.
    pub(super) async fn append_as_leader(
        &self,
        term: u64,
        prev_log_id: Option<LogId>,
        payloads: Vec<Payload>,
    ) -> Result<u64, MembershipError> {
        let (mut entries, mut next) = (Vec::new(), index_after(prev_log_id));
        for payload in payloads {
            let log_id = LogId::from_form(LogIdForm::new(term, next)).map_err(stopped_error)?;
            entries.push(Entry { log_id, payload });
            next += 1;
        }
        let vote = former_leader_vote(term)?;
        let request = AppendEntriesRequest { vote, prev_log_id, entries, leader_commit: None };
        let response = self.raft.append_entries(request).await.map_err(stopped_error)?;
        response.is_ok().then_some(next.saturating_sub(1)).ok_or(MembershipError::Unsettled)
    }

    /// Elects this node, the only voter, and waits until it has applied an entry after `log_index`.
    pub(super) async fn lead_after(&self, log_index: u64) -> Result<GroupStatus, MembershipError> {
        let elected = self.raft.trigger().elect(false).await;
        elected.map_err(stopped_error)?;
        let is_leader = |status: &GroupStatus| {
            status.role == RaftRole::Leader && status.last_applied_index > Some(log_index)
        };
        match self.wait_for(ELECTION_TIMEOUT, is_leader).await {
            true => Ok(self.status()),
            false => Err(MembershipError::TimedOut),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_out_of_range_log_index_is_rejected_before_anything_is_read() {
        let check = |index, term| CheckedState::check(index, term, Vec::new().into()).unwrap_err();
        for (index, term) in [(LOG_NUMBER_MAX + 1, 1), (1, LOG_NUMBER_MAX + 1), (u64::MAX, 0)] {
            let error = check(index, term);
            assert!(matches!(error, CheckError::OutOfRange { .. }), "{index} {term}: {error}");
        }
        assert!(matches!(check(LOG_NUMBER_MAX, LOG_NUMBER_MAX), CheckError::State(_)));
    }

    #[test]
    fn a_compaction_during_a_backup_is_repeated_afterwards() {
        let directory = tempfile::tempdir().unwrap();
        let segments = Arc::new(Segments::open(&directory.path().into(), 1).unwrap());
        drop(CompactionGuard::new(&segments));
        assert_eq!(segments.rewrite_count(), 0);
        let backup = CompactionGuard::new(&segments);
        segments.compact_all();
        drop(backup);
        assert_eq!((segments.rewrite_count(), segments.erasure_count()), (2, 0));
    }
}
