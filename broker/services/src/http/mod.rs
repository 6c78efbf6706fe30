//! The bounded HTTP server behind the admin API, the console, metrics and enrolment.

mod pre_auth_limit;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use axum::http::StatusCode;
use broker_tls::TlsClock;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};

pub use pre_auth_limit::{RequestPermit, RequestPermits};

/// The TLS handshake timeout.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Longest wait for the request headers of an unauthenticated client.
pub const OPEN_HEAD_TIMEOUT: Duration = Duration::from_secs(5);

/// The backoff after running out of file descriptors.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Why a connection ended.
pub type ConnectionError = Box<dyn std::error::Error + Send + Sync>;

/// Accepts connections until it is dropped, and runs `handle` for each in its own task. At
/// `connections_max`, the oldest connection loses its permit: at once, or after its `grace` period.
pub async fn serve<F: Future<Output = Result<(), ConnectionError>> + Send + 'static>(
    port: &'static str,
    listener: TcpListener,
    connections_max: usize,
    grace: Option<(Duration, &dyn TlsClock)>,
    handle: impl Fn(TcpStream, IpAddr, RequestPermit) -> F,
) {
    let permits = RequestPermits::new(connections_max);
    loop {
        let (socket, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(port, %error, "cannot accept an HTTP connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let permit = match grace {
            Some((grace, clock)) => permits.take_with_grace(grace, clock).await,
            None => permits.take_or_evict(),
        };
        let _ = socket.set_nodelay(true);
        let connection = handle(socket, peer.ip().to_canonical(), permit);
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(port, %error, "an HTTP connection failed");
            }
        });
    }
}

/// Serves HTTP/1.1 requests on one connection until it closes.
pub async fn serve_requests(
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

/// The counters of the listeners that accept publishes over HTTP.
#[derive(Debug, Default)]
pub struct PublishCounters {
    /// Requests, by response status.
    pub requests: Mutex<BTreeMap<StatusCode, u64>>,
    /// Messages, by result.
    pub messages: Mutex<BTreeMap<&'static str, u64>>,
}
