//! Incoming bridge connections, and protocol violations that Mosquitto tolerates.

use std::process::{Command, Stdio};

use test_kit::{Process, free_port};

use crate::support::client::{CONNACK, Client, PINGRESP, PUBLISH, SUBACK, packet};
use crate::support::eventually;
use crate::support::mosquitto::{Mosquitto, publish};

const OPEN: &str = "listener PORT 127.0.0.1\nallow_anonymous true\n";

fn started() -> Mosquitto {
    Mosquitto::started(OPEN)
}

/// Connects with this protocol name and level, and subscribes to everything.
fn bridge(broker: &Mosquitto, name: &[u8], level: u8) -> Client {
    let mut client = Client::plain(broker.address);
    let length = [0, u8::try_from(name.len()).unwrap()];
    client.send(&packet(
        0x10,
        &[&length, name, &[level, 2, 0, 60, 0, 1, b'0' + level % 10]].concat(),
    ));
    assert_eq!(client.expect(CONNACK).body, [0, 0], "level {level:#x}");
    client.send(&packet(0x82, b"\0\x01\0\x01#\0"));
    assert_eq!(client.expect(SUBACK).body, [0, 1, 0]);
    client
}

#[test]
fn a_bridge_gets_retain_as_published_and_no_local() {
    let broker = started();
    let mut bridges = [bridge(&broker, b"MQTT", 0x84), bridge(&broker, b"MQIsdp", 0x83)];
    publish(&mut broker.client("p", None, b""), "state", true);
    for client in &mut bridges {
        assert_eq!(client.expect(PUBLISH).first, 0x31, "with RETAIN");
    }
    let [own, other] = &mut bridges;
    own.send(&packet(0x31, b"\0\x05state!"));
    assert_eq!(other.expect(PUBLISH).body, b"\0\x05state!");
    own.send(&[0xC0, 0]);
    own.expect(PINGRESP);
}

#[test]
fn protocol_deviations_that_mosquitto_tolerates_do_not_close_the_connection() {
    let broker = started();
    let mut client = bridge(&broker, b"MQTT", 4);
    for slip in [&b"\x38\x04\0\x01tx"[..], b"\x30\x84\x80\0\0\x01tx"] {
        client.send(slip);
        assert_eq!(client.expect(PUBLISH).body, b"\0\x01tx", "{slip:02x?}");
    }
}

/// With Mosquitto itself, where it is installed.
#[test]
fn retained_messages_stay_retained_across_a_mosquitto_bridge() {
    let Some(program) = test_kit::program("mosquitto") else { return };
    let broker = started();
    let port = free_port();
    let conf = format!(
        "listener {port} 127.0.0.1\nallow_anonymous true\nconnection b\naddress 127.0.0.1:PORT\n\
         topic state/# both 1\nrestart_timeout 1\n"
    );
    broker.write("other.conf", &conf);
    let mut other = Command::new(program);
    other.args(["-c", "other.conf"]).current_dir(&broker.directory).stderr(Stdio::null());
    let _other = Process::spawn(&mut other).unwrap();
    let address = std::net::SocketAddr::from(([127, 0, 0, 1], port));
    let connected = |id: &str| {
        let mut client = Client::try_plain(address).ok()?;
        (client.connect(id, None, b"") == 0).then_some(client)
    };
    let mut there = eventually("the other broker listens", || connected("there"));
    there.subscribe("state/#", 0);
    let mut here = broker.client("here", None, b"");
    eventually("the bridge has subscribed", || {
        publish(&mut here, "state/probe", false);
        there.message_before_ping()
    });
    // A message published earlier would be sent as retained to any subscriber.
    publish(&mut here, "state/lamp", true);
    eventually("the other broker retains it", || {
        let mut late = connected("late")?;
        late.subscribe("state/lamp", 0);
        late.message_before_ping()
    });
}
