//! Reads and edits the replicated records, from any thread.
//!
//! Layer: above the Raft group, below `$CONTROL`, the admin API and the policy files. Every change
//! goes through this module, so all are audited.

mod audit_diff;
mod audit_line;
mod audit_notes;
mod error;
mod sync;

use std::sync::Arc;

use broker_core::cluster_state::{Command, EditId, Outcome, RecordsCommand};
use broker_core::state::DiskUse;
use broker_policy::{Edit, Policy};
use broker_records::audit::{AuditEntry, PendingAuditEntry, Trail, TrailChange};
use broker_records::{Actor, CHANGE_BYTES_MAX, Via, json_bytes};
use openraft::AsyncRuntime;
use tokio::sync::watch;

pub use audit_diff::record_facts;
pub use audit_line::{log, to_audit_line};
pub use error::RecordsError;
pub use sync::SyncError;

use crate::raft::{PROPOSE_TIMEOUT, ProposeError, Proposed, RaftGroup};
use crate::{Environment, Process};
use audit_notes::Author;

/// Maximum attempts per edit.
const ATTEMPTS_MAX: usize = 32;

/// A handle to the replicated records. Cheap to clone.
#[derive(Clone)]
pub struct Records<E: Environment = Process> {
    raft: RaftGroup<E>,
}

/// The result of an edit.
#[derive(Debug)]
pub struct Edited<T> {
    /// The value of the plan that was committed.
    pub value: T,
    /// For [`Records::wait_enforced`].
    pub serial: u64,
    /// The policy right after the edit.
    pub policy: Arc<Policy>,
}

impl<E: Environment> Records<E> {
    /// The records of this group.
    #[must_use]
    pub const fn new(raft: RaftGroup<E>) -> Self {
        Self { raft }
    }

    /// This broker's copy. It may lag, but it needs no quorum.
    #[must_use]
    pub fn current(&self) -> Arc<Policy> {
        Arc::clone(&self.raft.policy().borrow().policy)
    }

    /// A copy with every change that was committed before the call.
    ///
    /// # Errors
    /// No leader answers.
    pub async fn read_latest(&self) -> Result<Arc<Policy>, RecordsError> {
        self.raft.catch_up().await?;
        Ok(self.current())
    }

    /// Watches the audit trail.
    #[must_use]
    pub fn watch_audit_trail(&self) -> watch::Receiver<Trail> {
        self.raft.watch_audit_trail()
    }

    /// Changes only the audit trail, and waits until the change is applied locally.
    ///
    /// # Errors
    /// There is no quorum.
    pub async fn audit(&self, change: TrailChange) -> Result<(), RecordsError> {
        self.commit(Self::new_id()?, None, change).await.map(drop)
    }

    /// Runs `plan` on the latest policy and commits its edit with audit notes. `plan` runs again
    /// after a conflict. An empty edit commits nothing.
    ///
    /// An edit larger than [`CHANGE_BYTES_MAX`] takes several commits. `plan` may then see the
    /// earlier ones, which are not rolled back on error.
    ///
    /// # Errors
    /// See [`RecordsError`].
    pub async fn edit<T>(
        &self,
        actor: &Actor,
        plan: impl FnMut(&Policy) -> (Edit, T),
    ) -> Result<Edited<T>, RecordsError> {
        self.edit_as(Author::Actor(actor), CHANGE_BYTES_MAX, plan).await
    }

    /// Waits until all workers of all members enforce policy `serial` or a later one.
    ///
    /// Returns the members that did not confirm within the fencing timeout. Such a member keeps
    /// serving an older policy only if its `partition_policy` allows it, or if it is in contact
    /// with the leader but lagging.
    pub async fn wait_enforced(&self, serial: u64) -> Vec<String> {
        self.raft.wait_enforced(serial).await
    }

