//! TLS records: fragmentation, key updates, alerts and `close_notify`.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;

use rustls::{AlertDescription, ClientConnection, StreamOwned};

use crate::support::client::{CONNACK, Client, connect, connect_tcp, publish};
use crate::support::node::{Node, Options};

fn tls(client: &mut Client) -> &mut StreamOwned<ClientConnection, TcpStream> {
    let Client::Secure(stream) = client else { panic!("no TLS") };
    stream
}

/// A node, and a client with TLS that is subscribed to `t`.
fn subscribed() -> (Node, Client) {
    let node = Node::start(Options::default());
    let mut client = Client::secure(node.secure, &node.pki.device()).log_in("c");
    client.subscribe("t", 0);
    (node, client)
}

/// The TLS records for `bytes`, after the client's other pending output.
fn sealed(client: &mut Client, bytes: &[u8]) -> Vec<u8> {
    let (connection, mut records) = (&mut tls(client).conn, Vec::new());
    connection.writer().write_all(bytes).unwrap();
    while connection.wants_write() {
        connection.write_tls(&mut records).unwrap();
    }
    records
}

#[test]
fn messages_pass_key_updates_in_both_directions() {
    let (_node, mut client) = subscribed();
    // The largest takes several reads and writes.
    for bytes in [1, 16_384, 200_000] {
        tls(&mut client).conn.refresh_traffic_keys().unwrap();
        client.publish("t", &vec![7; bytes]);
        assert_eq!(client.message().1, vec![7; bytes]);
    }
}

#[test]
fn the_broker_writes_while_a_record_of_the_client_is_incomplete() {
    let (node, mut client) = subscribed();
    let mut other = Client::plain(node.plain).log_in("other");
    tls(&mut client).conn.refresh_traffic_keys().unwrap();
    let records = sealed(&mut client, &publish("t", b"own"));
    let (last, pieces) = records.split_last().unwrap();
    for piece in pieces.chunks(4) {
        client.send_beneath_tls(piece);
        other.publish("t", b"other");
        assert_eq!(client.message().1, b"other");
    }
    client.send_beneath_tls(&[*last]);
    assert_eq!(client.message().1, b"own");
}

#[test]
fn a_connect_in_the_last_flight_of_the_handshake_is_answered() {
    let node = Node::start(Options::default());
    let name = "localhost".try_into().unwrap();
    let mut connection = ClientConnection::new(node.pki.device(), name).unwrap();
    connection.writer().write_all(&connect("c", Some("pump"), b"secret", true)).unwrap();
    let stream = StreamOwned::new(connection, connect_tcp(node.secure).unwrap());
    assert_eq!(Client::Secure(Box::new(stream)).expect(CONNACK).body[1], 0);
}

#[test]
fn a_forged_record_gets_an_alert_and_later_data_is_ignored() {
    let (node, mut client) = subscribed();
    let mut other = Client::plain(node.plain).log_in("other");
    other.subscribe("t", 0);
    let record = sealed(&mut client, &publish("t", b"behind"));
    let mut forged = record.clone();
    *forged.last_mut().unwrap() ^= 1;
    client.send_beneath_tls(&[forged, record].concat());
    let error = tls(&mut client).read(&mut [0]).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidData);
    let alert = rustls::Error::AlertReceived(AlertDescription::BadRecordMac);
    assert_eq!(error.get_ref().unwrap().downcast_ref(), Some(&alert));
    assert_eq!(other.message_before_ping(), None);
}

#[test]
fn both_sides_end_a_connection_with_close_notify() {
    let (node, mut first) = subscribed();
    let mut second = Client::secure(node.secure, &node.pki.device()).log_in("c");
    // Without `close_notify` the end of the stream is an error.
    tls(&mut first).read_to_end(&mut Vec::new()).unwrap();

    let mut other = Client::plain(node.plain).log_in("other");
    other.subscribe("t", 0);
    let last = sealed(&mut second, &publish("t", b"last"));
    tls(&mut second).conn.send_close_notify();
    let close = sealed(&mut second, b"");
    second.send_beneath_tls(&[last, close].concat());
    assert_eq!(other.message().1, b"last");
    second.until_closed();
}

#[test]
fn a_handshake_in_very_small_records_succeeds() {
    let node = Node::start(Options::default());
    let mut config = (*node.pki.device()).clone();
    config.max_fragment_size = Some(32);
    Client::secure(node.secure, &config.into()).log_in("c").subscribe("t", 0);
}
