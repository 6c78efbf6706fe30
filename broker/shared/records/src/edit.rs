//! A change of one owner's records. Pure data.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::key::RecordKey;
use crate::owner::{Owner, Ownership};

/// Records to put in and to take out. A catalogue takes all of it or nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit<R> {
    /// The writer.
    pub owner: Owner,
    /// Records to add or to replace. Of several with one key the last stays.
    pub upserts: Vec<R>,
    /// Records to remove after that. They need not exist.
    pub removals: Vec<RecordKey>,
    /// New origins of any of the writer's records. The others keep theirs.
    pub origins: BTreeMap<RecordKey, String>,
}

impl<R> Edit<R> {
    /// An edit that changes nothing.
    pub const fn new(owner: Owner) -> Self {
        Self { owner, upserts: Vec::new(), removals: Vec::new(), origins: BTreeMap::new() }
    }

    /// Also adds or replaces this record.
    #[must_use]
    pub fn put(mut self, record: R) -> Self {
        self.upserts.push(record);
        self
    }

    /// Also removes this record.
    #[must_use]
    pub fn remove(mut self, key: RecordKey) -> Self {
        self.removals.push(key);
        self
    }

    /// Whether it names no record.
    pub fn is_empty(&self) -> bool {
        self.upserts.is_empty() && self.removals.is_empty() && self.origins.is_empty()
    }
}

/// The reason why an edit is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EditError<I> {
    /// A record has another owner.
    #[error(transparent)]
    Owned(Ownership),
    /// A record is invalid.
    #[error(transparent)]
    Invalid(I),
}
