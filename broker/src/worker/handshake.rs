//! Handshakes: a proxy's header, TLS and WebSocket; of TLS's a few steps at a time.
//!
//! A step costs up to a millisecond of arithmetic. In a storm of connects they would otherwise
//! fill the thread and starve the clients who are in. So after some steps sockets, messages of other
//! threads and timers have their turn, and then the next steps, first come, first served. Waiting for
//! a client costs nothing, so one that dawdles takes nobody's place.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::task::{Poll, Waker};

use broker_config::{Listener, Protocol};
use broker_core::engine::{ConnectionOrigin, Profile};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_tungstenite::tungstenite::handshake::server::{ErrorResponse, Request, Response};
use tokio_tungstenite::tungstenite::http::header::{ORIGIN, SEC_WEBSOCKET_PROTOCOL};
use tokio_tungstenite::tungstenite::http::{HeaderValue, StatusCode};

use super::proxy_protocol::read_header;
use super::signal::Signal;
use super::state::Worker;
use super::transport::{Stream, Transport, WebSocket};
use crate::threads::{ConnectionPermit, ListenerId};
use crate::tls::{NothingCame, OutsideCertificate, username, valid_from};

/// Handshake steps in one turn: what a message of a client who is in waits for at most.
const STEPS_PER_TURN: u32 = 4;

/// WebSocket subprotocols, the one that is preferred first.
const SUBPROTOCOLS: [&str; 2] = ["mqtt", "mqttv3.1"];

/// What is left for this turn, and who waits for the next one.
#[derive(Debug)]
pub(super) struct Handshakes {
    steps_left: Cell<u32>,
    waiting: RefCell<VecDeque<Waker>>,
    /// Somebody waits.
    is_waited_for: Signal,
}

impl Default for Handshakes {
    fn default() -> Self {
        Self {
            steps_left: Cell::new(STEPS_PER_TURN),
            waiting: RefCell::default(),
            is_waited_for: Signal::default(),
        }
    }
}

impl Handshakes {
    /// Handshakes whose next step is this thread's to take.
    fn waiting(&self) -> usize {
        self.waiting.borrow().len()
    }

    /// Begins a new turn: as many go on as there are steps, those first who have waited longest.
    fn begin_turn(&self) {
        self.steps_left.set(STEPS_PER_TURN);
        let mut waiting = self.waiting.borrow_mut();
        let count = waiting.len().min(STEPS_PER_TURN as usize);
        waiting.drain(..count).for_each(Waker::wake);
    }

    /// Drives `handshake`, a step at a time; `step_taken` sees to it that the pass ends.
    async fn drive<T>(&self, handshake: impl Future<Output = T>, step_taken: impl Fn()) -> T {
        let mut handshake = pin!(handshake);
        poll_fn(|context| {
            step_taken();
            let Some(left) = self.steps_left.get().checked_sub(1) else {
                self.waiting.borrow_mut().push_back(context.waker().clone());
                self.is_waited_for.set();
                return Poll::Pending;
            };
            self.steps_left.set(left);
            handshake.as_mut().poll(context)
        })
        .await
    }
}

/// Gives the handshakes that wait their turns, for as long as it is polled.
pub(super) async fn run(worker: Rc<Worker>) {
    let handshakes = &worker.handshakes;
    loop {
        handshakes.is_waited_for.wait().await;
        while handshakes.waiting() > 0 {
            worker.handle.counters.set_handshakes_waiting(handshakes.waiting());
            // Back when nothing else is ready, and the system has been asked what is new.
            tokio::task::yield_now().await;
            handshakes.begin_turn();
        }
        worker.handle.counters.set_handshakes_waiting(0);
    }
}

/// Shakes hands with a client that has just connected: the proxy's header, TLS and WebSocket, as
/// far as the listener has them. Gives what the client's certificate says of it.
///
/// # Errors
/// The client breaks off, or does not speak what the listener expects.
pub(super) async fn shake_hands(
    worker: &Worker,
    mut stream: Stream,
    id: ListenerId,
    listener: &Listener,
    place: &mut ConnectionPermit,
) -> std::io::Result<(Transport, ConnectionOrigin, Option<Box<OutsideCertificate>>)> {
    // Nothing is set up for a client that says nothing.
    first_byte(&stream).await?;
    if listener.proxy_protocol {
        let needs_client = worker.shared.engine.profile == Profile::Mosquitto;
        if let Some(client) = read_header(&mut stream, needs_client).await? {
            place.is_of_proxy(client);
        }
        if listener.protocol != Protocol::Mqtt {
            first_byte(&stream).await?;
        }
    }
    if !listener.protocol.is_tls() {
        let (stream, websocket) = upgrade(worker, stream, listener).await?;
        return Ok((Transport::new(stream, None, websocket), ConnectionOrigin::default(), None));
    }
    let asks = listener.client_certificates;
    let config = worker.shared.tls.listener(id.0, asks);
    let config = config.ok_or_else(|| std::io::Error::other("no trust anchors for clients"))?;
    let accept = TlsAcceptor::from(config).accept(stream);
    let tls = worker.handshakes.drive(accept, || worker.flush.set()).await?;
    let chain = tls.get_ref().1.peer_certificates().unwrap_or_default();
    let issuers = worker.shared.tls.issuers(id.0, chain)?;
    let resumed = tls.get_ref().1.handshake_kind() == Some(rustls::HandshakeKind::Resumed);
    worker.handle.counters.handshake_succeeded(resumed);
    let (stream, websocket) = upgrade(worker, tls, listener).await?;
    let (stream, tls) = stream.into_inner();
    let certificate = tls.peer_certificates().and_then(<[_]>::first).filter(|_| issuers.is_own);
    let certificate_name = certificate.and_then(|own| username(listener.certificate_username, own));
    let certificate_valid_from = certificate.map_or(0, valid_from);
    let origin =
        ConnectionOrigin { certificate_name, certificate_valid_from, ..Default::default() };
    Ok((Transport::new(stream, Some(Box::new(tls)), websocket), origin, issuers.outside))
}

