//! Worker and listener counters for `/metrics` and the status report.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use broker_core::engine::Counters;

use broker_process::poison_free_lock::lock;

/// One worker's counters.
#[derive(Debug, Default)]
pub struct WorkerCounters {
    /// Copy of the engine's counters, taken after each event-loop iteration.
    engine: Mutex<Counters>,
    /// Sockets that the worker holds now, handshakes included.
    sockets: AtomicU64,
    tls_handshakes: AtomicU64,
    tls_handshakes_failed: AtomicU64,
    tls_handshakes_abandoned: AtomicU64,
    tls_resumptions: AtomicU64,
    handshakes_timed_out: AtomicU64,
    origins_refused: AtomicU64,
    passwords_verified: AtomicU64,
    passwords_remembered: AtomicU64,
    exchanges_verified: AtomicU64,
    authentications_refused: AtomicU64,
    authentications_shed: AtomicU64,
    forwards_waiting: AtomicU64,
    handshakes_waiting: AtomicU64,
}

/// A snapshot of [`WorkerCounters`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WorkerReading {
    /// The engine's own counters.
    pub engine: Counters,
    /// Sockets held now, handshakes included.
    pub sockets: u64,
    /// TLS handshakes that succeeded.
    pub tls_handshakes: u64,
    /// TLS handshakes that failed or took too long.
    pub tls_handshakes_failed: u64,
    /// TLS handshakes abandoned by a queued client, or dropped because the queue was full.
    pub tls_handshakes_abandoned: u64,
    /// Successful handshakes that resumed a TLS session.
    pub tls_resumptions: u64,
    /// Handshakes at any layer that exceeded the connect timeout.
    pub handshakes_timed_out: u64,
    /// WebSocket handshakes rejected because of their origin.
    pub origins_refused: u64,
    /// Passwords verified in full.
    pub passwords_verified: u64,
    /// Passwords verified from the cache.
    pub passwords_remembered: u64,
    /// Successful SCRAM exchanges, including re-authentications.
    pub exchanges_verified: u64,
    /// Clients rejected because of their credentials.
    pub authentications_refused: u64,
    /// Clients refused because too many passwords waited for verification.
    pub authentications_shed: u64,
    /// Batches for other workers and nodes that are waiting for queue space.
    pub forwards_waiting: u64,
}

impl WorkerCounters {
    /// Publishes the engine's counters.
    pub fn publish(&self, counters: &Counters) {
        *lock(&self.engine) = *counters;
    }

    /// Reads all counters, not atomically.
    #[must_use]
    pub fn read(&self) -> WorkerReading {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        WorkerReading {
            engine: *lock(&self.engine),
            sockets: get(&self.sockets),
            tls_handshakes: get(&self.tls_handshakes),
            tls_handshakes_failed: get(&self.tls_handshakes_failed),
            tls_handshakes_abandoned: get(&self.tls_handshakes_abandoned),
            tls_resumptions: get(&self.tls_resumptions),
            handshakes_timed_out: get(&self.handshakes_timed_out),
            origins_refused: get(&self.origins_refused),
            passwords_verified: get(&self.passwords_verified),
            passwords_remembered: get(&self.passwords_remembered),
            exchanges_verified: get(&self.exchanges_verified),
            authentications_refused: get(&self.authentications_refused),
            authentications_shed: get(&self.authentications_shed),
            forwards_waiting: get(&self.forwards_waiting),
        }
    }

    /// Open sockets, which the acceptors use for load balancing.
    #[must_use]
    pub fn sockets(&self) -> u64 {
        self.sockets.load(Ordering::Relaxed)
    }

    /// TLS handshakes waiting for the worker thread. Only a few new ones count per address.
    #[must_use]
    pub fn handshakes_waiting(&self) -> u64 {
        self.handshakes_waiting.load(Ordering::Relaxed)
    }

    /// Sets the number of queued handshakes.
    pub fn set_handshakes_waiting(&self, count: usize) {
        self.handshakes_waiting.store(count as u64, Ordering::Relaxed);
    }

