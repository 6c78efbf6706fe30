//! Schemas replicated across a cluster.

use broker_admin_api::IntegrationState::{Failed, Running};
use broker_admin_api::SchemaOutcome::{Disconnected, Diverted, Flagged, Refused};
use broker_admin_api::{
    AuditPage, DeadLettersTaken, FlaggedList, Gathered, IntegrationList, IntegrationState,
    Overview, Payload, SchemaDetail, SchemaList, path,
};
use broker_policy::{Policy, Record};
use broker_records::Opaque;
use serde_json::{Value, json};

use super::{BAD, GOOD, TEMPERATURE, TOO_HOT, assert_holds, assert_passes, assert_refused};
use crate::console::ask;
use crate::support::broker::Broker;
use crate::support::client::{CONNACK, Client, DISCONNECT, PUBACK, PUBLISH, connect, publish_qos1};
use crate::support::eventually;
use crate::support::node::policy;
use crate::support::process::connection;

/// A schema for the topic of its name.
fn record(name: &str, source: &str, on_failure: &Value) -> Record {
    let versions = json!([{"version": 1, "json_schema": {"source": source}}]);
    let body =
        json!({"name": name, "topics": [name], "versions": versions, "on_failure": on_failure});
    Record::Other(Opaque { kind: "schema".into(), name: name.into(), body: body.to_string() })
}

fn schema(name: &str, action: &str) -> Record {
    let topic = (action == "divert").then_some("bad/${topic}");
    record(name, TEMPERATURE, &json!({"action": action, "topic": topic}))
}

/// Adds or replaces records, and waits until all brokers enforce them.
fn set(brokers: &[Broker], before: &Policy, records: Vec<Record>) -> Policy {
    let after = brokers[0].upsert(before, records);
    brokers.iter().for_each(|broker| broker.until_enforced(&after.revision().to_string()));
    after
}

fn until_all(brokers: &[Broker], count: usize, state: IntegrationState) {
    for broker in brokers {
        eventually("the schemas are in force", || {
            broker.status().integrations.iter().filter(|it| it.state == state).count() == count
        });
    }
}

fn flagged(broker: &Broker, total: u64) -> FlaggedList {
    let list = || ask::<FlaggedList>(broker, path::FLAGGED_LIST, &json!({"name": "flag"}));
    eventually("the flagged messages are kept", || Some(list()).filter(|it| it.total == total))
}

fn until_audited(broker: &Broker, detail: &str) {
    eventually(detail, || {
        let page: AuditPage = ask(broker, path::AUDIT, &Value::Null);
        page.entries.iter().any(|line| line.detail.contains(detail))
    });
}

fn problems(broker: &Broker) -> Vec<String> {
    let overview: Gathered<Overview> = ask(broker, path::OVERVIEW, &Value::Null);
    overview.answer.problems.into_iter().map(|problem| problem.title).collect()
}

