//! Mosquitto 2.1's HTTP API, on listeners with protocol `http` or `https` and no `http_publish`.
//!
//! Layer: below the listeners. IO, on the main thread. Callers authenticate like the listener's
//! MQTT clients, and need permission to receive the topic equal to the request path.

mod files;

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use axum::extract::Request;
use axum::http::header::{ACCESS_CONTROL_ALLOW_ORIGIN, ALLOW, WWW_AUTHENTICATE};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use broker_config::{Bind, ClientCertificates, Listener};
use broker_policy::RefusalReason;
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsAcceptor;

use crate::sys::SysTree;
use crate::worker::{Credentials, HttpLogins, WorkerShared, basic_credentials};
use broker_cluster::inter_thread::{ClientSocket, ListenerId};
use broker_cluster::raft::RaftGroup;
use broker_process::poison_free_lock::lock;
use broker_services::audit::{Attempt, Refused, record_rejection};
use broker_services::http::{
    ConnectionError, HANDSHAKE_TIMEOUT, OPEN_HEAD_TIMEOUT, RequestPermits, serve_requests,
};
use broker_tls::TlsStore;

/// Connections of all such listeners. The oldest is closed for a newer one.
const CONNECTIONS_MAX: usize = 48;

/// Shared state of the HTTP API.
pub(crate) struct HttpApi {
    listeners: Mutex<Arc<[Listener]>>,
    logins: HttpLogins,
    tls: Arc<TlsStore>,
    /// `None`: `$SYS` is off.
    sys: Option<Arc<SysTree>>,
    version: &'static str,
    started: Instant,
    permits: RequestPermits,
}

impl std::fmt::Debug for HttpApi {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("HttpApi")
    }
}

/// Where a connection comes from.
#[derive(Clone, Copy)]
struct Origin {
    listener: ListenerId,
    address: Option<IpAddr>,
}

impl HttpApi {
    pub(crate) fn new(
        shared: &WorkerShared,
        raft: &RaftGroup,
        sys: Option<Arc<SysTree>>,
        version: &'static str,
    ) -> Arc<Self> {
        Arc::new(Self {
            listeners: Mutex::new(Arc::clone(&shared.listeners)),
            logins: HttpLogins::new(shared, raft),
            tls: Arc::clone(&shared.tls),
            sys,
            version,
            started: Instant::now(),
            permits: RequestPermits::new(CONNECTIONS_MAX),
        })
    }

    /// Updates the listener settings after a reload.
    pub(crate) fn set_listeners(&self, listeners: Arc<[Listener]>) {
        *lock(&self.listeners) = listeners;
    }

    /// Serves a connection in a task of its own.
    pub(crate) fn spawn_connection(
        self: &Arc<Self>,
        listener: ListenerId,
        socket: ClientSocket,
        address: Option<SocketAddr>,
    ) {
        let origin = Origin { listener, address: address.map(|own| own.ip().to_canonical()) };
        let (api, permit) = (Arc::clone(self), self.permits.take_or_evict());
        let served = async move {
            match socket {
                ClientSocket::Tcp(tcp) => api.serve(TcpStream::from_std(tcp)?, origin).await,
                ClientSocket::Unix(unix) => api.serve(UnixStream::from_std(unix)?, origin).await,
                ClientSocket::Memory(_) => Err("HTTP needs a socket".into()),
            }
        };
        tokio::spawn(async move {
            if let Ok(Err(error)) = permit.run(served).await {
                tracing::debug!(%error, "a connection to the HTTP API ended");
            }
        });
    }

    async fn serve(
        self: Arc<Self>,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        origin: Origin,
    ) -> Result<(), ConnectionError> {
        let (api, number) = (Arc::clone(&self), origin.listener.0);
        let router = Router::new().fallback(move |request| api.handle_request(origin, request));
        let listeners = self.listeners();
        let listener = listeners.get(usize::from(number)).ok_or("there is no such listener")?;
        if !listener.protocol.is_tls() {
            return serve_requests(stream, router, OPEN_HEAD_TIMEOUT).await;
        }
        let config = self.tls.listener(number, listener.client_certificates);
        let config = config.map(|it| broker_tls::ClientHello::default().adapt_config(it, listener));
        let acceptor = TlsAcceptor::from(config.ok_or("there is no certificate")?);
        let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await??;
        self.tls.issuers(number, stream.get_ref().1.peer_certificates().unwrap_or_default())?;
        serve_requests(stream, router, OPEN_HEAD_TIMEOUT).await
    }

