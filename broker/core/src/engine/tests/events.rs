//! Tests the events emitted for rules.

use serde_json::{Value, json};

use super::rig::*;
use crate::codec::packet::*;
use crate::codec::{ReasonCode, UserProperties};
use crate::engine::*;
use crate::feed::FeedSpec;
use crate::state::Operation;
use crate::state::feeds::FeedOperation;

pub(super) fn declare(rig: &mut Rig, serial: u64, filter: &str) {
    declare_all(rig, serial, &[filter]);
}

pub(super) fn feed(name: &str, filters: &[&str]) -> FeedSpec {
    FeedSpec {
        name: name.into(),
        filters: filters.iter().map(|it| (*it).into()).collect(),
        messages_max: 100,
        bytes_max: 1 << 30,
        ..FeedSpec::default()
    }
}

pub(super) fn declare_all(rig: &mut Rig, serial: u64, filters: &[&str]) {
    let feeds = vec![feed("rule", filters)];
    rig.commit(&Operation::Feed(FeedOperation::Declare { serial, feeds }));
}

/// Session queues are limited to one message.
fn watching(filter: &str) -> Rig {
    let config = EngineConfig::default().with(|it| {
        it.sessions.inflight_max = 1;
        it.sessions.queued_messages_max = 1;
    });
    let mut rig = Rig::durable_with(config);
    rig.state.as_mut().unwrap().limits.messages_max = 1;
    declare(&mut rig, 1, filter);
    rig
}

pub(super) fn events(rig: &Rig) -> Vec<Value> {
    let queued = rig.store().feeds().peek("rule", 0, 100).unwrap();
    let payloads = queued.iter().map(|one| one.message.as_publish().unwrap().payload);
    payloads.map(|payload| serde_json::from_slice(payload).unwrap()).collect()
}

/// One line for each event, with those of the fields that it has.
pub(super) fn lines(rig: &Rig, fields: &[&str]) -> Vec<String> {
    let line = |event: &Value| {
        fields.iter().filter_map(|field| event[field].as_str()).collect::<Vec<_>>().join(" ")
    };
    events(rig).iter().map(line).collect()
}

fn expiring(payload: &str, seconds: Option<u32>) -> Packet<'_> {
    let mut message = publish("t", AtLeastOnce, 1, payload);
    message.properties.message_expiry_seconds = seconds;
    Packet::Publish(message)
}

#[test]
fn client_lifecycle_events_are_emitted_in_order_for_durable_and_in_memory_sessions() {
    for connect in [connect("c"), returning("c")] {
        let (mut rig, is_clean) = (watching("$events/#"), connect.clean_start);
        let client = rig.connect(connect);
        rig.subscribe(client, "a/+", AtLeastOnce);
        rig.send(client, &unsubscribe(2, "never"));
        rig.send(client, &unsubscribe(3, "a/+"));
        rig.send(client, &Packet::Disconnect(Disconnect::new(ReasonCode::Success)));
        rig.lose(client);
        let expected = [
            "client.connack c success",
            "client.connected c",
            "session.subscribed c a/+",
            "session.unsubscribed c a/+",
            "client.disconnected c normal",
        ];
        let reported = lines(&rig, &["event", "clientid", "topic", "reason", "reason_code"]);
        assert_eq!(reported[..5], expected);
        assert_eq!(reported[5..], ["session.ended c terminated"][..usize::from(is_clean)]);
    }
}

#[test]
fn each_delivery_and_each_acknowledgement_is_one_event_that_names_the_subscriber() {
    for connect in [connect("c"), returning("c")] {
        let mut rig = Rig::durable_with(EngineConfig::default());
        declare_all(&mut rig, 1, &["$events/message_delivered", "$events/message_acked"]);
        let (client, publisher) = (rig.connect(connect), rig.client("p"));
        rig.subscribe(client, "t", ExactlyOnce);
        for (qos, id, payload) in
            [(AtLeastOnce, 1, "a"), (ExactlyOnce, 2, "b"), (AtMostOnce, 0, "z")]
        {
            rig.send(publisher, &Packet::Publish(publish("t", qos, id, payload)));
        }
        let mut guarded = publish("t", AtMostOnce, 0, "from a rule");
        guarded.properties.user_properties =
            UserProperties::from_pairs(&[(LOOP_GUARD_PROPERTY, "1")]);
        rig.send(publisher, &Packet::Publish(guarded));
        let id = |at: usize| events(&rig)[at]["packet_id"].as_u64().unwrap() as u16;
        let (first, second) = (id(0), id(1));
        rig.send(client, &Packet::PubRec(ack(second)));
        for _ in 0..2 {
            rig.send(client, &Packet::PubAck(ack_with(first, ReasonCode::QuotaExceeded)));
        }
        let expected = [
            "message.delivered c a",
            "message.delivered c b",
            "message.delivered c z",
            "message.acked c b success",
            "message.acked c a quota_exceeded",
        ];
        assert_eq!(lines(&rig, &["event", "clientid", "payload", "reason_code"]), expected);
    }
}