/// Waits for the first byte, and leaves it where it is.
///
/// # Errors
/// [`NothingCame`]: the connection ended before it.
async fn first_byte(stream: &Stream) -> std::io::Result<()> {
    match stream {
        Stream::Unix(_) => stream.readable().await,
        Stream::Tcp(tcp) => match tcp.peek(&mut [0]).await {
            Ok(1..) => Ok(()),
            Ok(0) | Err(_) => Err(std::io::Error::other(NothingCame)),
        },
    }
}

/// Answers a WebSocket's opening handshake, where the listener is for them.
/// Spec: MQTT 5.0 section 6, RFC 6455 section 4.
async fn upgrade<S: AsyncRead + AsyncWrite + Unpin>(
    worker: &Worker,
    stream: S,
    listener: &Listener,
) -> std::io::Result<(S, Option<Box<WebSocket>>)> {
    if !listener.protocol.is_websocket() {
        return Ok((stream, None));
    }
    #[expect(clippy::result_large_err, reason = "the library's own signature")]
    let answer = |request: &Request, response: Response| {
        if !is_from_page(request, &listener.websocket_origins) {
            worker.handle.counters.origin_refused();
            let text = "pages of this origin may not connect: websocket_origins has others\n";
            return Err(refusal(StatusCode::FORBIDDEN, text));
        }
        choose_subprotocol(request, response)
    };
    let accepted = tokio_tungstenite::accept_hdr_async(stream, answer);
    let stream = accepted.await.map_err(std::io::Error::other)?.into_inner();
    Ok((stream, Some(Box::default())))
}

/// Whether a request is of one of these pages, where some are named. What is not a browser names
/// none, and could name any: only users' browsers need to be kept from other pages' will.
/// Source: RFC 6455 section 10.2.
fn is_from_page(request: &Request, pages: &[String]) -> bool {
    let Some(origin) = request.headers().get(ORIGIN) else { return true };
    pages.is_empty()
        || pages.iter().any(|page| page.as_bytes().eq_ignore_ascii_case(origin.as_bytes()))
}

fn refusal(status: StatusCode, text: &str) -> ErrorResponse {
    let mut refusal = ErrorResponse::new(Some(text.to_owned()));
    *refusal.status_mut() = status;
    refusal
}

/// `mqtt` must be offered and is chosen; clients of 3.1 offer `mqttv3.1`. [MQTT-6.0.0-3]
/// [MQTT-6.0.0-4]
#[expect(clippy::result_large_err, reason = "the library's own signature")]
fn choose_subprotocol(
    request: &Request,
    mut response: Response,
) -> Result<Response, ErrorResponse> {
    let offers = request.headers().get_all(SEC_WEBSOCKET_PROTOCOL).iter();
    let offered: Vec<&str> = offers
        .filter_map(|offer| offer.to_str().ok())
        .flat_map(|offer| offer.split(',').map(str::trim))
        .collect();
    let Some(chosen) = SUBPROTOCOLS.into_iter().find(|known| offered.contains(known)) else {
        let text = "offer the WebSocket subprotocol mqtt: this is an MQTT broker\n";
        return Err(refusal(StatusCode::BAD_REQUEST, text));
    };
    response.headers_mut().insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(chosen));
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_takes_a_bounded_number_of_steps_and_the_next_one_goes_on_with_who_waited_longest() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let local = tokio::task::LocalSet::new();
        local.block_on(&runtime, async {
            let handshakes = Rc::new(Handshakes::default());
            let done = Rc::new(RefCell::new(Vec::new()));
            let count = STEPS_PER_TURN * 2 + 1;
            for number in 0..count {
                let (handshakes, done) = (handshakes.clone(), done.clone());
                tokio::task::spawn_local(async move {
                    handshakes.drive(std::future::ready(()), || {}).await;
                    done.borrow_mut().push(number);
                });
            }
            for expected in [STEPS_PER_TURN, STEPS_PER_TURN * 2, count] {
                while done.borrow().len() < expected as usize {
                    tokio::task::yield_now().await;
                }
                tokio::task::yield_now().await;
                assert_eq!(*done.borrow(), (0..expected).collect::<Vec<_>>());
                assert_eq!(handshakes.waiting(), (count - expected) as usize);
                handshakes.begin_turn();
            }
        });
    }
}
