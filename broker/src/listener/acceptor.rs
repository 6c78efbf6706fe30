//! A socket that listens, TCP or Unix. IO.

use std::io;
use std::net::{Shutdown, SocketAddr};

use socket2::SockRef;
use tokio::net::{TcpListener, UnixListener};

use broker_cluster::threads::ClientSocket;

/// A socket that listens.
pub(super) enum Acceptor {
    Tcp(TcpListener),
    Unix(UnixListener),
}

/// A client that has come in.
pub(super) struct Accepted {
    pub(super) socket: ClientSocket,
    pub(super) address: Option<SocketAddr>,
}

impl Drop for Acceptor {
    /// Ends the listening, also where the port is held on to by another handle.
    fn drop(&mut self) {
        if let Self::Tcp(listener) = self {
            // One that does not listen any more has nothing to end.
            let _ = SockRef::from(&*listener).shutdown(Shutdown::Both);
        }
    }
}

impl Acceptor {
    /// The next client. From here on its socket belongs to a worker's runtime, not to this
    /// thread's.
    pub(super) async fn accept(&self) -> io::Result<Accepted> {
        match self {
            Self::Tcp(listener) => {
                let (socket, address) = listener.accept().await?;
                socket.set_nodelay(true)?;
                let socket = ClientSocket::Tcp(socket.into_std()?);
                Ok(Accepted { socket, address: Some(address) })
            }
            Self::Unix(listener) => {
                let (socket, _) = listener.accept().await?;
                let socket = ClientSocket::Unix(socket.into_std()?);
                Ok(Accepted { socket, address: None })
            }
        }
    }
}
