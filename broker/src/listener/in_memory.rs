//! In-memory clients, for benchmarks that would exceed the open file limit.
//!
//! Only a binary that calls [`run_with_clients`](crate::run::run_with_clients) gets an
//! [`MemoryListener`].

use std::sync::Arc;

use futures::future::BoxFuture;

use super::BoundListener;
use super::accept::{Destination, dispatch_to_worker, wait_until_not_busy};
use super::acceptor::Accepted;
use broker_cluster::inter_thread::{
    Admission, ClientSocket, ListenerCounters, ListenerId, MemorySocket, ReadinessGate,
    WorkerHandle,
};

/// Starts the task that connects clients in memory. The broker stops if that task ends.
pub type Clients = Box<dyn FnOnce(MemoryListener) -> BoxFuture<'static, ()>>;

/// Connects in-memory clients to a listener, subject to its connection limit but not its rate.
pub struct MemoryListener {
    id: ListenerId,
    connections_max: u32,
    counters: Arc<ListenerCounters>,
    workers: Arc<[WorkerHandle]>,
    admission: Arc<Admission>,
    gate: ReadinessGate,
}

impl MemoryListener {
    pub(crate) fn new(
        listener: &BoundListener,
        workers: Arc<[WorkerHandle]>,
        admission: Arc<Admission>,
        gate: ReadinessGate,
    ) -> Self {
        let connections_max = listener.listener.limits.connections;
        let counters = Arc::clone(&listener.counters);
        Self { id: listener.id, connections_max, counters, workers, admission, gate }
    }

    /// Waits until the broker is serving and has capacity, then passes the client to a worker. A
    /// rejected client is dropped.
    pub async fn connect_client(&mut self, client: Box<dyn MemorySocket>) {
        self.gate.wait_for(true).await;
        wait_until_not_busy(&self.counters, &self.workers, &self.admission).await;
        let to = Destination {
            id: self.id,
            connections_max: self.connections_max,
            proxy: None,
            counters: &self.counters,
        };
        let client = Accepted { socket: ClientSocket::Memory(client), address: None };
        dispatch_to_worker(&to, client, &self.workers, &self.admission);
    }
}
