//! Bridges with Mosquitto as the remote broker and as the initiator.

use std::net::SocketAddr;

use broker_core::codec::UserProperties;
use broker_core::codec::packet::Publish;
use mqtt_client::QoS;
use test_kit::Openssl;
use test_kit::free_port;
use test_servers::Pki;
use test_servers::Proxy;

use super::rig::*;
use crate::support::mosquitto::Mosquitto;
use crate::support::standalone::Standalone;

const BOTH: &str =
    "{direction = 'both', filter = '#', qos = 2, local_prefix = 'here/', remote_prefix = 'there/'}";

/// Messages cross in turns. An echo would arrive before the next turn's message.
fn crosses_once_each_way(here: SocketAddr, there: SocketAddr) {
    let mut watchers =
        [("here", Watcher::new(here, "here/#")), ("there", Watcher::new(there, "there/#"))];
    let (out, back) = ((here, "here/out"), (there, "there/in"));
    for (broker, topic) in [out, back, (there, "there/out"), out, out, back] {
        publish(broker, &[retained(topic, "on")]);
        for (prefix, watcher) in &mut watchers {
            let (seen, name) = (watcher.next_live(), topic.split_once('/').unwrap().1);
            assert_eq!((seen.text, seen.qos), (format!("{prefix}/{name} on"), QoS::ExactlyOnce));
        }
    }
}

fn keeps_retain(here: SocketAddr, there: SocketAddr) {
    assert!(Watcher::new(here, "here/in").next().retain);
    let mut live = Watcher::new(there, "there/kept");
    publish(here, &[retained("here/kept", "on")]);
    live.next();
    assert!(Watcher::new(there, "there/kept").next().retain);
}

#[test]
fn messages_cross_once_with_prefixes_qos_and_retain_in_every_version() {
    for (version, is_private) in [("5.0", true), ("3.1.1", true), ("3.1", true), ("3.1.1", false)] {
        let Some(far) = real_mosquitto("") else { return };
        let remote = format!(
            "address = 'mqtt://{}'\nprotocol = '{version}'\ntry_private = {is_private}",
            far.address
        );
        let near = bridged(BOTH, &remote);
        crosses_once_each_way(near.address, far.address);
        if is_private {
            keeps_retain(near.address, far.address);
        }
    }
}

/// thin-edge.io tests its connection in this way.
#[test]
fn a_message_that_returns_under_another_local_topic_is_delivered() {
    let Some(far) = real_mosquitto("") else { return };
    let line = |direction, local| {
        format!(
            "{{direction = '{direction}', filter = '#', qos = 1, local_prefix = '{local}/', \
             remote_prefix = 'there/'}}"
        )
    };
    let remote =
        format!("address = 'mqtt://{}'\nprotocol = '3.1.1'\ntry_private = false", far.address);
    let near = bridged(&[line("out", "ask"), line("in", "answer")].join(", "), &remote);
    let mut answers = Watcher::new(near.address, "answer/#");
    // The bridge looks for echoes only once it has subscribed.
    publish(far.address, &[retained("there/ready", "1")]);
    assert_eq!(answers.next().text, "answer/ready 1");
    publish(near.address, &[message("ask/a", "ping")]);
    assert_eq!(answers.next().text, "answer/a ping");
}

#[test]
fn mosquitto_connects_as_a_bridge() {
    for version in ["mqttv311", "mqttv50"] {
        let mut there = Standalone::new("");
        there.start();
        // Mosquitto publishes before its SUBACK, and a new subscription finds retained messages of
        // its own client too. It subscribes to `ready` last, so that message ends the race.
        publish(there.address, &[retained("ready", "1")]);
        let lines = format!(
            "connection up\nremote_clientid edge\naddress {}\n\
             bridge_protocol_version {version}\ntopic # both 2 here/ there/\ntopic ready in 2",
            there.address
        );
        let Some(here) = real_mosquitto(&lines) else { return };
        until_state(here.address, "$SYS/broker/connection/edge/state", "1");
        until_state(here.address, "ready", "1");
        crosses_once_each_way(here.address, there.address);
        keeps_retain(here.address, there.address);
    }
}

