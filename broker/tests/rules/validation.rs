//! Schema validation of messages from rules, bridges and the console, and of replicated wills and
//! delayed messages.

use broker_admin_api::{DeadLetterList, ErrorBody, FlaggedList, PublishAnswer, path};
use mqtt_client::{Message, Options, QoS, Session};
use serde_json::json;

use super::fixture::Single;
use super::{republish, rule};
use crate::bridges::rig::{Watcher, message, publish, start_with_bridge, until_state};
use crate::support::client::{Client, PUBLISH, connect_with, delayed_will};
use crate::support::eventually;

const REFUSE: &str = "";
const DIVERT: &str = "on_failure = { action = 'divert', topic = 'out/bad' }";

/// The schema `small`, which accepts numbers up to 9 on `out/checked`.
fn schema(keys: &str) -> String {
    format!(
        "[[schema]]\nname = 'small'\ntopics = ['out/checked']\n{keys}\n\
         versions = [{{ version = 1, json_schema.source = '{{\"maximum\": 9}}' }}]\n"
    )
}

/// A rule that republishes the payloads of `in` to `out/checked`.
fn relay() -> String {
    rule("relay", r#"SELECT * FROM "in""#, &[&republish("out/checked", "${payload}")])
        + "ordered = true\n"
}

/// A connection with a durable session, and a retained will on `out/checked`.
fn with_will(broker: &Single, payload: &str) -> Client {
    let will = Message::new("out/checked", payload.as_bytes(), QoS::AtLeastOnce);
    let will = delayed_will(Message { retain: true, ..will }, 0);
    let options = Options::new("device").session(Session::Resumed { seconds: 60 }).will(will);
    Client::accepted(broker.alone.address, &connect_with(options))
}

fn watcher(broker: &Single) -> Watcher {
    Watcher::new(broker.alone.address, "out/#")
}

#[test]
fn a_republish_that_a_schema_refuses_is_a_dead_letter_and_passes_when_the_schema_is_gone() {
    let broker = Single::started(&(relay() + schema(REFUSE).as_str()));
    let mut watcher = watcher(&broker);
    broker.publish("in", &["10", "1"]);
    assert_eq!(watcher.next().text, "out/checked 1");
    let [letter] = broker.dead_letters("relay").try_into().unwrap();
    assert!(letter.reason.contains("schema small: ") && letter.payload == "10", "{letter:?}");
    broker.edit(&relay());
    assert_eq!(broker.take(path::DEAD_LETTERS_REPLAY, "relay"), (1, 0));
    assert_eq!(watcher.next().text, "out/checked 10");
}

#[test]
fn a_republish_is_diverted_or_transformed_once_and_its_failure_is_an_event() {
    let sql = r#"SELECT * FROM "$events/schema_validation_failed""#;
    let events = rule("events", sql, &[&republish("failed", "${clientid} ${topic}")]);
    let schema = schema(&format!("{DIVERT}\ntransform = 'SELECT payload AS n'"));
    let broker = Single::started(&[relay(), events, schema].concat());
    let (mut watcher, mut failed) = (watcher(&broker), broker.subscriber("failed"));
    broker.publish("in", &["10", "1"]);
    let diverted = watcher.next();
    assert_eq!(diverted.text, "out/bad 10");
    assert!(diverted.properties.contains("schema small: "), "{}", diverted.properties);
    assert_eq!(watcher.next().text.replace('"', ""), "out/checked {n:1}");
    assert_eq!(failed.message().1, b"relay out/checked");
    assert_eq!(broker.dead_letters("relay"), []);
}

#[test]
fn a_flagged_republish_and_a_flagged_durable_will_are_delivered_and_kept_for_review() {
    let broker = Single::started(&(relay() + schema("on_failure.action = 'flag'").as_str()));
    let mut watcher = watcher(&broker);
    broker.publish("in", &["10"]);
    assert!(watcher.next().properties.contains("schema small: "));
    drop(with_will(&broker, "11"));
    assert!(watcher.next().properties.contains("schema small: "));
    let request = json!({"name": "small"}).to_string();
    let list = || broker.call::<FlaggedList>("POST", path::FLAGGED_LIST, &request).messages;
    let kept = eventually("both are kept", || Some(list()).filter(|kept| kept.len() == 2));
    assert_eq!([&kept[0].client_id, &kept[1].client_id], ["relay", "device"]);
}

#[test]
fn a_rule_that_republishes_failures_into_the_schema_terminates() {
    let sql = r#"SELECT * FROM "$events/schema_validation_failed""#;
    let again = rule("again", sql, &[&republish("out/checked", "10")]);
    let broker = Single::started(&(again + schema(DIVERT).as_str()));
    broker.client("pump").publish("out/checked", b"10");
    broker.until("again", |status| status.dead_letters.is_some_and(|it| it.messages == 1));
    let [letter] = broker.dead_letters("again").try_into().unwrap();
    assert!(letter.reason.contains("loop"), "{letter:?}");
}

#[test]
fn the_console_learns_why_its_message_is_refused_or_diverted() {
    let broker = Single::started(&schema(REFUSE));
    let mut watcher = watcher(&broker);
    let request = |base64| json!({"topic": "out/checked", "payload_base64": base64}).to_string();
    let (ten, one) = (request("MTA="), request("MQ=="));
    let refusal: ErrorBody = broker.call("POST", path::MESSAGES_PUBLISH, &ten);
    assert!(refusal.message.contains("schema small: "), "{refusal:?}");
    let answer: PublishAnswer = broker.call("POST", path::MESSAGES_PUBLISH, &one);
    assert_eq!((answer.warning, &*watcher.next().text), (None, "out/checked 1"));
    broker.edit(&schema(DIVERT));
    let answer: PublishAnswer = broker.call("POST", path::MESSAGES_PUBLISH, &ten);
    assert!(answer.warning.unwrap().contains("schema small: "));
    assert_eq!(watcher.next().text, "out/bad 10");
}

#[test]
fn a_bridge_acknowledges_a_message_that_a_schema_refuses_and_stores_it_as_a_dead_letter() {
    let (far, mut near) = (Single::started(""), Single::new(&schema(REFUSE)));
    let remote = format!("address = 'mqtt://{}'", far.alone.address);
    start_with_bridge(&mut near.alone, "{direction = 'in', filter = 'out/#'}", &remote);
    until_state(near.alone.address, "state", "1");
    let mut watcher = watcher(&near);
    publish(far.alone.address, &[message("out/checked", "10"), message("out/checked", "1")]);
    assert_eq!(watcher.next().text, "out/checked 1");
    near.until("link", |status| (status.counts.received, status.counts.failed) == (1, 1));
    let request = json!({"kind": "bridge", "name": "link"}).to_string();
    let list: DeadLetterList = near.call("POST", path::DEAD_LETTERS_LIST, &request);
    assert!(list.letters[0].reason.contains("schema small: "), "{list:?}");
}

#[test]
fn a_durable_will_is_validated_by_a_schema_added_later_even_after_a_kill() {
    let mut broker = Single::started("");
    let _device = with_will(&broker, "10");
    let mut reader = broker.alone.resume("reader");
    reader.subscribe("out/bad", 1);
    broker.edit(&schema(DIVERT));
    broker.alone.kill();
    broker.start();
    let diverted = broker.alone.resume("reader").expect(PUBLISH).body;
    let diverted = String::from_utf8_lossy(&diverted);
    assert!(diverted.contains("schema small: ") && diverted.ends_with("10"), "{diverted:?}");
    let mut watcher = watcher(&broker);
    broker.publish("out/checked", &["1"]);
    assert_eq!(watcher.next().text, "out/checked 1", "nothing is retained");
}

#[test]
fn a_replicated_delayed_message_is_validated_when_it_is_due() {
    let broker = Single::started(&schema(DIVERT));
    let mut watcher = watcher(&broker);
    broker.publish("$delayed/1/out/checked", &["10", "1"]);
    assert_eq!([(); 2].map(|()| watcher.next().text), ["out/bad 10", "out/checked 1"]);
}

#[test]
fn a_client_that_takes_its_session_over_publishes_after_its_checked_will() {
    let broker = Single::started(&schema(REFUSE));
    let (mut watcher, mut _earlier) = (watcher(&broker), with_will(&broker, "0"));
    for _ in 0..10 {
        let mut device = with_will(&broker, "0");
        device.publish_retained("out/checked", b"1");
        let mut seen = [(); 2].map(|()| watcher.next_live().text);
        seen.sort();
        assert_eq!(seen, ["out/checked 0", "out/checked 1"]);
        eventually("the last value is retained", || {
            self::watcher(&broker).next().text == "out/checked 1"
        });
        _earlier = device;
    }
}
