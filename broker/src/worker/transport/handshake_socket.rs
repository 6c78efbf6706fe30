//! A TCP or Unix client socket during its handshakes, polled by the runtime. IO.

use std::io;
use std::net::{Shutdown, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};

use super::Sink;
use broker_cluster::inter_thread::{ClientSocket, MemorySocket};

/// A stream socket.
pub(in crate::worker) enum Stream {
    Tcp(TcpStream),
    Unix(UnixStream),
    Memory(Box<dyn MemorySocket>),
}

impl TryFrom<ClientSocket> for Stream {
    type Error = io::Error;

    /// Registers the socket with this thread's runtime.
    fn try_from(socket: ClientSocket) -> io::Result<Self> {
        match socket {
            ClientSocket::Tcp(tcp) => TcpStream::from_std(tcp).map(Self::Tcp),
            ClientSocket::Unix(unix) => UnixStream::from_std(unix).map(Self::Unix),
            ClientSocket::Memory(client) => Ok(Self::Memory(client)),
        }
    }
}

impl Stream {
    /// The peer address; `None` for a Unix socket or a disconnected peer.
    pub(in crate::worker) fn address(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(tcp) => tcp.peer_addr().ok(),
            Self::Unix(_) | Self::Memory(_) => None,
        }
    }

    /// Ready when the socket is writable or has failed.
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

    /// Waits for a TCP half-close, even with unread input. Resolves only on Linux.
    pub(in crate::worker) async fn wait_for_half_close(&self) {
        // Urgent data is not registered, so only a close triggers this interest.
        #[cfg(target_os = "linux")]
        if let Self::Tcp(tcp) = self
            && tcp.ready(tokio::io::Interest::PRIORITY).await.is_ok_and(|is| is.is_read_closed())
        {
            return;
        }
        std::future::pending().await
    }

    /// Shuts down the write side. Fails only if the client has disconnected.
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
        // The kernel needs no flush.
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
