//! Synchronises the records owned by the operator or by a broker's policy files.

use broker_policy::{ChangeError, Edit, Policy, PolicyChange, Record, RecordSet, Revision};
use broker_records::{Actor, CHANGE_BYTES_MAX, Owner};

use super::audit_notes::Author;
use super::{Edited, Records, RecordsError};
use crate::Environment;

/// Why a change from the operator is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SyncError {
    /// The operator's records are not at the change's base revision.
    #[error(
        "the change is based on revision {from}, but the policy is at {current}: compare again"
    )]
    Moved {
        /// The expected revision.
        from: Revision,
        /// The current revision.
        current: Revision,
    },
    /// Any other reason.
    #[error(transparent)]
    Records(#[from] RecordsError),
}

impl<E: Environment> Records<E> {
    /// Replaces the file-owned records with `wanted`. The actor's name becomes their origin if
    /// changed.
    ///
    /// # Errors
    /// As [`Self::edit`].
    pub async fn replace(
        &self,
        actor: &Actor,
        wanted: &RecordSet,
    ) -> Result<Edited<()>, RecordsError> {
        let is_first = self.current().declared().is_empty();
        let author = if is_first { Author::Nobody } else { Author::Actor(actor) };
        let plan = |policy: &Policy| {
            let mut edit = Edit::new(Owner::File);
            for key in wanted.keys_changed_since(policy.declared()) {
                if let Some(record) = wanted.get(&key) {
                    edit.upserts.push(Record::clone(record));
                    edit.origins.insert(key, actor.name.clone());
                } else {
                    edit.removals.push(key);
                }
            }
            (edit, ())
        };
        self.edit_as(author, CHANGE_BYTES_MAX, plan).await
    }

    /// Commits a change to the operator's records atomically. Returns a log
    /// index that includes it. The audit trail trusts the change's provenance.
    ///
    /// # Errors
    /// See [`SyncError`].
    pub async fn sync(&self, sender: &Actor, change: &PolicyChange) -> Result<u64, SyncError> {
        let author = Author::Objects(sender, &change.provenance);
        let plan = |policy: &Policy| match edit_for_change(policy, change) {
            Ok(edit) => (edit, Ok(())),
            Err(error) => (Edit::new(Owner::Operator), Err(error)),
        };
        let Edited { value, serial, .. } = self.edit_as(author, usize::MAX, plan).await?;
        value.map(|()| serial)
    }
}

fn edit_for_change(policy: &Policy, change: &PolicyChange) -> Result<Edit, SyncError> {
    let invalid = |reason| Err(RecordsError::Invalid { reason }.into());
    match policy.apply(change) {
        Ok(after) => Ok(after.edit_since(policy, Owner::Operator)),
        // The change was sent twice.
        Err(ChangeError::WrongBase { current, .. }) if current == change.to => {
            Ok(Edit::new(Owner::Operator))
        }
        Err(ChangeError::WrongBase { current, from }) => Err(SyncError::Moved { from, current }),
        Err(ChangeError::Owned(ownership)) => Err(RecordsError::Owned(ownership).into()),
        Err(ChangeError::Invalid { source }) => invalid(source.to_string()),
        Err(error @ ChangeError::WrongResult { .. }) => invalid(error.to_string()),
    }
}
