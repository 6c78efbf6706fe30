//! A socket that listens, TCP or Unix. IO.

use std::io;
use std::net::{Shutdown, SocketAddr};

use nix::sys::socket::SockFlag;
use socket2::{SockRef, Socket};
use tokio::net::unix::pipe;

use broker_cluster::threads::ClientSocket;

/// A socket that listens.
pub(super) struct Acceptor {
    /// The runtime's listeners watch each new socket, which costs two system calls before a worker can
    /// have it. This type is its only safe way to watch any descriptor.
    socket: pipe::Receiver,
    is_tcp: bool,
}

/// A client that has come in.
pub(super) struct Accepted {
    pub(super) socket: ClientSocket,
    pub(super) address: Option<SocketAddr>,
}

impl Drop for Acceptor {
    /// Ends the listening, also where the port is held on to by another handle.
    fn drop(&mut self) {
        if self.is_tcp {
            // One that does not listen any more has nothing to end.
            let _ = SockRef::from(&self.socket).shutdown(Shutdown::Both);
        }
    }
}

impl Acceptor {
    /// Listens on a bound, non-blocking socket.
    pub(super) fn listen(socket: Socket, backlog: i32) -> io::Result<Self> {
        let is_tcp = !socket.local_addr()?.is_unix();
        if is_tcp {
            // The clients' sockets inherit it.
            socket.set_tcp_nodelay(true)?;
        }
        socket.listen(backlog)?;
        Ok(Self { socket: pipe::Receiver::from_owned_fd_unchecked(socket.into())?, is_tcp })
    }

    /// The next client. A long backlog lets the thread's other tasks run now and then.
    pub(super) async fn accept(&self) -> io::Result<Accepted> {
        let flags = (SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC).bits();
        let (socket, address) = loop {
            std::future::poll_fn(|context| self.socket.poll_read_ready(context)).await?;
            match self.socket.try_io(|| SockRef::from(&self.socket).accept4(flags)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                accepted => break accepted?,
            }
        };
        let socket = match self.is_tcp {
            true => ClientSocket::Tcp(socket.into()),
            false => ClientSocket::Unix(socket.into()),
        };
        Ok(Accepted { socket, address: address.as_socket() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_clients_socket_neither_blocks_nor_delays_small_packets() {
        let (socket, _) = super::super::bound::bind_tcp(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap().as_socket().unwrap();
        let acceptor = Acceptor::listen(socket, 1).unwrap();
        let client = std::net::TcpStream::connect(address).unwrap();
        let accepted = acceptor.accept().await.unwrap();
        assert_eq!(accepted.address, client.local_addr().ok());
        let ClientSocket::Tcp(socket) = accepted.socket else { panic!("no TCP") };
        assert!(socket.nodelay().unwrap() && SockRef::from(&socket).nonblocking().unwrap());
    }
}