#[test]
fn every_broker_gives_each_outcome_and_any_of_them_reports_all_failures() {
    let brokers = Broker::cluster(3);
    let actions = ["disconnect", "divert", "flag", "refuse"];
    set(&brokers, &policy(&["pump"]), actions.map(|action| schema(action, action)).into());
    until_all(&brokers, 4, Running);
    let mut reader = brokers[0].plain("reader");
    reader.subscribe("#", 0);
    for (number, broker) in brokers.iter().enumerate() {
        let mut pump = broker.plain(&format!("pump-{number}"));
        assert_refused(&mut pump, "refuse", BAD, &format!("schema refuse: {TOO_HOT}"));
        assert_passes(&mut pump, "refuse", GOOD);
        assert_eq!(reader.message(), ("refuse".to_owned(), GOOD.to_vec()));
        assert_passes(&mut pump, "divert", BAD);
        assert_holds(&reader.expect(PUBLISH), &["bad/divert", TOO_HOT, "original-topic"]);
        assert_passes(&mut pump, "flag", BAD);
        assert_holds(&reader.expect(PUBLISH), &["schema flag: ", "250}"]);
        pump.publish("disconnect", BAD);
        let disconnect = pump.expect(DISCONNECT);
        assert_eq!(disconnect.body[0], 0x99);
        assert_holds(&disconnect, &[TOO_HOT]);
    }
    assert_eq!(reader.message_before_ping(), None);
    let kept = &flagged(&brokers[1], 3).messages[0];
    assert_eq!((&*kept.topic, &*kept.reason), ("flag", TOO_HOT));
    assert_eq!(kept.payload, Payload::of(BAD, usize::MAX));

    let list: Gathered<SchemaList> = ask(&brokers[2], path::SCHEMAS, &Value::Null);
    let rows = list.answer.schemas.iter().map(|row| {
        let [last] = &row.tally.last_failures[..] else { panic!("{row:?}") };
        assert!(row.is_enforced && row.on_failure == last.outcome && row.tally.failed == 3);
        (last.outcome, row.tally.passed, row.flagged)
    });
    assert!(rows.eq([(Disconnected, 0, 0), (Diverted, 0, 0), (Flagged, 0, 3), (Refused, 3, 0)]));
    let one: Gathered<SchemaDetail> =
        ask(&brokers[1], path::SCHEMAS_READ, &json!({"name": "refuse"}));
    let mut clients =
        Vec::from_iter(one.answer.summary.tally.last_failures.iter().map(|it| &it.client_id));
    clients.sort();
    assert_eq!(clients, ["pump-0", "pump-1", "pump-2"]);
    assert!(problems(&brokers[0]).contains(&"Schema refuse has failures".to_owned()));
    let others: Gathered<IntegrationList> = ask(&brokers[0], path::ALL_INTEGRATIONS, &Value::Null);
    assert_eq!(others.answer.integrations, []);
    until_audited(&brokers[0], "on failure divert");
}

#[test]
fn a_diverted_message_outlives_the_broker_that_acknowledged_it() {
    let mut brokers = Broker::cluster(3);
    set(&brokers, &policy(&["pump"]), vec![schema("t", "divert")]);
    brokers[0].resume("away").0.subscribe("bad/#", 1);
    assert_passes(&mut brokers[0].plain("pump"), "t", BAD);
    brokers[0].process.kill();
    assert_holds(&brokers[1].resume("away").0.expect(PUBLISH), &["bad/t", TOO_HOT, "250}"]);
}

#[test]
fn a_broker_that_missed_a_schema_while_down_enforces_it_on_its_first_client() {
    let mut brokers = Broker::cluster(3);
    brokers[2].process.stop();
    set(&brokers[..2], &policy(&["pump"]), vec![schema("t", "refuse")]);
    brokers[2].restart();
    let mut pump = eventually("it serves", || brokers[2].try_log_in("pump", "pump"));
    assert_refused(&mut pump, "t", BAD, TOO_HOT);
}

#[test]
fn exporting_erasing_and_discarding_flagged_messages_is_audited() {
    let brokers = Broker::cluster(1);
    set(&brokers, &policy(&["pump"]), vec![schema("flag", "flag")]);
    until_all(&brokers, 1, Running);
    let (broker, mut pump) = (&brokers[0], brokers[0].plain("pump"));
    (0..3).for_each(|_| assert_passes(&mut pump, "flag", BAD));
    let second = flagged(broker, 3).messages[1].id;
    until_audited(broker, "read the flagged messages of the schema flag");
    let taken: DeadLettersTaken =
        ask(broker, path::FLAGGED_DISCARD, &json!({"name": "flag", "limit": 1}));
    assert_eq!((taken.taken, flagged(broker, 2).messages[0].id), (1, second));
    until_audited(broker, "discarded 1 flagged messages");
    for (route, body, code) in [
        (path::DEAD_LETTERS_REPLAY, json!({"kind": "schema", "name": "flag"}), 422),
        (path::FLAGGED_LIST, json!({"name": "other"}), 404),
    ] {
        assert_eq!(broker.call("POST", route, &body.to_string()).0, code);
    }
    let pages = |route| {
        let (mut after, mut messages) = (Value::Null, Vec::new());
        loop {
            let page: Value = ask(broker, route, &json!({"username": "pump", "after": after}));
            messages.extend(page["messages"].as_array().cloned().unwrap_or_default());
            after = page["next"].clone();
            if after.is_null() {
                return messages;
            }
        }
    };
    assert_eq!(pages(path::PERSON_EXPORT).iter().filter(|it| it["topic"] == "flag").count(), 2);
    pages(path::PERSON_FORGET);
    flagged(broker, 0);
}

