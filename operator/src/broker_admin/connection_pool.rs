//! Pooled HTTP/1.1 connections to brokers, over TLS. IO.
//!
//! reqwest cannot use the streams of a [`Dial`], such as port-forwards.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::Full;
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio_rustls::TlsConnector;

use super::dial::{Dial, Endpoint};

/// Pooled connections per server: as many as a browser uses at once.
const CONNECTIONS_MAX: usize = 6;
/// Servers with pooled connections.
const SERVERS_MAX: usize = 256;
/// A connection that is idle for longer is not reused, because a NAT gateway may have dropped it.
const IDLE_MAX: Duration = Duration::from_secs(90);

type Connection = SendRequest<Full<Bytes>>;

/// The step at which a request failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum HttpError {
    #[error(transparent)]
    Connect(io::Error),
    #[error(transparent)]
    Handshake(io::Error),
    #[error(transparent)]
    Http(#[from] hyper::Error),
}

#[derive(Debug)]
pub(super) struct ConnectionPool {
    tls: Arc<ClientConfig>,
    pub(super) dial: Arc<dyn Dial>,
    /// The timeout for connecting, and again for the TLS handshake.
    timeout: Duration,
    pool: Mutex<HashMap<Endpoint, Vec<(Connection, Instant)>>>,
}

impl ConnectionPool {
    pub(super) fn new(tls: Arc<ClientConfig>, dial: Arc<dyn Dial>, timeout: Duration) -> Self {
        Self { tls, timeout: timeout + dial.detour(), dial, pool: Mutex::default() }
    }

    /// Sends on a pooled connection, or on a new one if there is none or the server has closed it.
    pub(super) async fn send(
        &self,
        to: &Endpoint,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, HttpError> {
        if let Some(connection) = self.take_idle(to) {
            match self.send_on(connection, to, request.clone()).await {
                // A retry is safe if the request was not sent, or has no effect.
                Err(it)
                    if it.is_canceled() || it.is_closed() || request.method() == Method::GET => {}
                outcome => return Ok(outcome?),
            }
        }
        let connection = self.connect(to).await?;
        Ok(self.send_on(connection, to, request).await?)
    }

    /// Opens a connection outside the pool.
    pub(super) async fn connect<B>(&self, to: &Endpoint) -> Result<SendRequest<B>, HttpError>
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: std::error::Error + Send + Sync + 'static,
    {
        let stream = self.with_timeout(self.dial.dial(to)).await.map_err(HttpError::Connect)?;
        let failed = |error| HttpError::Handshake(broker_certificates::explain_io_error(error));
        let name = ServerName::try_from(to.server_name.clone()).map_err(io::Error::other);
        let secure =
            TlsConnector::from(Arc::clone(&self.tls)).connect(name.map_err(failed)?, stream);
        let stream = self.with_timeout(secure).await.map_err(failed)?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        // The task ends with the connection or the sender, and the sender receives its error.
        tokio::spawn(connection);
        Ok(sender)
    }

    async fn with_timeout<T>(&self, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        tokio::time::timeout(self.timeout, step).await.map_err(|_| {
            let message = format!("no response within {} s", self.timeout.as_secs());
            io::Error::new(io::ErrorKind::TimedOut, message)
        })?
    }

    fn take_idle(&self, to: &Endpoint) -> Option<Connection> {
        let mut pool = self.pool.lock();
        let connections = pool.get_mut(to)?;
        connections.retain(|(it, used)| !it.is_closed() && used.elapsed() < IDLE_MAX);
        // A connection becomes ready when the body of its last response has been read.
        let ready = connections.iter().rposition(|(it, _)| it.is_ready())?;
        Some(connections.remove(ready).0)
    }

    async fn send_on(
        &self,
        mut connection: Connection,
        to: &Endpoint,
        request: Request<Full<Bytes>>,
    ) -> hyper::Result<Response<Incoming>> {
        // A new connection buffers one request. Waiting until it is ready would hide a TLS alert.
        let response = connection.send_request(request).await?;
        let mut pool = self.pool.lock();
        if pool.len() >= SERVERS_MAX && !pool.contains_key(to) {
            pool.clear();
        }
        let connections = pool.entry(to.clone()).or_default();
        if connections.len() < CONNECTIONS_MAX {
            connections.push((connection, Instant::now()));
        }
        Ok(response)
    }
}
