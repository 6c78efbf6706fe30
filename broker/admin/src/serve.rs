//! Accepts admin and console connections, with connection limits and timeouts.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::Request;
use axum::middleware::map_request;
use broker_admin_api::AdminRole;
use broker_config::{ClientCertificates, Console};
use broker_services::http::{
    self, ConnectionError, HANDSHAKE_TIMEOUT, OPEN_HEAD_TIMEOUT, RequestPermit, RequestPermits,
    serve_requests,
};
use broker_services::proxy_protocol::{client_address, forwarded_client};
use futures::FutureExt as _;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::AdminContext;
use super::auth_guard::{ConnectionAuth, Peer};
use super::caller::Certificate;
use super::router::{plaintext_routes, routes};

/// Slots reserved for connections with an administrator certificate. Excess ones are closed.
pub const ADMIN_CONNECTIONS_MAX: usize = 64;

/// Connections with a token, or a certificate of a lower role. The oldest is closed for a newer one.
const PROVEN_CONNECTIONS_MAX: usize = 32;

/// Connections in their TLS handshake. The oldest is closed for a newer one.
const HANDSHAKES_MAX: usize = 64;

/// Unauthenticated connections (probes and scrapes). A new one evicts the oldest.
const OPEN_CONNECTIONS_MAX: usize = 48;

/// Console connections before login, and as many after it. A browser opens up to six.
const CONSOLE_CONNECTIONS_MAX: usize = 96;

/// Timeout for request headers; also closes idle connections.
const HEAD_TIMEOUT: Duration = Duration::from_secs(75);

/// The same for the console. A proxy fails a request if its idle connection closes under it, and
/// Google Cloud's load balancer keeps one for 600 seconds. Eviction bounds these connections.
const CONSOLE_HEAD_TIMEOUT: Duration = Duration::from_secs(620);

/// Adds the console's page, which the binary embeds, to the API. The admin port passes no `Console`.
pub type Frontend = fn(axum::Router, Option<Console>) -> axum::Router;

/// State shared by the connections of one port.
struct Port {
    is_tls: bool,
    /// The proxy settings. The admin port has the defaults.
    console: Arc<Console>,
    router: axum::Router,
    context: AdminContext,
    /// For connections without a certificate.
    head_timeout: Duration,
    unauthenticated: RequestPermits,
    authenticated: RequestPermits,
    certified: Semaphore,
}

/// Serves the admin API on `listener` until the future is dropped.
pub(super) async fn serve(listener: TcpListener, context: AdminContext, front: Frontend) {
    let port = Arc::new(Port {
        is_tls: true,
        console: Arc::default(),
        router: front(routes(context.clone()), None),
        context,
        head_timeout: OPEN_HEAD_TIMEOUT,
        unauthenticated: RequestPermits::new(OPEN_CONNECTIONS_MAX),
        authenticated: RequestPermits::new(PROVEN_CONNECTIONS_MAX),
        certified: Semaphore::new(ADMIN_CONNECTIONS_MAX),
    });
    let handle = |socket, address, permit| {
        serve_connection(
            socket,
            address,
            port.context.tls.admin_config(),
            Arc::clone(&port),
            permit,
        )
    };
    http::serve("admin", listener, HANDSHAKES_MAX, None, handle).await;
}

/// Serves the console on `listener` until dropped, without requesting client certificates.
pub async fn serve_console(
    listener: TcpListener,
    context: AdminContext,
    console: Console,
    front: Frontend,
) {
    // An ingress may publish this port.
    let context = AdminContext { metrics_need_viewer: true, ..context };
    let port = Arc::new(Port {
        is_tls: console.tls,
        console: Arc::new(console.clone()),
        router: front(routes(context.clone()), Some(console)),
        context,
        head_timeout: CONSOLE_HEAD_TIMEOUT,
        unauthenticated: RequestPermits::new(CONSOLE_CONNECTIONS_MAX),
        authenticated: RequestPermits::new(CONSOLE_CONNECTIONS_MAX),
        certified: Semaphore::new(0),
    });
    let handle = |socket, address, permit| {
        let tls = port.context.tls.listeners().for_listener(ClientCertificates::None);
        serve_connection(socket, address, tls, Arc::clone(&port), permit)
    };
    http::serve("console", listener, HANDSHAKES_MAX, None, handle).await;
}

