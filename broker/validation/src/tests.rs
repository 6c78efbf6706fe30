//! Validation tests with real schemas.

use std::sync::Arc;

use broker_admin_api::SchemaOutcome::{Diverted, Flagged, Noted, Refused};
use broker_config::{FailureAction, OnFailure, SchemaSpec, SchemaText, SchemaVersion};
use broker_core::codec::UserProperties;
use broker_core::codec::packet::{Publish, PublishProperties};
use broker_core::types::{Millis, PacketId, QoS};
use broker_core::validation::{
    Decision, MessageAction, MessageValidator, Purpose, ValidationInput,
};
use broker_schema::{Schema, Schemas};

use crate::{SchemaValidator, ValidationStats, ValidatorContext};

const NOW: Millis = Millis(7_000);
const HOT: &str = r#"{"temperature":250}"#;
const FINE: &str = r#"{"temperature":20}"#;

fn version(version: u32, maximum: u32) -> SchemaVersion {
    let source = format!(r#"{{"properties": {{"temperature": {{"maximum": {maximum}}}}}}}"#);
    let json_schema = Some(SchemaText { source, file: None });
    SchemaVersion { version, json_schema, ..SchemaVersion::default() }
}

fn spec(name: &str, action: FailureAction) -> SchemaSpec {
    let topic = (action == FailureAction::Divert).then(|| "invalid/${topic}".to_owned());
    SchemaSpec {
        name: name.into(),
        topics: vec!["t/#".into()],
        versions: vec![version(1, 200)],
        on_failure: OnFailure { action, topic },
        ..SchemaSpec::default()
    }
}

fn validator(specs: &[&SchemaSpec], tallies: &ValidationStats) -> SchemaValidator {
    let schemas = Schemas::new(specs.iter().map(|spec| Arc::new(Schema::compile(spec).unwrap())));
    let site =
        ValidatorContext { node: "broker-0".into(), node_id: 1, seed: 1, packet_bytes_max: 200 };
    SchemaValidator::new(schemas, tallies.clone(), site)
}

fn publish(payload: &str) -> Publish<'_> {
    Publish {
        dup: false,
        qos: QoS::AtLeastOnce,
        retain: false,
        topic: "t/a",
        packet_id: Some(PacketId::MIN),
        properties: PublishProperties::default(),
        payload: payload.as_bytes(),
    }
}

fn arrival<'a>(publish: &'a Publish<'a>) -> ValidationInput<'a> {
    let purpose = Purpose::Publish;
    ValidationInput {
        publish,
        client_id: "pump",
        username: Some("ann"),
        address: None,
        now: NOW,
        date: NOW,
        purpose,
    }
}

fn decide(validator: &mut SchemaValidator, payload: &str) -> Option<Box<Decision>> {
    validator.decide(&arrival(&publish(payload)))
}

fn changed(decision: &Decision) -> Publish<'_> {
    let MessageAction::Changed(message) = &decision.action else { panic!("{decision:?}") };
    message.as_publish().unwrap()
}

