//! Tells the hub whether the proposer would use a proposal now. While it would not, workers queue
//! their proposals without waking the `cluster` thread.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::Waker;

use futures::task::AtomicWaker;

/// Used only on the `cluster` thread.
#[derive(Debug, Default)]
pub(crate) struct Intake {
    is_closed: AtomicBool,
    has_fleet: AtomicBool,
    hub: AtomicWaker,
}

impl Intake {
    /// Whether a round is in progress or being delayed. A change wakes `hub`.
    pub(crate) fn is_closed(&self, hub: &Waker) -> bool {
        self.hub.register(hub);
        self.is_closed.load(Relaxed)
    }

    /// Notes that the next round has messages of a fleet.
    pub(crate) fn mark_fleet_round(&self) {
        self.has_fleet.store(true, Relaxed);
    }

    /// Lets the hub pass on the proposals that it has not received yet.
    pub(super) async fn open(&self) {
        self.is_closed.store(false, Relaxed);
        self.hub.wake();
        tokio::task::yield_now().await;
    }

    /// Returns whether the round that begins has messages of a fleet.
    pub(super) fn close(&self) -> bool {
        self.is_closed.store(true, Relaxed);
        self.hub.wake();
        self.has_fleet.swap(false, Relaxed)
    }
}
