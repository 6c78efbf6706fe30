//! Bound sockets, TCP and Unix. IO.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;

use broker_config::{Bind, Listener};
use rustix::io::Errno;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::sync::mpsc;

use super::acceptor::Acceptor;
use crate::mosquitto_http_api::HttpApi;
use broker_cluster::inter_thread::{ListenerCounters, ListenerId};

/// The listen backlog: one second of a connection storm.
const BACKLOG: i32 = 4_096;

/// Lower ports require root.
const PRIVILEGED_PORTS: u16 = 1_024;

/// Who may connect to a Unix socket: the broker's user and group.
const UNIX_SOCKET_MODE: u32 = 0o660;

/// A port or socket path cannot be bound.
#[derive(Debug, thiserror::Error)]
#[error("listener {name:?}: cannot bind {address}")]
pub struct BindError {
    /// The listener.
    pub name: String,
    /// The address or path.
    pub address: Bind,
    /// The OS error.
    pub source: io::Error,
}

/// A listener with its port or path.
#[derive(Debug)]
pub struct BoundListener {
    /// Its index in the configuration.
    pub id: ListenerId,
    /// Its configuration.
    pub listener: Listener,
    /// The bound address, with the actual port.
    pub address: Bind,
    /// Its counters.
    pub counters: Arc<ListenerCounters>,
    /// Handles its connections instead of the workers.
    pub(crate) http_api: Option<Arc<HttpApi>>,
    socket: Option<Socket>,
    /// Whether the port stays bound while closed: it cannot be rebound after dropping privileges.
    keeps_port: bool,
    /// Held until it listens for the first time.
    opening: Option<mpsc::Sender<()>>,
}

impl BoundListener {
    /// Binds without listening, so clients are refused until the node is serving.
    ///
    /// # Errors
    /// [`BindError`] if binding fails.
    pub fn bind(id: ListenerId, listener: Listener) -> Result<Self, BindError> {
        let failed = |address, source| BindError { name: listener.name.clone(), address, source };
        let (socket, address) = match &listener.bind {
            Bind::Tcp(wanted) if wanted.ip().is_unspecified() => match bind_tcp(*wanted) {
                Err(error) if is_ipv6_unavailable(&error) => {
                    let wanted = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), wanted.port());
                    bind_tcp(wanted).map_err(|error| failed(Bind::Tcp(wanted), error))?
                }
                other => other.map_err(|error| failed(listener.bind.clone(), error))?,
            },
            address => bind(address).map_err(|error| failed(address.clone(), error))?,
        };
        Ok(Self::of(id, listener, address, socket, Arc::default()))
    }

    fn of(
        id: ListenerId,
        listener: Listener,
        place: Bind,
        socket: Socket,
        counters: Arc<ListenerCounters>,
    ) -> Self {
        counters.socket_not_listening();
        Self {
            keeps_port: matches!(&place, Bind::Tcp(address) if address.port() < PRIVILEGED_PORTS),
            id,
            listener,
            address: place,
            counters,
            http_api: None,
            socket: Some(socket),
            opening: None,
        }
    }

    /// Binds the same port on the listener's additional addresses, with shared counters. Skips
    /// addresses that the host does not have.
    ///
    /// # Errors
    /// [`BindError`] if binding fails.
    pub fn bind_extra_addresses(&self) -> Result<Vec<Self>, BindError> {
        let Bind::Tcp(first) = &self.address else { return Ok(Vec::new()) };
        let mut more = Vec::new();
        for ip in &self.listener.more_addresses {
            let wanted = SocketAddr::new(*ip, first.port());
            match bind_tcp(wanted) {
                Ok((socket, place)) => {
                    let counters = Arc::clone(&self.counters);
                    more.push(Self::of(self.id, self.listener.clone(), place, socket, counters));
                }
                Err(error) if is_ipv6_unavailable(&error) => {
                    let listener = &self.listener.name;
                    tracing::info!(listener, address = %wanted, "this machine has no such address");
                }
                Err(source) => {
                    let (name, place) = (self.listener.name.clone(), Bind::Tcp(wanted));
                    return Err(BindError { name, address: place, source });
                }
            }
        }
        Ok(more)
    }

    /// Drops `opening` once the socket is listening.
    pub fn notify_when_listening(&mut self, opening: mpsc::Sender<()>) {
        self.opening = Some(opening);
    }

    /// The listener's name and counters.
    #[must_use]
    pub fn name_and_counters(&self) -> (String, Arc<ListenerCounters>) {
        (self.listener.name.clone(), Arc::clone(&self.counters))
    }

    /// Starts listening.
    pub(super) fn open(&mut self) -> io::Result<Acceptor> {
        let socket = match self.socket.take() {
            Some(socket) => socket,
            None => bind(&self.address)?.0,
        };
        if self.keeps_port {
            self.socket = Some(socket.try_clone()?);
        }
        let acceptor = Acceptor::listen(socket, BACKLOG)?;
        self.opening = None;
        Ok(acceptor)
    }
}

