//! A change that leads from one revision of a set to another. Pure data.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::digest::Revision;
use crate::key::RecordKey;
use crate::owner::Ownership;

/// Records to put in and to take out, with the revisions before and after. It is applied whole or
/// not at all.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Change<R> {
    /// The revision it is for.
    pub from: Revision,
    /// The revision it leads to.
    pub to: Revision,
    /// Records to add or to replace.
    pub upserts: Vec<R>,
    /// Keys of records to remove.
    pub removals: Vec<RecordKey>,
    /// The objects behind these records, or behind others that stay as they are. No digest covers it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub provenance: BTreeMap<RecordKey, Provenance>,
}

/// The object behind a record in a [`Change`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Provenance {
    /// The object, such as `MqttAcl iot/pumps`.
    pub origin: String,
    /// Its last editor; empty if none is known.
    pub actor: String,
}

impl<R> Change<R> {
    /// Whether it touches no record.
    pub fn is_empty(&self) -> bool {
        self.upserts.is_empty() && self.removals.is_empty()
    }

    /// How many records it touches.
    pub fn len(&self) -> usize {
        self.upserts.len() + self.removals.len()
    }
}

/// Why a change was not applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError<I> {
    /// The policy has moved on; compare again and send a new change.
    #[error("the change leads from revision {from:?}, but the policy is at {current:?}")]
    WrongBase {
        /// Where the policy is.
        current: Revision,
        /// Where the change leads from.
        from: Revision,
    },
    /// The change does not do what it says.
    #[error("the change leads to revision {reached:?}, not to {to:?} as it says")]
    WrongResult {
        /// Where it leads.
        reached: Revision,
        /// Where it says that it leads.
        to: Revision,
    },
    /// A record may not enter a policy.
    #[error("the change holds an invalid record")]
    Invalid {
        /// What is wrong with it.
        source: I,
    },
    /// A record has another owner.
    #[error(transparent)]
    Owned(Ownership),
}