#[test]
fn version_counts_include_all_validators_even_dropped_ones() {
    let mut spec = spec("s", FailureAction::Refuse);
    spec.versions = vec![version(3, 100), version(1, 10), version(2, 200)];
    let tallies = ValidationStats::default();
    let mut lasting = validator(&[&spec], &tallies);
    for _ in 0..3 {
        assert_eq!(decide(&mut lasting, FINE), None);
        assert_eq!(decide(&mut validator(&[&spec], &tallies), FINE), None);
    }
    assert_eq!(decide(&mut lasting, r#"{"temperature":150}"#), None);
    let tally = tallies.counters(&spec);
    let versions = tally.versions.iter().map(|it| (it.version, it.passed, it.last_seen));
    assert!(versions.eq([(1, 0, None), (2, 1, Some(7)), (3, 6, Some(7))]), "{tally:?}");
    assert_eq!((tally.passed, tally.failed), (7, 0));
    tallies.retain(|name| name != "s");
    assert_eq!(tallies.counters(&spec).passed, 0);
}

#[test]
fn the_last_failures_are_few_and_short_and_the_newest_comes_first() {
    let (spec, tallies) = (spec("s", FailureAction::Refuse), ValidationStats::default());
    let mut validator = validator(&[&spec], &tallies);
    for number in 0..30 {
        let topic = format!("t/{number}/{}", "é".repeat(500));
        let publish = Publish { topic: &topic, ..publish(HOT) };
        let decision =
            validator.decide(&ValidationInput { client_id: &topic, ..arrival(&publish) }).unwrap();
        assert_eq!(decision.action, MessageAction::Refuse);
        assert!(
            decision.reason().to_string().starts_with("schema s: temperature "),
            "{decision:?}"
        );
    }
    let tally = tallies.counters(&spec);
    assert_eq!((tally.passed, tally.failed, tally.last_failures.len()), (0, 30, 20));
    let last = &tally.last_failures[0];
    assert!(last.topic.starts_with("t/29/") && last.topic.len() + last.client_id.len() <= 400);
    assert_eq!((last.at_ms, last.outcome), (7_000, Refused));
}

#[test]
fn a_dry_run_counts_nothing_and_a_delay_counts_only_a_refusal() {
    for (action, failed) in [(FailureAction::Refuse, 1), (FailureAction::Flag, 0)] {
        let (spec, tallies) = (spec("s", action), ValidationStats::default());
        let mut validator = validator(&[&spec], &tallies);
        for purpose in [Purpose::DryRun, Purpose::Delay] {
            assert!(
                validator.decide(&ValidationInput { purpose, ..arrival(&publish(FINE)) }).is_none()
            );
            assert!(
                validator.decide(&ValidationInput { purpose, ..arrival(&publish(HOT)) }).is_some()
            );
        }
        assert_eq!((tallies.counters(&spec).passed, tallies.counters(&spec).failed), (0, failed));
    }
}

#[test]
fn the_failure_that_decides_comes_first_and_a_diverted_message_keeps_its_properties() {
    let specs = [&spec("a", FailureAction::Flag), &spec("b", FailureAction::Divert)];
    let mut publish = publish(HOT);
    publish.properties.user_properties = UserProperties::from_pairs(&[("unit", "C")]);
    publish.properties.message_expiry_seconds = Some(3);
    publish.properties.correlation_data = Some(b"\xff");
    let decision =
        validator(&specs, &ValidationStats::default()).decide(&arrival(&publish)).unwrap();
    let failures = decision.failures.iter().map(|it| (&*it.schema, it.outcome));
    assert!(failures.eq([("b", Diverted), ("a", Diverted)]), "{decision:?}");
    let (made, reason) = (changed(&decision), decision.reason().to_string());
    assert_eq!((made.topic, made.qos, made.payload), ("invalid/t/a", publish.qos, HOT.as_bytes()));
    let user = [("unit", "C"), ("schema-failure", &*reason), ("original-topic", "t/a")];
    assert_eq!(made.properties.user_properties, UserProperties::from_pairs(&user));
    assert_eq!(made.properties.correlation_data, publish.properties.correlation_data);
    assert!(
        matches!(&decision.action, MessageAction::Changed(it) if it.expires_at() == Millis(10_000))
    );
}

#[test]
fn a_device_cannot_forge_a_failure_marker() {
    let mut publish = publish(FINE);
    publish.properties.user_properties = UserProperties::from_pairs(&[("schema-failure", "x")]);
    let mut validator = validator(&[&spec("s", FailureAction::Flag)], &ValidationStats::default());
    let decision = validator.decide(&arrival(&publish)).unwrap();
    assert!(changed(&decision).properties.user_properties.is_empty());
}

#[test]
fn a_transformation_reads_the_publisher_and_draws_new_random_numbers_each_time() {
    let transform = Some("SELECT clientid, username, node, uuid_v4() AS draw".to_owned());
    let (spec, tallies) =
        (SchemaSpec { transform, ..spec("s", FailureAction::Refuse) }, ValidationStats::default());
    let mut gates = [(); 2].map(|()| validator(&[&spec], &tallies));
    let payloads = [0, 0, 1].map(|at| {
        String::from_utf8(changed(&decide(&mut gates[at], FINE).unwrap()).payload.into()).unwrap()
    });
    for part in [r#""clientid":"pump""#, r#""username":"ann""#, r#""node":"broker-0""#] {
        assert!(payloads[0].contains(part), "{payloads:?}");
    }
    assert!(payloads[0] != payloads[1] && payloads[0] != payloads[2], "{payloads:?}");
    assert_eq!(tallies.counters(&spec).passed, 3);
}

#[test]
fn only_failure_markers_may_grow_a_packet_beyond_the_maximum_size() {
    let (tallies, note) = (ValidationStats::default(), "x".repeat(150));
    let payload = format!(r#"{{"temperature":250,"note":"{note}"}}"#);
    let flagged =
        decide(&mut validator(&[&spec("s", FailureAction::Flag)], &tallies), &payload).unwrap();
    assert_eq!(
        (changed(&flagged).payload, flagged.failures[0].outcome),
        (payload.as_bytes(), Flagged)
    );
    let transform = Some("SELECT payload.note AS a, payload.note AS b".to_owned());
    let doubling = SchemaSpec { transform, versions: vec![], ..spec("d", FailureAction::Flag) };
    let refused = decide(&mut validator(&[&doubling], &tallies), &payload).unwrap();
    assert_eq!(refused.action, MessageAction::Refuse);
    assert_eq!(
        refused.reason().to_string(),
        "schema d: the transformed message is larger than 200 bytes"
    );
    assert_eq!((tallies.counters(&doubling).passed, tallies.counters(&doubling).failed), (0, 1));
}

#[test]
fn connection_behaviour_state_outlives_a_validator_and_is_evaluated_on_disconnect() {
    let (mut spec, tallies) = (spec("s", FailureAction::Refuse), ValidationStats::default());
    (spec.behaviour.forbid_repeats, spec.behaviour.messages_min) = (true, Some(3));
    let mut memory = None;
    let refused = [(); 2].map(|()| {
        let mut validator = validator(&[&spec], &tallies);
        let checks = validator.checks("t/a").unwrap();
        validator.evaluate(&checks, &arrival(&publish(FINE)), Some(&mut memory)).decision.is_some()
    });
    assert_eq!(refused, [false, true]);
    let failures = validator(&[&spec], &tallies).part(NOW, "pump", memory);
    assert!(failures.iter().map(|failure| failure.outcome).eq([Noted]));
    assert_eq!(tallies.counters(&spec).failed, 2);
}

#[test]
fn the_guides_transform_decodes_a_binary_frame() {
    let guide = include_str!("../../../docs/guides/schemas.md");
    let transform = guide.lines().find(|it| it.starts_with("SELECT subbits")).map(str::to_owned);
    let spec = SchemaSpec { transform, versions: Vec::new(), ..spec("a", FailureAction::Refuse) };
    let frame = Publish { payload: &[87, 0xc9, 0xff], ..publish("") };
    let decision =
        validator(&[&spec], &ValidationStats::default()).decide(&arrival(&frame)).unwrap();
    let MessageAction::Changed(message) = decision.action else { panic!("{decision:?}") };
    assert_eq!(message.as_publish().unwrap().payload, br#"{"battery":87,"celsius":-5.5}"#);
}