#[test]
fn a_record_that_does_not_compile_lets_no_bad_message_through_before_or_after_a_restart() {
    let mut brokers = Broker::cluster(1);
    let before = set(&brokers, &policy(&["pump"]), vec![schema("t", "refuse")]);
    set(&brokers, &before, vec![record("t", "{", &json!({"action": "flag"}))]);
    until_all(&brokers, 1, Failed);
    let broker = &mut brokers[0];
    let mut pump = broker.plain("pump");
    assert_passes(&mut pump, "t", GOOD);
    assert_refused(&mut pump, "t", BAD, TOO_HOT);
    assert_eq!(broker.metric(r#"schema_up{schema="t"}"#), 0);
    assert!(problems(broker).contains(&"Schema t cannot be compiled".to_owned()));
    broker.process.stop();
    broker.restart();
    let mut pump = eventually("it serves", || broker.try_log_in("pump", "pump"));
    pump.send(&publish_qos1("t", GOOD, false));
    let answer = pump.expect(PUBACK);
    assert_eq!(answer.body.get(2), Some(&0x83));
    assert_holds(&answer, &["can't compile the schema"]);
    assert_passes(&mut pump, "other", BAD);
}

/// These take longer to compile than a restored broker takes to elect itself.
fn slow_schemas() -> impl Iterator<Item = Record> {
    let field = |n| (format!("f{n}"), json!({"pattern": format!("^\\w{{1,3}}{n}$")}));
    let slow = json!({"properties": serde_json::Map::from_iter((0..10).map(field))}).to_string();
    (0..20).map(move |n| record(&format!("a{n}"), &slow, &json!({})))
}

#[test]
fn after_a_restore_schemas_apply_to_the_first_client_and_flagged_messages_are_kept() {
    let before = Broker::cluster(1);
    let records = slow_schemas().chain([schema("flag", "flag"), schema("t", "refuse")]);
    set(&before, &policy(&["pump"]), records.collect());
    until_all(&before, 22, Running);
    assert_passes(&mut before[0].plain("pump"), "flag", BAD);
    flagged(&before[0], 1);
    let (_, backup) = before[0].call_bytes("GET", path::BACKUP, b"");
    drop(before);
    let next = Broker::start();
    assert_eq!(next.call_bytes("POST", path::RESTORE, &backup).0, 200);
    let mut pump = eventually("it serves", || next.try_log_in("pump", "pump"));
    assert_refused(&mut pump, "t", BAD, TOO_HOT);
    flagged(&next, 1);
}

#[test]
fn after_the_operators_restore_a_login_waits_for_the_schemas_that_the_backup_lacks() {
    let before = Broker::cluster(1);
    let (_, backup) = before[0].call_bytes("GET", path::BACKUP, b"");
    let next = Broker::start();
    let upload = connection(next.process.admin, &next.administrator)
        .unwrap()
        .with_header(path::AWAIT_POLICY_HEADER, "1");
    assert_eq!(upload.once("POST", path::RESTORE, &backup).unwrap().status(), 200);
    let mut pump =
        eventually("it listens", || Client::try_plain(next.process.listener("plain")).ok());
    pump.send(
        &[connect("pump", Some("pump"), b"secret", true), publish_qos1("t", BAD, false)].concat(),
    );

    let archived = policy(&["pump"]);
    let restored = archived.apply(&archived.set_provisional(true).unwrap()).unwrap();
    let removals = restored.set_provisional(false).unwrap().removals;
    let change =
        restored.change(slow_schemas().chain([schema("t", "refuse")]).collect(), removals).unwrap();
    assert_eq!(
        next.call("POST", path::POLICY_CHANGES, &serde_json::to_string(&change).unwrap()).0,
        200
    );
    assert_eq!(pump.expect(CONNACK).body[1], 0);
    assert_eq!(pump.expect(PUBACK).body.get(2), Some(&0x99));
}
