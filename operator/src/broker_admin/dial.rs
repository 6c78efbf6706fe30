//! How a connection to a broker is opened.

use std::io;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use super::BrokerEndpoint;

/// A connection to a broker, below TLS.
pub trait Wire: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Wire for T {}

/// Opens connections to brokers.
pub trait Dial: Send + Sync + std::fmt::Debug {
    /// Connects to the port of `broker`. The caller sets the time-out.
    fn dial<'a>(&'a self, broker: &'a BrokerEndpoint) -> BoxFuture<'a, io::Result<Box<dyn Wire>>>;

    /// The time that is added to every time-out, because the connection is not direct.
    fn detour(&self) -> Duration {
        Duration::ZERO
    }
}

/// Connects directly.
#[derive(Debug, Clone, Copy, Default)]
pub struct Tcp;

impl Dial for Tcp {
    fn dial<'a>(&'a self, broker: &'a BrokerEndpoint) -> BoxFuture<'a, io::Result<Box<dyn Wire>>> {
        Box::pin(async move {
            let stream = TcpStream::connect((broker.host.as_str(), broker.port)).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn Wire>)
        })
    }
}
