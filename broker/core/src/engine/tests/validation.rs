//! Tests message validation, with a mock whose result depends on the payload.

use std::sync::Arc;

use broker_admin_api::SchemaOutcome::{self, Disconnected, Diverted, Flagged, Noted, Refused};
use broker_policy::AclType;
use serde_json::{Value, json};

use super::reason::refusals;
use super::rig::*;
use super::trace::Tapped;
use crate::capture::Subject;
use crate::codec::packet::*;
use crate::engine::{DelayedLimits, EngineConfig};
use crate::feed::{FeedSpec, Queued};
use crate::router::Message;
use crate::state::Operation;
use crate::state::feeds::FeedOperation;
use crate::types::{ConnectionId, Millis, QoS};
use crate::validation::*;

const NOTHING: [&str; 0] = [];

/// Validates topics under `t/`, and requires two messages per connection.
#[derive(Debug)]
pub(super) struct ByPayload;

fn failure(reason: &str, outcome: SchemaOutcome) -> Failure {
    Failure { schema: "s".into(), reason: reason.into(), outcome }
}

impl MessageValidator for ByPayload {
    fn checks(&self, topic: &str) -> Option<Checks> {
        topic.starts_with("t/").then(|| Box::new(()) as Checks)
    }

    fn evaluate(
        &mut self,
        _: &Checks,
        arrival: &ValidationInput<'_>,
        memory: Option<&mut Memory>,
    ) -> ValidationResult {
        if let Some(memory) = memory {
            *memory.get_or_insert(Box::new(0_u32)).downcast_mut::<u32>().unwrap() += 1;
        }
        let (publish, text) = (*arrival.publish, str::from_utf8(arrival.publish.payload).unwrap());
        let made = |publish| Message::new(&publish, Millis::NEVER).unwrap();
        let changed = |publish| MessageAction::Changed(made(publish));
        let (mut extras, steps) = (Vec::new(), if text == "heavy" { 4_000_000 } else { 1 });
        let (action, outcome) = match text {
            "close" => (MessageAction::Disconnect, Some(Disconnected)),
            "flag" => (changed(publish), Some(Flagged)),
            "divert" => (changed(Publish { topic: "invalid", ..publish }), Some(Diverted)),
            "move" => (changed(Publish { topic: "moved", payload: b"new", ..publish }), None),
            "copy" => {
                extras.push(made(Publish { topic: "$copy", retain: true, ..publish }));
                (MessageAction::Pass, None)
            }
            _ if text.starts_with("bad") => (MessageAction::Refuse, Some(Refused)),
            _ => return ValidationResult { steps, decision: None },
        };
        let failures = outcome.map(|outcome| failure(text, outcome)).into_iter().collect();
        ValidationResult {
            steps,
            decision: Some(Box::new(Decision { action, failures, extras, hook_reason: None })),
        }
    }

    fn part(&mut self, _: Millis, _: &str, memory: Memory) -> Vec<Failure> {
        let count = *memory.unwrap().downcast::<u32>().unwrap();
        (count < 2).then(|| failure("too few", Noted)).into_iter().collect()
    }
}

fn config() -> EngineConfig {
    let delayed =
        DelayedLimits { messages_max: 9, bytes_max: 999, seconds_max: 9, ..DelayedLimits::NONE };
    EngineConfig { delayed, ..EngineConfig::default() }
}

/// Adds message validation, a subscriber to everything, and a publisher.
fn gated(mut rig: Rig) -> (Rig, ConnectionId, ConnectionId) {
    rig.engine.set_validator(Some(Box::new(ByPayload)));
    let (to, from) = (rig.client("to"), rig.client("from"));
    rig.subscribe(to, "#", AtMostOnce);
    (rig, to, from)
}

fn send(rig: &mut Rig, from: ConnectionId, topic: &str, qos: QoS, id: u16, payload: &str) {
    rig.send(from, &Packet::Publish(publish(topic, qos, id, payload)));
}

fn refusal(packet: &str, reason: &str) -> (String, u8, Option<String>) {
    (packet.to_owned(), 0x99, Some(format!("schema s: {reason}")))
}

/// A rig with a feed for the events and one for review.
fn with_feeds() -> Rig {
    let mut rig = Rig::durable_with(config());
    let feed = |name: &str, filters| FeedSpec {
        name: name.into(),
        filters,
        messages_max: 99,
        bytes_max: 1 << 20,
        ..FeedSpec::default()
    };
    let feeds = vec![feed("rule", vec![FAILURE_TOPIC.into()]), feed("flagged/s", Vec::new())];
    rig.commit(&Operation::Feed(FeedOperation::Declare { serial: 1, feeds }));
    rig
}

fn queue(rig: &Rig, feed: &str) -> Vec<Queued> {
    rig.store().feeds().peek(feed, 0, 99).unwrap()
}