    /// Counts a new socket.
    pub fn socket_opened(&self) {
        self.sockets.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a closed socket.
    pub fn socket_closed(&self) {
        self.sockets.fetch_sub(1, Ordering::Relaxed);
    }

    /// Counts a complete TLS handshake.
    pub fn handshake_succeeded(&self, resumed: bool) {
        self.tls_handshakes.fetch_add(1, Ordering::Relaxed);
        self.tls_resumptions.fetch_add(u64::from(resumed), Ordering::Relaxed);
    }

    /// Counts a handshake that ended with an error.
    pub fn handshake_failed(&self) {
        self.tls_handshakes_failed.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a handshake abandoned by its client.
    pub fn handshake_abandoned(&self) {
        self.tls_handshakes_abandoned.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a handshake that took too long.
    pub fn handshake_timed_out(&self) {
        self.handshakes_timed_out.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a WebSocket whose origin is not allowed.
    pub fn origin_refused(&self) {
        self.origins_refused.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a password that was hashed.
    pub fn password_verified(&self) {
        self.passwords_verified.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a password that needed no hashing.
    pub fn password_cache_hit(&self) {
        self.passwords_remembered.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a successful enhanced authentication.
    pub fn exchange_verified(&self) {
        self.exchanges_verified.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a refused login.
    pub fn authentication_refused(&self) {
        self.authentications_refused.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a login rejected because the queue was full.
    pub fn authentication_shed(&self) {
        self.authentications_shed.fetch_add(1, Ordering::Relaxed);
    }

    /// Sets the number of batches waiting for other threads.
    pub fn set_forwards_waiting(&self, batches: usize) {
        self.forwards_waiting.store(batches as u64, Ordering::Relaxed);
    }
}

/// One listener's counters.
#[derive(Debug, Default)]
pub struct ListenerCounters {
    connections: AtomicU64,
    accepted: AtomicU64,
    refused: AtomicU64,
    paused: AtomicU64,
    /// Sockets that are not listening. A listener has one socket per address.
    sockets_not_listening: AtomicU64,
    /// Why the last attempt to listen failed.
    listen_error: Mutex<Option<String>>,
}

/// A snapshot of [`ListenerCounters`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ListenerReading {
    /// Open now.
    pub connections: u64,
    /// Accepted since startup, excluding rejected connections.
    pub accepted: u64,
    /// Rejected by CONNACK or closed, because of a limit, memory pressure or a full worker queue.
    pub refused: u64,
    /// Times that accepting paused, for the connection rate limit or too many connecting clients.
    pub paused: u64,
}

impl ListenerCounters {
    /// Reads everything.
    #[must_use]
    pub fn read(&self) -> ListenerReading {
        ListenerReading {
            connections: self.connections.load(Ordering::Relaxed),
            accepted: self.accepted.load(Ordering::Relaxed),
            refused: self.refused.load(Ordering::Relaxed),
            paused: self.paused.load(Ordering::Relaxed),
        }
    }

    /// The open connections.
    pub fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }

    /// Counts a new connection.
    pub fn connection_opened(&self) {
        self.connections.fetch_add(1, Ordering::Relaxed);
        self.accepted.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a closed connection.
    pub fn connection_closed(&self) {
        self.connections.fetch_sub(1, Ordering::Relaxed);
    }

    /// Counts a connection rejected by a limit.
    pub fn connection_refused(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a pause in accepting connections.
    pub fn accept_paused(&self) {
        self.paused.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a socket that does not listen yet, or no longer.
    pub fn socket_not_listening(&self) {
        self.sockets_not_listening.fetch_add(1, Ordering::Relaxed);
    }

    /// Notes that such a socket listens now.
    pub fn socket_listening(&self) {
        self.sockets_not_listening.fetch_sub(1, Ordering::Relaxed);
        *lock(&self.listen_error) = None;
    }

    /// Notes why a socket cannot listen.
    pub fn listen_failed(&self, error: String) {
        *lock(&self.listen_error) = Some(error);
    }

    /// The error noted by [`Self::listen_failed`], until a socket listens.
    #[must_use]
    pub fn listen_error(&self) -> Option<String> {
        lock(&self.listen_error).clone()
    }

    /// Whether it listens on all its addresses.
    #[must_use]
    pub fn is_listening(&self) -> bool {
        self.sockets_not_listening.load(Ordering::Relaxed) == 0
    }
}
