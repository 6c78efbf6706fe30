//! Work accounting for log entries, a deterministic substitute for elapsed time. Pure.
//!
//! The costs determine where a batch ends, so all brokers must agree on them. Changing one requires
//! a new feature level.

use std::any::Any;
use std::task::{Context, Poll};

use super::bookkeeping::Bookkeeping;
use super::sessions::record::SessionRecord;
use super::store::ReplicatedState;

/// The cost of reading a session.
pub(super) const LOOK: u64 = 1;
/// The cost of enqueueing or dequeueing a message.
pub(super) const MESSAGE: u64 = 4;
/// The cost of detaching or removing a session, and of each subscription removed with it.
pub(super) const CHANGE: u64 = 12;

/// A session's first change during a snapshot copies both ends of its queue. Brokers take snapshots
/// at different times, so this cost is always charged.
pub(super) fn copy_cost(record: &SessionRecord) -> u64 {
    record.queue.len().min(512) as u64 / 8
}

/// A value that is slow to free. Drop it on a background thread.
pub type Garbage = Box<dyn Any + Send>;

/// Follow-up work for the thread that applied log entries.
#[derive(Debug)]
pub struct DeferredWork {
    /// Whether the entries took enough work that the task should yield.
    pub needs_pause: bool,
    /// To be dropped elsewhere.
    pub garbage: Vec<Garbage>,
}

/// Counts work.
#[derive(Debug, Default)]
pub(super) struct Meter {
    /// A running total. Only differences within one entry are equal on all brokers.
    pub(super) total: u64,
    /// The entry that is being applied, and the total before it.
    entry: (u64, u64),
    /// The total at the last pause.
    paused_at: u64,
}

impl Meter {
    /// Marks the start of a batch in this log entry.
    pub(super) const fn begin_batch(&mut self, log_index: u64) {
        if self.entry.0 != log_index {
            self.entry = (log_index, self.total);
        }
    }

    pub(super) const fn entry_cost(&self) -> u64 {
        self.total - self.entry.1
    }
}

impl Bookkeeping {
    /// Whether incremental work is pending.
    pub(super) const fn has_pending_work(&self) -> bool {
        !self.broadcasts.is_empty() || !self.cleanups.is_empty()
    }

    pub(super) fn wake_work_proposer(&mut self) {
        if self.has_pending_work()
            && let Some(keeper) = self.work_waker.take()
        {
            keeper.wake();
        }
    }
}

impl ReplicatedState {
    /// The work budget of one batch.
    pub(super) const fn batch_budget(&self) -> u64 {
        self.batch_size * MESSAGE
    }

    /// Takes the follow-up work accumulated since the last call.
    #[must_use]
    pub fn take_deferred_work(&self) -> DeferredWork {
        let mut control = self.bookkeeping();
        let needs_pause = control.work.total - control.work.paused_at >= self.batch_budget() / 4;
        if needs_pause {
            control.work.paused_at = control.work.total;
        }
        DeferredWork { needs_pause, garbage: std::mem::take(&mut control.garbage) }
    }

    /// Ready while incremental work awaits an [`Expire`](super::Operation::Expire). Only the last
    /// caller is woken.
    pub fn poll_pending_work(&self, context: &Context<'_>) -> Poll<()> {
        let mut control = self.bookkeeping();
        if control.has_pending_work() {
            return Poll::Ready(());
        }
        control.work_waker = Some(context.waker().clone());
        Poll::Pending
    }
}
