//! PROXY protocol, TLS and WebSocket handshakes. TLS handshakes are [scheduled](super::tls_scheduler).

use std::net::SocketAddr;

use broker_config::{Listener, Protocol};
use broker_core::engine::{ConnectionOrigin, Profile};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_tungstenite::tungstenite::error::{Error, ProtocolError};
use tokio_tungstenite::tungstenite::handshake::server::{ErrorResponse, Request, Response};
use tokio_tungstenite::tungstenite::http::header::{ORIGIN, SEC_WEBSOCKET_PROTOCOL};
use tokio_tungstenite::tungstenite::http::{HeaderValue, StatusCode};

use super::http_publish::is_health_check;
use super::state::Worker;
use super::tls_scheduler::{ConnectTimer, PendingClient};
use super::transport::{Stream, TlsStream, Transport, WebSocket};
use broker_cluster::inter_thread::{ConnectionPermit, ListenerId};
use broker_services::proxy_protocol::{forwarded_client, read_header};
use broker_tls::{ExternalCertificate, HealthCheck, username, valid_from};

/// The first byte of a TLS handshake. Source: RFC 8446 section 5.1.
const HANDSHAKE_RECORD: u8 = 22;

/// WebSocket subprotocols, in order of preference. The last three are EMQX's.
const SUBPROTOCOLS: [&str; 5] = ["mqtt", "mqttv3.1", "mqtt-v5", "mqtt-v3.1.1", "mqtt-v3"];

/// The handshake result: the transport and the client's certificate identity.
type Greeted = (Transport, ConnectionOrigin, Option<Box<ExternalCertificate>>);

/// Runs the PROXY protocol, TLS and WebSocket handshakes that the listener requires.
///
/// # Errors
/// The client disconnects or uses the wrong protocol.
pub(super) async fn run_handshakes(
    worker: &Worker,
    mut stream: Stream,
    id: ListenerId,
    listener: &Listener,
    place: &mut ConnectionPermit,
    time: &ConnectTimer,
) -> std::io::Result<Greeted> {
    // Allocate nothing until the client sends data.
    wait_for_first_byte(&stream).await?;
    let (mut origin, mut address) = (ConnectionOrigin::default(), stream.address());
    if address.is_some_and(|peer| listener.proxy().expects_protocol(peer.ip())) {
        let needs_client = worker.shared.engine.mqtt.profile == Profile::Mosquitto;
        let proxied = read_header(&mut stream, needs_client).await?;
        match proxied.address {
            Some(client) => {
                address = Some(client);
                place.set_proxied(client);
                if listener.proxy().trusted_header(client.ip()).is_none() {
                    place.count_address(client.ip());
                }
            }
            // A health check ends here, and is not reported as a non-TLS client.
            None if listener.proxy_tls => wait_for_first_byte(&stream).await?,
            None => {}
        }
        if listener.proxy_tls {
            origin.certificate_name = proxied.certificate_name(listener.client_certificates)?;
        }
        if listener.protocol != Protocol::Mqtt {
            wait_for_first_byte(&stream).await?;
        }
    } else if listener.proxy_tls {
        return Err(std::io::Error::other("the peer is not in trusted_proxies, and uses no TLS"));
    }
    // TLS and WebSocket state takes kilobytes. Box it, so queued clients hold none.
    let (established, client) = if listener.protocol.is_tls() {
        let who = PendingClient { address: address.map(|address| address.ip()), time };
        worker
            .handshakes
            .wait_to_begin(&who, place.admission(), wait_for_close_after_hello(&stream))
            .await?;
        Box::pin(run_tls_handshake(worker, stream, (id, listener), &who, address)).await?
    } else {
        let (stream, websocket, client) =
            Box::pin(upgrade_websocket(worker, stream, listener, address)).await?;
        ((Transport::new(stream.try_into()?, None, websocket), origin, None), client)
    };
    if let Some(client) = client {
        place.set_proxied(client);
        place.count_address(client.ip());
    }
    Ok(established)
}

/// Runs a scheduled TLS handshake, then any WebSocket upgrade.
async fn run_tls_handshake(
    worker: &Worker,
    stream: Stream,
    (id, listener): (ListenerId, &Listener),
    who: &PendingClient<'_>,
    peer: Option<SocketAddr>,
) -> std::io::Result<(Greeted, Option<SocketAddr>)> {
    let accept =
        TlsStream::accept(stream, |hello| worker.shared.tls.for_client(id.0, listener, hello));
    let secured = worker.handshakes.drive(who, accept, || worker.flush.set()).await?;
    let chain = secured.tls.state().peer_certificates().unwrap_or_default();
    let issuers = worker.shared.tls.issuers(id.0, chain)?;
    let resumed = secured.tls.state().handshake_kind() == Some(rustls::HandshakeKind::Resumed);
    worker.handle.counters.handshake_succeeded(resumed);
    let (TlsStream { stream, tls }, websocket, client) =
        upgrade_websocket(worker, secured, listener, peer).await?;
    let certificate =
        tls.state().peer_certificates().and_then(<[_]>::first).filter(|_| issuers.is_listener_ca);
    let (part, identity) = (listener.certificate_username, listener.certificate_identity.as_ref());
    let certificate_name = certificate.and_then(|own| username(part, identity, own));
    let certificate_valid_from = certificate.map_or(0, valid_from);
    let origin =
        ConnectionOrigin { certificate_name, certificate_valid_from, ..Default::default() };
    let transport = Transport::new(stream.try_into()?, Some(tls), websocket);
    Ok(((transport, origin, issuers.external), client))
}

