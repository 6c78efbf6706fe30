//! Local port allocation. Ports are stable across restarts unless another process takes them. IO:
//! binds sockets to probe.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, TcpListener, TcpStream};

use serde::{Deserialize, Serialize};

/// Number of ports to try above the preferred one.
const TRIES: u16 = 1_000;

/// The ports of one broker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BrokerPorts {
    /// By listener.
    pub(crate) listeners: BTreeMap<String, u16>,
    /// The peer link port.
    pub(crate) peer: u16,
    /// The admin API.
    pub(crate) admin: u16,
    /// The console port; `None` if the broker binary has no console.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) console: Option<u16>,
    /// The manifest's ports, from which these were derived. The console's has an empty name.
    #[serde(default)]
    pub(crate) requested: BTreeMap<String, u16>,
}

impl BrokerPorts {
    /// All ports except the client listeners.
    pub(crate) fn loopback_ports(&self) -> impl Iterator<Item = u16> {
        [self.peer, self.admin].into_iter().chain(self.console)
    }

    /// The URL of the console.
    pub(crate) fn console_url(&self) -> Option<String> {
        self.console.map(|port| format!("http://{}:{port}", Ipv4Addr::LOCALHOST))
    }

    /// Returns a port that another process is using, if any.
    pub(crate) fn find_port_in_use(&self, listeners_at: IpAddr) -> Option<u16> {
        let listeners = self.listeners.values().map(|port| (listeners_at, *port));
        let own = self.loopback_ports().map(|port| (Ipv4Addr::LOCALHOST.into(), port));
        let mut all = listeners.chain(own);
        all.find(|(address, port)| !is_free(*address, *port)).map(|(_, port)| port)
    }
}

/// Allocates unique ports.
#[derive(Debug)]
pub(crate) struct PortAllocator {
    taken: Vec<u16>,
    /// The listeners' bind address.
    listeners_at: IpAddr,
}

impl PortAllocator {
    /// Listeners bind to `listeners_at`, and all other ports to loopback.
    pub(crate) fn new(listeners_at: IpAddr) -> Self {
        Self { taken: Vec::new(), listeners_at }
    }

    /// Reserves a port without checking that it is free.
    pub(crate) fn reserve(&mut self, port: u16) {
        self.taken.push(port);
    }

    /// `remembered` when it is free, otherwise the first free one from `wanted` upwards, otherwise any.
    pub(crate) fn add_listener(&mut self, remembered: Option<u16>, wanted: u16) -> Option<u16> {
        let following = (0..TRIES).map_while(|step| wanted.checked_add(step));
        let port = remembered
            .into_iter()
            .chain(following)
            .find(|port| self.is_free(*port))
            .or_else(ephemeral_port)?;
        self.taken.push(port);
        Some(port)
    }

    /// `remembered` when it is free, otherwise any.
    pub(crate) fn allocate_any(&mut self, remembered: Option<u16>) -> Option<u16> {
        let port = remembered.filter(|port| self.is_free(*port));
        let port = port.or_else(|| {
            (0..TRIES).find_map(|_| ephemeral_port().filter(|p| !self.taken.contains(p)))
        })?;
        self.taken.push(port);
        Some(port)
    }

    fn is_free(&self, port: u16) -> bool {
        port != 0
            && !self.taken.contains(&port)
            && is_free(Ipv4Addr::LOCALHOST.into(), port)
            && is_free(self.listeners_at, port)
    }
}

fn is_free(address: IpAddr, port: u16) -> bool {
    TcpListener::bind((address, port)).is_ok()
}

/// An ephemeral port. A closed connection leaves it in TIME_WAIT for a minute, so the kernel does
/// not reassign it before the broker binds it.
fn ephemeral_port() -> Option<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).ok()?;
    let address = listener.local_addr().ok()?;
    // The side that closes first enters TIME_WAIT.
    let _ = TcpStream::connect(address).and_then(|_client| listener.accept().map(drop));
    Some(address.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn occupied() -> (TcpListener, u16) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        (listener, port)
    }

    #[test]
    fn a_port_in_use_is_skipped() {
        let (_listener, port) = occupied();
        let given =
            PortAllocator::new(Ipv4Addr::LOCALHOST.into()).add_listener(None, port).unwrap();
        assert_ne!(given, port);
    }

    #[test]
    fn a_remembered_port_stays_while_it_is_free() {
        let port = ephemeral_port().unwrap();
        assert_eq!(
            PortAllocator::new(Ipv4Addr::LOCALHOST.into()).add_listener(Some(port), 8_883),
            Some(port)
        );
        assert_eq!(
            PortAllocator::new(Ipv4Addr::LOCALHOST.into()).allocate_any(Some(port)),
            Some(port)
        );
        let (_listener, other) = occupied();
        assert_ne!(
            PortAllocator::new(Ipv4Addr::LOCALHOST.into()).allocate_any(Some(other)),
            Some(other)
        );
    }

    #[test]
    fn a_brokers_port_that_another_program_has_is_named() {
        let (_listener, port) = occupied();
        let free = ephemeral_port().unwrap();
        let ports = |admin| BrokerPorts { peer: free, admin, ..BrokerPorts::default() };
        assert_eq!(ports(port).find_port_in_use(Ipv4Addr::LOCALHOST.into()), Some(port));
        assert_eq!(
            ports(ephemeral_port().unwrap()).find_port_in_use(Ipv4Addr::LOCALHOST.into()),
            None
        );
    }

    #[test]
    fn a_chosen_port_waits_for_its_broker() {
        let address = std::net::SocketAddr::from((Ipv4Addr::LOCALHOST, ephemeral_port().unwrap()));
        // The system's own choice of a port fails where a plain bind does.
        let other = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None);
        assert!(other.unwrap().bind(&address.into()).is_err(), "any program may get it");
        assert!(TcpListener::bind(address).is_ok(), "the broker can't have it");
    }

    #[test]
    fn no_port_is_given_twice() {
        let mut ports = PortAllocator::new(Ipv4Addr::LOCALHOST.into());
        let first = ports.add_listener(None, 20_000).unwrap();
        let second = ports.add_listener(None, 20_000).unwrap();
        assert_ne!(first, second);
        ports.reserve(second + 1);
        assert_ne!(ports.add_listener(None, 20_000), Some(second + 1));
    }
}
