//! Tests that exceeding a limit returns the specified reason code and is counted.

use std::sync::Arc;

use broker_policy::Quotas;

use super::rig::*;
use crate::codec::ReasonCode;
use crate::codec::packet::*;
use crate::engine::*;
use crate::types::{ConnectionId, Millis};

const SECOND: u64 = 1_000;

fn publishes(per_second: u32) -> Quotas {
    Quotas { publishes_per_second: Some(per_second), ..Quotas::default() }
}

fn bytes(per_second: u64) -> Quotas {
    Quotas { bytes_per_second: Some(per_second), ..Quotas::default() }
}

fn with_rates(client: Quotas, all: Quotas) -> Rig {
    let listener_rates = Arc::from([ListenerRates::default(), ListenerRates { client, all }]);
    Rig::with(EngineConfig { listener_rates, ..EngineConfig::default() }, open_policy())
}

/// A client of the listener with this number.
fn client_of(rig: &mut Rig, listener: u8, client_id: &str) -> ConnectionId {
    let origin = ConnectionOrigin { listener, ..ConnectionOrigin::default() };
    let id = rig.engine.on_connection_opened(rig.now, origin);
    rig.send(id, &Packet::Connect(connect(client_id)));
    assert!(rig.received(id)[0].starts_with("CONNACK 0x00"));
    id
}

/// Returns how many of ten messages are delivered.
fn ten_of(rig: &mut Rig, id: ConnectionId, watch: ConnectionId) -> usize {
    for _ in 0..10 {
        rig.send(id, &Packet::Publish(publish("t", AtMostOnce, 0, "x")));
    }
    rig.received(watch).len()
}

#[test]
fn each_client_is_held_to_its_listeners_per_client_publish_rate() {
    let mut rig = with_rates(publishes(3), Quotas::default());
    let watch = rig.client("watch");
    rig.subscribe(watch, "t", AtMostOnce);
    let (free, first, second) = (
        client_of(&mut rig, 0, "free"),
        client_of(&mut rig, 1, "first"),
        client_of(&mut rig, 1, "second"),
    );
    assert_eq!(ten_of(&mut rig, free, watch), 10);
    let at_once = ten_of(&mut rig, first, watch);
    assert!((3..=4).contains(&at_once), "{at_once}");
    assert_eq!(ten_of(&mut rig, second, watch), at_once);
    rig.wait(10 * SECOND);
    assert_eq!(rig.received(watch).len(), 20 - 2 * at_once, "nothing is lost");
    assert!(rig.engine.counters().quota_pauses > 0);
}

#[test]
fn all_clients_together_are_held_to_their_listeners_total_publish_rate() {
    let mut rig = with_rates(Quotas::default(), publishes(5));
    let watch = rig.client("watch");
    rig.subscribe(watch, "t", AtMostOnce);
    let ids: Vec<_> = (0..4).map(|n| client_of(&mut rig, 1, &format!("{n}"))).collect();
    let at_once: usize = ids.iter().map(|&id| ten_of(&mut rig, id, watch)).sum();
    assert_eq!(at_once, 6, "the burst, and the message that exhausts it");
    let free = rig.client("free");
    assert_eq!(ten_of(&mut rig, free, watch), 10, "another listener's clients are free");
    rig.wait(4 * SECOND);
    let later = rig.received(watch).len();
    assert!((15..=25).contains(&later), "{later}");
    rig.wait(60 * SECOND);
    assert_eq!(at_once + later + rig.received(watch).len(), 40, "nothing is lost");
}

#[test]
fn engines_share_the_limit_of_a_listener() {
    let first = with_rates(Quotas::default(), publishes(5));
    let second = Rig::with(first.engine.config.clone(), open_policy());
    let delivered = [first, second].map(|mut rig| {
        let (watch, id) = (rig.client("watch"), client_of(&mut rig, 1, "device"));
        rig.subscribe(watch, "t", AtMostOnce);
        ten_of(&mut rig, id, watch)
    });
    assert_eq!(delivered, [6, 0]);
}

