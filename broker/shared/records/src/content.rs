//! The catalogue's view of a record. Pure.

use std::sync::Arc;

use serde::Serialize;

use crate::digest::Digest;
use crate::key::RecordKey;

/// A record of any kind. Every method must give the same result on every broker.
pub trait Content: Clone + Serialize {
    /// The reason why a record is refused.
    type Invalid;

    /// Validates the record, and gives its normal form with key and digest.
    ///
    /// # Errors
    /// The record is invalid.
    fn into_entry(self) -> Result<Entry<Self>, Self::Invalid>;
}

/// A valid record in its normal form.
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

/// The length of a value as JSON; `usize::MAX` if it has no such form.
pub fn json_bytes(value: &impl Serialize) -> usize {
    let mut counter = Counter(0);
    serde_json::to_writer(&mut counter, value).map_or(usize::MAX, |()| counter.0)
}

/// Counts what is written to it.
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
