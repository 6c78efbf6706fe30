//! Reads and edits the replicated records, from any thread.
//!
//! Layer: above the meta group, below `$CONTROL`, the admin API and the policy files. Every change
//! passes here, so none escapes the audit.

mod declared;
mod describe;
mod error;
mod line;
mod notes;

use std::sync::Arc;

use broker_core::cluster_state::{Command, EditId, Feature, Outcome, RecordsCommand};
use broker_policy::{Edit, Policy, Record};
use broker_records::audit::{AuditEntry, Note, Trail, TrailChange};
use broker_records::{Actor, CHANGE_BYTES_MAX};
use openraft::AsyncRuntime;
use tokio::sync::watch;

pub use declared::SyncError;
pub use describe::facts_of;
pub use error::RecordsError;
pub use line::{line_of, log};

use crate::meta::{MetaGroup, PROPOSE_TIMEOUT, ProposeError, Proposed};
use crate::{Environment, Process};
use notes::Author;

/// How often an edit is planned before it is given up.
const ATTEMPTS_MAX: usize = 32;

/// The handle. Cheap to clone.
#[derive(Clone)]
pub struct Records<E: Environment = Process> {
    meta: MetaGroup<E>,
}

/// The result of an edit.
#[derive(Debug)]
pub struct Edited<T> {
    /// The value of the plan that was committed.
    pub value: T,
    /// For [`Records::enforced`].
    pub serial: u64,
    /// The policy right after the edit.
    pub policy: Arc<Policy>,
}

impl<E: Environment> Records<E> {
    /// The records of this group.
    #[must_use]
    pub const fn new(meta: MetaGroup<E>) -> Self {
        Self { meta }
    }

    /// This broker's copy. It may lag, but it needs no quorum.
    #[must_use]
    pub fn current(&self) -> Arc<Policy> {
        Arc::clone(&self.meta.policy().borrow().policy)
    }

    /// A copy with every change that was committed before the call.
    ///
    /// # Errors
    /// No leader answers.
    pub async fn fresh(&self) -> Result<Arc<Policy>, RecordsError> {
        self.meta.catch_up().await?;
        Ok(self.current())
    }

    /// Whether the feature level allows edits and the audit trail.
    #[must_use]
    pub fn is_writable(&self) -> bool {
        Feature::OwnedRecords.is_in(self.level())
    }

    /// The audit trail, and its changes.
    #[must_use]
    pub fn trail(&self) -> watch::Receiver<Trail> {
        self.meta.trail()
    }

    /// Changes the audit trail alone, and waits until this broker has applied that.
    ///
    /// # Errors
    /// The feature level is too low, or there is no quorum.
    pub async fn audit(&self, change: TrailChange) -> Result<(), RecordsError> {
        self.commit(Self::new_id()?, None, change).await.map(drop)
    }

    /// Commits the edit that `plan` makes of a fresh policy, with its audit notes. `plan` runs again if
    /// another change comes first. An edit that changes nothing commits nothing.
    ///
    /// An edit of more than [`CHANGE_BYTES_MAX`] takes several steps. `plan` may then see the first
    /// ones, and they stay after an error.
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

    /// Waits until all workers of all members enforce the policy of this serial, or a later one.
    ///
    /// Gives the names of the members that didn't confirm it in the time that a cut-off broker takes to
    /// fence itself. One of them still serves by older rights only if its `partition_policy` says so,
    /// or if it hears the leader but lags.
    pub async fn enforced(&self, serial: u64) -> Vec<String> {
        // Below that level brokers don't agree on serials, and no edit exists to wait for.
        if self.is_writable() { self.meta.enforced_everywhere(serial).await } else { Vec::new() }
    }

    async fn edit_as<T>(
        &self,
        author: Author<'_>,
        step_bytes_max: usize,
        mut plan: impl FnMut(&Policy) -> (Edit, T),
    ) -> Result<Edited<T>, RecordsError> {
        // Before the queue: without a leader, all callers fail at the same time.
        self.meta.catch_up().await?;
        let _turn = self.meta.turn_to_edit().await;
        let mut id = Self::new_id()?;
        'attempt: for _ in 0..ATTEMPTS_MAX {
            let before = self.current();
            let (edit, value) = plan(&before);
            self.check_replay(&edit.upserts)?;
            let (mut after, mut serial) = (before.edited(&edit)?, before.serial());
            for step in after.records().edits_since(before.records(), edit.owner, step_bytes_max) {
                let (notes, surplus) = author.bounded(author.notes(&before, &after, &step));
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

    /// A member that can't read a rule about replay would have to stop at its entry.
    fn check_replay(&self, upserts: &[Record]) -> Result<(), RecordsError> {
        match upserts.iter().any(|it| matches!(it, Record::Role(role) if role.names_replay())) {
            true => RecordsError::unless_known(Feature::ReplayRights, self.level()),
            false => Ok(()),
        }
    }

    /// Gives the new serial; `None` if another change came first.
    async fn commit(
        &self,
        id: EditId,
        edit: Option<(u64, Edit)>,
        trail: TrailChange,
    ) -> Result<Option<u64>, RecordsError> {
        RecordsError::unless_known(Feature::OwnedRecords, self.level())?;
        let command = RecordsCommand { id, time_millis: self.meta.now().0, edit, trail };
        let Proposed { outcome, log_index } =
            self.meta.propose(&Command::Records(Box::new(command))).await?;
        let applied = E::Runtime::timeout(PROPOSE_TIMEOUT, self.meta.applied_here(log_index));
        applied.await.map_err(|_| ProposeError::TimedOut)?;
        match outcome {
            Outcome::RecordsApplied { serial } => Ok(Some(serial)),
            Outcome::RecordsConflict => Ok(None),
            outcome => Err(outcome.into()),
        }
    }

    /// Logs notes that the trail can't take.
    fn log_only(&self, notes: Vec<Note>) {
        let time_millis = self.meta.now().0;
        for note in notes {
            crate::records::log(&AuditEntry { number: 0, time_millis, note, erasures: [].into() });
        }
    }

    fn level(&self) -> u16 {
        *self.meta.feature_level().borrow()
    }

    fn new_id() -> Result<EditId, ProposeError> {
        let mut bytes = [0; 8];
        E::fill_random(&mut bytes).map_err(|e| ProposeError::Invalid { reason: e.to_string() })?;
        Ok(EditId::from_le_bytes(bytes))
    }
}