impl Drop for BoundListener {
    fn drop(&mut self) {
        if let Bind::Unix(path) = &self.address {
            // The socket file is now stale.
            let _ = std::fs::remove_file(path);
        }
    }
}

fn bind(place: &Bind) -> io::Result<(Socket, Bind)> {
    match place {
        Bind::Tcp(address) => bind_tcp(*address),
        Bind::Unix(path) => Ok((bind_unix(path)?, place.clone())),
    }
}

/// Binds a socket without listening on it, and returns its actual address.
pub(super) fn bind_tcp(address: SocketAddr) -> io::Result<(Socket, Bind)> {
    let socket = broker_services::network::bind_tcp(address)?;
    let actual = socket.local_addr()?.as_socket().unwrap_or(address);
    Ok((socket, Bind::Tcp(actual)))
}

fn bind_unix(path: &Path) -> io::Result<Socket> {
    remove_stale_socket(path)?;
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SockAddr::unix(path)?)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(UNIX_SOCKET_MODE))?;
    Ok(socket)
}

/// Removes a stale socket file. Sockets in use and other file types are kept.
fn remove_stale_socket(path: &Path) -> io::Result<()> {
    let is_socket = std::fs::symlink_metadata(path).is_ok_and(|raft| raft.file_type().is_socket());
    if is_socket
        && UnixStream::connect(path)
            .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    {
        return std::fs::remove_file(path);
    }
    Ok(())
}

/// Whether the system has no IPv6 at all.
fn is_ipv6_unavailable(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_reserved_port_refuses_clients_while_closed_and_can_reopen() {
        let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let config = broker_config::Config::parse(&format!(
            "data_dir = '/d'\n[policy]\n[[listeners]]\nname = 'a'\naddress = '127.0.0.1'\n\
             port = {}\nprotocol = 'mqtt'\nacknowledge_plaintext = true\n",
            free.port()
        ));
        let listener = config.unwrap().listeners.remove(0);
        let mut bound = BoundListener::bind(ListenerId(0), listener).unwrap();
        bound.keeps_port = true;
        for _ in 0..2 {
            let acceptor = bound.open().unwrap();
            std::net::TcpStream::connect(free).unwrap();
            drop(acceptor);
            let error = std::net::TcpStream::connect(free).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
            assert!(bound.socket.is_some());
        }
    }

    #[test]
    fn a_socket_left_behind_is_replaced_and_one_in_use_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("mqtt.sock");
        drop(bind_unix(&path).unwrap());
        assert!(path.exists(), "left behind");
        let socket = bind_unix(&path).unwrap();
        let mode = std::fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode, UNIX_SOCKET_MODE);
        socket.listen(1).unwrap();
        assert_eq!(bind_unix(&path).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        let file = dir.path().join("file");
        std::fs::write(&file, "precious").unwrap();
        assert!(bind_unix(&file).is_err());
        assert_eq!(std::fs::read(&file).unwrap(), b"precious");
    }
}