fn events(rig: &Rig) -> Vec<Value> {
    let read = |one: &Queued| serde_json::from_slice(one.message.as_publish().unwrap().payload);
    queue(rig, "rule").iter().map(|one| read(one).unwrap()).collect()
}

#[test]
fn a_rejected_message_is_not_delivered_and_its_publisher_gets_the_reason() {
    let (mut rig, to, from) = gated(Rig::new());
    for (id, qos) in [(0, AtMostOnce), (1, AtLeastOnce), (2, ExactlyOnce)] {
        let bad = Publish { retain: true, ..publish("t/a", qos, id, "bad") };
        rig.send(from, &Packet::Publish(bad));
    }
    assert_eq!(refusals(&mut rig, from), [refusal("PUBACK", "bad"), refusal("PUBREC", "bad")]);
    assert_eq!(rig.received(to), NOTHING);
    assert!(rig.retained.0.lock().unwrap().is_empty());
    assert_eq!(rig.engine.counters().dropped.schema_refused, 3);
    // The refusal has ended the exchange, so the identifier is free.
    send(&mut rig, from, "t/a", ExactlyOnce, 2, "good");
    send(&mut rig, from, "other", AtMostOnce, 0, "bad");
    assert_eq!(rig.received(to), [r#"PUBLISH t/a q0 "good""#, r#"PUBLISH other q0 "bad""#]);
}

#[test]
fn a_rejection_respects_the_clients_version_packet_size_and_problem_information_flag() {
    let (mut rig, to, _) = gated(Rig::new());
    let default = ConnectProperties::default();
    for properties in [
        ConnectProperties { request_problem_information: Some(false), ..default },
        ConnectProperties { packet_bytes_max: Some(60), ..default },
    ] {
        let from = rig.connect(Connect { properties, ..connect("shy") });
        send(&mut rig, from, "t/a", AtLeastOnce, 1, &"bad".repeat(30));
        assert_eq!(refusals(&mut rig, from), [("PUBACK".to_owned(), 0x99, None)]);
    }
    let old = rig.connect(Connect { version: V311, ..connect("old") });
    send(&mut rig, old, "t/a", AtLeastOnce, 1, "bad");
    send(&mut rig, old, "t/a", ExactlyOnce, 2, "bad");
    send(&mut rig, old, "t/a", ExactlyOnce, 2, "bad");
    rig.send(old, &Packet::PubRel(ack(2)));
    assert_eq!(rig.received(old), ["PUBACK #1", "PUBREC #2", "PUBREC #2", "PUBCOMP #2"]);
    assert_eq!(rig.engine.counters().dropped.schema_refused, 4, "a repeat is not judged again");
    assert_eq!(rig.received(to), NOTHING);
}

#[test]
fn a_diverted_message_is_acknowledged_after_its_commit_and_refusals_wait_behind_it() {
    let (mut rig, _, from) = gated(Rig::durable());
    let keeper = rig.connect(returning("keeper"));
    rig.subscribe(keeper, "invalid", AtLeastOnce);
    rig.answers.sessions = false;
    send(&mut rig, from, "t/a", AtLeastOnce, 1, "divert");
    send(&mut rig, from, "t/a", AtLeastOnce, 2, "bad one");
    send(&mut rig, from, "t/a", ExactlyOnce, 3, "bad two");
    assert_eq!(rig.received(from), NOTHING);
    rig.commit_held();
    let expected = [refusal("PUBACK", "bad one"), refusal("PUBREC", "bad two")];
    assert!(rig.engine.output(from).starts_with(&[0x40, 2, 0, 1]));
    assert_eq!(refusals(&mut rig, from), expected);
    assert_eq!(rig.received(keeper), [r#"PUBLISH invalid q1 #1 "divert""#]);
    send(&mut rig, from, "t/a", AtLeastOnce, 4, "bad three");
    assert_eq!(refusals(&mut rig, from), [refusal("PUBACK", "bad three")]);
}

#[test]
fn a_changed_message_of_qos_2_goes_out_once_and_an_alias_keeps_its_topic() {
    let (mut rig, to, from) = gated(Rig::new());
    for (topic, id, payload) in [("t/a", 1, "move"), ("", 1, "move"), ("", 2, "bad"), ("", 3, "x")]
    {
        let mut aliased = publish(topic, ExactlyOnce, id, payload);
        aliased.properties.topic_alias = Some(1);
        rig.send(from, &Packet::Publish(aliased));
    }
    assert_eq!(rig.received(from), ["PUBREC #1", "PUBREC #1", "PUBREC #2 0x99", "PUBREC #3"]);
    assert_eq!(rig.received(to), [r#"PUBLISH moved q0 "new""#, r#"PUBLISH t/a q0 "x""#]);
}

#[test]
fn a_publisher_disconnected_by_validation_gets_the_reason_and_its_will_is_published() {
    let (mut rig, to, _) = gated(Rig::new());
    let from = rig.connect(Connect { will: Some(will("w", 0)), ..connect("pump") });
    send(&mut rig, from, "t/a", AtLeastOnce, 1, "close");
    assert_eq!(refusals(&mut rig, from), [refusal("DISCONNECT", "close")]);
    assert!(rig.is_closed(from));
    assert_eq!(rig.received(to), [r#"PUBLISH w q0 "gone""#]);
    let last = rig.engine.inspect().timeline(0).entries.pop().unwrap();
    assert_eq!(last.to_event("").reason, "schema s: close");
}

#[test]
fn permission_is_checked_first_and_a_cached_route_follows_validator_changes() {
    let acls = [(AclType::PublishClientSend, "t/no", false)];
    let (mut rig, _, _) = gated(Rig::with(config(), policy(&["u"], &acls)));
    let from = rig.connect(Connect { user_name: Some("u"), ..connect("u") });
    send(&mut rig, from, "t/no", AtLeastOnce, 1, "close");
    send(&mut rig, from, "$delayed/1/t/no", AtLeastOnce, 1, "close");
    assert_eq!(rig.received(from), ["PUBACK #1 0x87"; 2]);
    for (has_gate, answer) in [(true, " 0x99"), (false, ""), (true, " 0x99")] {
        rig.engine
            .set_validator(has_gate.then(|| Box::new(ByPayload) as Box<dyn MessageValidator>));
        send(&mut rig, from, "t/a", AtLeastOnce, 1, "bad");
        assert_eq!(rig.received(from), [format!("PUBACK #1{answer}")]);
    }
}

#[test]
fn a_route_that_another_topic_takes_over_forgets_its_checks() {
    let (mut rig, _, from) = gated(Rig::new());
    for number in 0..300 {
        send(&mut rig, from, &format!("open/{number}"), AtMostOnce, 0, "bad");
        send(&mut rig, from, &format!("t/{number}"), AtMostOnce, 0, "bad");
    }
    assert_eq!(rig.engine.counters().dropped.schema_refused, 300);
    assert_eq!(rig.engine.counters().publishes_sent[0], 300);
}

#[test]
fn a_will_is_validated() {
    let (mut rig, to, _) = gated(Rig::new());
    for payload in ["bad", "close", "divert", "good"] {
        let will = Some(Will { payload: payload.as_bytes(), ..will("t/w", 0) });
        let pump = rig.connect(Connect { will, ..connect("pump") });
        rig.lose(pump);
    }
    assert_eq!(rig.received(to), [r#"PUBLISH invalid q0 "divert""#, r#"PUBLISH t/w q0 "good""#]);
    assert_eq!(rig.engine.counters().dropped.schema_refused, 2);
}

#[test]
fn a_delayed_message_is_rejected_immediately_and_validated_again_when_due() {
    let (mut rig, to, from) = gated(Rig::with(config(), open_policy()));
    rig.engine.set_validator(None);
    send(&mut rig, from, "$delayed/1/t/a", AtMostOnce, 0, "bad early");
    rig.engine.set_validator(Some(Box::new(ByPayload)));
    send(&mut rig, from, "$delayed/1/t/a", AtLeastOnce, 1, "bad");
    send(&mut rig, from, "$delayed/1/t/a", AtLeastOnce, 2, "move");
    assert_eq!(refusals(&mut rig, from), [refusal("PUBACK", "bad")]);
    assert_eq!(rig.received(to), NOTHING);
    rig.wait(1_000);
    assert_eq!(rig.received(to), [r#"PUBLISH moved q0 "new""#]);
    assert_eq!(rig.engine.counters().dropped.schema_refused, 2);
}

#[test]
fn each_failure_is_an_event_and_a_flagged_message_is_kept_for_review() {
    let (mut rig, to, from) = gated(with_feeds());
    for payload in ["good", "bad", "flag"] {
        send(&mut rig, from, "t/a", AtLeastOnce, 1, payload);
    }
    assert_eq!(rig.received(to), [r#"PUBLISH t/a q0 "good""#, r#"PUBLISH t/a q0 "flag""#]);
    let event = |payload: &str, outcome: &str| {
        json!({
            "event": "schema.validation_failed", "validation": "s", "reason": payload,
            "outcome": outcome, "clientid": "from", "topic": "t/a", "payload": payload, "qos": 1,
            "flags": {"retain": false}, "pub_props": {"User-Property": {}}, "timestamp": rig.now.0,
        })
    };
    assert_eq!(events(&rig), [event("bad", "refused"), event("flag", "flagged")]);
    let [Queued { stamp, message, .. }] = &queue(&rig, "flagged/s")[..] else { panic!() };
    assert_eq!((message.topic(), &*stamp.client_id), ("t/a", "from"));
    assert_eq!(stamp.note.as_deref(), Some("flag"));
}

#[test]
fn the_validator_keeps_state_for_each_connection_until_it_closes() {
    let (mut rig, to, _) = gated(with_feeds());
    for (client_id, messages) in [("enough", 2), ("few", 1), ("none", 0)] {
        let from = rig.client(client_id);
        for _ in 0..messages {
            send(&mut rig, from, "t/a", AtMostOnce, 0, "good");
            rig.engine.set_validator(Some(Box::new(ByPayload)));
        }
        rig.lose(from);
    }
    assert_eq!(rig.received(to).len(), 3);
    let expected = json!({
        "event": "schema.validation_failed", "validation": "s", "reason": "too few",
        "outcome": "noted", "clientid": "few", "timestamp": rig.now.0,
    });
    assert_eq!(events(&rig), [expected]);
}

#[test]
fn a_message_that_validation_retains_on_another_topic_needs_no_publisher_permission() {
    let mut rig = Rig::durable_with(config().with(|it| it.retained.check_source = true));
    let acls = ["moved", "$copy"].map(|topic| (AclType::PublishClientSend, topic, false));
    rig.engine.set_policy(rig.now, Arc::new(policy(&["u"], &acls)));
    let (mut rig, _, _) = gated(rig);
    let from = rig.connect(Connect { user_name: Some("u"), ..connect("u") });
    let reader = rig.client("reader");
    for (qos, payload, topic) in [
        (AtMostOnce, "move", "moved"),
        (AtLeastOnce, "move", "moved"),
        (AtMostOnce, "copy", "$copy"),
    ] {
        let retained = Publish { retain: true, ..publish("t/a", qos, 1, payload) };
        rig.send(from, &Packet::Publish(retained));
        rig.received(reader);
        rig.send(reader, &subscribe(1, topic, AtMostOnce));
        let received = rig.received(reader);
        assert!(received.iter().any(|packet| packet.contains("retain")), "{topic}: {received:?}");
    }
}

#[test]
fn publishers_take_turns_at_a_busy_validator_and_other_topics_do_not_wait() {
    let (mut rig, to, a) = gated(Rig::new());
    let [b, gone, other] = ["b", "gone", "other"].map(|client_id| rig.client(client_id));
    for (from, topic) in [(a, "t/a1"), (a, "t/a2"), (a, "t/a3"), (gone, "t/gone"), (b, "t/b1")] {
        send(&mut rig, from, topic, AtMostOnce, 0, "heavy");
    }
    send(&mut rig, a, "a4", AtMostOnce, 0, "heavy");
    send(&mut rig, other, "open", AtMostOnce, 0, "heavy");
    rig.lose(gone);
    assert_eq!(
        [b, gone, other].map(|id| rig.engine.connections.is_blocked(id)),
        [true, false, false]
    );
    let mut passes = vec![rig.received(to)];
    while rig.engine.next_timeout().is_some_and(|at| at <= rig.now) {
        rig.engine.handle_timeout(rig.now);
        rig.settle();
        passes.push(rig.received(to));
    }
    let topic = |packet: &String| packet.split(' ').nth(1).unwrap().to_owned();
    let topics = |pass: &Vec<String>| pass.iter().map(topic).collect::<Vec<_>>().join(" ");
    let passes: Vec<_> = passes.iter().map(topics).collect();
    assert_eq!(passes, ["t/a1 open", "t/a2", "t/b1", "t/a3 a4"]);
    assert!(rig.resumed.ends_with(&[b, a]));
    assert_eq!(rig.engine.counters().publishes_received[0], 6);
}

#[test]
fn delayed_messages_that_exhaust_the_validation_budget_are_published_in_several_passes() {
    let (mut rig, to, from) = gated(Rig::with(config(), open_policy()));
    (0..2).for_each(|_| send(&mut rig, from, "$delayed/1/t/a", AtMostOnce, 0, "heavy"));
    rig.wait(999);
    for _ in 0..2 {
        rig.engine.handle_timeout(rig.now.plus(1));
        assert_eq!(rig.received(to).len(), 1);
    }
}

#[test]
fn a_trace_shows_the_verdict() {
    let (rig, _, from) = gated(Rig::new());
    let mut tapped = Tapped::new(rig, Subject::Client("from".into()));
    for payload in ["bad", "divert"] {
        send(&mut tapped.rig, from, "t/a", AtMostOnce, 0, payload);
    }
    tapped.expect(&[
        "from In PUBLISH t/a Refused: schema s: bad",
        "from In PUBLISH t/a None: it is diverted to invalid by schema s: divert",
        "from In PUBLISH invalid Allowed",
    ]);
}