    async fn edit_as<T>(
        &self,
        author: Author<'_>,
        step_bytes_max: usize,
        mut plan: impl FnMut(&Policy) -> (Edit, T),
    ) -> Result<Edited<T>, RecordsError> {
        // Catch up before queueing, so that without a leader all callers fail together.
        self.raft.catch_up().await?;
        let _turn = self.raft.lock_for_edit().await;
        let mut id = Self::new_id()?;
        'attempt: for _ in 0..ATTEMPTS_MAX {
            let before = self.current();
            let (edit, value) = plan(&before);
            let (mut after, mut serial) = (before.edited(&edit)?, before.serial());
            self.charge_disk_budget(&author, &before, &after)?;
            for step in after.records().edits_since(before.records(), edit.owner, step_bytes_max) {
                let (notes, surplus) =
                    author.split_bounded(author.audit_notes(&before, &after, &step));
                let trail = TrailChange { notes, ..TrailChange::default() };
                match self.commit(id, Some((serial, step)), trail).await? {
                    Some(next) => (serial, id) = (next, Self::new_id()?),
                    None => continue 'attempt,
                }
                self.log_only(surplus);
            }
            after.set_serial(serial);
            return Ok(Edited { value, serial, policy: Arc::new(after) });
        }
        Err(RecordsError::Contended)
    }

    /// Limits what clients add under disk pressure. Administrators' edits are never rejected: they
    /// may also lower a retention or revoke access.
    fn charge_disk_budget(
        &self,
        author: &Author<'_>,
        before: &Policy,
        after: &Policy,
    ) -> Result<(), RecordsError> {
        let purpose = match author {
            Author::Actor(Actor { via: Via::Control, .. }) => DiskUse::Priority,
            Author::Actor(Actor { via: Via::Broker | Via::Mqtt, .. }) => DiskUse::Device,
            _ => return Ok(()),
        };
        let state = self.raft.state();
        let fits = !state.allowance().is_in_reserve()
            || state
                .allowance()
                .try_charge(purpose, size_change(before, after).try_into().unwrap_or(0));
        fits.then_some(()).ok_or(RecordsError::DiskFull)
    }

    /// Returns the new serial; `None` on a conflict.
    async fn commit(
        &self,
        id: EditId,
        edit: Option<(u64, Edit)>,
        trail: TrailChange,
    ) -> Result<Option<u64>, RecordsError> {
        self.raft.wait_time_known().await?;
        let command = RecordsCommand { id, time_millis: self.raft.now().0, edit, trail };
        let Proposed { outcome, log_index } =
            self.raft.propose(&Command::Records(Box::new(command))).await?;
        let applied = E::Runtime::timeout(PROPOSE_TIMEOUT, self.raft.wait_applied(log_index));
        applied.await.map_err(|_| ProposeError::TimedOut)?;
        match outcome {
            Outcome::RecordsApplied { serial } => Ok(Some(serial)),
            Outcome::RecordsConflict => Ok(None),
            outcome => Err(outcome.into()),
        }
    }

    /// Logs notes that cannot be stored in the audit trail.
    fn log_only(&self, notes: Vec<PendingAuditEntry>) {
        let time_millis = self.raft.date().0;
        for note in notes {
            crate::records::log(&AuditEntry { number: 0, time_millis, note, erasures: [].into() });
        }
    }

    fn new_id() -> Result<EditId, ProposeError> {
        let mut bytes = [0; 8];
        E::fill_random(&mut bytes).map_err(|e| ProposeError::Invalid { reason: e.to_string() })?;
        Ok(EditId::from_le_bytes(bytes))
    }
}

/// The change in the records' size, as JSON.
pub(crate) fn size_change(before: &Policy, after: &Policy) -> i64 {
    let keys = after.records().keys_changed_since(before.records());
    let bytes = |policy: &Policy| -> i64 {
        let records = keys.iter().filter_map(|key| policy.records().get(key));
        records.map(|record| json_bytes(&**record) as i64).sum()
    };
    bytes(after) - bytes(before)
}
