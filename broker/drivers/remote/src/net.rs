//! TCP and TLS connection helpers, timeouts and socket tasks.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use broker_config::{RemoteTls, Secret};
use futures::FutureExt as _;
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;

use crate::failure::{Failure, Result};
use crate::tls::client_config;

/// A database server's address and credentials.
#[derive(Clone, Copy)]
pub struct Login<'a> {
    /// `host` or `host:port`. SQL servers also take the path of a Unix socket.
    pub address: &'a str,
    /// The username that the broker connects with.
    pub username: Option<&'a Secret>,
    /// That user's password.
    pub password: Option<&'a Secret>,
    /// How the server is verified.
    pub tls: &'a RemoteTls,
}

/// A socket with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// Splits `host` or `host:port`.
pub fn host_and_port(address: &str, default_port: u16) -> Result<(&str, u16)> {
    broker_config::host_and_port(address, default_port)
        .ok_or_else(|| Failure::Source("the address must be host or host:port".into()))
}

/// Formats a server-reported host and port as an address.
pub fn address_of(host: &str, port: impl std::fmt::Display) -> String {
    let is_bare_v6 = host.contains(':') && !host.starts_with('[');
    if is_bare_v6 { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Opens a TCP connection, with TLS if `tls` is given.
pub async fn connect(
    (host, port): (&str, u16),
    tls: Option<&RemoteTls>,
) -> Result<Box<dyn Stream>> {
    let stream = connect_tcp(host, port).await?;
    let Some(tls) = tls else { return Ok(Box::new(stream)) };
    Ok(tls_handshake(stream, host, client_config(tls).await?.into()).await?)
}

/// Opens a TCP connection with `TCP_NODELAY`.
pub async fn connect_tcp(host: &str, port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((host, port)).await?;
    stream.set_nodelay(true).map(|()| stream)
}

/// Does the TLS handshake with `host`.
pub async fn tls_handshake(
    stream: TcpStream,
    host: &str,
    config: Arc<ClientConfig>,
) -> io::Result<Box<dyn Stream>> {
    let name = host.to_owned().try_into().map_err(io::Error::other)?;
    Ok(Box::new(TlsConnector::from(config).connect(name, stream).await?))
}

/// Cancels `future` after `timeout`.
pub async fn with_timeout<F: Future>(timeout: Duration, future: F) -> Result<F::Output> {
    let outcome = tokio::time::timeout(timeout, future).await;
    outcome.map_err(|_| Failure::Source(format!("no response within {timeout:?}")))
}

/// The task that owns a socket. Dropping this closes the socket, even if the server is silent.
pub struct SocketTask(JoinHandle<()>);

impl SocketTask {
    /// Starts the task.
    pub fn spawn(future: impl Future + Send + 'static) -> Self {
        Self(tokio::spawn(future.map(drop)))
    }

    /// Waits for the task to complete.
    pub async fn finish(mut self) {
        let _ = (&mut self.0).await;
    }
}

impl Drop for SocketTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}
