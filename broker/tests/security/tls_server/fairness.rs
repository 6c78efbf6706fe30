//! Tests that handshakes queue by client address. The queue's unit tests cover the ordering.

use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};

use broker_config::{Listener, Protocol};
use socket2::{Domain, Socket, Type};

use super::storm::hello;
use crate::support::client::{Client, connect_tcp};
use crate::support::node::{Node, Options, address, listener};
use crate::support::{DEADLINE, eventually};

/// The waiting handshakes of one address that count as load.
const SHARE: u64 = 4;
const CROWD: u64 = 3 * SHARE;

/// Lets a crowd and one other client wait for a busy broker. `connect` takes the last byte of the
/// client's address.
fn the_other_has_a_share_of_its_own(node: &Node, connect: impl Fn(u8) -> TcpStream) {
    let all: Vec<TcpStream> = (0..CROWD).map(|_| 1).chain([2]).map(connect).collect();
    eventually("all are accepted", || node.admission.read().open == CROWD + 1);
    let hold = node.admission.pause_admission();
    let waiting: Vec<Client> = all.into_iter().map(|tcp| hello(node, tcp)).collect();
    eventually("two addresses wait", || node.handshakes_waiting() > SHARE);
    assert_eq!(node.handshakes_waiting(), SHARE + 1);
    drop(hold);
    for (number, client) in waiting.into_iter().enumerate() {
        client.log_in(&format!("client-{number}")).ping();
    }
}

fn options() -> Options {
    let mut options = Options { workers: 1, ..Options::default() };
    options.engine.mqtt.connect_timeout_seconds = 600;
    options
}

#[test]
fn a_client_from_another_address_does_not_queue_behind_a_connection_storm() {
    let node = Node::start(options());
    the_other_has_a_share_of_its_own(&node, |host| {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.bind(&SocketAddr::from(([127, 0, 0, host], 0)).into()).unwrap();
        socket.connect(&node.secure.into()).unwrap();
        socket.set_read_timeout(Some(DEADLINE)).unwrap();
        socket.into()
    });
}

#[test]
fn behind_a_proxy_the_address_in_the_header_decides() {
    let mut options = options();
    let proxied = listener(&options, "proxied", Protocol::Mqtts);
    options.listeners.push(Listener { proxy_protocol: true, ..proxied });
    let node = Node::start(options);
    the_other_has_a_share_of_its_own(&node, |host| {
        let mut tcp = eventually("it accepts", || connect_tcp(address(&node.places[2])).ok());
        let header = format!("PROXY TCP4 192.0.2.{host} 198.51.100.1 4711 8883\r\n");
        tcp.write_all(header.as_bytes()).unwrap();
        tcp
    });
}
