//! Batches messages for other workers and nodes by destination, with separate batches for shared
//! subscriptions.

use std::collections::VecDeque;

use super::outgoing::Outgoing;
use super::{Destination, Engine};
use crate::forward_batch_format::{Address, Shared, add_author, encode_record, push_record};

/// The size at which a new batch starts: half the maximum peer frame. A single message may be
/// larger.
pub const FORWARD_BATCH_BYTES_MAX: usize = 4 << 20;

/// Batches kept for reuse; further ones are freed.
const SPARE_BATCHES_MAX: usize = 64;
/// A batch larger than this is freed rather than kept.
const SPARE_BATCH_BYTES_MAX: usize = 256 * 1024;

/// Batches that the driver has not collected. It collects them after each event-loop iteration, so
/// one iteration's input bounds them.
#[derive(Debug, Default)]
pub(super) struct Forwards {
    /// Indexed by destination; grows on demand.
    batches: Vec<Batches>,
    /// Like `batches`, for shared subscriptions.
    shared: Vec<Batches>,
    /// A bitmask of the destinations with a batch.
    pending: u64,
    spare: Vec<Vec<u8>>,
    record: Vec<u8>,
}

impl Forwards {
    /// Appends a message to each destination's batch. Returns the number of destinations.
    pub(super) fn push(&mut self, outgoing: &Outgoing<'_>, destinations: u64) -> u32 {
        let (&Outgoing { publish, expires_at, number, .. }, author) = (outgoing, outgoing.author());
        let address = Address::Everybody { number };
        // Fast path: encode in place for a single destination with an open batch.
        if destinations.is_power_of_two()
            && author.is_none()
            && let Some(Batches { last, .. }) = self.batches.get_mut(destinations.ilog2() as usize)
            && let start @ 1.. = last.len()
            && encode_record(publish, expires_at, address, last).is_ok()
        {
            if last.len() <= FORWARD_BATCH_BYTES_MAX {
                return 1;
            }
            last.truncate(start);
        }
        self.record.clear();
        if encode_record(publish, expires_at, address, &mut self.record).is_err() {
            return 0;
        }
        author.into_iter().for_each(|author| add_author(&mut self.record, author));
        let mut left = destinations;
        while left != 0 {
            let index = left.trailing_zeros() as usize;
            left &= left - 1;
            batches_of(&mut self.batches, index).push(&self.record, &mut self.spare);
        }
        self.pending |= destinations;
        destinations.count_ones()
    }

    /// Appends a message for one group member at a destination. Returns whether it succeeded.
    pub(super) fn push_shared(
        &mut self,
        outgoing: &Outgoing<'_>,
        shared: Shared<'_>,
        destination: Destination,
    ) -> bool {
        let Outgoing { publish, expires_at, .. } = *outgoing;
        self.record.clear();
        if encode_record(publish, expires_at, Address::Group(shared), &mut self.record).is_err() {
            return false;
        }
        outgoing.author().into_iter().for_each(|author| add_author(&mut self.record, author));
        let index = usize::from(destination.get());
        batches_of(&mut self.shared, index).push(&self.record, &mut self.spare);
        self.pending |= 1 << destination.get();
        true
    }
}

/// The batches for one destination, in order.
#[derive(Debug, Default)]
struct Batches {
    full: VecDeque<Vec<u8>>,
    last: Vec<u8>,
}

impl Batches {
    fn push(&mut self, record: &[u8], spare: &mut Vec<Vec<u8>>) {
        if !self.last.is_empty() && self.last.len() + record.len() > FORWARD_BATCH_BYTES_MAX {
            self.full.push_back(std::mem::take(&mut self.last));
        }
        if self.last.capacity() == 0 {
            self.last = spare.pop().unwrap_or_default();
        }
        push_record(record, &mut self.last);
    }

    /// The first batch; empty when there is none.
    fn take(&mut self) -> Vec<u8> {
        self.full.pop_front().unwrap_or_else(|| std::mem::take(&mut self.last))
    }
}

fn batches_of(batches: &mut Vec<Batches>, index: usize) -> &mut Batches {
    if batches.len() <= index {
        batches.resize_with(index + 1, Batches::default);
    }
    &mut batches[index]
}

impl Engine {
    /// A bitmask of the destinations with messages to forward.
    #[must_use]
    pub const fn pending_forwards(&self) -> u64 {
        self.forwards.pending
    }

    /// Takes the next batch for a destination. Call it until it returns an empty batch.
    #[must_use]
    pub fn take_forward(&mut self, destination: Destination) -> Vec<u8> {
        let Forwards { batches, shared, pending, .. } = &mut self.forwards;
        let index = usize::from(destination.get());
        for batches in [batches, shared] {
            let batch = batches.get_mut(index).map(Batches::take).unwrap_or_default();
            if !batch.is_empty() {
                return batch;
            }
        }
        *pending &= !(1 << destination.get());
        Vec::new()
    }

    /// Returns a batch's buffer for reuse.
    pub fn recycle_forward(&mut self, mut batch: Vec<u8>) {
        let worth_keeping = (1..=SPARE_BATCH_BYTES_MAX).contains(&batch.capacity());
        if worth_keeping && self.forwards.spare.len() < SPARE_BATCHES_MAX {
            batch.clear();
            self.forwards.spare.push(batch);
        }
    }
}
