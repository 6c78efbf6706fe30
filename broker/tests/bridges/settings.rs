//! Reconfiguration of a running bridge, and address selection.

use mqtt_client::QoS;
use test_servers::Proxy;

use super::rig::*;
use crate::support::broker::Broker;
use crate::support::client::{Client, connect};
use crate::support::mosquitto::Mosquitto;
use crate::support::standalone::Standalone;

#[test]
fn sighup_adds_a_bridge_whose_queue_survives_a_wrong_address() {
    let Some(far) = real_mosquitto("") else { return };
    let (link, mut near) = (Proxy::start(&far.address.to_string()), Mosquitto::new());
    let start = "listener PORT 127.0.0.1\nallow_anonymous true\n";
    near.write("mosquitto.conf", start);
    near.start(&["-c", "mosquitto.conf"]);
    let bridge_to = |address: String| {
        let section =
            format!("connection up\naddress {address}\nnotification_topic state\ntopic a/# out 1");
        near.write("mosquitto.conf", &format!("{start}{section}"));
        near.signal("HUP");
    };
    let mut there = Watcher::new(far.address, "a/#");
    publish(near.address, &[retained("a/old", "1")]);
    bridge_to(link.address());
    let old = there.next();
    assert_eq!((&*old.text, old.qos), ("a/old 1", QoS::AtLeastOnce));
    link.cut();
    until_state(near.address, "state", "0");
    publish(near.address, &[message("a/waiting", "2")]);
    bridge_to(format!("mqtt://{}", far.address));
    near.log("the bridge is suspended");
    bridge_to(far.address.to_string());
    there.until("a/waiting 2");
}

#[test]
fn a_changed_password_file_needs_no_restart() {
    let (far, mut near) = (Broker::founded(), Standalone::new(""));
    let (address, file) = (far.process.listener("plain"), near.path("password"));
    std::fs::write(&file, "wrong\n").unwrap();
    let remote =
        format!("address = 'mqtt://{address}'\nusername = 'pump'\npassword.file = {file:?}");
    start_with_bridge(&mut near, "", &remote);
    near.log("check the credentials");
    std::fs::write(&file, "secret\n").unwrap();
    until_state(near.address, "state", "1");
}

#[test]
fn round_robin_moves_on_although_the_first_address_works() {
    let (Some(first), Some(second)) = (real_mosquitto(""), real_mosquitto("")) else {
        return;
    };
    publish(first.address, &[retained("name", "first")]);
    publish(second.address, &[retained("name", "second")]);
    let addresses = [first.address, second.address].map(|address| format!("mqtt://{address}"));
    let near = bridged(
        "{direction = 'in', filter = 'name'}",
        &format!("addresses = {addresses:?}\nround_robin = true"),
    );
    until_state(near.address, "name", "first");
    // A client with the bridge's identifier ends its connection.
    let mut rival = Client::plain(first.address);
    rival.send(&connect("plant", None, b"", true));
    until_state(near.address, "name", "second");
}
