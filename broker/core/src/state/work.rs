//! The work of a log entry, counted in place of time. Pure.
//!
//! The counts decide where a slice ends, so all brokers must agree on them: a change needs a feature
//! level.

use std::any::Any;
use std::task::{Context, Poll};

use super::control::Control;
use super::sessions::record::SessionRecord;
use super::store::ReplicatedState;

/// A look at a session.
pub(super) const LOOK: u64 = 1;
/// A message enters or leaves a queue.
pub(super) const MESSAGE: u64 = 4;
/// A session loses its connection, or it ends, or one of its Subscriptions ends with it.
pub(super) const CHANGE: u64 = 12;

/// The first change of a session during a snapshot copies both ends of its queue. Brokers take their
/// snapshots at different times, so a slice always counts that.
pub(super) fn copy_of(record: &SessionRecord) -> u64 {
    record.queue.len().min(512) as u64 / 8
}

/// Something that takes long to free. Drop it on a thread that has the time.
pub type Garbage = Box<dyn Any + Send>;

/// What applied entries leave to the thread that applied them.
#[derive(Debug)]
pub struct Aftermath {
    /// They were so much work that other tasks should run now.
    pub needs_pause: bool,
    /// To be dropped elsewhere.
    pub garbage: Vec<Garbage>,
}

/// Counts work.
#[derive(Debug, Default)]
pub(super) struct Meter {
    /// Since any moment. Only differences within one entry are the same on all brokers.
    pub(super) total: u64,
    /// The entry that is being applied, and the total before it.
    entry: (u64, u64),
    /// The total at the last pause.
    paused_at: u64,
}

impl Meter {
    /// A batch of this entry begins.
    pub(super) const fn enter(&mut self, log_index: u64) {
        if self.entry.0 != log_index {
            self.entry = (log_index, self.total);
        }
    }

    pub(super) const fn of_entry(&self) -> u64 {
        self.total - self.entry.1
    }
}

impl Control {
    /// Whether something waits for its next slice.
    pub(super) const fn is_unfinished(&self) -> bool {
        !self.broadcasts.is_empty() || !self.sweeps.is_empty()
    }

    pub(super) fn wake_keeper(&mut self) {
        if self.is_unfinished()
            && let Some(keeper) = self.keeper.take()
        {
            keeper.wake();
        }
    }
}

impl ReplicatedState {
    /// The work of one slice.
    pub(super) const fn slice(&self) -> u64 {
        self.at_once * MESSAGE
    }

    /// Takes what the entries since the last call have left.
    #[must_use]
    pub fn aftermath(&self) -> Aftermath {
        let mut control = self.control();
        let needs_pause = control.work.total - control.work.paused_at >= self.slice() / 4;
        if needs_pause {
            control.work.paused_at = control.work.total;
        }
        Aftermath { needs_pause, garbage: std::mem::take(&mut control.garbage) }
    }

    /// Ready while something waits for an [`Expire`](super::Operation::Expire) to do its next slice.
    /// Only the last caller is woken.
    pub fn poll_unfinished(&self, context: &Context<'_>) -> Poll<()> {
        let mut control = self.control();
        if control.is_unfinished() {
            return Poll::Ready(());
        }
        control.keeper = Some(context.waker().clone());
        Poll::Pending
    }
}
