//! An atomic edit of one owner's records. Pure data.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::key::RecordKey;
use crate::owner::{Owner, Ownership};

/// Upserts and removals that a catalogue applies atomically.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit<R> {
    /// The owner that makes the edit.
    pub owner: Owner,
    /// Records to add or replace. For duplicate keys, the last record wins.
    pub upserts: Vec<R>,
    /// Records to remove after the upserts. They need not exist.
    pub removals: Vec<RecordKey>,
    /// Origin updates for any of the owner's records. Other origins are unchanged.
    pub origins: BTreeMap<RecordKey, String>,
}

impl<R> Edit<R> {
    /// An edit that changes nothing.
    pub const fn new(owner: Owner) -> Self {
        Self { owner, upserts: Vec::new(), removals: Vec::new(), origins: BTreeMap::new() }
    }

    /// Adds an upsert.
    #[must_use]
    pub fn put(mut self, record: R) -> Self {
        self.upserts.push(record);
        self
    }

    /// Adds a removal.
    #[must_use]
    pub fn remove(mut self, key: RecordKey) -> Self {
        self.removals.push(key);
        self
    }

    /// Whether the edit affects no records.
    pub fn is_empty(&self) -> bool {
        self.upserts.is_empty() && self.removals.is_empty() && self.origins.is_empty()
    }
}

/// Why an edit was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EditError<I> {
    /// A record has another owner.
    #[error(transparent)]
    Owned(Ownership),
    /// A record is invalid.
    #[error(transparent)]
    Invalid(I),
}
