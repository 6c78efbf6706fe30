//! Message validation on a worker, including under heavy publishing load.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_admin_api::{Gathered, MessageWay, path};
use serde_json::json;

use super::{BAD, GOOD, TEMPERATURE, TOO_HOT, assert_passes, assert_refused, json_schema, table};
use crate::rules::fixture::Single;
use crate::support::client::{PINGRESP, publish};

#[test]
fn explaining_a_message_path_shows_schema_results_and_follows_a_diversion() {
    let (version, divert) =
        (json_schema(TEMPERATURE), "on_failure = { action = 'divert', topic = 'bad/${topic}' }");
    let broker = Single::started(&(table("r", "", &[&version]) + &table("d", divert, &[&version])));
    let _reviewer = broker.subscriber("bad/#");
    let way = |topic: &str, payload: Option<&[u8]>| {
        let payload = payload.map(|payload| STANDARD.encode(payload));
        let body = json!({"client_id": "pump", "topic": topic, "payload_base64": payload});
        broker
            .call::<Gathered<MessageWay>>("POST", path::MESSAGES_EXPLAIN, &body.to_string())
            .answer
    };
    assert_eq!(way("other", Some(BAD)).schemas, None);
    assert_eq!(way("r", Some(GOOD)).schemas.unwrap(), "it passes");
    assert!(way("r", None).schemas.unwrap().contains("enter a payload"));
    assert_eq!(way("r", Some(BAD)).drop_reason, Some(format!("schema r: {TOO_HOT}")));
    let diverted = way("d", Some(BAD));
    assert_eq!(diverted.schemas, Some(format!("it is diverted to bad/d by schema d: {TOO_HOT}")));
    assert_eq!((diverted.counts.delivered, diverted.drop_reason), (1, None));
}

#[test]
fn a_throttled_publisher_loses_nothing_when_it_disconnects() {
    let broker = Single::started(&table("t", "", &[&json_schema(TEMPERATURE)]));
    let (mut reader, mut pump) = (broker.subscriber("t"), broker.client("pump"));
    // Together they exceed the budget of two event-loop iterations.
    let payload = |number| format!(r#"{{"temperature": {number}, "x": "{}"}}"#, "x".repeat(12_000));
    (0..100).for_each(|number| pump.send(&publish("t", payload(number).as_bytes())));
    drop(pump);
    for number in 0..100 {
        assert!(reader.message().1 == payload(number).as_bytes(), "message {number}");
    }
}

#[test]
fn an_empty_retained_payload_deletes_on_a_checked_topic() {
    let broker = Single::started(&table("t", "", &[&json_schema(TEMPERATURE)]));
    let mut pump = broker.client("pump");
    assert_refused(&mut pump, "t", b"", "schema t: ");
    let mut reader = broker.subscriber("t");
    for (payload, retained) in [(GOOD, Some(GOOD)), (&[][..], None)] {
        assert_eq!(pump.publish_retained("t", payload), 0);
        // After the live copy, only a retained message can follow a new subscription.
        assert_eq!(reader.message().1, payload);
        reader.subscribe("t", 0);
        assert_eq!(reader.message_before_ping().map(|it| it.1).as_deref(), retained);
        if retained.is_some() {
            reader.expect(PINGRESP);
        }
    }
}

#[test]
fn repeats_and_too_many_messages_are_refused_until_the_next_connection() {
    let keys = "behaviour = { forbid_repeats = true, messages_max = 3 }";
    let broker = Single::started(&table("t", keys, &[&json_schema("{}")]));
    for _ in 0..2 {
        let mut pump = broker.client("pump");
        assert_passes(&mut pump, "t", b"1");
        assert_refused(&mut pump, "t", b"1", "duplicates the previous one");
        assert_passes(&mut pump, "t", b"2");
        assert_refused(&mut pump, "t", b"3", "more than 3 messages");
    }
}

#[test]
fn a_connection_that_ends_with_too_few_messages_is_reported() {
    let broker = Single::started(&table("t", "behaviour.messages_min = 2", &[&json_schema("{}")]));
    assert_passes(&mut broker.client("terse"), "t", b"1");
    broker.alone.log_with(&["a message failed schema validation", "terse"]);
}
