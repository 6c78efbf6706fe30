//! The memory budget that all rules of a broker share.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use broker_sql::MESSAGE_BYTES_MAX;
use futures::executor::block_on;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::coop::unconstrained;

/// The batch size while the budget is spent. Rules with a stalled target thus never stop the others.
pub(super) const SMALL_BATCH_BYTES: usize = 64 << 10;

/// Evaluations may use a quarter of the broker's memory, and batches an eighth.
pub(crate) struct RuleMemory {
    evaluations: Semaphore,
    batch_bytes: AtomicUsize,
    batch_bytes_max: usize,
}

/// Memory of batches, released on drop.
pub(super) struct Charge<'a> {
    memory: &'a RuleMemory,
    bytes: usize,
}

impl RuleMemory {
    pub(crate) fn new(broker_bytes: Option<u64>) -> Self {
        let bytes = crate::assumed_memory(broker_bytes);
        let evaluations = Semaphore::new((bytes / 4 / MESSAGE_BYTES_MAX).max(1));
        Self { evaluations, batch_bytes: AtomicUsize::new(0), batch_bytes_max: bytes / 8 }
    }

    /// Blocks the thread until it may evaluate messages. The permit must not be held across an await.
    pub(super) fn evaluation_permit(&self) -> Option<SemaphorePermit<'_>> {
        block_on(unconstrained(self.evaluations.acquire())).ok()
    }

    pub(super) fn charge(&self, bytes: usize) -> Charge<'_> {
        self.batch_bytes.fetch_add(bytes, Relaxed);
        Charge { memory: self, bytes }
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.batch_bytes.load(Relaxed) >= self.batch_bytes_max
    }
}

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        self.memory.batch_bytes.fetch_sub(self.bytes, Relaxed);
    }
}

#[test]
fn evaluations_and_batches_of_all_rules_share_one_budget() {
    let memory = RuleMemory::new(Some(512 << 20));
    let _permits = [(); 2].map(|()| memory.evaluation_permit());
    assert!(memory.evaluations.try_acquire().is_err());
    let mut batches = Vec::from_iter((0..16).map(|_| memory.charge(4 << 20)));
    assert!(memory.is_exhausted());
    batches.pop();
    assert!(!memory.is_exhausted());
}
