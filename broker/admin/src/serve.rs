//! Accepts the connections of the admin port and of the console. Bounded in number, and each in the time that it may take.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use broker_admin_api::AdminRole;
use broker_config::{ClientCertificates, Console};
use broker_services::http::{
    ACCEPT_PAUSE, ConnectionError, HANDSHAKE_TIMEOUT, OPEN_HEAD_TIMEOUT, RequestPermit,
    RequestPermits, requests,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

use super::AdminContext;
use super::caller::Certificate;
use super::guard::{Peer, Proof};
use super::routes::{open_routes, routes};

/// Connections with an administrator's certificate, at the same time; further ones are closed. Nobody
/// else takes a place of theirs.
pub const ADMIN_CONNECTIONS_MAX: usize = 64;

/// Connections with a token, or a certificate of a lower role. The oldest is closed for a newer one.
const PROVEN_CONNECTIONS_MAX: usize = 32;

/// Connections in their TLS handshake. The oldest is closed for a newer one.
const HANDSHAKES_MAX: usize = 64;

/// Connections that have proved no role: probes and scrapes. The oldest is closed for a newer one.
const OPEN_CONNECTIONS_MAX: usize = 48;

/// The console's connections before a login, and as many after it. A browser opens up to six.
const CONSOLE_CONNECTIONS_MAX: usize = 96;

/// Longest wait for a request's head; ends idle connections too.
const HEAD_TIMEOUT: Duration = Duration::from_secs(75);

/// Adds the console's page, which the binary embeds, to the API. The admin port passes no `Console`.
pub type Frontend = fn(axum::Router, Option<Console>) -> axum::Router;

/// What the connections of one port share.
struct Port {
    router: axum::Router,
    context: AdminContext,
    /// For connections without a certificate.
    head_timeout: Duration,
    handshakes: RequestPermits,
    open: RequestPermits,
    proven: RequestPermits,
    certified: Semaphore,
}

/// Serves the admin API on `listener` until the future is dropped.
pub(super) async fn serve(listener: TcpListener, context: AdminContext, front: Frontend) {
    let port = Arc::new(Port {
        router: front(routes(context.clone()), None),
        context,
        head_timeout: OPEN_HEAD_TIMEOUT,
        handshakes: RequestPermits::new(HANDSHAKES_MAX),
        open: RequestPermits::new(OPEN_CONNECTIONS_MAX),
        proven: RequestPermits::new(PROVEN_CONNECTIONS_MAX),
        certified: Semaphore::new(ADMIN_CONNECTIONS_MAX),
    });
    loop {
        let socket = accept(&listener).await;
        // A broker without these has no admin port.
        let Some(config) = port.context.tls.admin() else { return };
        port.take(socket, Some(config.into()));
    }
}

/// Serves the console on `listener` until the future is dropped. It asks for no certificates.
pub async fn serve_console(
    listener: TcpListener,
    context: AdminContext,
    console: Console,
    front: Frontend,
) {
    // An ingress may publish this port.
    let context = AdminContext { metrics_need_viewer: true, ..context };
    let is_tls = console.tls;
    let port = Arc::new(Port {
        router: front(routes(context.clone()), Some(console)),
        context,
        // Proxies keep idle connections for a minute, and fail a request if one closes under it.
        head_timeout: HEAD_TIMEOUT,
        handshakes: RequestPermits::new(HANDSHAKES_MAX),
        open: RequestPermits::new(CONSOLE_CONNECTIONS_MAX),
        proven: RequestPermits::new(CONSOLE_CONNECTIONS_MAX),
        certified: Semaphore::new(0),
    });
    loop {
        let socket = accept(&listener).await;
        if !is_tls {
            port.take(socket, None);
        } else if let Some(tls) =
            port.context.tls.listeners().for_listener(ClientCertificates::None)
        {
            port.take(socket, Some(Arc::clone(tls).into()));
        }
    }
}

/// Serves numbers and health in plain HTTP until the future is dropped.
pub(super) async fn serve_open(listener: TcpListener, context: AdminContext) {
    let permits = RequestPermits::new(OPEN_CONNECTIONS_MAX);
    let router = open_routes(context);
    loop {
        let socket = accept(&listener).await;
        let (router, mut place) = (router.clone(), permits.take());
        tokio::spawn(async move {
            let served = tokio::select! {
                served = requests(socket, router, OPEN_HEAD_TIMEOUT) => served,
                () = place.lost() => Err("newer connections need the place".into()),
            };
            if let Err(error) = served {
                tracing::debug!(%error, "metrics connection ended");
            }
        });
    }
}

async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((socket, _)) => return socket,
            Err(error) => {
                tracing::warn!(%error, "a port of the admin API or of metrics can't accept");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

impl Port {
    /// Serves a connection in a task of its own.
    fn take(self: &Arc<Self>, socket: TcpStream, tls: Option<TlsAcceptor>) {
        let (port, place) = (Arc::clone(self), self.handshakes.take());
        tokio::spawn(async move {
            if let Err(error) = connection(socket, tls, &port, place).await {
                tracing::debug!(%error, "admin connection ended");
            }
        });
    }
}

async fn connection(
    socket: TcpStream,
    tls: Option<TlsAcceptor>,
    port: &Port,
    mut place: RequestPermit,
) -> Result<(), ConnectionError> {
    socket.set_nodelay(true)?;
    let address = Some(socket.peer_addr()?.ip().to_canonical());
    let Some(acceptor) = tls else {
        drop(place);
        return serve_peer(socket, port, Peer::new(address, None)).await;
    };
    let stream = tokio::select! {
        stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(socket)) => stream??,
        () = place.lost() => return Err("newer connections wait for their handshake".into()),
    };
    drop(place);
    // The verifier has checked the chain against the admin intermediate, where there is one.
    let leaf = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let certificate = leaf.and_then(|leaf| Certificate::read(leaf, &port.context.facts.cluster_id));
    let peer = Peer::new(address, certificate.map(Proof::Certificate));
    serve_peer(stream, port, peer).await
}

async fn serve_peer(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    port: &Port,
    peer: Arc<Peer>,
) -> Result<(), ConnectionError> {
    let role = peer.claim(&port.context.records, None).role;
    let head_timeout = if role.is_ok() { HEAD_TIMEOUT } else { port.head_timeout };
    let router = with_peer(&port.router, Arc::clone(&peer));
    let served = requests(stream, router, head_timeout);
    if role == Ok(AdminRole::Administrator) {
        let _place = port.certified.try_acquire()?;
        return served.await;
    }
    tokio::select! {
        served = served => served,
        () = displaced(port, &peer) => Err("newer connections need the place".into()),
    }
}

/// The router for one connection. A layer on `router` itself would copy every route.
pub(super) fn with_peer(router: &axum::Router, peer: Arc<Peer>) -> axum::Router {
    axum::Router::new().fallback_service(router.clone()).layer(Extension(peer))
}

/// Holds a place until it is lost. Once the peer has proved a role, strangers can't take it.
async fn displaced(port: &Port, peer: &Peer) {
    let mut place = port.open.take();
    tokio::select! {
        biased;
        () = peer.is_proven.notified() => place = port.proven.take(),
        () = place.lost() => return,
    }
    place.lost().await;
}
