//! Tells the hub whether the proposer would use a proposal now. While it would not, workers queue
//! their proposals without waking the `cluster` thread.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};
use std::task::Waker;

use futures::task::AtomicWaker;

use crate::inter_thread::Traffic;

/// The rounds for which a waiting client is remembered, because it does not take part in each one.
const WAITING_CLIENT_ROUNDS: u8 = 32;

/// Used only on the `cluster` thread.
#[derive(Debug, Default)]
pub(crate) struct Intake {
    is_closed: AtomicBool,
    has_fleet: AtomicBool,
    waiting_client_rounds: AtomicU8,
    hub: AtomicWaker,
}

impl Intake {
    /// Whether a round is in progress or being delayed. A change wakes `hub`.
    pub(crate) fn is_closed(&self, hub: &Waker) -> bool {
        self.hub.register(hub);
        self.is_closed.load(Relaxed)
    }

    /// Notes the traffic of a worker that takes part in the next round.
    pub(crate) fn record(&self, traffic: Traffic) {
        if traffic.has_fleet {
            self.has_fleet.store(true, Relaxed);
        }
        if traffic.has_waiting_client {
            self.waiting_client_rounds.store(WAITING_CLIENT_ROUNDS, Relaxed);
        }
    }

    /// Lets the hub pass on the proposals that it has not received yet.
    pub(super) async fn open(&self) {
        self.is_closed.store(false, Relaxed);
        self.hub.wake();
        tokio::task::yield_now().await;
    }

    /// Returns the traffic of the round that begins.
    pub(super) fn close(&self) -> Traffic {
        self.is_closed.store(true, Relaxed);
        self.hub.wake();
        let rounds = self.waiting_client_rounds.load(Relaxed);
        self.waiting_client_rounds.store(rounds.saturating_sub(1), Relaxed);
        Traffic { has_fleet: self.has_fleet.swap(false, Relaxed), has_waiting_client: rounds > 0 }
    }
}
