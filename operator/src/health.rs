//! The `/healthz`, `/readyz` and `/metrics` HTTP endpoints. They expose no secrets. IO.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;

use crate::metrics::Metrics;

/// How many connections may wait to be accepted.
const BACKLOG: i32 = 128;

/// The shared readiness state of the process. Initially not ready.
#[derive(Clone, Debug)]
pub struct Readiness {
    /// The number of components that are not ready yet.
    pending_parts: Arc<AtomicUsize>,
}

impl Default for Readiness {
    fn default() -> Self {
        Self { pending_parts: Arc::new(AtomicUsize::new(1)) }
    }
}

impl Readiness {
    /// Marks the process as ready.
    pub fn set_ready(&self) {
        self.expect_parts(0);
    }

    /// Marks the process as not ready until this many components are ready.
    pub fn expect_parts(&self, parts: usize) {
        self.pending_parts.store(parts, Ordering::Relaxed);
    }

    /// Marks one component as ready.
    pub fn mark_part_ready(&self) {
        let less = |awaited: usize| Some(awaited.saturating_sub(1));
        // Cannot fail: `less` always returns `Some`.
        let _ = self.pending_parts.try_update(Ordering::Relaxed, Ordering::Relaxed, less);
    }

    /// Whether all components are ready.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.pending_parts.load(Ordering::Relaxed) == 0
    }
}

/// Serves until the process exits. `[::]` is dual-stack, or IPv4 only if IPv6 is unavailable.
///
/// # Errors
/// The address can't be bound.
pub async fn serve(
    listen: SocketAddr,
    metrics: Metrics,
    readiness: Readiness,
) -> std::io::Result<()> {
    serve_on(self::listen(listen)?, metrics, readiness).await
}

fn listen(address: SocketAddr) -> std::io::Result<TcpListener> {
    match bind(address) {
        // Any error other than missing IPv6 support recurs with IPv4.
        Err(_) if address.ip() == Ipv6Addr::UNSPECIFIED => {
            bind(SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), address.port()))
        }
        bound => bound,
    }
}

fn bind(address: SocketAddr) -> std::io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        // Override the system default.
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// Like [`serve`], on an existing listener.
///
/// # Errors
/// The socket has no address.
pub async fn serve_on(
    listener: TcpListener,
    metrics: Metrics,
    readiness: Readiness,
) -> std::io::Result<()> {
    tracing::info!(address = %listener.local_addr()?, "serving /healthz, /readyz and /metrics");
    axum::serve(listener, routes(metrics, readiness)).await
}

fn routes(metrics: Metrics, readiness: Readiness) -> Router {
    let probes = Router::new()
        .route("/healthz", get(async || "ok\n"))
        .route("/readyz", get(readyz))
        .with_state(readiness);
    let scrape = Router::new().route("/metrics", get(scrape)).with_state(metrics);
    probes.merge(scrape)
}

async fn readyz(State(readiness): State<Readiness>) -> (StatusCode, &'static str) {
    if readiness.is_ready() {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "the initial sync is not complete: see the log\n")
    }
}

async fn scrape(State(metrics): State<Metrics>) -> Result<String, (StatusCode, String)> {
    metrics.encode_text().map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")))
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn the_unspecified_address_is_reached_by_ipv4_and_by_ipv6_where_there_is_any() {
        let has_ipv6 = std::net::TcpListener::bind("[::1]:0").is_ok();
        let listener = listen("[::]:0".parse().unwrap()).unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(TcpStream::connect(("127.0.0.1", port)).is_ok());
        assert_eq!(TcpStream::connect(("::1", port)).is_ok(), has_ipv6);
    }
}