#[test]
fn a_restart_does_not_replace_a_queued_retained_value_by_the_far_sides_old_one() {
    for version in ["5.0", "3.1.1"] {
        let Some(far) = real_mosquitto("") else { return };
        let link = Proxy::start(&far.address.to_string());
        let remote = format!("address = 'mqtt://{}'\nprotocol = '{version}'", link.address());
        let mut near = bridged(BOTH, &remote);
        publish(far.address, &[retained("there/a", "old"), retained("there/marker", "1")]);
        until_state(near.address, "here/marker", "1");
        // The acknowledgement of the old value travels ahead of this message.
        publish(near.address, &[retained("here/b", "1")]);
        until_state(far.address, "there/b", "1");
        link.cut();
        until_state(near.address, "state", "0");
        publish(near.address, &[retained("here/a", "new")]);
        near.kill();
        near.start();
        let mut markers = Watcher::new(near.address, "here/marker");
        markers.next();
        link.heal();
        // The new subscription brings the marker again, and a later one ends the retained values.
        markers.next();
        publish(far.address, &[retained("there/marker", "2")]);
        markers.until("here/marker 2");
        assert_eq!(Watcher::new(near.address, "here/a").next().text, "here/a new");
        until_state(far.address, "there/a", "new");
    }
}

#[test]
fn a_connection_section_bridges_and_publishes_its_state_on_both_sides() {
    const STATE: &str = "$SYS/broker/connection/edge/state";
    let Some(far) = real_mosquitto("") else { return };
    let (link, mut near) = (Proxy::start(&far.address.to_string()), Mosquitto::new());
    let config = format!(
        "listener PORT 127.0.0.1\nallow_anonymous true\nconnection up\naddress {}\n\
         remote_clientid edge\nrestart_timeout 1\ntopic # both 2 here/ there/\n",
        link.address()
    );
    near.write("mosquitto.conf", &config);
    near.start(&["-c", "mosquitto.conf"]);
    let sides = [near.address, far.address];
    let both_say = |state| sides.into_iter().for_each(|side| until_state(side, STATE, state));
    both_say("1");
    crosses_once_each_way(near.address, far.address);
    link.cut();
    both_say("0");
    link.heal();
    both_say("1");
    assert!(near.stop().success());
    until_state(far.address, STATE, "0");
}

#[test]
fn properties_qos_0_and_large_payloads_cross_and_the_will_is_published() {
    let Some(far) = real_mosquitto("") else { return };
    let remote = format!(
        "address = 'mqtt://{}'\n[bridge.will]\ntopic = 'there/will'\npayload = 'gone'",
        far.address
    );
    let mut near = bridged(BOTH, &remote);
    let large = "x".repeat(900_000);
    for (from, topic, to) in
        [(near.address, "here/a", far.address), (far.address, "there/a", near.address)]
    {
        let mut watcher = Watcher::new(to, "+/a");
        let mut rich = message(topic, &large);
        rich.properties.user_properties = UserProperties::from_pairs(&[("unit", "kelvin")]);
        rich.properties.response_topic = Some("answers");
        rich.properties.message_expiry_seconds = Some(5999);
        publish(from, &[rich]);
        let seen = watcher.next();
        assert!(seen.text.ends_with(&large));
        for part in ["kelvin", "answers", "Some(59"] {
            assert!(seen.properties.contains(part), "{}", seen.properties);
        }
        publish(from, &[Publish { qos: QoS::AtMostOnce, packet_id: None, ..message(topic, "") }]);
        assert_eq!(watcher.next().qos, QoS::AtMostOnce);
    }
    let mut watcher = Watcher::new(far.address, "there/will");
    near.kill();
    assert_eq!(watcher.next().text, "there/will gone");
}

#[test]
fn a_message_that_the_remote_broker_refuses_is_a_dead_letter_and_the_next_one_crosses() {
    for (limit, version, reason) in [
        ("max_packet_size", "5.0", "the remote broker's limit is 500"),
        ("message_size_limit", "5.0", "remote broker refused"),
        ("max_packet_size", "3.1.1", "the connection closed 5 times"),
    ] {
        let Some(far) = real_mosquitto(&format!("{limit} 500")) else { return };
        let link = Proxy::start(&far.address.to_string());
        let remote = format!("address = 'mqtt://{}'\nprotocol = '{version}'", link.address());
        let near = bridged(BOTH, &remote);
        let mut dead = Watcher::new(near.address, "dead-letter/link");
        let mut there = Watcher::new(far.address, "there/#");
        publish(near.address, &[message("here/a", "1")]);
        assert_eq!(there.next().text, "there/a 1");
        // The bridge repeats the large message until another has passed, so both are queued first.
        link.stall();
        publish(near.address, &[message("here/a", &"x".repeat(600)), message("here/a", "2")]);
        link.heal();
        assert_eq!(there.next().text, "there/a 2");
        dead.expect_property(reason);
    }
}

