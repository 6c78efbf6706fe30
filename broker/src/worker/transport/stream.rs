//! A client's socket, TCP or Unix, during its handshakes. The runtime watches it. IO.

use std::io;
use std::net::{Shutdown, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};

use super::Sink;
use broker_cluster::threads::{ClientSocket, MemorySocket};

/// A stream socket.
pub(in crate::worker) enum Stream {
    Tcp(TcpStream),
    Unix(UnixStream),
    Memory(Box<dyn MemorySocket>),
}

impl TryFrom<ClientSocket> for Stream {
    type Error = io::Error;

    /// Has this thread's runtime watch the socket.
    fn try_from(socket: ClientSocket) -> io::Result<Self> {
        match socket {
            ClientSocket::Tcp(tcp) => TcpStream::from_std(tcp).map(Self::Tcp),
            ClientSocket::Unix(unix) => UnixStream::from_std(unix).map(Self::Unix),
            ClientSocket::Memory(client) => Ok(Self::Memory(client)),
        }
    }
}

impl Stream {
    /// Where the other side is; `None` of a Unix socket, and where it is gone.
    pub(in crate::worker) fn address(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(tcp) => tcp.peer_addr().ok(),
            Self::Unix(_) | Self::Memory(_) => None,
        }
    }

    /// Ready when the socket takes bytes again or is broken.
    pub(super) fn poll_write_ready(&self, context: &mut Context<'_>) -> Poll<()> {
        match self {
            Self::Tcp(tcp) => tcp.poll_write_ready(context).map(drop),
            Self::Unix(unix) => unix.poll_write_ready(context).map(drop),
            Self::Memory(_) => Poll::Ready(()),
        }
    }

    /// Waits until the client has sent something.
    pub(in crate::worker) async fn readable(&self) -> io::Result<()> {
        match self {
            Self::Tcp(tcp) => tcp.readable().await,
            Self::Unix(unix) => unix.readable().await,
            Self::Memory(_) => Ok(()),
        }
    }

    /// Waits until a client over TCP has closed its side, also while its bytes are unread. Only Linux
    /// tells that; elsewhere it waits for ever.
    pub(in crate::worker) async fn closed(&self) {
        // Urgent data is not watched for, so the close is all that this interest hears of.
        #[cfg(target_os = "linux")]
        if let Self::Tcp(tcp) = self
            && tcp.ready(tokio::io::Interest::PRIORITY).await.is_ok_and(|is| is.is_read_closed())
        {
            return;
        }
        std::future::pending().await
    }

    /// Tells the client that no more bytes come. Fails only where it is gone already.
    pub(super) fn shut_down(&self) -> io::Result<()> {
        match self {
            Self::Tcp(tcp) => SockRef::from(tcp).shutdown(Shutdown::Write),
            Self::Unix(unix) => SockRef::from(unix).shutdown(Shutdown::Write),
            Self::Memory(client) => {
                client.shut_down();
                Ok(())
            }
        }
    }
}

impl Sink for Stream {
    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(tcp) => tcp.try_write(bytes),
            Self::Unix(unix) => unix.try_write(bytes),
            Self::Memory(client) => {
                client.write(bytes);
                Ok(bytes.len())
            }
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(tcp) => Pin::new(tcp).poll_read(context, buffer),
            Self::Unix(unix) => Pin::new(unix).poll_read(context, buffer),
            Self::Memory(client) => client.poll_read(context, buffer).map(Ok),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(tcp) => Pin::new(tcp).poll_write(context, bytes),
            Self::Unix(unix) => Pin::new(unix).poll_write(context, bytes),
            memory @ Self::Memory(_) => Poll::Ready(memory.try_write(bytes)),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The kernel sends by itself.
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(tcp) => Pin::new(tcp).poll_shutdown(context),
            Self::Unix(unix) => Pin::new(unix).poll_shutdown(context),
            memory @ Self::Memory(_) => Poll::Ready(memory.shut_down()),
        }
    }
}
