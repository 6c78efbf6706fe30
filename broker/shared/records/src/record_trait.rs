//! The trait that records implement to be stored in a catalogue. Pure.

use std::sync::Arc;

use serde::Serialize;

use crate::digest::Digest;
use crate::key::RecordKey;

/// A record of any kind. Every method must be deterministic across brokers.
pub trait Content: Clone + Serialize {
    /// The validation error.
    type Invalid;

    /// Validates and normalises the record, and computes its key and digest.
    ///
    /// # Errors
    /// The record is invalid.
    fn into_entry(self) -> Result<Entry<Self>, Self::Invalid>;
}

/// A validated, normalised record.
#[derive(Debug)]
pub struct Entry<R> {
    /// Unique in a catalogue.
    pub key: RecordKey,
    /// Equal for equal records.
    pub digest: Digest,
    /// The record.
    pub record: Arc<R>,
}

pub(crate) fn entries_of<R: Content>(
    records: impl IntoIterator<Item = R>,
) -> Result<Vec<Arc<Entry<R>>>, R::Invalid> {
    records.into_iter().map(|record| record.into_entry().map(Arc::new)).collect()
}

/// The length of a value as JSON; `usize::MAX` if it cannot be serialised.
pub fn json_bytes(value: &impl Serialize) -> usize {
    let mut counter = Counter(0);
    serde_json::to_writer(&mut counter, value).map_or(usize::MAX, |()| counter.0)
}

/// A writer that only counts bytes.
struct Counter(usize);

impl std::io::Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0 = self.0.saturating_add(bytes.len());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}
