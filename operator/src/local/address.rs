//! The address at which clients reach the brokers in local mode. IO: test-binds it.

use std::net::{IpAddr, SocketAddr, TcpListener};

/// The client-facing address: loopback or a network address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ClientAddress(IpAddr);

impl Default for ClientAddress {
    fn default() -> Self {
        Self(operator_core::cluster::configuration::Placement::loopback())
    }
}

impl ClientAddress {
    /// Validates the requested address.
    ///
    /// # Errors
    /// Clients cannot connect to the address, or it is not local.
    pub(crate) fn new(asked: Option<IpAddr>) -> Result<Self, String> {
        let Some(address) = asked else { return Ok(Self::default()) };
        if address.is_unspecified() || address.is_multicast() {
            return Err(format!(
                "clients cannot connect to --client-address {address}: specify this machine's \
                 network address, as shown by `ip address` or `hostname -I`"
            ));
        }
        match TcpListener::bind(SocketAddr::new(address, 0)) {
            Ok(_) => Ok(Self(address)),
            Err(error) => Err(format!(
                "cannot listen on --client-address {address} ({error}): specify an address of this \
                 machine, as shown by `ip address` or `hostname -I`"
            )),
        }
    }

    pub(crate) fn ip(self) -> IpAddr {
        self.0
    }

    /// The host as used in commands and certificates.
    pub(crate) fn host(self) -> String {
        if self == Self::default() { "localhost".to_owned() } else { self.0.to_string() }
    }

    /// Formats the address as `host:port`.
    pub(crate) fn with_port(self, port: u16) -> String {
        match self.0 {
            IpAddr::V6(address) => format!("[{address}]:{port}"),
            IpAddr::V4(_) => format!("{}:{port}", self.host()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(address: &str) -> Result<ClientAddress, String> {
        ClientAddress::new(Some(address.parse().unwrap()))
    }

    #[test]
    fn the_default_address_is_localhost() {
        let address = ClientAddress::new(None).unwrap();
        assert_eq!(address.with_port(8883), "localhost:8883");
        assert!(address.ip().is_loopback());
    }

    #[test]
    fn an_address_is_formatted_as_clients_expect() {
        let v4 = ClientAddress("192.0.2.7".parse().unwrap());
        assert_eq!((v4.host(), v4.with_port(1)), ("192.0.2.7".into(), "192.0.2.7:1".into()));
        let v6 = ClientAddress("2001:db8::7".parse().unwrap());
        assert_eq!((v6.host(), v6.with_port(1)), ("2001:db8::7".into(), "[2001:db8::7]:1".into()));
    }

    #[test]
    fn an_address_that_clients_cannot_connect_to_is_rejected_with_advice() {
        for address in ["0.0.0.0", "::", "192.0.2.7"] {
            let problem = asked(address).unwrap_err();
            assert!(problem.contains(address) && problem.contains("hostname -I"), "{problem}");
        }
    }
}
