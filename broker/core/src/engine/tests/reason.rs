//! Tests the Reason Strings of rejections.

use broker_policy::AclType;

use super::rig::*;
use crate::codec::packet::*;
use crate::codec::{DecodeLimits, Decoded, ReasonCode, Sender, decode};
use crate::engine::*;
use crate::state::streams::{StreamOperation, StreamSpec};
use crate::state::{DelayLimits, Operation};
use crate::types::{ConnectionId, QoS};

/// Type, first refusal and Reason String of each packet that has one or refuses something.
pub(super) fn refusals(rig: &mut Rig, at: ConnectionId) -> Vec<(String, u8, Option<String>)> {
    let bytes = rig.bytes(at);
    let limits = DecodeLimits { sender: Sender::Server, ..DecodeLimits::default() };
    let (mut at, mut all) = (0, Vec::new());
    while at < bytes.len() {
        let Ok(Decoded::Packet { packet, consumed }) = decode(&bytes[at..], Some(V5), &limits)
        else {
            panic!("half a packet");
        };
        at += consumed;
        let first = |codes: ReasonCodes<'_>| codes.iter().find(|code| code.is_error());
        let (code, text) = match packet {
            Packet::ConnAck(packet) => (Some(packet.reason_code), packet.properties.reason_string),
            Packet::PubAck(packet) | Packet::PubRec(packet) => {
                (Some(packet.reason_code), packet.reason_string)
            }
            Packet::SubAck(packet) => (first(packet.reason_codes), packet.reason_string),
            Packet::UnsubAck(packet) => (first(packet.reason_codes), packet.reason_string),
            Packet::Disconnect(packet) => (Some(packet.reason_code), packet.reason_string),
            _ => continue,
        };
        let code = code.unwrap_or_default();
        if code.is_error() || text.is_some() {
            let name = packet.packet_type().name().to_owned();
            all.push((name, code.as_u8(), text.map(str::to_owned)));
        }
    }
    all
}

/// Provokes each kind of rejection, ending with an oversized packet.
fn refused(config: EngineConfig, properties: ConnectProperties<'_>) -> Vec<(String, u8, String)> {
    let acls = [
        (AclType::PublishClientSend, "secret", false),
        (AclType::SubscribePattern, "secret", false),
        (AclType::UnsubscribePattern, "secret", false),
    ];
    let mut rig = Rig::with(config, policy(&["u"], &acls));
    let id = rig.open();
    let connect = Connect { user_name: Some("u"), properties, ..connect("a") };
    let properties = ConnectProperties { authentication_method: Some("x"), ..properties };
    rig.send(id, &Packet::Connect(Connect { properties, ..connect }));
    let mut all = refusals(&mut rig, id);
    let id = rig.open();
    rig.send(id, &Packet::Connect(connect));
    rig.send(id, &Packet::Publish(publish("secret", QoS::AtLeastOnce, 1, "x")));
    rig.send(id, &Packet::Publish(publish("secret", ExactlyOnce, 2, "x")));
    rig.send(id, &Packet::Publish(publish("open", ExactlyOnce, 3, "x")));
    rig.send(id, &subscribe(4, "open", AtMostOnce));
    rig.send(id, &subscribe(5, "secret", AtMostOnce));
    rig.send(id, &subscribe(6, "more", AtMostOnce));
    rig.send(id, &unsubscribe(7, "secret"));
    rig.send(id, &Packet::Publish(publish("t", AtMostOnce, 0, &"x".repeat(100))));
    all.extend(refusals(&mut rig, id));
    all.into_iter().map(|(name, code, text)| (name, code, text.unwrap_or_default())).collect()
}

fn config() -> EngineConfig {
    EngineConfig::default().with(|it| {
        it.mqtt.packet_bytes_max = 90;
        it.sessions.subscriptions_max = Some(1);
    })
}

#[test]
fn a_rejections_reason_string_says_what_to_change() {
    let expected = [
        (
            "CONNACK",
            0x8C,
            "unsupported authentication method: use SCRAM-SHA-256 if the listener accepts \
             passwords, or omit the method",
        ),
        ("PUBACK", 0x87, "not allowed to publish to this topic"),
        ("PUBREC", 0x87, "not allowed to publish to this topic"),
        ("SUBACK", 0x87, "not allowed to subscribe to this topic filter"),
        ("SUBACK", 0x97, "the limit is 1 subscriptions per session"),
        ("UNSUBACK", 0x87, "not allowed to unsubscribe from this topic filter"),
        ("DISCONNECT", 0x95, "packet of 106 bytes exceeds the maximum of 90"),
    ];
    let all = refused(config(), ConnectProperties::default());
    let all: Vec<_> = all.iter().map(|(name, code, text)| (&**name, *code, &**text)).collect();
    assert_eq!(all, expected);
}

/// [MQTT-3.1.2-29]
#[test]
fn reason_strings_are_omitted_on_client_opt_out_and_in_the_mosquitto_profile() {
    let unwanted = ConnectProperties {
        request_problem_information: Some(false),
        ..ConnectProperties::default()
    };
    let mosquitto = config().with(|it| it.mqtt.profile = Profile::Mosquitto);
    for all in [refused(config(), unwanted), refused(mosquitto, ConnectProperties::default())] {
        assert_eq!(all.len(), 7);
        assert!(all.iter().all(|(_, _, text)| text.is_empty()), "{all:?}");
    }
}

