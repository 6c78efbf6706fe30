//! Queued TLS handshakes. An admission hold simulates a busy broker.

use std::net::TcpStream;

use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};

use crate::support::client::{Client, connect, connect_tcp};
use crate::support::eventually;
use crate::support::node::{Node, Options};

/// Idle connections that the only worker has accepted. They may have timed out since.
fn accepted(node: &Node, count: u64) -> Vec<TcpStream> {
    let before = node.worker_readings()[0].sockets;
    let all = (0..count).map(|_| connect_tcp(node.secure).unwrap()).collect();
    let is_done = || {
        let reading = node.worker_readings()[0];
        reading.sockets == before + count || reading.handshakes_timed_out == count
    };
    eventually("they are accepted", is_done);
    all
}

/// Sends the ClientHello.
pub(super) fn hello(node: &Node, mut tcp: TcpStream) -> Client {
    let name = ServerName::try_from("localhost").unwrap();
    let mut tls = ClientConnection::new(node.pki.device(), name).unwrap();
    tls.write_tls(&mut tcp).unwrap();
    Client::Secure(Box::new(StreamOwned::new(tls, tcp)))
}

fn node(connect_timeout_seconds: u16) -> Node {
    let mut options = Options { workers: 1, ..Options::default() };
    options.engine.mqtt.connect_timeout_seconds = connect_timeout_seconds;
    Node::start(options)
}

/// Delays a client beyond the connect timeout. Returns `None` if it fails to connect.
fn comes_in_after(connect_timeout_seconds: u16) -> Option<()> {
    let node = node(connect_timeout_seconds);
    let mut both = accepted(&node, 2);
    let (mut silent, first) = (Client::Plain(both.pop().unwrap()), both.pop().unwrap());
    let hold = node.admission.pause_admission();
    let mut waiting = hello(&node, first);
    // This client's timeout started later, and has expired.
    silent.until_closed();
    assert_eq!(node.worker_readings()[0].tls_handshakes, 0);
    drop(hold);
    waiting.try_send(&connect("patient", Some("pump"), b"secret", true)).ok()?;
    assert_eq!(waiting.receive()?.body[1], 0);
    waiting.ping();
    assert_eq!(node.worker_readings()[0].handshakes_timed_out, 1);
    Some(())
}

#[test]
fn a_client_queued_longer_than_the_connect_timeout_still_connects() {
    // On a loaded machine the client itself may exceed a short timeout. A broker that counted the
    // queueing time would fail with all of them.
    assert!([2, 8, 32].into_iter().find_map(comes_in_after).is_some());
}

#[test]
fn clients_that_leave_the_queue_free_their_slots_immediately_and_do_not_count_as_failed() {
    const CROWD: u64 = 400;
    let node = node(600);
    let mut inside = Client::secure(node.secure, &node.pki.device()).log_in("inside");
    let failed = node.worker_readings()[0].tls_handshakes_failed;
    let crowd = accepted(&node, CROWD);
    let hold = node.admission.pause_admission();
    let mut crowd: Vec<_> = crowd.into_iter().map(|tcp| hello(&node, tcp)).collect();
    inside.ping();
    crowd.truncate(10);
    eventually("those who left are gone", || {
        let reading = node.worker_readings()[0];
        reading.tls_handshakes_abandoned == CROWD - 10 && reading.sockets == 11
    });
    drop(hold);
    for (number, client) in crowd.into_iter().enumerate() {
        client.log_in(&format!("stayed-{number}")).ping();
    }
    let reading = node.worker_readings()[0];
    assert_eq!((reading.tls_handshakes, reading.tls_handshakes_failed), (11, failed));
    inside.ping();
}
