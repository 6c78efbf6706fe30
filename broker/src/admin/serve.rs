//! Accepts HTTPS connections. Bounded in number, and each in the time that it may take.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use broker_admin_api::AdminRole;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, Semaphore};
use tokio_rustls::TlsAcceptor;

use super::AdminContext;
use super::caller::Certificate;
use super::guard::Peer;
use super::permits::{RequestPermit, RequestPermits};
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

/// Longest TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Longest wait for a request's head; ends idle connections too.
const HEAD_TIMEOUT: Duration = Duration::from_secs(75);

/// The same without a certificate: a probe asks at once.
pub(super) const OPEN_HEAD_TIMEOUT: Duration = Duration::from_secs(5);

/// Pause after the system had no file descriptor left.
pub(super) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Who has which permits.
struct Limits {
    handshakes: RequestPermits,
    open: RequestPermits,
    proven: RequestPermits,
    certified: Semaphore,
}

/// Serves the admin API on `listener` until the future is dropped.
pub(super) async fn serve(listener: TcpListener, context: AdminContext) {
    let limits = Arc::new(Limits {
        handshakes: RequestPermits::new(HANDSHAKES_MAX),
        open: RequestPermits::new(OPEN_CONNECTIONS_MAX),
        proven: RequestPermits::new(PROVEN_CONNECTIONS_MAX),
        certified: Semaphore::new(ADMIN_CONNECTIONS_MAX),
    });
    let router = routes(context.clone());
    loop {
        let socket = accept(&listener).await;
        // A broker without these has no admin API.
        let Some(config) = context.tls.admin() else { return };
        let (router, tls) = (router.clone(), TlsAcceptor::from(config));
        let (limits, context) = (Arc::clone(&limits), context.clone());
        let place = limits.handshakes.take();
        tokio::spawn(async move {
            if let Err(error) = connection(socket, tls, router, &context, &limits, place).await {
                tracing::debug!(%error, "admin connection ended");
            }
        });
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
                tracing::warn!(%error, "the listener of the admin API or of metrics can't accept");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

type ConnectionError = Box<dyn std::error::Error + Send + Sync>;

async fn connection(
    socket: TcpStream,
    acceptor: TlsAcceptor,
    router: axum::Router,
    context: &AdminContext,
    limits: &Limits,
    mut place: RequestPermit,
) -> Result<(), ConnectionError> {
    socket.set_nodelay(true)?;
    let address = socket.peer_addr()?.ip().to_canonical();
    let stream = tokio::select! {
        stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(socket)) => stream??,
        () = place.lost() => return Err("newer connections wait for their handshake".into()),
    };
    drop(place);
    // The verifier has checked the chain against the admin intermediate, where there is one.
    let leaf = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let certificate = leaf.and_then(|leaf| Certificate::read(leaf, &context.facts.cluster_id));
    let peer = Arc::new(Peer { address, certificate, is_proven: Notify::new() });
    let role = peer.claim(&context.records, None).role;
    let head_timeout = if role.is_ok() { HEAD_TIMEOUT } else { OPEN_HEAD_TIMEOUT };
    let served = requests(stream, router.layer(Extension(Arc::clone(&peer))), head_timeout);
    if role == Ok(AdminRole::Administrator) {
        let _place = limits.certified.try_acquire()?;
        return served.await;
    }
    tokio::select! {
        served = served => served,
        () = displaced(limits, &peer) => Err("newer connections need the place".into()),
    }
}

/// Holds a place until it is lost. Once the peer has proved a role, strangers can't take it.
async fn displaced(limits: &Limits, peer: &Peer) {
    let mut place = limits.open.take();
    tokio::select! {
        biased;
        () = peer.is_proven.notified() => place = limits.proven.take(),
        () = place.lost() => return,
    }
    place.lost().await;
}

pub(super) async fn requests(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    router: axum::Router,
    head_timeout: Duration,
) -> Result<(), ConnectionError> {
    let service = TowerToHyperService::new(router);
    http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(head_timeout)
        .serve_connection(TokioIo::new(stream), service)
        .await?;
    Ok(())
}
