//! Idempotent producer state: sequence numbers, and batches that Kafka may already have stored.
//! Pure.
//!
//! Kafka drops a batch whose producer ID, epoch and sequence it has seen in that partition. A rule
//! may regroup its rows on retry, so the ledger maps each row to its original batch.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::TopicPartition;

/// Maximum bytes of tracked records. Beyond it the oldest are evicted and may be duplicated.
const BYTES_MAX: usize = 64 << 20;
/// Maximum partitions per epoch.
const PLACES_MAX: usize = 4096;
/// A batch that starts below this cannot overflow the sequence number.
const SEQUENCE_MAX: i32 = 1 << 30;

/// A producer ID is valid only in the cluster that issued it. Another cluster may reassign it.
pub(super) type ClusterId = Option<Arc<str>>;

/// A message's id, its row, and a hash of its action and its record.
pub(super) type Key = (u64, u32, u64);

/// A producer ID and its sequences. It writes one batch at a time, and stops after an
/// unacknowledged one, which thus stays among the last five batches that Kafka tracks per ID.
#[derive(Debug)]
pub(super) struct ProducerState {
    /// Negative if Kafka assigned none.
    pub(super) id: i64,
    pub(super) epoch: i16,
    sequences: BTreeMap<(String, i32), i32>,
}

impl ProducerState {
    pub(super) const fn new(id: i64, epoch: i16) -> Self {
        Self { id, epoch, sequences: BTreeMap::new() }
    }

    /// The sequence of the next record.
    pub(super) fn sequence(&self, (topic, number): TopicPartition<'_>) -> i32 {
        self.sequences.get(&(topic.to_owned(), number)).copied().unwrap_or(0)
    }

    /// Advances the sequence by `count` accepted records; `None` if exhausted.
    pub(super) fn advance_sequence(
        mut self,
        (topic, number): TopicPartition<'_>,
        count: usize,
    ) -> Option<Self> {
        let sequence = self.sequences.entry((topic.to_owned(), number)).or_default();
        *sequence += count as i32;
        let has_room = *sequence < SEQUENCE_MAX && self.sequences.len() <= PLACES_MAX;
        if has_room { Some(self) } else { self.bump_epoch() }
    }

    /// Bumps the epoch, which resets all sequences to 0. Spec: KIP-360.
    pub(super) fn bump_epoch(self) -> Option<Self> {
        let epoch = if self.id < 0 { self.epoch } else { self.epoch.checked_add(1)? };
        Some(Self::new(self.id, epoch))
    }
}

/// An encoded batch with assigned sequence numbers.
pub(super) struct SequencedBatch {
    pub(super) cluster: ClusterId,
    pub(super) partition: i32,
    pub(super) keys: Vec<Key>,
    /// `None` once Kafka has confirmed it.
    pub(super) bytes: Mutex<Option<Bytes>>,
    /// How often it has timed out.
    pub(super) timeouts: Mutex<u32>,
}

impl SequencedBatch {
    pub(super) const fn new(
        cluster: ClusterId,
        partition: i32,
        keys: Vec<Key>,
        bytes: Bytes,
    ) -> Self {
        Self { cluster, partition, keys, bytes: Mutex::new(Some(bytes)), timeouts: Mutex::new(0) }
    }
}

/// Sent records whose delivery has not yet been reported to their rule.
#[derive(Default)]
pub(super) struct Ledger {
    /// Each record's batch and size.
    records: BTreeMap<Key, (Arc<SequencedBatch>, usize)>,
    bytes: usize,
}

impl Ledger {
    pub(super) fn batch_of(&self, key: Key) -> Option<Arc<SequencedBatch>> {
        self.records.get(&key).map(|(batch, _)| batch.clone())
    }

    /// Tracks a batch whose records have these sizes.
    pub(super) fn track_batch(
        &mut self,
        batch: &Arc<SequencedBatch>,
        sizes: impl Iterator<Item = usize>,
    ) {
        for (&key, size) in batch.keys.iter().zip(sizes) {
            self.untrack(key);
            while self.bytes + size > BYTES_MAX
                && let Some((_, (_, freed))) = self.records.pop_first()
            {
                self.bytes -= freed;
            }
            self.records.insert(key, (batch.clone(), size));
            self.bytes += size;
        }
    }

    pub(super) fn untrack(&mut self, key: Key) {
        self.bytes -= self.records.remove(&key).map_or(0, |(_, size)| size);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_producer_bumps_its_epoch_before_a_sequence_overflows() {
        let place = ("t", 0);
        let pen =
            ProducerState::new(7, 0).advance_sequence(place, SEQUENCE_MAX as usize - 1).unwrap();
        assert_eq!(
            (pen.epoch, pen.sequence(place), pen.sequence(("t", 1))),
            (0, SEQUENCE_MAX - 1, 0)
        );
        let pen = pen.advance_sequence(place, 1).unwrap();
        assert_eq!((pen.id, pen.epoch, pen.sequence(place)), (7, 1, 0));
        assert!(ProducerState::new(7, i16::MAX).bump_epoch().is_none());
    }

    #[test]
    fn a_full_ledger_forgets_its_oldest_records() {
        let (mut ledger, keys) = (Ledger::default(), [1, 2, 3].map(|id| (id, 0, 0)));
        let batch = Arc::new(SequencedBatch::new(None, 0, keys.into(), Bytes::new()));
        ledger.track_batch(&batch, std::iter::repeat(BYTES_MAX / 2));
        assert_eq!(keys.map(|key| ledger.batch_of(key).is_some()), [false, true, true]);
    }
}
