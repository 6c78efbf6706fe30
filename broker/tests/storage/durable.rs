//! Persistence of durable sessions on a stand-alone broker.

use crate::support::client::{Client, PUBLISH};
use crate::support::eventually;
use crate::support::metrics::number;
use crate::support::standalone::Standalone;
use mqtt_client::{Options, ProtocolVersion, Session};

/// Connects a client with a persistent session.
fn connect(broker: &Standalone, client_id: &str) -> Client {
    let options = Options::new(client_id).session(Session::Resumed { seconds: 3600 });
    let mut connect = Vec::new();
    options.encode(ProtocolVersion::V5, &mut connect).unwrap();
    Client::accepted(broker.address, &connect)
}

#[test]
fn the_largest_permitted_packet_survives_a_kill() {
    let packet = 40 << 20;
    let mut broker = Standalone::new(&format!(
        "[mqtt]\npacket_bytes_max = {packet}\noutput_bytes_max = {packet}\n"
    ));
    broker.start();
    let mut subscriber = connect(&broker, "s");
    subscriber.subscribe("t", 1);
    drop(subscriber);
    let mut publisher = connect(&broker, "p");
    let mut payload: Vec<u8> = Vec::from_iter(0..251).repeat(packet / 251 + 1);
    payload.truncate(packet - 100);
    assert_eq!(publisher.publish_acknowledged("t", b"before"), 0);
    // On a busy machine the commit times out (0x83). The Raft log is ordered, so a later
    // acknowledgement settles whether the message was stored. If not, a client resends it.
    eventually("the message is kept", || {
        assert!(matches!(publisher.publish_acknowledged("t", &payload), 0 | 0x83));
        eventually("the log goes on", || {
            publisher.publish_acknowledged("$delayed/3600/other", b"") == 0
        });
        number(broker.metrics, r#"durable_queued{unit="messages"}"#) == 2
    });
    broker.kill();
    broker.start();
    let mut subscriber = connect(&broker, "s");
    for expected in [b"before", &payload[..]] {
        let received = subscriber.acknowledged_message();
        assert!(received == expected, "{} bytes", received.len());
    }
}

#[test]
fn an_acknowledged_delayed_message_is_delivered_after_a_kill() {
    let mut broker = Standalone::new("");
    broker.start();
    let mut subscriber = connect(&broker, "s");
    subscriber.subscribe("t", 1);
    let mut publisher = connect(&broker, "p");
    assert_eq!(publisher.publish_acknowledged("$delayed/2/t", b"later"), 0);
    broker.kill();
    broker.start();
    let mut subscriber = connect(&broker, "s");
    let received = subscriber.receive().unwrap();
    assert_eq!(received.kind(), PUBLISH);
    assert!(received.body.ends_with(b"later"));
}