#[test]
fn clients_that_publish_once_keep_to_the_limit_of_their_listener() {
    let mut rig = with_rates(Quotas::default(), publishes(5));
    let watch = rig.client("watch");
    rig.subscribe(watch, "t", AtMostOnce);
    for number in 0..306 {
        let id = client_of(&mut rig, 1, &number.to_string());
        rig.send(id, &Packet::Publish(publish("t", AtLeastOnce, 1, "x")));
    }
    for expected in [6].into_iter().chain([5; 60]) {
        assert_eq!(rig.received(watch).len(), expected);
        rig.wait(SECOND);
    }
}

#[test]
fn clients_that_leave_while_they_wait_neither_raise_nor_use_their_listeners_limit() {
    let mut rig = with_rates(Quotas::default(), publishes(5));
    let watch = rig.client("watch");
    rig.subscribe(watch, "t", AtMostOnce);
    let mut leaving = Vec::new();
    for number in 0..66 {
        if number == 46 {
            leaving.drain(6..26).for_each(|id| rig.lose(id));
        }
        leaving.push(client_of(&mut rig, 1, &number.to_string()));
        rig.send(leaving[leaving.len() - 1], &Packet::Publish(publish("t", AtLeastOnce, 1, "x")));
    }
    let mut counts = Vec::new();
    for _ in 0..14 {
        counts.push(rig.received(watch).len());
        (0..10).for_each(|_| rig.wait(100));
    }
    assert!(counts.iter().all(|count| *count <= 11), "{counts:?}");
    assert_eq!(counts.iter().sum::<usize>(), 46);
}

#[test]
fn a_packet_far_above_the_byte_rate_quota_is_too_large_and_5_0_clients_get_the_limit() {
    let mut rig = with_rates(bytes(100), Quotas::default());
    let origin = || ConnectionOrigin { listener: 1, ..ConnectionOrigin::default() };
    let id = rig.engine.on_connection_opened(rig.now, origin());
    rig.send(id, &Packet::Connect(connect("a")));
    let connack = rig.bytes(id);
    let maximum_packet_size = [0x27, 0, 0, 0x0B, 0xB8];
    assert!(connack.windows(5).any(|bytes| bytes == maximum_packet_size), "{connack:02x?}");
    let large = "x".repeat(2_900);
    rig.send(id, &Packet::Publish(publish("t", AtLeastOnce, 1, &large)));
    assert_eq!(rig.received(id), ["PUBACK #1 0x10"]);
    rig.send(id, &Packet::PingReq);
    assert_eq!(rig.received(id), [""; 0], "it waits");
    rig.wait(30 * SECOND);
    assert_eq!(rig.received(id), ["PINGRESP"], "for half a minute at most");
    let larger = "x".repeat(3_000);
    rig.send(id, &Packet::Publish(publish("t", AtLeastOnce, 2, &larger)));
    assert!(rig.received(id)[0].starts_with("DISCONNECT 0x95"));
    assert_eq!(rig.engine.counters().limits.packet_bytes, 1);
}