/// Serves metrics and health checks in plain HTTP until the future is dropped.
pub(super) async fn serve_plaintext(listener: TcpListener, context: AdminContext) {
    let router = plaintext_routes(context);
    let handle = |socket, _, permit: RequestPermit| {
        let served = serve_requests(socket, router.clone(), OPEN_HEAD_TIMEOUT);
        async { permit.run(served).await? }
    };
    http::serve("metrics", listener, OPEN_CONNECTIONS_MAX, None, handle).await;
}

async fn serve_connection(
    mut socket: TcpStream,
    address: IpAddr,
    tls: Option<Arc<rustls::ServerConfig>>,
    port: Arc<Port>,
    permit: RequestPermit,
) -> Result<(), ConnectionError> {
    let port = &*port;
    if !port.is_tls {
        let header = client_address(&mut socket, address, port.console.proxy());
        let address = permit.run(timeout(HANDSHAKE_TIMEOUT, header)).await???;
        return serve_peer(socket, port, Peer::new(Some(address), None)).await;
    }
    let acceptor = TlsAcceptor::from(tls.ok_or("there is no server certificate")?);
    let handshake = async {
        let address = client_address(&mut socket, address, port.console.proxy()).await?;
        acceptor.accept(socket).await.map(|stream| (stream, Some(address)))
    };
    let (stream, address) = permit.run(timeout(HANDSHAKE_TIMEOUT, handshake)).await???;
    // The verifier has checked the chain against the admin intermediate, where there is one.
    let leaf = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let certificate =
        leaf.and_then(|leaf| Certificate::read(leaf, &port.context.identity.cluster_id));
    let peer = Peer::new(address, certificate.map(ConnectionAuth::Certificate));
    serve_peer(stream, port, peer).await
}

async fn serve_peer(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    port: &Port,
    peer: Arc<Peer>,
) -> Result<(), ConnectionError> {
    let role = peer.authenticate(&port.context.records, None).role;
    let head_timeout = if role.is_ok() { HEAD_TIMEOUT } else { port.head_timeout };
    let mut router = with_peer(&port.router, Arc::clone(&peer));
    if let Some(proxy) =
        peer.address().filter(|it| port.console.proxy().trusted_header(*it).is_some())
    {
        let (peer, console) = (Arc::clone(&peer), Arc::clone(&port.console));
        router = router.layer(map_request(move |request: Request| {
            let client = forwarded_client(console.proxy(), (proxy, 0).into(), request.headers());
            peer.set_address(client.ip());
            std::future::ready(request)
        }));
    }
    let served = serve_requests(stream, router, head_timeout);
    if role == Ok(AdminRole::Administrator) {
        let _place = port.certified.try_acquire()?;
        return served.await;
    }
    tokio::select! {
        served = served => served,
        displaced = wait_for_eviction(port, &peer) => displaced,
    }
}

/// The router for one connection. A layer on `router` itself would copy every route.
pub(super) fn with_peer(router: &axum::Router, peer: Arc<Peer>) -> axum::Router {
    axum::Router::new().fallback_service(router.clone()).layer(Extension(peer))
}

/// Holds a slot until evicted. Unauthenticated peers cannot evict an authenticated one.
async fn wait_for_eviction(port: &Port, peer: &Peer) -> Result<(), ConnectionError> {
    let mut proven = std::pin::pin!(peer.authorized.notified());
    let waited = port.unauthenticated.take_or_evict().run(&mut proven).await;
    // Authentication wins if both happen at once.
    waited.or_else(|error| proven.now_or_never().ok_or(error))?;
    port.authenticated.take_or_evict().run(std::future::pending()).await
}
