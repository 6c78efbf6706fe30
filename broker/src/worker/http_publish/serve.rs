//! Serves one HTTP connection after its handshakes.

use std::cell::Cell;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use axum::http::header::{ALLOW, CONNECTION};
use axum::http::request::Parts;
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use broker_config::ListenerHttp;
use broker_core::engine::ConnectionOrigin;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use super::client::MemoryClient;
use super::response::{HttpOutcome, INERT};
use super::{request, routes};
use crate::worker::linger::LINGER;
use crate::worker::state::Worker;
use crate::worker::transport::{TlsStream, Transport};
use broker_cluster::inter_thread::{ConnectionPermit, ConnectionSlot, ListenerId};
use broker_services::proxy_protocol::forwarded_client;
use broker_tls::ExternalCertificate;

/// The request line with all headers.
const HEAD_BYTES_MAX: usize = 32 << 10;

const TOO_MANY_OF_ADDRESS: &str = "this address has too many requests in progress: slow down";
const HEAD_TOO_SLOW: &[u8] =
    b"HTTP/1.1 408 Request Timeout\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

/// Client details from the acceptor and handshakes.
pub(in crate::worker) struct Peer {
    pub(in crate::worker) listener: ListenerId,
    pub(in crate::worker) address: Option<SocketAddr>,
    pub(in crate::worker) origin: ConnectionOrigin,
    pub(in crate::worker) certificate: Option<Box<ExternalCertificate>>,
    pub(in crate::worker) permit: ConnectionPermit,
}

/// State kept between requests.
pub(super) struct Connection {
    pub(super) worker: Rc<Worker>,
    pub(super) peer: Peer,
    /// The client of the current request. A trusted proxy may report another for each.
    pub(super) client: Cell<Option<SocketAddr>>,
    pub(super) chain: Arc<[CertificateDer<'static>]>,
    /// Notified when the engine ends the login because of a drain, ban or user change.
    pub(super) closing: Arc<Notify>,
    pub(super) has_unread_body: Cell<bool>,
    /// The last request's login, with the hash of its `Authorization`.
    login: Cell<Option<(Option<[u64; 2]>, MemoryClient)>>,
    /// The client's deadline. `None` during a request, whose steps have their own timeouts.
    deadline: Cell<Option<Instant>>,
}

/// Serves a connection in a task of its own.
pub(in crate::worker) fn start(
    worker: &Rc<Worker>,
    transport: Transport,
    peer: Peer,
    slot: ConnectionSlot,
) {
    let connection = Connection {
        worker: Rc::clone(worker),
        client: Cell::new(peer.address),
        peer,
        chain: transport.client_chain().into(),
        closing: Arc::default(),
        has_unread_body: Cell::new(false),
        login: Cell::new(None),
        deadline: Cell::new(None),
    };
    worker.spawn("http", async move {
        match transport.into_stream() {
            Ok((stream, None)) => connection.run(stream).await,
            Ok((stream, Some(tls))) => connection.run(TlsStream { stream, tls }).await,
            Err(error) => tracing::warn!(%error, "cannot poll a socket, closing it"),
        }
        drop(slot);
    });
}

impl Connection {
    /// Timeout for the first head and for a body; equals the MQTT connect timeout.
    pub(super) fn request_timeout(&self) -> Duration {
        Duration::from_millis(self.worker.shared.engine.connect_timeout_millis())
    }

    pub(super) fn settings(&self) -> ListenerHttp {
        self.worker.shared.listeners[usize::from(self.peer.listener.0)].http
    }

    /// The time from a response to the next complete head.
    fn idle_timeout(&self) -> Duration {
        Duration::from_secs(self.settings().idle_timeout_seconds.get().into())
    }

    async fn run(&self, mut stream: impl AsyncRead + AsyncWrite + Unpin) {
        let first_due = Instant::now() + self.request_timeout();
        self.deadline.set(Some(first_due));
        let is_first_head_late = tokio::select! {
            () = self.serve(&mut stream) => false,
            due = self.wait_for_deadline() => due == first_due,
        };
        self.login.set(None);
        // Closing with unread bytes would reset the connection, and the client would miss its refusal.
        let disconnect = async {
            if is_first_head_late {
                self.worker.shared.http.count_request(StatusCode::REQUEST_TIMEOUT);
                stream.write_all(HEAD_TOO_SLOW).await?;
                stream.shutdown().await?;
            }
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
        };
        let _ = timeout(LINGER, disconnect).await;
    }