#[test]
fn topics_and_filters_are_limited_to_the_configured_levels() {
    let config = EngineConfig::default().with(|it| it.mqtt.topic_levels_max = 2);
    let mut rig = Rig::with(config, open_policy());
    let id = rig.client("a");
    rig.subscribe(id, "a/b", AtMostOnce);
    rig.send(id, &subscribe(2, "a/b/#", AtMostOnce));
    assert!(rig.received(id)[0].starts_with("SUBACK #2 0x8f"));
    rig.send(id, &Packet::Publish(publish("a/b", AtMostOnce, 0, "x")));
    assert_eq!(rig.received(id), [r#"PUBLISH a/b q0 "x""#]);
    rig.send(id, &Packet::Publish(publish("a/b/c", AtMostOnce, 0, "x")));
    assert!(rig.received(id)[0].starts_with("DISCONNECT 0x90"));
    assert_eq!(rig.engine.counters().limits.topic_levels, 2);
}

#[test]
fn a_client_id_above_the_limit_is_rejected_and_an_assigned_one_fits() {
    let config = EngineConfig::default().with(|it| it.mqtt.client_id_bytes_max = 23);
    let mut rig = Rig::with(config, open_policy());
    let mut connack = |version, client_id: &str| {
        let id = rig.open();
        rig.send(id, &Packet::Connect(Connect { version, ..connect(client_id) }));
        rig.received(id).remove(0)
    };
    let assigned = connack(V5, "");
    let assigned = assigned.split(' ').find_map(|it| it.strip_prefix("id=")).unwrap();
    for version in [V311, V5] {
        let ids = [assigned, &"a".repeat(23), &"a".repeat(24), &"ä".repeat(12)];
        let codes = ids.map(|id| connack(version, id)[8..12].to_owned());
        assert_eq!(codes, ["0x00", "0x00", "0x85", "0x85"], "{version:?}");
    }
}

#[test]
fn a_client_rejected_at_a_driver_limit_gets_the_reason_in_connack() {
    let mut rig = Rig::new();
    for (version, expected) in [(V5, &[0u8, 0x97][..]), (V311, &[0, 3])] {
        let refusal = Some(ReasonCode::QuotaExceeded);
        let origin = ConnectionOrigin { refusal, ..ConnectionOrigin::default() };
        let id = rig.engine.on_connection_opened(rig.now, origin);
        rig.send(id, &Packet::Connect(Connect { version, ..connect("a") }));
        let bytes = rig.bytes(id);
        assert_eq!((bytes[0], &bytes[2..4]), (0x20, expected), "{version:?}");
        assert!(rig.is_closed(id));
    }
    assert_eq!(rig.engine.counters().connects_refused, 2);
    assert_eq!(rig.engine.counters().sessions, 0);
}

#[test]
fn a_retained_message_beyond_the_limit_gets_0x97_and_a_3_1_1_client_stays_connected() {
    let mut rig = Rig::new();
    rig.answers.propose = false;
    for (version, expected) in [(V5, "PUBACK #7 0x97"), (V311, "PUBACK #7")] {
        let id = rig.connect(Connect { version, ..connect("a") });
        let message = Publish { retain: true, ..publish("t", AtLeastOnce, 7, "x") };
        rig.send(id, &Packet::Publish(message));
        let Some(Effect::Propose { proposal, .. }) = rig.effects.pop() else { panic!("proposal") };
        rig.engine.on_committed(rig.now, proposal, CommitOutcome::Refused);
        let received = rig.received(id);
        assert!(received[0].starts_with(expected), "{version:?}: {received:?}");
        rig.send(id, &Packet::PingReq);
        assert_eq!(rig.received(id), ["PINGRESP"], "{version:?}");
        rig.lose(id);
        rig.effects.clear();
    }
    assert_eq!(rig.engine.counters().limits.retained, 2);
}

#[test]
fn retained_message_lifetime_is_capped_by_the_configuration() {
    let config = EngineConfig::default().with(|it| it.retained.expiry_max_seconds = 60);
    let mut rig = Rig::with(config, open_policy());
    let id = rig.client("a");
    for (topic, asked) in [("never", None), ("late", Some(100)), ("soon", Some(10))] {
        let mut message = Publish { retain: true, ..publish(topic, AtLeastOnce, 1, "x") };
        message.properties.message_expiry_seconds = asked;
        rig.send(id, &Packet::Publish(message));
    }
    let kept = rig.retained.0.lock().unwrap();
    let seconds: Vec<_> = ["never", "late", "soon"]
        .map(|topic| kept[topic].expires_at().since(rig.now) / SECOND)
        .into();
    assert_eq!(seconds, [60, 60, 10]);
    assert!(kept["never"].expires_at() < Millis::NEVER);
}

#[test]
fn requests_capped_by_a_limit_are_counted() {
    let config = EngineConfig::default().with(|it| {
        it.sessions.expiry_max_seconds = 60;
        it.mqtt.keep_alive_max_seconds = 30;
    });
    let mut rig = Rig::with(config, open_policy());
    let modest = Connect { keep_alive_seconds: 30, ..connect("modest") };
    rig.connect(modest);
    let limits = rig.engine.counters().limits;
    assert_eq!((limits.session_expiry, limits.keep_alive), (0, 0));
    rig.connect(returning("greedy"));
    let limits = rig.engine.counters().limits;
    assert_eq!((limits.session_expiry, limits.keep_alive), (1, 1));
}

/// Publishes with an optional expiry interval, and returns what a 5.0 subscriber sees.
fn reported(rig: &mut Rig, from: ConnectionId, to: ConnectionId, asked: Option<u32>) -> String {
    let mut message = publish("t", AtLeastOnce, 1, "x");
    message.properties.message_expiry_seconds = asked;
    rig.send(from, &Packet::Publish(message));
    let received = rig.received(to);
    let id = received[0].split('#').nth(1).unwrap().split(' ').next().unwrap().parse().unwrap();
    rig.send(to, &Packet::PubAck(ack(id)));
    received[0].split(' ').find(|word| word.starts_with("expiry=")).unwrap_or("none").to_owned()
}

#[test]
fn message_expiry_is_capped_by_the_configuration_and_receivers_see_the_capped_value() {
    for max in [60, u32::MAX] {
        let config = EngineConfig::default().with(|it| it.mqtt.message_expiry_max_seconds = max);
        for mut rig in [Rig::with(config.clone(), open_policy()), Rig::durable_with(config)] {
            let to = rig.connect(returning("to"));
            rig.subscribe(to, "#", AtLeastOnce);
            let from = rig.client("from");
            let expiries = [None, Some(100), Some(60), Some(10)]
                .map(|asked| reported(&mut rig, from, to, asked));
            let expected = match max {
                60 => ["expiry=60", "expiry=60", "expiry=60", "expiry=10"],
                _ => ["none", "expiry=100", "expiry=60", "expiry=10"],
            };
            assert_eq!(expiries, expected);
            let counted = rig.engine.counters().limits.message_expiry;
            assert_eq!(counted, if max == 60 { 2 } else { 0 });
            // The same applies to queued messages and wills.
            rig.lose(to);
            let leaves = Some(Will { qos: AtLeastOnce, ..will("w", 0) });
            let gone = rig.connect(Connect { will: leaves, ..connect("gone") });
            rig.send(from, &Packet::Publish(publish("t", AtLeastOnce, 1, "waits")));
            rig.lose(gone);
            rig.wait(59 * SECOND);
            let back = rig.connect_returning("to");
            let received = rig.received(back);
            let reported = |at: usize| received[at].contains(" expiry=1 ");
            assert_eq!((received.len(), reported(1), reported(2)), (3, max == 60, max == 60));
        }
    }
}

#[test]
fn a_message_queued_beyond_the_maximum_expiry_is_not_delivered() {
    let config = EngineConfig::default().with(|it| it.mqtt.message_expiry_max_seconds = 60);
    for mut rig in [Rig::with(config.clone(), open_policy()), Rig::durable_with(config)] {
        let to = rig.connect(returning("to"));
        rig.subscribe(to, "#", AtLeastOnce);
        rig.lose(to);
        let from = rig.connect(Connect { version: V311, ..connect("from") });
        rig.send(from, &Packet::Publish(publish("t", AtLeastOnce, 1, "x")));
        rig.wait(61 * SECOND);
        let back = rig.connect_returning("to");
        assert_eq!(rig.received(back).len(), 1, "CONNACK alone");
        assert_eq!(rig.engine.counters().dropped.expired, 1);
    }
}

#[test]
fn the_retained_lifetime_cap_also_applies_with_durable_subscribers() {
    let config = EngineConfig::default().with(|it| it.retained.expiry_max_seconds = 60);
    let mut rig = Rig::durable_with(config);
    let to = rig.connect(returning("to"));
    rig.subscribe(to, "#", AtLeastOnce);
    let from = rig.client("from");
    let message = Publish { retain: true, ..publish("t", AtLeastOnce, 1, "x") };
    rig.send(from, &Packet::Publish(message));
    assert_eq!(rig.received(from), ["PUBACK #1"]);
    let kept = rig.retained.0.lock().unwrap()["t"].expires_at();
    assert_eq!(kept, rig.now.plus_seconds(60));
    assert_eq!(rig.engine.counters().limits.retained_expiry, 1);
}

#[test]
fn all_sessions_together_stay_within_the_total_queue_limit() {
    let config = EngineConfig::default().with(|it| it.sessions.queued_messages_total_max = 3);
    let mut rig = Rig::with(config, open_policy());
    for client_id in ["a", "b"] {
        let id = rig.connect(returning(client_id));
        rig.subscribe(id, "t", AtLeastOnce);
        rig.lose(id);
    }
    let from = rig.client("from");
    for _ in 0..2 {
        rig.send(from, &Packet::Publish(publish("t", AtLeastOnce, 1, "x")));
    }
    let counters = *rig.engine.counters();
    assert_eq!((counters.queued_messages, counters.dropped.queue_full), (3, 1));
}

#[test]
fn all_durable_sessions_together_stay_within_the_total_queue_limit() {
    let config = EngineConfig::default().with(|it| it.sessions.queued_messages_total_max = 2);
    let mut rig = Rig::durable_with(config);
    let to = rig.connect(returning("to"));
    rig.subscribe(to, "t", AtLeastOnce);
    rig.lose(to);
    let (v5, v311) = (rig.client("v5"), rig.connect(Connect { version: V311, ..connect("v3") }));
    for expected in ["PUBACK #1", "PUBACK #1", "PUBACK #1 0x97"] {
        rig.send(v5, &Packet::Publish(publish("t", AtLeastOnce, 1, "x")));
        assert!(rig.received(v5)[0].starts_with(expected), "{expected}");
    }
    rig.send(v311, &Packet::Publish(publish("t", AtLeastOnce, 1, "x")));
    assert_eq!(rig.received(v311), ["PUBACK #1"]);
    assert_eq!(rig.store().totals().messages, 2);
    assert_eq!(rig.engine.counters().dropped.queue_full, 2);
    // A retained message is rejected as a whole; one without subscribers is unaffected.
    let retained = Publish { retain: true, ..publish("t", AtLeastOnce, 1, "kept") };
    for (topic, expected) in [("t", "PUBACK #1 0x97"), ("other", "PUBACK #1 0x10")] {
        rig.send(v5, &Packet::Publish(Publish { topic, ..retained }));
        assert!(rig.received(v5)[0].starts_with(expected), "{topic}");
        assert_eq!(rig.retained.0.lock().unwrap().contains_key(topic), topic == "other");
    }
    // A durable publisher's QoS 2 exchange completes correctly.
    let durable = rig.connect(returning("durable"));
    rig.send(durable, &Packet::Publish(publish("t", ExactlyOnce, 1, "x")));
    assert!(rig.received(durable)[0].starts_with("PUBREC #1 0x97"));
    // The queue has capacity again.
    let back = rig.connect_returning("to");
    assert_eq!(rig.received(back).len(), 3);
    for id in [1, 2] {
        rig.send(back, &Packet::PubAck(ack(id)));
    }
    rig.send(v5, &Packet::Publish(publish("t", AtLeastOnce, 1, "x")));
    assert_eq!(rig.received(v5), ["PUBACK #1"]);
}

#[test]
fn connect_timeouts_and_durable_session_limit_rejections_are_counted() {
    let mut rig = Rig::durable();
    rig.state.as_mut().unwrap().limits.sessions_max = 1;
    rig.connect(returning("first"));
    let id = rig.open();
    rig.send(id, &Packet::Connect(returning("second")));
    assert!(rig.received(id)[0].starts_with("CONNACK 0x97"));
    let limits = rig.engine.counters().limits;
    assert_eq!((limits.durable_sessions, limits.connect_timeout), (1, 0));
    rig.open();
    rig.answers.claim = false;
    let claiming = rig.open();
    rig.send(claiming, &Packet::Connect(connect("slow")));
    rig.wait(60 * SECOND);
    assert_eq!(rig.engine.counters().limits.connect_timeout, 2);
}

#[test]
fn every_well_formed_connect_is_counted_as_received_even_if_rejected() {
    let mut rig = Rig::new();
    rig.client("in");
    let refusal = Some(ReasonCode::QuotaExceeded);
    let origin = ConnectionOrigin { refusal, ..ConnectionOrigin::default() };
    let id = rig.engine.on_connection_opened(rig.now, origin);
    rig.send(id, &Packet::Connect(connect("out")));
    let counters = rig.engine.counters();
    assert_eq!((counters.connects_received, counters.connects_accepted), (2, 1));
}