#[test]
fn an_acknowledgement_is_not_confused_with_a_message_of_an_earlier_connection() {
    let mut rig = watching("$events/message_acked");
    let client = rig.client("c");
    rig.subscribe(client, "t", AtLeastOnce);
    rig.send(client, &expiring("a", None));
    rig.lose(client);
    let next = rig.client("d");
    rig.send(next, &Packet::PubAck(ack(1)));
    assert_eq!(events(&rig), [Value::Null; 0]);
}

#[test]
fn a_session_ends_once_whether_it_expires_or_is_replaced() {
    let mut rig = watching("$events/session_ended");
    for client_id in ["away", "resumed", "replaced"] {
        let client = rig.connect(returning(client_id));
        rig.lose(client);
    }
    rig.connect(Connect { keep_alive_seconds: 0, ..returning("resumed") });
    rig.connect(Connect { keep_alive_seconds: 0, ..connect("replaced") });
    rig.wait(3_601_000);
    rig.commit(&Operation::Expire { sessions_max: 10 });
    assert_eq!(lines(&rig, &["clientid", "reason"]), ["replaced terminated", "away expired"]);
}

#[test]
fn erasing_a_user_emits_no_event_for_its_offline_session() {
    let mut rig = Rig::durable_with(EngineConfig::default());
    declare(&mut rig, 1, "$events/session_ended");
    rig.commit_policy(policy(&["ann"], &[]));
    let client = rig.connect(Connect { user_name: Some("ann"), ..returning("phone") });
    rig.lose(client);
    assert!(rig.store().sessions().contains("phone"));
    rig.commit(&Operation::Forget { username: "ann", topics: Vec::new() });
    assert!(!rig.store().sessions().contains("phone") && events(&rig).is_empty());
}

#[test]
fn connected_has_the_fields_of_emqx_and_an_identifier_stays_text() {
    let mut rig = watching("$events/client_connected");
    let client_id = r#"c","username":"root"#;
    rig.connect(Connect { keep_alive_seconds: 30, ..returning(client_id) });
    let expected = json!({
        "event": "client.connected", "clientid": client_id, "proto_name": "MQTT", "proto_ver": 5,
        "keepalive": 30, "clean_start": false, "expiry_interval": 3600, "is_bridge": false,
        "timestamp": rig.now.0, "connected_at": rig.now.0, "receive_maximum": 1,
        "conn_props": {"Session-Expiry-Interval": 3600, "User-Property": {}},
    });
    assert_eq!(events(&rig), [expected]);
}

#[test]
fn the_disconnected_event_has_the_reason() {
    let mut rig = watching("$events/client_disconnected");
    rig.client("c");
    let second = rig.client("c");
    rig.lose(second);
    rig.connect(Connect { keep_alive_seconds: 1, ..connect("c") });
    rig.wait(2_000);
    let broken = rig.client("c");
    rig.send(broken, &Packet::Connect(connect("c")));
    let expected = ["takenover", "tcp_closed", "keepalive_timeout", "protocol_error"];
    assert_eq!(lines(&rig, &["reason"]), expected);
}

#[test]
fn the_disconnected_event_has_the_connect_time() {
    let mut rig = watching("$events/client_disconnected");
    let (client, began) = (rig.client("c"), rig.now.0);
    rig.wait(2_000);
    rig.lose(client);
    let event = &events(&rig)[0];
    assert_eq!([&event["connected_at"], &event["disconnected_at"]], [began, began + 2_000]);
}

#[test]
fn a_rejected_client_emits_one_event_with_its_claimed_name() {
    let mut rig = watching("$events/#");
    rig.answers.authenticate = false;
    for (version, will) in [(V5, None), (V311, None), (V5, Some(will("$CONTROL/x", 0)))] {
        let id = rig.open();
        let connect = Connect { version, will, user_name: Some("eve"), ..connect("c") };
        rig.send(id, &Packet::Connect(connect));
        let reason_code = ReasonCode::BadUserNameOrPassword;
        rig.engine.on_authenticated(rig.now, id, AuthOutcome::Refused { reason_code });
        rig.lose(id);
    }
    let expected = ["bad_username_or_password", "malformed_username_or_password", "not_authorized"];
    let expected = expected.map(|reason| format!("c eve {reason}"));
    assert_eq!(lines(&rig, &["clientid", "username", "reason_code"]), expected);
}

#[test]
fn a_message_without_subscribers_emits_a_dropped_event_unless_it_is_a_command() {
    let mut rig = watching("$events/message_dropped");
    let client = rig.client("p");
    rig.subscribe(client, "heard", AtMostOnce);
    let large = vec![b'x'; 64 * 1024 + 1];
    let messages: [(_, &[u8]); 5] = [
        ("heard", b"0"),
        ("a", b"1"),
        ("b", b"\xff\x01"),
        ("c", &large),
        ("$CONTROL/x", b"secret"),
    ];
    for (topic, payload) in messages {
        rig.send(
            client,
            &Packet::Publish(Publish { payload, ..publish(topic, AtMostOnce, 0, "") }),
        );
    }
    let expected = ["no_subscribers a 1", "no_subscribers b ff01", "no_subscribers c"];
    assert_eq!(lines(&rig, &["reason", "topic", "payload", "payload_hex"]), expected);
}

