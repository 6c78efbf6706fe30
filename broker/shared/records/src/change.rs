//! An atomic change from one revision of a record set to another. Pure data.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::digest::Revision;
use crate::key::RecordKey;
use crate::owner::Ownership;

/// Upserts and removals with their base and target revisions, applied atomically.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Change<R> {
    /// The base revision.
    pub from: Revision,
    /// The resulting revision.
    pub to: Revision,
    /// Records to add or to replace.
    pub upserts: Vec<R>,
    /// Keys of records to remove.
    pub removals: Vec<RecordKey>,
    /// The source resources of changed or unchanged records. Not included in any digest.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub provenance: BTreeMap<RecordKey, Provenance>,
}

/// The resource that a record was generated from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Provenance {
    /// The resource, such as `MqttAcl iot/pumps`.
    pub origin: String,
    /// Its last editor; empty if none is known.
    pub actor: String,
}

impl<R> Change<R> {
    /// Whether the change affects no records.
    pub fn is_empty(&self) -> bool {
        self.upserts.is_empty() && self.removals.is_empty()
    }

    /// The number of affected records.
    pub fn len(&self) -> usize {
        self.upserts.len() + self.removals.len()
    }
}

/// Why a change was not applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError<I> {
    /// The base revision is stale. Compare again and send a new change.
    #[error("the change is based on revision {from:?}, but the policy is at {current:?}")]
    WrongBase {
        /// The policy's current revision.
        current: Revision,
        /// The change's base revision.
        from: Revision,
    },
    /// The change does not produce its target revision.
    #[error("the change produces revision {reached:?} instead of the expected {to:?}")]
    WrongResult {
        /// The actual resulting revision.
        reached: Revision,
        /// The expected revision.
        to: Revision,
    },
    /// A record is invalid.
    #[error("the change contains an invalid record")]
    Invalid {
        /// The validation error.
        source: I,
    },
    /// A record has another owner.
    #[error(transparent)]
    Owned(Ownership),
}
