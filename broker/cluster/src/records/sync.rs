//! Synchronises the records owned by the operator or by a broker's policy files.

use std::collections::BTreeMap;

use broker_core::cluster_state::{Command, Feature, Outcome};
use broker_policy::{ChangeError, Edit, Policy, PolicyChange, Record, RecordSet, Revision};
use broker_records::{Actor, CHANGE_BYTES_MAX, Owner, RecordKind};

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

    /// Commits a change to the operator's records atomically, at any feature level. Returns a log
    /// index that includes it. The audit trail trusts the change's provenance.
    ///
    /// # Errors
    /// See [`SyncError`].
    pub async fn sync(&self, sender: &Actor, change: &PolicyChange) -> Result<u64, SyncError> {
        let author = Author::Objects(sender, &change.provenance);
        if self.current().declared().is_empty() {
            // A new cluster receives its first records immediately, and they must be audited.
            self.raft.raise_level_if_supported().await;
        }
        if !self.is_writable() {
            return self.sync_without_owners(author, change).await;
        }
        let plan = |policy: &Policy| match edit_for_change(policy, change) {
            Ok(edit) => (edit, Ok(())),
            Err(error) => (Edit::new(Owner::Operator), Err(error)),
        };
        let Edited { value, serial, .. } = self.edit_as(author, usize::MAX, plan).await?;
        value.map(|()| serial)
    }

    /// Writes the legacy command for feature levels below 4, which have no audit trail.
    async fn sync_without_owners(
        &self,
        author: Author<'_>,
        change: &PolicyChange,
    ) -> Result<u64, SyncError> {
        self.check_features(&change.upserts)?;
        if !change.upserts.iter().all(Record::is_known_to_older_brokers)
            || change.removals.iter().any(|key| key.kind() == RecordKind::Other)
        {
            let needed = Feature::OwnedRecords.level();
            return Err(RecordsError::FeatureLevel { level: self.feature_level(), needed }.into());
        }
        let before = self.current();
        let plain = PolicyChange { provenance: BTreeMap::new(), ..change.clone() };
        let proposed = self.raft.propose(&Command::ApplyPolicy(plain)).await;
        let proposed = proposed.map_err(RecordsError::from)?;
        match proposed.outcome {
            Outcome::PolicyApplied { .. } => {
                let PolicyChange { upserts, removals, .. } = change.clone();
                let edit = Edit { upserts, removals, ..Edit::new(Owner::Operator) };
                if let Ok(after) = before.edited(&edit) {
                    self.log_only(author.audit_notes(&before, &after, &edit));
                }
                Ok(proposed.log_index)
            }
            Outcome::PolicyConflict { current } => {
                Err(SyncError::Moved { from: change.from, current })
            }
            outcome => Err(RecordsError::from(outcome).into()),
        }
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