/// [MQTT-3.2.2-19] [MQTT-3.4.2-2] [MQTT-3.5.2-2] [MQTT-3.9.2-1] [MQTT-3.11.2-1] [MQTT-3.14.2-3]
#[test]
fn an_oversized_reason_string_is_omitted_but_the_rejection_is_sent() {
    let small = ConnectProperties { packet_bytes_max: Some(30), ..ConnectProperties::default() };
    let all = refused(config(), small);
    let codes: Vec<_> = all.iter().map(|(_, code, _)| *code).collect();
    assert_eq!(codes, [0x8C, 0x87, 0x87, 0x87, 0x97, 0x87, 0x95]);
    assert!(all.iter().all(|(_, _, text)| text.is_empty()), "{all:?}");
}

#[test]
fn a_protocol_errors_reason_string_names_the_violation() {
    let mut rig = Rig::new();
    let cases: [(&[u8], u8, &str); 6] = [
        (&[0x30, 6, 0, 0, 3, 0x23, 0, 1], 0x82, "topic alias is not set"),
        (&[0x30, 6, 0, 0, 3, 0x23, 0, 33], 0x94, "must be from 1 to 32"),
        (&[0xE0, 7, 0, 5, 0x11, 0, 0, 0, 9], 0x82, "session expiry interval of 0"),
        (&[0xF0, 0], 0x82, "authentication method in CONNECT"),
        (&[0x82, 0], 0x81, "cut short"),
        (&[0x36, 0], 0x81, "qos"),
    ];
    for (bytes, code, part) in cases {
        let id = rig.client("a");
        rig.send_bytes(id, bytes);
        let all = refusals(&mut rig, id);
        let [(name, reported, Some(text))] = &all[..] else { panic!("{bytes:x?}: {all:?}") };
        assert_eq!((&**name, *reported), ("DISCONNECT", code), "{bytes:x?}");
        assert!(text.contains(part), "{bytes:x?}: {text}");
    }
}

#[test]
fn a_server_disconnect_has_a_reason_string() {
    let mut rig = Rig::new();
    let id = rig.client("a");
    rig.client("a");
    let all = refusals(&mut rig, id);
    assert!(all[0].2.as_deref().is_some_and(|text| text.contains("a unique ID")), "{all:?}");
    let id = rig.connect(Connect { keep_alive_seconds: 10, ..connect("b") });
    rig.wait(15_000);
    let all = refusals(&mut rig, id);
    assert_eq!(all[0].1, ReasonCode::KeepAliveTimeout.as_u8());
    assert!(all[0].2.as_deref().is_some_and(|text| text.contains("PINGREQ")), "{all:?}");
}

#[test]
fn a_rejected_publishs_reason_string_names_the_limit() {
    type Limit = fn(&mut EngineConfig);
    let limits: [(Limit, &str, &str); 4] = [
        (|it| it.sessions.queued_messages_max = 1, "t", "queue of a subscriber"),
        (|it| it.sessions.queued_messages_total_max = 1, "t", "total limit of queued"),
        (|it| it.delayed.replicated.messages_max = 1, "$delayed/5/t", "limit of delayed"),
        (|_| {}, "full", "a stream of this topic"),
    ];
    for (limit, topic, expected) in limits {
        let replicated = DelayLimits { messages_max: 9, bytes_max: 999 };
        let delayed = DelayedLimits { messages_max: 9, bytes_max: 999, seconds_max: 9, replicated };
        let mut config = EngineConfig { delayed, ..EngineConfig::default() };
        config.sessions.when_full = broker_config::SessionWhenFull::Refuse;
        let mut rig = Rig::durable_with(config.with(limit));
        let messages_max = rig.engine.config.sessions.queued_messages_max;
        let stored = &mut rig.state.as_mut().unwrap().limits;
        (stored.messages_max, stored.refuses) = (messages_max.into(), true);
        let (name, filters) = ("s".into(), vec!["full".into()]);
        let streams = vec![StreamSpec { name, filters, bytes_max: 1, ..Default::default() }];
        rig.commit(&Operation::Stream(StreamOperation::Declare { serial: 1, streams }));
        let subscriber = rig.connect(returning("s"));
        rig.subscribe(subscriber, "t", AtLeastOnce);
        rig.lose(subscriber);
        let id = rig.client("p");
        for number in 1..=3 {
            rig.send(id, &Packet::Publish(publish(topic, AtLeastOnce, number, "x")));
        }
        let refusals = refusals(&mut rig, id);
        let names_it = |it: &(String, u8, Option<String>)| {
            it.1 == 0x97 && it.2.as_ref().is_some_and(|it| it.contains(expected))
        };
        assert!(!refusals.is_empty() && refusals.iter().all(names_it), "{expected}: {refusals:?}");
    }
}

#[test]
fn the_limits_of_payloads_and_retained_messages_are_named() {
    let mut rig = Rig::new();
    rig.answers.propose = false;
    let id = rig.client("a");
    rig.send(id, &Packet::Publish(Publish { retain: true, ..publish("t", AtLeastOnce, 7, "x") }));
    let Some(Effect::Propose { proposal, .. }) = rig.effects.pop() else { panic!("proposal") };
    rig.engine.on_committed(rig.now, proposal, CommitOutcome::Refused);
    assert!(refusals(&mut rig, id)[0].2.as_ref().unwrap().contains("limit of retained messages"));

    let options = ListenerMqtt { payload_bytes_max: 3, ..ListenerMqtt::default() };
    let mut rig = Rig::with(super::listener::with(options), open_policy());
    let id = rig.client("a");
    rig.send(id, &Packet::Publish(publish("t", AtLeastOnce, 1, "four")));
    assert!(refusals(&mut rig, id)[0].2.as_ref().unwrap().contains("listener's size limit"));
}