    fn listeners(&self) -> Arc<[Listener]> {
        Arc::clone(&lock(&self.listeners))
    }

    async fn handle_request(self: Arc<Self>, origin: Origin, request: Request) -> Response {
        let (request, _) = request.into_parts();
        if request.method != Method::GET {
            let text = match request.uri.path().starts_with("/topics") {
                true => "This listener is read-only. To publish, set its http_publish = true.\n",
                false => "Invalid HTTP Method\n",
            };
            return (StatusCode::METHOD_NOT_ALLOWED, [(ALLOW, "GET")], text).into_response();
        }
        let listeners = self.listeners();
        let listener = listeners.get(usize::from(origin.listener.0));
        let Some((listener, path)) = listener.zip(decode_path(request.uri.path())) else {
            return not_found();
        };
        let credentials = basic_credentials(&request.headers);
        let verdict = self.logins.may_read(origin.listener, listener, credentials.as_ref(), &path);
        match verdict.await {
            Ok(true) => {}
            Ok(false) => return not_authorised(),
            Err(reason) => return reject_login(origin, credentials.as_ref(), reason),
        }
        let for_all_pages = [(ACCESS_CONTROL_ALLOW_ORIGIN, "*")];
        match (path.as_str(), &listener.http_dir) {
            ("/api/v1/version", _) => (for_all_pages, self.version).into_response(),
            ("/api/v1/systree", _) => (for_all_pages, Json(self.systree())).into_response(),
            ("/api/v1/listeners", _) => {
                let all: Vec<_> = listeners.iter().map(listener_json).collect();
                (for_all_pages, Json(json!({"listeners": all}))).into_response()
            }
            (path, Some(dir)) if !path.starts_with("/api/") => {
                files::serve_file(dir, path).await.unwrap_or_else(not_found)
            }
            _ => not_found(),
        }
    }

    fn systree(&self) -> Map<String, Value> {
        let counts = self.sys.iter().flat_map(|tree| tree.counts());
        let uptime = ("$SYS/broker/uptime".to_owned(), self.started.elapsed().as_secs());
        let heap = [("current", "VmRSS:"), ("maximum", "VmHWM:")].into_iter().filter_map(
            |(name, field)| {
                Some((
                    format!("$SYS/broker/heap/{name}"),
                    crate::run::memory_monitor::process_bytes(field)?,
                ))
            },
        );
        counts.chain([uptime]).chain(heap).map(|(topic, count)| (topic, count.into())).collect()
    }
}

/// Decodes the path. Rejects `..`, which would bypass the ACL check.
fn decode_path(encoded: &str) -> Option<String> {
    let path = percent_decode_str(encoded).decode_utf8().ok()?;
    let is_plain = |level: &str| !matches!(level, "" | "." | "..") && !level.contains('\0');
    path.strip_prefix('/')?.split_terminator('/').all(is_plain).then(|| path.into_owned())
}

fn listener_json(listener: &Listener) -> Value {
    let protocol = match listener.protocol {
        protocol if protocol.is_http() => "httpapi",
        protocol if protocol.is_websocket() => "websockets",
        _ => "mqtt",
    };
    let mut facts = json!({
        "protocol": protocol,
        "tls": listener.protocol.is_tls(),
        "mtls": listener.client_certificates == ClientCertificates::Required,
        "allow_anonymous": listener.anonymous,
    });
    match &listener.bind {
        Bind::Tcp(address) => facts["port"] = address.port().into(),
        Bind::Unix(path) => facts["path"] = path.to_string_lossy().into(),
    }
    facts
}

fn reject_login(
    origin: Origin,
    credentials: Option<&Credentials>,
    reason: RefusalReason,
) -> Response {
    // A browser's first request has no credentials, and is not a failed login.
    if let Some(credentials) = credentials {
        record_rejection(Refused {
            attempt: Attempt::Login,
            name: Some(credentials.name_for_audit()),
            client_id: Some(HttpLogins::CLIENT_ID),
            address: origin.address,
            target: "",
            reason: &reason.to_string(),
        });
    }
    not_authorised()
}

fn not_authorised() -> Response {
    let challenge = [(WWW_AUTHENTICATE, "Basic realm=\"Mosquitto API\"")];
    (StatusCode::UNAUTHORIZED, challenge, "Not authorised\n").into_response()
}

fn not_found() -> Response {
    (StatusCode::NOT_FOUND, "Not found.\n").into_response()
}
