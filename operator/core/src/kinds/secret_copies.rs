//! The copies of Secrets that sinks and bridges read. Pure.

use std::collections::BTreeSet;
use std::fmt;

use broker_policy::Record;

use crate::user::SecretData;

/// The prefix of each copy's name.
pub(super) const PREFIX: &str = "integration-secret.";

/// The desired content of the cluster's integration Secret. `Debug` omits the values.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Copies {
    /// The entries that can be read now.
    pub(super) fresh: SecretData,
    /// All files that records refer to; `None` while brokers may still have other records.
    pub(super) referenced: Option<BTreeSet<String>>,
}

impl Copies {
    /// Updates the stored copies. Copies of a deleted Secret stay while a record uses them.
    #[must_use]
    pub fn update(&self, mut stored: SecretData) -> SecretData {
        stored.retain(|file, _| self.referenced.as_ref().is_none_or(|named| named.contains(file)));
        stored.extend(self.fresh.clone());
        stored
    }

    /// Whether there is nothing to add.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.fresh.is_empty()
    }
}

impl fmt::Debug for Copies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.fresh.keys()).finish()
    }
}

/// The copies that a record names. The body is not parsed: another version may have written it.
pub(super) fn referenced_files(record: &Record) -> impl Iterator<Item = &str> {
    let body = if let Record::Other(other) = record { other.body.as_str() } else { "" };
    body.split(['/', '"']).filter(|part| part.starts_with(PREFIX))
}
