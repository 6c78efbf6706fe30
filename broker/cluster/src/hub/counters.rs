//! Hub counters for `/metrics`.

use std::sync::atomic::{AtomicU64, Ordering};

use broker_core::types::Millis;

/// The hub's counters and gauges.
#[derive(Debug, Default)]
pub struct HubCounters {
    pub(super) forwarded_batches: AtomicU64,
    pub(super) forwarded_bytes: AtomicU64,
    pub(super) received_batches: AtomicU64,
    pub(super) received_bytes: AtomicU64,
    pub(super) dropped_no_link: AtomicU64,
    pub(super) dropped_slow_peer: AtomicU64,
    pub(super) dropped_slow_worker: AtomicU64,
    pub(super) dropped_in_handover: AtomicU64,
    pub(super) handovers_incomplete: AtomicU64,
    pub(super) malformed_frames: AtomicU64,
    pub(super) interest_given_up: AtomicU64,
    pub(super) claims_known: AtomicU64,
    pub(super) claims_arbitrated: AtomicU64,
    pub(super) claims_unavailable: AtomicU64,
    pub(super) claims_superseded: AtomicU64,
    pub(super) local_filters: AtomicU64,
    pub(super) peer_filters: AtomicU64,
    pub(super) messages_waiting: AtomicU64,
    pub(super) unacknowledged_bytes: AtomicU64,
    /// Times that the workers started disconnecting all clients.
    pub(super) mass_disconnects: AtomicU64,
    /// Time of the hub's last periodic check, in Unix milliseconds.
    pub(super) last_poll_at: AtomicU64,
}

/// A snapshot of [`HubCounters`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HubReading {
    /// Batches of messages sent to peers.
    pub forwarded_batches: u64,
    /// Bytes sent in those batches.
    pub forwarded_bytes: u64,
    /// Batches of messages received from peers.
    pub received_batches: u64,
    /// Bytes received in those batches.
    pub received_bytes: u64,
    /// Batches dropped because the peer was unreachable, or restarted.
    pub dropped_no_link: u64,
    /// Batches of QoS 0 dropped because the peer reads too slowly.
    pub dropped_slow_peer: u64,
    /// Batches of QoS 0 dropped because a worker's queue stayed full.
    pub dropped_slow_worker: u64,
    /// Messages dropped from sessions that were too large to move to another node.
    pub dropped_in_handover: u64,
    /// Sessions that moved without the backlog from their previous owner.
    pub handovers_incomplete: u64,
    /// Peer frames that could not be decoded.
    pub malformed_frames: u64,
    /// Times that a subscription was confirmed without a peer's acknowledgement.
    pub interest_given_up: u64,
    /// Client IDs currently owned or requested by local workers.
    pub claims_known: u64,
    /// Client IDs tracked by this node's arbiter; 0 unless it is leader.
    pub claims_arbitrated: u64,
    /// Connections refused because no arbiter answered.
    pub claims_unavailable: u64,
    /// Connections refused because a newer one claimed the client ID first.
    pub claims_superseded: u64,
    /// Current filters of local sessions.
    pub local_filters: u64,
    /// Current filters advertised by peers.
    pub peer_filters: u64,
    /// Messages currently waiting for space in worker queues.
    pub messages_waiting: u64,
    /// Bytes currently kept until peers acknowledge them.
    pub unacknowledged_bytes: u64,
}

impl HubCounters {
    pub(super) fn add(counter: &AtomicU64, count: usize) {
        counter.fetch_add(count as u64, Ordering::Relaxed);
    }

    pub(super) fn set(counter: &AtomicU64, value: usize) {
        counter.store(value as u64, Ordering::Relaxed);
    }

    pub(super) fn record_poll(&self, now: Millis) {
        self.last_poll_at.store(now.0, Ordering::Relaxed);
    }

    pub(super) fn last_poll_at(&self) -> Millis {
        Millis(self.last_poll_at.load(Ordering::Relaxed))
    }

    /// Reads all counters, not atomically.
    #[must_use]
    pub fn read(&self) -> HubReading {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        HubReading {
            forwarded_batches: get(&self.forwarded_batches),
            forwarded_bytes: get(&self.forwarded_bytes),
            received_batches: get(&self.received_batches),
            received_bytes: get(&self.received_bytes),
            dropped_no_link: get(&self.dropped_no_link),
            dropped_slow_peer: get(&self.dropped_slow_peer),
            dropped_slow_worker: get(&self.dropped_slow_worker),
            dropped_in_handover: get(&self.dropped_in_handover),
            handovers_incomplete: get(&self.handovers_incomplete),
            malformed_frames: get(&self.malformed_frames),
            interest_given_up: get(&self.interest_given_up),
            claims_known: get(&self.claims_known),
            claims_arbitrated: get(&self.claims_arbitrated),
            claims_unavailable: get(&self.claims_unavailable),
            claims_superseded: get(&self.claims_superseded),
            local_filters: get(&self.local_filters),
            peer_filters: get(&self.peer_filters),
            messages_waiting: get(&self.messages_waiting),
            unacknowledged_bytes: get(&self.unacknowledged_bytes),
        }
    }
}