/// Waits for the first byte without consuming it.
///
/// # Errors
/// [`HealthCheck`]: the connection ended before it.
async fn wait_for_first_byte(stream: &Stream) -> std::io::Result<()> {
    match stream {
        Stream::Unix(_) | Stream::Memory(_) => stream.readable().await,
        Stream::Tcp(tcp) => match tcp.peek(&mut [0]).await {
            Ok(1..) => Ok(()),
            Ok(0) | Err(_) => Err(std::io::Error::other(HealthCheck)),
        },
    }
}

/// Resolves if the client starts a TLS handshake and then closes. A client that sent other data is
/// still scheduled, so that its error is logged.
async fn wait_for_close_after_hello(stream: &Stream) {
    if let Stream::Tcp(tcp) = stream {
        stream.wait_for_half_close().await;
        let mut first = [0];
        if !matches!(tcp.peek(&mut first).await, Ok(1..)) || first == [HANDSHAKE_RECORD] {
            return;
        }
    }
    std::future::pending().await
}

/// Performs the upgrade on a WebSocket listener, and returns the client's address if `peer` is a
/// trusted proxy. Spec: MQTT 5.0 section 6, RFC 6455 section 4.
async fn upgrade_websocket<S: AsyncRead + AsyncWrite + Unpin>(
    worker: &Worker,
    mut stream: S,
    listener: &Listener,
    peer: Option<SocketAddr>,
) -> std::io::Result<(S, Option<Box<WebSocket>>, Option<SocketAddr>)> {
    if !listener.protocol.is_websocket() {
        return Ok((stream, None, None));
    }
    let mut client = peer.filter(|peer| listener.proxy().trusted_header(peer.ip()).is_some());
    let answer = |request: &Request, response: Response| {
        if !is_origin_allowed(request, &listener.websocket_origins) {
            worker.handle.counters.origin_refused();
            let text = "this origin is not listed in websocket_origins\n";
            return Err(error_response(StatusCode::FORBIDDEN, text));
        }
        client = client.map(|proxy| forwarded_client(listener.proxy(), proxy, request.headers()));
        choose_subprotocol(request, response)
    };
    // The library does not return a request that is no upgrade, so keep its method and path.
    let mut start = [0; 32];
    let length = stream.read(&mut start).await?;
    let (start, (reader, writer)) = (&start[..length], tokio::io::split(&mut stream));
    let replayed = tokio::io::join(start.chain(reader), writer);
    let result = tokio_tungstenite::accept_hdr_async(replayed, answer).await.map(drop);
    match result {
        Ok(()) => Ok((stream, Some(Box::default()), client)),
        Err(error) if is_plain_health_check(&error, start) => {
            let status =
                if worker.is_stopping.get() { "503 Service Unavailable" } else { "200 OK" };
            let head =
                format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
            // The load balancer may already have disconnected.
            let _ = stream.write_all(head.as_bytes()).await.and(stream.shutdown().await);
            Err(std::io::Error::other(HealthCheck))
        }
        Err(error) => Err(std::io::Error::other(error)),
    }
}

/// Whether a failed upgrade, whose request begins with `start`, was a load balancer's health check.
fn is_plain_health_check(error: &Error, start: &[u8]) -> bool {
    use ProtocolError::{MissingConnectionUpgradeHeader, WrongHttpMethod, WrongHttpVersion};
    let start = String::from_utf8_lossy(start);
    let mut words = start.split([' ', '?']);
    matches!(
        error,
        Error::Protocol(MissingConnectionUpgradeHeader | WrongHttpMethod | WrongHttpVersion)
    ) && words.next().zip(words.next()).is_some_and(|(method, path)| is_health_check(method, path))
}

/// Checks the request's origin against the allowlist, if any. Non-browser clients send none and
/// could forge any, so this only protects browsers from cross-site requests. Source: RFC 6455
/// section 10.2.
fn is_origin_allowed(request: &Request, pages: &[String]) -> bool {
    let Some(origin) = request.headers().get(ORIGIN) else { return true };
    pages.is_empty()
        || pages.iter().any(|page| page.as_bytes().eq_ignore_ascii_case(origin.as_bytes()))
}

fn error_response(status: StatusCode, text: &str) -> ErrorResponse {
    let mut refusal = ErrorResponse::new(Some(text.to_owned()));
    *refusal.status_mut() = status;
    refusal
}

/// `mqtt` must be offered and is chosen; clients of 3.1 offer `mqttv3.1`. [MQTT-6.0.0-3]
/// [MQTT-6.0.0-4]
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
        return Err(error_response(StatusCode::BAD_REQUEST, text));
    };
    response.headers_mut().insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(chosen));
    Ok(response)
}
