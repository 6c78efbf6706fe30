//! Tests the Mosquitto profile's deviations from the specification's recommendations.

use super::rig::*;
use crate::codec::ReasonCode;
use crate::codec::packet::*;
use crate::engine::{ConnectionOrigin, EngineConfig, Profile};
use crate::types::ConnectionId;

fn mosquitto() -> Rig {
    let config = EngineConfig::default().with(|it| it.mqtt.profile = Profile::Mosquitto);
    Rig::with(config, open_policy())
}

fn watched() -> (Rig, ConnectionId) {
    let mut rig = mosquitto();
    let watcher = rig.client("watcher");
    rig.subscribe(watcher, "will/#", AtMostOnce);
    (rig, watcher)
}

const GONE: &str = r#"PUBLISH will/a q0 "gone""#;

#[test]
fn an_assigned_identifier_ends_in_a_uuid() {
    let mut rig = mosquitto();
    let mut assigned = || {
        let id = rig.open();
        rig.send(id, &Packet::Connect(connect("")));
        let connack = rig.received(id).remove(0);
        connack.split_once(" id=auto-").unwrap().1.chars().take(36).collect::<String>()
    };
    let (first, second) = (assigned(), assigned());
    assert_ne!(first, second);
    for (at, character) in first.chars().enumerate() {
        let is_dash = [8, 13, 18, 23].contains(&at);
        let is_digit = matches!(character, '0'..='9' | 'A'..='F');
        assert!(if is_dash { character == '-' } else { is_digit }, "{first}");
    }
    assert_eq!(&first[14..15], "4");
}

#[test]
fn a_malformed_connect_gets_a_connack_with_the_reason() {
    let mut rig = mosquitto();
    // Will QoS without a will.
    let bytes = [0x10, 14, 0, 4, b'M', b'Q', b'T', b'T', 5, 0b0000_1010, 0, 60, 0, 0, 1, b'a'];
    let id = rig.open();
    rig.send_bytes(id, &bytes);
    assert!(rig.is_closed(id));
    let answer = rig.bytes(id);
    assert_eq!((answer[0], answer[3]), (0x20, 0x81));
    let id = rig.open();
    rig.send_bytes(id, &[&bytes[..8], &[9], &bytes[9..]].concat());
    assert!(!rig.bytes(id).is_empty());
}

#[test]
fn a_connection_beyond_the_limit_is_closed_without_a_connack() {
    let mut rig = mosquitto();
    let mut refused = |reason_code| {
        let origin = ConnectionOrigin { refusal: Some(reason_code), ..ConnectionOrigin::default() };
        let id = rig.engine.on_connection_opened(rig.now, origin);
        rig.send(id, &Packet::Connect(connect("a")));
        assert!(rig.is_closed(id));
        rig.received(id).len()
    };
    assert_eq!(refused(ReasonCode::QuotaExceeded), 0);
    assert_eq!(refused(ReasonCode::ServerBusy), 1);
}

#[test]
fn acknowledgements_for_an_unknown_packet_id_report_success() {
    let mut rig = mosquitto();
    let a = rig.client("a");
    rig.send(a, &Packet::PubRel(ack(7)));
    rig.send(a, &Packet::PubRec(ack(8)));
    assert_eq!(rig.received(a), ["PUBCOMP #7", "PUBREL #8"]);
}

