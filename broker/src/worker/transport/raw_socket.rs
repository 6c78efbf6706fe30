//! A client socket after its handshakes, polled by the worker's poller instead of the runtime. IO.

use std::io;
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{AsRawFd as _, RawFd};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::io::ReadBuf;

use super::{Sink, Stream};
use broker_cluster::inter_thread::{ClientSocket, MemorySocket};

/// A non-blocking stream socket.
pub(in crate::worker) enum RawSocket {
    /// TCP or Unix.
    Kernel(socket2::Socket),
    Memory(Box<dyn MemorySocket>),
}

impl From<ClientSocket> for RawSocket {
    fn from(socket: ClientSocket) -> Self {
        match socket {
            ClientSocket::Tcp(tcp) => Self::Kernel(tcp.into()),
            ClientSocket::Unix(unix) => Self::Kernel(unix.into()),
            ClientSocket::Memory(client) => Self::Memory(client),
        }
    }
}

impl TryFrom<Stream> for RawSocket {
    type Error = io::Error;

    /// Deregisters the socket from the runtime.
    fn try_from(stream: Stream) -> io::Result<Self> {
        Ok(match stream {
            Stream::Tcp(tcp) => Self::Kernel(tcp.into_std()?.into()),
            Stream::Unix(unix) => Self::Kernel(unix.into_std()?.into()),
            Stream::Memory(client) => Self::Memory(client),
        })
    }
}

impl Sink for RawSocket {
    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            // A Rust program ignores SIGPIPE.
            Self::Kernel(socket) => socket.send(bytes),
            Self::Memory(client) => {
                client.write(bytes);
                Ok(bytes.len())
            }
        }
    }
}

impl RawSocket {
    const fn os_socket(&self) -> Option<&socket2::Socket> {
        if let Self::Kernel(socket) = self { Some(socket) } else { None }
    }

    /// The descriptor to poll; `None` for an in-memory client.
    pub(in crate::worker) fn descriptor(&self) -> Option<RawFd> {
        Some(self.os_socket()?.as_raw_fd())
    }

    /// The peer address; `None` for a Unix socket or a disconnected peer.
    pub(in crate::worker) fn address(&self) -> Option<SocketAddr> {
        self.os_socket()?.peer_addr().ok()?.as_socket()
    }

    /// The address that the peer has connected to.
    pub(in crate::worker) fn local_address(&self) -> Option<SocketAddr> {
        self.os_socket()?.local_addr().ok()?.as_socket()
    }

    /// Reads available data. Only an in-memory client needs a waker.
    pub(in crate::worker) fn try_read(
        &self,
        buffer: &mut [u8],
        waker: impl FnOnce() -> Waker,
    ) -> io::Result<usize> {
        match self {
            Self::Kernel(socket) => io::Read::read(&mut { socket }, buffer),
            Self::Memory(client) => {
                let mut buffer = ReadBuf::new(buffer);
                match client.poll_read(&mut Context::from_waker(&waker()), &mut buffer) {
                    Poll::Ready(()) => Ok(buffer.filled().len()),
                    Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
                }
            }
        }
    }

    /// Makes the kernel drop unsent data after `timeout` without progress. Unix sockets do not
    /// support this, and drop it on close. It has an effect only on Linux.
    #[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
    pub(in crate::worker) fn set_unsent_data_timeout(&self, timeout: Duration) {
        #[cfg(target_os = "linux")]
        if let Some(Err(error)) = self.os_socket().map(|it| it.set_tcp_user_timeout(Some(timeout)))
        {
            tracing::debug!(%error, "cannot set the TCP user timeout");
        }
    }

    /// Shuts down the write side, if still connected.
    pub(super) fn shut_down(&self) {
        match self {
            Self::Kernel(socket) => drop(socket.shutdown(Shutdown::Write)),
            Self::Memory(client) => client.shut_down(),
        }
    }
}