    async fn serve(&self, stream: impl AsyncRead + AsyncWrite + Unpin) {
        // Boxed, so that an idle connection holds no request's state.
        let service = service_fn(|request| Box::pin(self.handle_request(request)));
        let mut builder = http1::Builder::new();
        // A small device may send its request and close at once. Its message still counts.
        builder.half_close(true).max_buf_size(HEAD_BYTES_MAX).header_read_timeout(None);
        let mut served = pin!(builder.serve_connection(TokioIo::new(stream), service));
        let ended = tokio::select! {
            ended = served.as_mut() => ended,
            () = self.closing.notified() => {
                served.as_mut().graceful_shutdown();
                served.await
            }
        };
        if let Err(error) = ended {
            tracing::debug!(address = ?self.peer.address, %error, "an HTTP connection ended");
        }
    }

    /// Waits until the client misses a deadline, and returns that deadline.
    async fn wait_for_deadline(&self) -> Instant {
        loop {
            match self.deadline.get() {
                Some(due) if due <= Instant::now() => return due,
                due => {
                    sleep_until(due.unwrap_or_else(|| Instant::now() + self.idle_timeout())).await
                }
            }
        }
    }

    async fn handle_request(&self, request: Request<Incoming>) -> Result<Response, Infallible> {
        self.deadline.set(None);
        let (head, body) = request.into_parts();
        let permit = self.track_forwarded_client(&head);
        let logged_in = match permit.as_ref().and_then(ConnectionPermit::refusal) {
            Some(_) => Err(HttpOutcome::new(StatusCode::TOO_MANY_REQUESTS, TOO_MANY_OF_ADDRESS)),
            None => self.log_in(&head).await,
        };
        let (response, login) = match logged_in {
            Ok((proof, mut link)) => {
                let response = routes::execute_request(self, &mut link, &head, body).await;
                let link = link.end_request().filter(|_| !self.has_unread_body.get());
                (response.into_response(), link.map(|link| (proof, link)))
            }
            Err(refusal) => (refusal.into_response(), None),
        };
        // As in MQTT, only a client that is logged in keeps its connection.
        let close = login.is_none().then_some([(CONNECTION, "close")]);
        let method = request::allowed_method(head.uri.path())
            .filter(|_| response.status() == StatusCode::METHOD_NOT_ALLOWED);
        self.login.set(login);
        self.deadline.set(Some(Instant::now() + self.idle_timeout()));
        self.worker.shared.http.count_request(response.status());
        Ok((INERT, close, method.map(|method| [(ALLOW, method)]), response).into_response())
    }

    /// Reads the forwarded header of a trusted proxy. Each of its requests counts as a connection
    /// of the client.
    fn track_forwarded_client(&self, head: &Parts) -> Option<ConnectionPermit> {
        let proxy = self.worker.shared.listeners[usize::from(self.peer.listener.0)].proxy();
        let peer = self.peer.address.filter(|peer| proxy.trusted_header(peer.ip()).is_some())?;
        let client = forwarded_client(proxy, peer, &head.headers);
        if self.client.replace(Some(client)).map(|last| last.ip()) != Some(client.ip()) {
            // Bans are checked at login.
            self.login.set(None);
        }
        let mut permit = self.peer.permit.for_login(None);
        permit.count_address(client.ip());
        Some(permit)
    }

    /// Reuses the previous login if the credentials match, or logs in again. A proxy sends many
    /// users' requests over one connection.
    async fn log_in(&self, head: &Parts) -> Result<(Option<[u64; 2]>, MemoryClient), HttpOutcome> {
        // A broker closes its listeners while it cannot serve.
        if request::is_health_check(head.method.as_str(), head.uri.path()) {
            return Err(match self.worker.is_stopping.get() {
                true => HttpOutcome::unavailable("the broker is shutting down"),
                false => HttpOutcome::new(StatusCode::OK, "OK"),
            });
        }
        request::validate_before_auth(head, self.worker.shared.engine.mqtt.emqx_compatibility)?;
        let proof = request::single_header(&head.headers, "authorization")?;
        let proof = proof.map(|proof| routes::hash(&[proof.as_bytes()]));
        match self.login.take().filter(|(last, link)| *last == proof && link.caller().is_ok()) {
            Some(login) => Ok(login),
            None => {
                let credentials = request::credentials(&head.headers)?;
                Ok((proof, MemoryClient::log_in(self, credentials.as_ref()).await?))
            }
        }
    }
}