#[test]
fn an_incoming_message_that_is_too_large_is_a_dead_letter() {
    let Some(far) = real_mosquitto("") else { return };
    let near = bridged(BOTH, &format!("address = 'mqtt://{}'", far.address));
    let (mut dead, mut here) =
        (Watcher::new(near.address, "dead-letter/link"), Watcher::new(near.address, "here/#"));
    publish(far.address, &[message("there/a", &"x".repeat(20 << 20)), message("there/a", "2")]);
    assert_eq!(here.until("here/a 2").len(), 0);
    dead.expect_property("too large");
}

#[test]
fn the_second_address_serves_until_the_first_is_back() {
    let (Some(mut first), Some(second)) = (real_mosquitto(""), real_mosquitto("")) else {
        return;
    };
    let near = bridged(
        BOTH,
        &format!("addresses = ['mqtt://{}', 'mqtt://{}']", first.address, second.address),
    );
    first.kill();
    publish(near.address, &[retained("here/a", "1")]);
    until_state(second.address, "there/a", "1");
    first.listen(&["-c", "m.conf"]).unwrap();
    publish(first.address, &[retained("there/b", "2")]);
    until_state(near.address, "here/b", "2");
}

#[test]
fn tls_checks_the_name_of_the_host() {
    let dir = tempfile::tempdir().unwrap();
    let (pki, port, files) = (Pki::new(dir.path(), 0), free_port(), dir.path().display());
    pki.write("root.crt", pki.root_pem().as_bytes());
    let listener = |host| {
        format!("listener {port} {host}\ncertfile {files}/tls.crt\nkeyfile {files}/tls.key\n")
    };
    let Some(far) = real_mosquitto(&["127.0.0.1", "127.0.0.2"].map(listener).concat()) else {
        return;
    };
    let near = bridged(BOTH, &format!("address = 'mqtts://127.0.0.1:{port}'\nca_dir = '{files}'"));
    crosses_once_each_way(near.address, far.address);

    let mut misled = Standalone::new("");
    let remote = format!("address = 'mqtts://127.0.0.2:{port}'\ntls.ca_file = '{files}/root.crt'");
    start_with_bridge(&mut misled, BOTH, &remote);
    misled.log("not valid for name");
}

#[test]
fn an_appliance_is_trusted_by_its_own_certificate_and_takes_one_of_version_1() {
    let Some(openssl) = Openssl::as_for_mosquitto(
        "issue bridge
        openssl req -new -x509 -nodes -newkey rsa:2048 -keyout own.key -out own.crt -subj /CN=appliance"
    ) else { return };
    let (port, files) = (free_port(), openssl.dir().display());
    let Some(far) = real_mosquitto(&format!(
        "listener {port} 127.0.0.1\ncertfile {files}/own.crt\nkeyfile {files}/own.key\n\
         cafile {files}/ca.crt\nrequire_certificate true"
    )) else {
        return;
    };
    let remote = |mode: &str, trusted: &str| {
        format!(
            "address = 'mqtts://127.0.0.1:{port}'\ntls = {{ mode = '{mode}', ca_file = '{files}/{trusted}.crt', \
             certificate_file = '{files}/bridge.crt', key_file = '{files}/bridge.key' }}"
        )
    };
    for (remote, advice) in [
        (remote("verify_full", "own"), "only for appliance"),
        (remote("verify_ca", "ca"), "the certificate itself if it is self-signed"),
    ] {
        let mut misled = Standalone::new("");
        start_with_bridge(&mut misled, BOTH, &remote);
        misled.log(advice);
    }
    // `bridge_insecure true` becomes this mode.
    let near = bridged(BOTH, &remote("verify_ca", "own"));
    crosses_once_each_way(near.address, far.address);
}
