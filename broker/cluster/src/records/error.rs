//! Errors from reading or editing records.

use broker_core::cluster_state::Outcome;
use broker_policy::EditError;
use broker_records::Ownership;

use crate::raft::ProposeError;

/// A failed read or edit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordsError {
    /// A record has another owner.
    #[error(transparent)]
    Owned(Ownership),
    /// A record is invalid.
    #[error("{reason}")]
    Invalid {
        /// A sentence that says what to change.
        reason: String,
    },
    /// Every attempt conflicted with another change.
    #[error("other writers keep changing the records; try again")]
    Contended,
    /// The edit adds data, and the clients' share of the disk reserve is used up.
    #[error("a broker's disk is nearly full: delete data, or enlarge the volume")]
    DiskFull,
    /// The cluster didn't commit or confirm in time.
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

impl From<EditError> for RecordsError {
    fn from(error: EditError) -> Self {
        match error {
            EditError::Owned(ownership) => Self::Owned(ownership),
            EditError::Invalid(invalid) => Self::Invalid { reason: invalid.to_string() },
        }
    }
}

impl From<Outcome> for RecordsError {
    /// An outcome that is neither a success nor a conflict.
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::PolicyInvalid { reason } => Self::Invalid { reason },
            outcome => Self::Invalid { reason: format!("unexpected outcome {outcome:?}") },
        }
    }
}
