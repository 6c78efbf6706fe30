//! The Raft state machine: records, the audit trail, retained messages, durable sessions and the
//! cluster secret.
//!
//! Built on `retained`, `state` and the policy crate; used by storage and consensus. Pure and
//! deterministic: no clock, randomness or hash-dependent order. The proposer puts node-specific
//! inputs (time, configured limits) into the batch.

mod apply;
mod checksum;
mod command;
mod feature_level;
mod portable_state;
mod records;
mod retained_journal;
mod retained_store;
mod secret;
mod snapshot;
mod term_history;
#[cfg(test)]
mod testing;

pub use apply::{BatchResult, ClusterState, Effect, Scope};
pub use checksum::majority_checksum;
pub use command::{Command, CommandBatch, CommandError, Outcome, RetainedLimits};
pub(crate) use feature_level::Feature;
pub use feature_level::{FEATURE_LEVEL_FIRST, FEATURE_LEVEL_FLOOR, FEATURE_LEVEL_MAX};
pub use portable_state::PlainState;
pub use records::{EditId, RecordsCommand};
pub use retained_journal::RetainedJournal;
pub use retained_store::{RetainedRefusal, RetainedStore, RetainedTotals};
pub use secret::{CLUSTER_SECRET_BYTES, ClusterSecret, SharedSecret};
pub use snapshot::{PreparedState, SnapshotError, StateSnapshot};
pub use term_history::TermStart;
