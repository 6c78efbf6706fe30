//! A listening TCP or Unix socket. IO.

use std::io;
use std::net::{Shutdown, SocketAddr};
use std::time::Duration;

use socket2::{SockAddr, Socket};
use tokio::net::unix::pipe;

use broker_cluster::inter_thread::ClientSocket;

/// Backlog length that counts as a connection storm.
const STORM_CLIENTS: u32 = 4;

/// Backlog poll interval during a storm. The runtime rounds it up to at most 2 ms.
const STORM_PAUSE: Duration = Duration::from_millis(1);

/// A storm ends after this many polls that find fewer clients.
const CALM_LOOKS: u32 = 8;

/// A listening socket.
pub(super) struct Acceptor {
    socket: Socket,
    /// A duplicate descriptor registered with the runtime, except during a storm.
    ///
    /// The runtime's listeners register each new socket, which costs two system calls before the
    /// handover to a worker. This type is its only safe way to poll an arbitrary descriptor.
    watched: Option<pipe::Receiver>,
    is_tcp: bool,
    storm: Storm,
}

/// Decides whether to batch accepts. Accepting a single client wakes three threads, which costs
/// more than its CONNECT. Pure.
#[derive(Default)]
struct Storm {
    /// Clients since the backlog was last empty.
    accepted: u32,
    polls_left: u32,
}

impl Storm {
    /// Called on an empty backlog. Returns whether to sleep instead of awaiting readiness.
    fn should_keep_polling(&mut self) -> bool {
        self.polls_left = match std::mem::take(&mut self.accepted) {
            STORM_CLIENTS.. => CALM_LOOKS,
            _ => self.polls_left.saturating_sub(1),
        };
        self.polls_left > 0
    }
}

/// An accepted connection.
pub(super) struct Accepted {
    pub(super) socket: ClientSocket,
    pub(super) address: Option<SocketAddr>,
}

impl Drop for Acceptor {
    /// Stops listening, even if another handle keeps the port bound.
    fn drop(&mut self) {
        if self.is_tcp {
            // The socket may have stopped listening already.
            let _ = self.socket.shutdown(Shutdown::Both);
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
        Ok(Self { socket, watched: None, is_tcp, storm: Storm::default() })
    }

    /// Accepts the next client, yielding periodically if the backlog is long.
    pub(super) async fn accept(&mut self) -> io::Result<Accepted> {
        let (socket, address) = loop {
            tokio::task::coop::consume_budget().await;
            let accept = || accept_nonblocking(&self.socket);
            let accepted = match &self.watched {
                Some(watched) => watched.readable().await.and_then(|()| watched.try_io(accept)),
                None => accept(),
            };
            match accepted {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.sleep_or_await_readable().await?
                }
                accepted => break accepted?,
            }
        };
        self.storm.accepted = self.storm.accepted.saturating_add(1);
        let socket = match self.is_tcp {
            true => ClientSocket::Tcp(socket.into()),
            false => ClientSocket::Unix(socket.into()),
        };
        Ok(Accepted { socket, address: address.as_socket() })
    }

    async fn sleep_or_await_readable(&mut self) -> io::Result<()> {
        if self.storm.should_keep_polling() {
            // A watched socket would wake the thread for each client, although no task waits for it.
            self.watched = None;
            tokio::time::sleep(STORM_PAUSE).await;
        } else if self.watched.is_none() {
            let copy = self.socket.try_clone()?.into();
            self.watched = Some(pipe::Receiver::from_owned_fd_unchecked(copy)?);
        }
        Ok(())
    }
}

#[cfg(target_os = "linux")]
fn accept_nonblocking(listener: &Socket) -> io::Result<(Socket, SockAddr)> {
    use nix::sys::socket::SockFlag;
    listener.accept4((SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC).bits())
}

#[cfg(not(target_os = "linux"))]
fn accept_nonblocking(listener: &Socket) -> io::Result<(Socket, SockAddr)> {
    let (socket, address) = listener.accept()?;
    socket.set_nonblocking(true).map(|()| (socket, address))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use socket2::SockRef;

    use super::*;

    fn listen() -> (Acceptor, SocketAddr) {
        let (socket, _) = super::super::bound::bind_tcp(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap().as_socket().unwrap();
        (Acceptor::listen(socket, 16).unwrap(), address)
    }

    #[tokio::test]
    async fn only_a_connection_storm_pauses_accepting_and_polling_resumes_afterwards() {
        let (mut acceptor, address) = listen();
        let lone = [(1, 0); STORM_CLIENTS as usize];
        for (together, pauses) in lone.into_iter().chain([(STORM_CLIENTS, CALM_LOOKS), (1, 0)]) {
            let connect = |_| std::net::TcpStream::connect(address).unwrap();
            for _client in (0..together).map(connect).collect::<Vec<_>>() {
                acceptor.accept().await.unwrap();
            }
            for look in 0..=pauses {
                assert!(acceptor.accept().now_or_never().is_none());
                assert_eq!(acceptor.watched.is_some(), look == pauses, "{together} at once");
            }
        }
    }

    #[tokio::test]
    async fn a_clients_socket_neither_blocks_nor_delays_small_packets() {
        let (mut acceptor, address) = listen();
        let client = std::net::TcpStream::connect(address).unwrap();
        let accepted = acceptor.accept().await.unwrap();
        assert_eq!(accepted.address, client.local_addr().ok());
        let ClientSocket::Tcp(socket) = accepted.socket else { panic!("no TCP") };
        assert!(socket.nodelay().unwrap() && SockRef::from(&socket).nonblocking().unwrap());
    }
}
