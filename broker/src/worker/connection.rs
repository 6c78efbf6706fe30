//! One client's connection, from its socket's arrival to its end.

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use broker_core::engine::{Applicant, ConnectionOrigin};
use broker_core::types::ConnectionId;

use super::handshake::shake_hands;
use super::http;
use super::linger::LINGER;
use super::readers::receive;
use super::socket::{Phase, Socket};
use super::state::Worker;
use super::tasks::contained;
use super::transport::{Stream, Transport};
use super::turns::{ClientTime, is_abandoned};
use broker_cluster::threads::{AcceptedSocket, ConnectionPermit, ConnectionSlot, ListenerId};
use broker_tls::{FailedHandshake, tell_refused};

/// Takes a socket in: handshakes first, where the listener has any.
pub(super) fn accept(worker: &Rc<Worker>, accepted: AcceptedSocket) {
    if worker.is_stopping.get() {
        return;
    }
    let AcceptedSocket { socket, address, accepted, listener: id, slot, mut place } = accepted;
    let listener = &worker.shared.listeners[usize::from(id.0)];
    if !listener.has_handshake() {
        place.waits_for_client();
        let (listener, refusal) = (id.0, place.refusal());
        let origin = ConnectionOrigin { listener, refusal, ..ConnectionOrigin::default() };
        let since = worker.shared.clock.at(accepted);
        let connection = worker.engine.borrow_mut().connection_opened(since, origin);
        worker.engine.borrow_mut().note_address(connection, address);
        let transport = Transport::new(socket.into(), None, None);
        return open(worker, connection, id, transport, Some(slot), place);
    }
    let stream = match Stream::try_from(socket) {
        Ok(stream) => stream,
        Err(error) => {
            tracing::warn!(?address, %error, "a socket can't be watched, closing it");
            return;
        }
    };
    let (spawner, worker) = (worker, Rc::clone(worker));
    spawner.spawn("handshake", async move {
        // Only now: else listeners hand over sockets faster than their tasks start, and connected
        // clients wait behind all of those tasks.
        place.waits_for_client();
        let listener = &worker.shared.listeners[usize::from(id.0)];
        let time = ClientTime::new(accepted);
        let handshake = contained(shake_hands(&worker, stream, id, listener, &mut place, &time));
        let timeout = Duration::from_millis(worker.shared.engine.connect_timeout_millis());
        match time.within(timeout, handshake).await {
            Some(Ok((transport, origin, certificate))) if listener.http_publish => {
                let address = place.proxied().or(address);
                let peer = http::Peer { listener: id, address, origin, certificate, place };
                http::start(&worker, transport, peer, slot);
            }
            Some(Ok((transport, origin, certificate))) => {
                let refusal = worker.refusal_of_revoked(&transport).or(place.refusal());
                let origin = ConnectionOrigin { listener: id.0, refusal, ..origin };
                // What is left of the time is CONNECT's.
                let since = worker.shared.clock.at(accepted + time.waited());
                let connection = worker.engine.borrow_mut().connection_opened(since, origin);
                worker.engine.borrow_mut().note_address(connection, place.proxied().or(address));
                open(&worker, connection, id, transport, Some(slot), place);
                // CONNECT may have come already, but it is answered at the end of the pass.
                if let Some(socket) = worker.socket(connection) {
                    socket.certificate.set(certificate);
                }
            }
            Some(Err(error)) if is_abandoned(&error, &time) => {
                worker.handle.counters.handshake_abandoned();
                tracing::debug!(?address, listener = listener.name, %error, "handshake abandoned");
                let reason = "the client gave up while the broker was busy with others";
                note_failed(&worker, place.proxied().or(address), None, reason);
            }
            Some(Err(error)) => {
                let address = place.proxied().or(address);
                worker.handle.counters.handshake_failed();
                if let Some(FailedHandshake { reason, name }) =
                    tell_refused(&listener.name, address, &error)
                {
                    note_failed(&worker, address, name.as_deref(), &reason);
                }
            }
            None => {
                let address = place.proxied().or(address);
                worker.handle.counters.handshake_failed();
                worker.handle.counters.handshake_timed_out();
                tracing::debug!(?address, listener = listener.name, "handshake took too long");
                note_failed(&worker, address, None, "it took too long");
            }
        }
    });
}

/// Adds a failed handshake to the timeline.
fn note_failed(worker: &Worker, address: Option<SocketAddr>, username: Option<&str>, why: &str) {
    let who = Applicant { address, client_id: None, username };
    let reason = format!("the handshake failed: {why}");
    // No pass ends after it, so the time of the pass must not be asked for.
    worker.engine.borrow_mut().note_refused(worker.shared.clock.now(), who, reason.into());
}

/// Gives a connection that the engine knows its socket.
pub(super) fn open(
    worker: &Rc<Worker>,
    connection: ConnectionId,
    listener: ListenerId,
    transport: Transport,
    slot: Option<ConnectionSlot>,
    place: ConnectionPermit,
) {
    let socket = Rc::new(Socket::new(connection, listener, transport, slot, place));
    worker.add_socket(&socket);
    match socket.descriptor().map(|it| worker.poller.watch(it, socket.token())) {
        Some(Ok(())) => {}
        Some(Err(error)) => return give_up(worker, &socket, &error),
        None => worker.woken.push(socket.token()),
    }
    let early = socket.take_early(|bytes| receive(worker, &socket, bytes));
    worker.flush.set();
    if early.is_err() {
        return worker.forget(&socket);
    }
    // Session tickets, where the handshake has left some.
    worker.write(&socket);
}

fn give_up(worker: &Worker, socket: &Socket, error: &std::io::Error) {
    tracing::warn!(address = ?socket.address(), %error, "a socket can't be watched, closing it");
    worker.forget(socket);
}

/// Has the poller write the socket's output when it takes bytes again.
pub(super) fn write_when_there_is_room(worker: &Worker, socket: &Socket) {
    socket.awaits_room.set(true);
    let watched = socket.descriptor().map(|it| worker.poller.watch_room(it, socket.token()));
    if let Some(Err(error)) = watched {
        give_up(worker, socket, &error);
    }
}

/// Ends a socket whose connection the engine has forgotten.
pub(super) fn linger(worker: &Worker, socket: &Rc<Socket>) {
    socket.shut_down();
    worker.lingering.add(socket);
    if socket.is_paused() {
        worker.woken.push(socket.token());
    }
}

/// Forgets a closing connection that does not take its last bytes in time.
pub(super) fn close_in_time(worker: &Rc<Worker>, socket: &Rc<Socket>) {
    if socket.phase() != Phase::Closing {
        return;
    }
    // A socket that ends earlier gives its place back at once.
    let (spawner, worker, socket) = (worker, Rc::clone(worker), Rc::downgrade(socket));
    spawner.spawn("close", async move {
        tokio::time::sleep(LINGER).await;
        if let Some(socket) = socket.upgrade().filter(|socket| socket.phase() == Phase::Closing) {
            worker.forget(&socket);
        }
    });
}
