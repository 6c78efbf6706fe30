//! Reserves ports for servers that bind later, or bind again after a restart.
//!
//! The ports are below the ephemeral range, so no socket gets one by chance. A process reserves a
//! block by binding a UDP socket to its first port until it exits, so concurrent test binaries
//! never share a port.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use tokio::net::TcpSocket;

/// Above the ports of the examples.
const PORTS: Range<u16> = 16_000..32_000;
const BLOCK: u16 = 128;

/// The claimed blocks, and what is left of the last one.
struct Claims {
    sockets: Vec<UdpSocket>,
    left: Range<u16>,
}

impl Claims {
    const fn new() -> Self {
        Self { sockets: Vec::new(), left: 0..0 }
    }

    fn take(&mut self, count: u16) -> u16 {
        assert!(count <= BLOCK, "at most {BLOCK} ports follow each other");
        loop {
            if self.left.len() < usize::from(count) {
                self.claim_block();
            }
            let first = self.left.start;
            self.left.start += count;
            if (first..first + count).all(is_free) {
                return first;
            }
        }
    }

    fn claim_block(&mut self) {
        let claim = |first| Some((first, UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?));
        let claimed = PORTS.step_by(BLOCK.into()).find_map(claim);
        let (first, socket) = claimed.expect("a block of ports that no other test has");
        self.sockets.push(socket);
        self.left = first..first + BLOCK;
    }
}

/// Whether a server could bind the port. This socket never listens: a child that another thread
/// starts holds a copy of it until its exec, and a listening copy would keep the server out.
fn is_free(port: u16) -> bool {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("a socket that shares its address");
    socket.bind((Ipv4Addr::LOCALHOST, port).into()).is_ok()
}

/// The first of `count` consecutive TCP ports on loopback that no other test gets.
///
/// # Panics
/// `count` exceeds 128, or all ports are claimed.
#[must_use]
pub fn free_ports(count: u16) -> u16 {
    static CLAIMS: Mutex<Claims> = Mutex::new(Claims::new());
    CLAIMS.lock().unwrap_or_else(PoisonError::into_inner).take(count)
}

/// One such port.
#[must_use]
pub fn free_port() -> u16 {
    free_ports(1)
}

/// One such port, with the address of loopback.
#[must_use]
pub fn free_address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, free_port()).into()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn two_programs_never_get_the_same_port() {
        let mut programs = [Claims::new(), Claims::new()];
        let mut given = BTreeSet::new();
        for turn in 0..60 {
            let first = programs[turn % 2].take(7);
            assert!((first..first + 7).all(|port| given.insert(port)), "{first} twice");
        }
    }

    #[test]
    fn a_port_with_a_listener_is_skipped() {
        let mut claims = Claims::new();
        let taken = claims.take(1);
        let _listener = TcpListener::bind((Ipv4Addr::LOCALHOST, taken)).expect("a free port");
        claims.left.start = taken;
        assert_ne!(claims.take(1), taken);
    }
}