#[test]
fn an_undeliverable_message_consumes_a_packet_id() {
    let mut rig = mosquitto();
    let properties = ConnectProperties { packet_bytes_max: Some(40), ..Default::default() };
    let a = rig.connect(Connect { properties, ..connect("a") });
    rig.subscribe(a, "t", AtLeastOnce);
    let b = rig.client("b");
    let long = "x".repeat(50);
    for payload in ["1", &long, "3"] {
        rig.send(b, &Packet::Publish(publish("t", AtLeastOnce, 1, payload)));
    }
    assert_eq!(rig.received(a), [r#"PUBLISH t q1 #1 "1""#, r#"PUBLISH t q1 #3 "3""#]);
    // What has expired in the queue too.
    rig.lose(a);
    let a = rig.connect(returning("a"));
    rig.subscribe(a, "t", AtLeastOnce);
    rig.lose(a);
    let expiring = PublishProperties { message_expiry_seconds: Some(1), ..Default::default() };
    let message = publish("t", AtLeastOnce, 1, "1");
    rig.send(b, &Packet::Publish(Publish { properties: expiring, ..message }));
    rig.send(b, &Packet::Publish(publish("t", AtLeastOnce, 1, "2")));
    rig.wait(2000);
    let a = rig.connect_returning("a");
    assert_eq!(rig.received(a)[1..], [r#"PUBLISH t q1 #2 "2""#]);
}

#[test]
fn pubrec_comes_before_the_clients_own_message() {
    let mut rig = mosquitto();
    let a = rig.client("a");
    rig.subscribe(a, "t", ExactlyOnce);
    rig.send(a, &Packet::Publish(publish("t", ExactlyOnce, 9, "x")));
    assert_eq!(rig.received(a), ["PUBREC #9", r#"PUBLISH t q2 #1 "x""#]);
}

#[test]
fn malformed_packets_close_the_connection_with_mosquittos_codes() {
    let code = |bytes: &[u8]| {
        let mut rig = mosquitto();
        let a = rig.client("a");
        rig.send_bytes(a, bytes);
        rig.received(a).remove(0)
    };
    // SUBSCRIBE without a filter, UNSUBSCRIBE with an empty one.
    assert_eq!(code(&[0x82, 3, 0, 1, 0]), "DISCONNECT 0x81");
    assert_eq!(code(&[0xA2, 5, 0, 1, 0, 0, 0]), "DISCONNECT 0x81");
    // PUBLISH with a wildcard, and with the property Session Expiry Interval.
    assert_eq!(code(&[0x30, 4, 0, 1, b'#', 0]), "DISCONNECT 0x81");
    assert_eq!(code(&[0x30, 9, 0, 1, b't', 5, 0x11, 0, 0, 0, 1]), "DISCONNECT 0x82");
}

#[test]
fn the_will_delay_applies_even_after_the_session_ends() {
    let (mut rig, watcher) = watched();
    let with_will = Connect { will: Some(will("will/a", 5)), ..connect("a") };
    let a = rig.connect(with_will);
    rig.subscribe(a, "t", AtLeastOnce);
    rig.lose(a);
    rig.send(watcher, &Packet::Publish(publish("t", AtMostOnce, 0, "for nobody")));
    rig.wait(4999);
    assert_eq!(rig.received(watcher), [""; 0]);
    rig.wait(1);
    assert_eq!(rig.received(watcher), [GONE]);
    assert_eq!(rig.engine.counters().sessions, 1);
    for returning in [connect("a"), Connect { clean_start: false, ..connect("a") }] {
        let a = rig.connect(with_will);
        rig.lose(a);
        let a = rig.open();
        rig.send(a, &Packet::Connect(returning));
        let connack = rig.received(a).remove(0);
        assert!(!connack.contains("present"), "{connack}");
        rig.wait(10_000);
        assert_eq!(rig.received(watcher), [""; 0]);
        rig.lose(a);
    }
}

#[test]
fn a_take_over_publishes_the_will_only_where_the_session_ends() {
    let (mut rig, watcher) = watched();
    let mut wills = |first: Connect<'_>, second, delay| {
        let a = rig.connect(Connect { will: Some(will("will/a", delay)), ..first });
        let b = rig.connect(second);
        rig.lose(a);
        rig.wait(10_000);
        rig.lose(b);
        rig.connect(connect("a"));
        rig.received(watcher)
    };
    assert_eq!(wills(returning("a"), returning("a"), 0), [""; 0]);
    assert_eq!(wills(returning("a"), connect("a"), 0), [GONE]);
    assert_eq!(wills(connect("a"), returning("a"), 0), [GONE]);
    assert_eq!(wills(connect("a"), connect("a"), 9), [""; 0]);
}

#[test]
fn delivery_qos_is_upgraded_to_the_subscription_qos_when_configured() {
    for (upgrades_qos, expected) in [(true, "q1 #1"), (false, "q0")] {
        let config = EngineConfig::default().with(|it| it.mqtt.upgrade_outgoing_qos = upgrades_qos);
        let mut rig = Rig::with(config, open_policy());
        let (a, b) = (rig.client("a"), rig.client("b"));
        let message = publish("t", AtMostOnce, 0, "x");
        rig.send(a, &Packet::Publish(Publish { retain: true, ..message }));
        rig.send(b, &subscribe(1, "t", AtLeastOnce));
        assert_eq!(rig.received(b)[1], format!("PUBLISH t {expected} retain \"x\""));
        rig.send(b, &Packet::PubAck(ack(1)));
        rig.send(a, &Packet::Publish(message));
        assert_eq!(rig.received(b), [format!("PUBLISH t {} \"x\"", expected.replace("#1", "#2"))]);
    }
}