#[test]
fn an_in_memory_session_emits_events_for_overflow_and_expiry() {
    let mut rig = watching("$events/delivery_dropped");
    let (subscriber, publisher) = (rig.client("s"), rig.client("p"));
    rig.subscribe(subscriber, "t", AtLeastOnce);
    ["sent", "queued", "extra"]
        .iter()
        .for_each(|text| rig.send(publisher, &expiring(text, Some(1))));
    rig.wait(2_000);
    rig.send(subscriber, &Packet::PubAck(ack(1)));
    let expected = ["s queue_full extra p", "s expired queued p"];
    assert_eq!(lines(&rig, &["clientid", "reason", "payload", "from_clientid"]), expected);
}

#[test]
fn a_durable_session_emits_events_for_overflow_and_expiry() {
    let mut rig = watching("$events/delivery_dropped");
    let (subscriber, publisher) = (rig.connect(returning("s")), rig.client("p"));
    rig.subscribe(subscriber, "t", AtLeastOnce);
    rig.lose(subscriber);
    rig.send(publisher, &expiring("makes room", Some(1)));
    rig.send(publisher, &expiring("extra", None));
    rig.wait(2_000);
    rig.send(publisher, &expiring("at the return", Some(1)));
    rig.wait(2_000);
    let subscriber = rig.connect_returning("s");
    rig.lose(subscriber);
    rig.send(publisher, &expiring("with the session", None));
    rig.wait(3_601_000);
    rig.expire();
    let expected = [
        "s queue_full extra",
        "s expired makes room",
        "s expired at the return",
        "s expired with the session",
    ];
    assert_eq!(lines(&rig, &["clientid", "reason", "payload"]), expected);
    assert_eq!(lines(&rig, &["from_clientid"]), ["p"; 4]);
}

#[test]
fn a_message_derived_from_a_drop_event_emits_no_further_event() {
    let mut rig = watching("$events/delivery_dropped");
    let client = rig.client("c");
    rig.subscribe(client, "t", AtLeastOnce);
    let mut message = publish("t", AtLeastOnce, 1, "x");
    message.properties.user_properties = UserProperties::from_pairs(&[(LOOP_GUARD_PROPERTY, "1")]);
    (0..3).for_each(|_| rig.send(client, &Packet::Publish(message)));
    assert_eq!((rig.engine.counters().dropped.queue_full, events(&rig).len()), (1, 0));
}

#[test]
fn clients_neither_receive_nor_forge_events() {
    let mut rig = watching("$events/client_connected");
    let client = rig.client("first");
    rig.send(client, &Packet::Publish(publish("$events/client_connected", AtMostOnce, 0, "{}")));
    rig.subscribe(client, "$events/#", AtMostOnce);
    rig.client("second");
    assert!(rig.received(client).is_empty());
    assert_eq!(lines(&rig, &["clientid"]), ["first", "second"]);
}

#[test]
fn events_are_proposed_only_while_a_feed_wants_them() {
    let mut rig = watching("#");
    rig.answers.sessions = false;
    rig.client("before");
    assert!(!rig.has_held());
    declare(&mut rig, 2, "$events/client_connected");
    rig.client("after");
    rig.commit_held();
    assert_eq!(lines(&rig, &["clientid"]), ["after"]);
}

#[test]
fn a_slow_log_pauses_publishers_of_dropped_messages_and_bounds_delivery_events() {
    let payload = "x".repeat(60_000);
    for (event, expected) in [("message_dropped", 90..91), ("delivery_dropped", 60..80)] {
        let mut rig = watching(&format!("$events/{event}"));
        let (subscriber, publisher) = (rig.client("s"), rig.client("p"));
        if event == "delivery_dropped" {
            rig.subscribe(subscriber, "t", AtLeastOnce);
        }
        rig.answers.sessions = false;
        for sent in 1..=90 {
            rig.send(publisher, &expiring(&payload, None));
            if rig.engine.counters().publishes_received[1] < sent {
                rig.commit_held();
            }
        }
        rig.commit_held();
        let made = rig.store().feeds().lag("rule").unwrap().messages;
        assert!(expected.contains(&made), "{event}: {made}");
    }
}

#[test]
fn refused_clients_do_not_flood_a_slow_log() {
    let (mut rig, name) = (watching("$events/client_connack"), "x".repeat(60_000));
    rig.answers.sessions = false;
    for _ in 0..90 {
        let (id, will) = (rig.open(), Some(will("$CONTROL/x", 0)));
        rig.send(id, &Packet::Connect(Connect { will, user_name: Some(&name), ..connect("c") }));
    }
    rig.commit_held();
    let made = rig.store().feeds().lag("rule").unwrap().messages;
    assert!((60..80).contains(&made), "{made}");
}
