//! The lifecycle of a client connection, from accept to close.

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use broker_core::engine::{ConnectionOrigin, RejectedClient};
use broker_core::types::ConnectionId;

use super::handshake::run_handshakes;
use super::http_publish;
use super::linger::LINGER;
use super::socket::{Phase, Socket};
use super::socket_reader::receive;
use super::state::Worker;
use super::tasks::catch_panic;
use super::tls_scheduler::{ConnectTimer, is_abandoned};
use super::transport::{Stream, Transport};
use broker_cluster::inter_thread::{AcceptedSocket, ConnectionPermit, ConnectionSlot, ListenerId};
use broker_tls::{FailedHandshake, tell_refused};

/// Adopts an accepted socket, first running any handshakes.
pub(super) fn accept(worker: &Rc<Worker>, accepted: AcceptedSocket) {
    if worker.is_stopping.get() {
        return;
    }
    let AcceptedSocket { socket, address, accepted, listener: id, slot, mut permit } = accepted;
    let listener = &worker.shared.listeners[usize::from(id.0)];
    if !listener.has_handshake() {
        permit.mark_waiting_for_client();
        let (listener, refusal) = (id.0, permit.refusal());
        let origin = ConnectionOrigin { listener, refusal, ..ConnectionOrigin::default() };
        let since = worker.shared.time_at(worker.shared.clock.at(accepted));
        let connection = worker.engine.borrow_mut().on_connection_opened(since, origin);
        worker.engine.borrow_mut().record_address(connection, address);
        let transport = Transport::new(socket.into(), None, None);
        return attach(worker, connection, id, transport, Some(slot), permit);
    }
    let stream = match Stream::try_from(socket) {
        Ok(stream) => stream,
        Err(error) => return tracing::warn!(?address, %error, "cannot poll a socket, closing it"),
    };
    let (spawner, worker) = (worker, Rc::clone(worker));
    spawner.spawn("handshake", async move {
        // Not earlier: listeners would hand over sockets faster than their tasks start, and those
        // tasks would delay connected clients.
        permit.mark_waiting_for_client();
        let listener = &worker.shared.listeners[usize::from(id.0)];
        let time = ConnectTimer::new(accepted);
        let handshake =
            catch_panic(run_handshakes(&worker, stream, id, listener, &mut permit, &time));
        let timeout = Duration::from_millis(worker.shared.engine.connect_timeout_millis());
        let result = time.with_timeout(timeout, handshake).await;
        let address = permit.proxied().or(address);
        match result {
            Some(Ok((transport, origin, certificate))) if listener.http_publish => {
                let peer =
                    http_publish::Peer { listener: id, address, origin, certificate, permit };
                http_publish::start(&worker, transport, peer, slot);
            }
            Some(Ok((transport, origin, certificate))) => {
                let refusal = worker.revoked_reason_code(&transport).or(permit.refusal());
                let origin = ConnectionOrigin { listener: id.0, refusal, ..origin };
                // The rest of the timeout applies to CONNECT.
                let since =
                    worker.shared.time_at(worker.shared.clock.at(accepted + time.time_queued()));
                let connection = worker.engine.borrow_mut().on_connection_opened(since, origin);
                worker.engine.borrow_mut().record_address(connection, address);
                attach(&worker, connection, id, transport, Some(slot), permit);
                // CONNECT may have arrived, but is answered at the end of the iteration.
                if let Some(socket) = worker.socket(connection) {
                    socket.certificate.set(certificate);
                }
            }
            Some(Err(error)) if is_abandoned(&error, &time) => {
                worker.handle.counters.handshake_abandoned();
                tracing::debug!(?address, listener = listener.name, %error, "handshake abandoned");
                let reason = "the client disconnected while the broker was busy";
                record_failed(&worker, address, None, reason);
            }
            Some(Err(error)) => {
                worker.handle.counters.handshake_failed();
                if let Some(FailedHandshake { reason, name }) =
                    tell_refused(&listener.name, address, &error)
                {
                    record_failed(&worker, address, name.as_deref(), &reason);
                }
            }
            None => {
                worker.handle.counters.handshake_failed();
                worker.handle.counters.handshake_timed_out();
                tracing::debug!(?address, listener = listener.name, "handshake timed out");
                record_failed(&worker, address, None, "it timed out");
            }
        }
    });
}

/// Adds a failed handshake to the timeline.
fn record_failed(worker: &Worker, address: Option<SocketAddr>, username: Option<&str>, why: &str) {
    let who = RejectedClient { address, client_id: None, username };
    let reason = format!("the handshake failed: {why}");
    // No flush follows, so the cached iteration time must not be used.
    worker.engine.borrow_mut().record_rejection(worker.shared.now(), who, reason.into());
}

/// Attaches a socket to a connection registered with the engine.
pub(super) fn attach(
    worker: &Rc<Worker>,
    connection: ConnectionId,
    listener: ListenerId,
    transport: Transport,
    slot: Option<ConnectionSlot>,
    place: ConnectionPermit,
) {
    if worker.engine.borrow_mut().needs_local_address() {
        worker.engine.borrow_mut().record_local_address(connection, transport.wire.local_address());
    }
    let socket = Rc::new(Socket::new(connection, listener, transport, slot, place));
    worker.add_socket(&socket);
    match socket.descriptor().map(|it| worker.poller.watch_readable(it, socket.token())) {
        Some(Ok(())) => {}
        Some(Err(error)) => return close_on_poll_error(worker, &socket, &error),
        None => worker.ready_list.push(socket.token()),
    }
    let early = socket.take_early_data(|bytes| receive(worker, &socket, bytes));
    worker.flush.set();
    if early.is_err() {
        return worker.remove_socket(&socket);
    }
    // Flush any session tickets left by the handshake.
    worker.write_output(&socket);
}

fn close_on_poll_error(worker: &Worker, socket: &Socket, error: &std::io::Error) {
    tracing::warn!(address = ?socket.address(), %error, "cannot poll a socket, closing it");
    worker.remove_socket(socket);
}

/// Makes the poller write the output once the socket is writable.
pub(super) fn write_when_writable(worker: &Worker, socket: &Socket) {
    socket.awaits_writable.set(true);
    let watched = socket.descriptor().map(|it| worker.poller.watch_writable(it, socket.token()));
    if let Some(Err(error)) = watched {
        close_on_poll_error(worker, socket, &error);
    }
}

/// Closes a socket whose connection the engine has removed.
pub(super) fn linger(worker: &Worker, socket: &Rc<Socket>) {
    socket.shut_down();
    worker.lingering.add(socket);
    if socket.is_paused() {
        worker.ready_list.push(socket.token());
    }
}

/// Drops a closing connection that does not read its remaining output in time.
pub(super) fn close_after_timeout(worker: &Rc<Worker>, socket: &Rc<Socket>) {
    if socket.phase() != Phase::Closing {
        return;
    }
    // A socket that closes earlier releases its slot immediately.
    let (spawner, worker, socket) = (worker, Rc::clone(worker), Rc::downgrade(socket));
    spawner.spawn("close", async move {
        tokio::time::sleep(LINGER).await;
        if let Some(socket) = socket.upgrade().filter(|socket| socket.phase() == Phase::Closing) {
            worker.remove_socket(&socket);
        }
    });
}
