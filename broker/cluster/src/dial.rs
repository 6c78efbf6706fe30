//! Maintains outbound connections to discovered peers. IO.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_backoff::Backoff;
use ring::rand::{SecureRandom, SystemRandom};
use tokio::sync::Notify;

use super::connection::Connection;
use super::handshake::{self, HandshakeError};
use super::links::{Registered, Shared};
use broker_process::critical_tasks;
use broker_process::poison_free_lock::lock;

/// The dial task for one address. It is stopped when discovery drops the address.
struct Dialler {
    stop_dialling: Arc<Notify>,
    task: tokio::task::JoinHandle<()>,
}

/// Discovers and dials until the links stop.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut stop = shared.stop.subscribe();
    let mut diallers: BTreeMap<SocketAddr, Dialler> = BTreeMap::new();
    loop {
        let mut discovery = lock(&shared.discovery).clone();
        let (addresses, unresolved) = tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            found = discovery.resolve() => found,
        };
        for (name, reason) in &unresolved {
            tracing::debug!(name, reason, "peer discovery failed");
        }
        shared.discovery_problems.store(unresolved.len() as u64, Ordering::Relaxed);
        diallers.retain(|_, dialler| !dialler.task.is_finished());
        if unresolved.is_empty() {
            // A resolution failure may be a DNS outage, so keep the known addresses.
            diallers.retain(|address, dialler| {
                let is_found = addresses.contains(address);
                if !is_found {
                    dialler.stop_dialling.notify_one();
                }
                is_found
            });
        }
        for address in addresses {
            diallers.entry(address).or_insert_with(|| {
                let stop_dialling = Arc::new(Notify::new());
                let dialling =
                    redial_loop(Arc::clone(&shared), address, Arc::clone(&stop_dialling));
                let task = tokio::spawn(critical_tasks::task("a peer dialler", dialling));
                Dialler { stop_dialling, task }
            });
        }
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            () = tokio::time::sleep(shared.config.timing.discovery_interval) => {}
            () = shared.discovery_changed.notified() => {}
            () = discovery.changed() => {}
        }
    }
}

/// An outage is logged once, after this many failed attempts.
const FAILURES_BEFORE_WARNING: u32 = 8;

/// Keeps reconnecting to one address. Stops on `forget` (after any established link closes), or if
/// the address is this node's own.
async fn redial_loop(shared: Arc<Shared>, address: SocketAddr, forget: Arc<Notify>) {
    let mut stop = shared.stop.subscribe();
    let timing = shared.config.timing;
    let mut backoff = Backoff::new(timing.backoff_min, timing.backoff_max);
    loop {
        let Some(tls) = shared.tls.as_ref().map(|tls| tls.load_full()) else { return };
        let established = tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            () = forget.notified() => return,
            established = handshake::dial(&shared, &tls, address) => established,
        };
        match established {
            Ok(established) => {
                if serve(&shared, established).await {
                    backoff.failures = 0;
                }
            }
            Err(HandshakeError::IsThisNode) => {
                // Idle until shutdown, or until discovery drops the address.
                tokio::select! {
                    _ = stop.wait_for(|stop| *stop) => return,
                    () = forget.notified() => return,
                }
            }
            Err(HandshakeError::Refused(refusal)) => {
                shared.record_refusal("cannot establish an outbound peer link", *refusal);
            }
            Err(HandshakeError::Broken(reason)) => {
                // Brokers start at different times, and local mode lists some that never do.
                if backoff.failures == FAILURES_BEFORE_WARNING && !address.ip().is_loopback() {
                    tracing::warn!(%address, reason, "cannot connect to a peer");
                } else {
                    tracing::debug!(%address, reason, "cannot connect to a peer");
                }
            }
        }
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            () = forget.notified() => return,
            () = tokio::time::sleep(jittered(backoff.next_delay())) => {}
        }
    }
}

/// Drives a new link until it closes. Returns false if the node already has a link.
async fn serve(shared: &Arc<Shared>, established: handshake::Established) -> bool {
    let connection = Connection::new(established.peer, Arc::clone(&shared.counters));
    if *shared.stop.borrow() || !shared.add_dialled(&connection) {
        return false;
    }
    let _registered =
        Registered { shared, connection: &connection, remove: Shared::remove_dialled };
    let peer = connection.peer();
    tracing::info!(node_id = %peer.node, name = peer.name, address = %peer.address, version = peer.version, "link up");
    let timing = &shared.config.timing;
    let end =
        connection.run(established.stream, established.received, &shared.handlers, timing).await;
    let reason = shared.record_link_end(peer, end);
    tracing::info!(node_id = %peer.node, name = peer.name, reason, "link down");
    true
}

/// Returns 50 to 100% of `wait`, so that brokers that start together do not dial together.
fn jittered(wait: Duration) -> Duration {
    let mut byte = [0u8; 1];
    // A failure only loses the jitter.
    let _ = SystemRandom::new().fill(&mut byte);
    wait / 2 + wait / 2 * u32::from(byte[0]) / 255
}
