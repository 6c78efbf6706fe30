//! Accepts sockets while the node serves and hands each to the least loaded worker.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::BoundListener;
use super::acceptor::{Accepted, Acceptor};
use broker_config::{Bind, Proxy};
use broker_core::token_bucket::TokenBucket;

use crate::signals::is_reload_pending;
use broker_cluster::inter_thread::{
    AcceptedSocket, Admission, ConnectionSlot, ListenerCounters, ListenerId, ReadinessGate,
    ToWorker, WorkerHandle,
};
use broker_process::critical_tasks;

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// Backoff after a failed accept, usually for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Poll interval while the broker is at its limit of connecting clients.
const BUSY_PAUSE: Duration = Duration::from_millis(1);

/// Delay before rebinding a released port.
const REOPEN_PAUSE: Duration = Duration::from_millis(500);

/// Runs a listener, which accepts connections while `gate` is open.
pub async fn run(
    listener: BoundListener,
    workers: Arc<[WorkerHandle]>,
    admission: Arc<Admission>,
    gate: ReadinessGate,
) {
    let name = format!("listener {:?}", listener.listener.name);
    critical_tasks::task(&name, serve(listener, workers, admission, gate)).await;
}

async fn serve(
    mut listener: BoundListener,
    workers: Arc<[WorkerHandle]>,
    admission: Arc<Admission>,
    mut gate: ReadinessGate,
) {
    let name = listener.listener.name.clone();
    loop {
        gate.wait_for(true).await;
        match listener.open() {
            Ok(mut socket) => {
                let (address, protocol) = (&listener.address, listener.listener.protocol.as_str());
                let port = match address {
                    Bind::Tcp(address) => Some(address.port()),
                    Bind::Unix(_) => None,
                };
                listener.counters.socket_listening();
                tracing::info!(listener = name, protocol, %address, port, "listening");
                tokio::select! {
                    () = accept_all(&listener, &mut socket, &workers, &admission) => {}
                    () = gate.wait_for(false) => {}
                }
                listener.counters.socket_not_listening();
                tracing::info!(listener = name, "closed to new clients");
            }
            Err(error) => {
                tracing::error!(listener = name, %error, "cannot listen, retrying");
                listener.counters.listen_failed(format!("{}: {error}", listener.address));
                tokio::time::sleep(REOPEN_PAUSE).await;
            }
        }
    }
}

async fn accept_all(
    listener: &BoundListener,
    socket: &mut Acceptor,
    workers: &[WorkerHandle],
    admission: &Arc<Admission>,
) {
    let limits = listener.listener.limits;
    let to = Destination {
        id: listener.id,
        connections_max: limits.connections,
        proxy: Some(listener.listener.proxy()),
        counters: &listener.counters,
    };
    let cost = NANOS_PER_SECOND.checked_div(limits.connections_per_second.into());
    let (mut bucket, started) = (TokenBucket::default(), Instant::now());
    loop {
        if let Some(cost) = cost {
            let now = started.elapsed().as_nanos() as u64;
            if let wait @ 1.. = bucket.wait_time(now, cost, NANOS_PER_SECOND) {
                listener.counters.accept_paused();
                tokio::time::sleep(Duration::from_nanos(wait)).await;
                continue;
            }
            bucket.charge(now, cost);
        }
        match socket.accept().await {
            Ok(client) => {
                // Finish any earlier HUP reload first. New clients wait in the kernel backlog.
                wait_until_not_busy(&listener.counters, workers, admission).await;
                match &listener.http_api {
                    Some(api) => api.spawn_connection(listener.id, client.socket, client.address),
                    None => dispatch_to_worker(&to, client, workers, admission),
                }
            }
            Err(error) if is_per_client_error(&error) => {}
            Err(error) => {
                tracing::warn!(listener = listener.listener.name, %error, "accept failed");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Waits during a reload, and while the limit of connecting clients is reached.
pub(super) async fn wait_until_not_busy(
    counters: &ListenerCounters,
    workers: &[WorkerHandle],
    admission: &Arc<Admission>,
) {
    let is_busy = || {
        let handshakes = workers.iter().map(|worker| worker.counters.handshakes_waiting()).sum();
        is_reload_pending() || admission.is_busy(handshakes)
    };
    if is_busy() {
        counters.accept_paused();
        while is_busy() {
            tokio::time::sleep(BUSY_PAUSE).await;
        }
    }
}

/// The listener that a client connected to.
pub(super) struct Destination<'a> {
    pub(super) id: ListenerId,
    pub(super) connections_max: u32,
    pub(super) proxy: Option<Proxy<'a>>,
    pub(super) counters: &'a Arc<ListenerCounters>,
}

pub(super) fn dispatch_to_worker(
    listener: &Destination<'_>,
    client: Accepted,
    workers: &[WorkerHandle],
    admission: &Arc<Admission>,
) {
    let counters = listener.counters;
    let is_full = counters.connections() >= u64::from(listener.connections_max);
    // Behind a proxy, the client's address is unknown until the proxy reports it.
    let is_direct = |peer: &IpAddr| {
        listener
            .proxy
            .is_none_or(|it| !it.expects_protocol(*peer) && it.trusted_header(*peer).is_none())
    };
    let address = client.address.map(|address| address.ip()).filter(is_direct);
    let Some(permit) = admission.admit(address, is_full) else {
        return counters.connection_refused();
    };
    let Some(worker) = workers.iter().min_by_key(|worker| worker.counters.sockets()) else {
        return counters.connection_refused();
    };
    let slot = ConnectionSlot::acquire(counters, &worker.counters, permit.refusal().is_none());
    let Accepted { socket, address } = client;
    let accepted = Instant::now();
    let socket = AcceptedSocket { socket, address, accepted, listener: listener.id, slot, permit };
    if worker.inbox.try_send(ToWorker::Accept(socket)).is_err() {
        counters.connection_refused();
    }
}

/// Whether an accept error concerns only one client, not the process.
fn is_per_client_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::Interrupted
            | io::ErrorKind::PermissionDenied
    )
}
