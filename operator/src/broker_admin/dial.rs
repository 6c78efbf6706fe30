//! The transport abstraction that opens connections to servers.

use std::io;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// The address and the TLS name of a server.
#[derive(Debug, Clone, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub struct Endpoint {
    /// The server's name; only for messages.
    pub name: String,
    /// Host name or IP address to connect to.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// The name that the server's certificate must hold.
    pub server_name: String,
}

/// A connection to a server, below TLS.
pub trait Wire: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Wire for T {}

/// Opens connections to servers.
pub trait Dial: Send + Sync + std::fmt::Debug {
    /// Connects to the port of `server`. The caller sets the time-out.
    fn dial<'a>(&'a self, server: &'a Endpoint) -> BoxFuture<'a, io::Result<Box<dyn Wire>>>;

    /// Extra time added to every timeout for an indirect connection.
    fn detour(&self) -> Duration {
        Duration::ZERO
    }
}

/// Connects directly.
#[derive(Debug, Clone, Copy, Default)]
pub struct Tcp;

impl Dial for Tcp {
    fn dial<'a>(&'a self, server: &'a Endpoint) -> BoxFuture<'a, io::Result<Box<dyn Wire>>> {
        Box::pin(async move {
            let stream = TcpStream::connect((server.host.as_str(), server.port)).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn Wire>)
        })
    }
}
