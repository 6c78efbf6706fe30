//! Tests of failure actions for invalid messages.

use broker_admin_api::SchemaOutcome;
use broker_schema::{CheckInput, Passed};
use broker_sql::Properties;

use super::*;

#[test]
fn a_valid_message_passes_without_a_second_evaluation() {
    let schemas = set([schema("a", "other", &[UP_TO_200]), schema("b", "in/+", &[UP_TO_200])]);
    let checks = schemas.for_topic("in/1").unwrap();
    let input = CheckInput { topic: "in/1", payload: GOOD.as_bytes(), ..CheckInput::default() };
    let exam = checks.validate(input, None);
    assert!(exam.is_clean() && exam.steps() > 0);
    assert_eq!(exam.passed(), [Passed { schema: 1, version: Some(1) }]);
    assert!(!checks.validate(CheckInput { payload: HOT.as_bytes(), ..input }, None).is_clean());
    assert!(schemas.for_topic("in").is_none());
    assert!(set([schema("a", "#", &[UP_TO_200])]).for_topic("$aws/x").is_none());
}

#[test]
fn each_action_has_its_verdict() {
    let reason = format!("schema s: {TOO_HOT}");
    let hot = Message { retain: true, ..message("in", HOT) };
    let by = |on_failure: &str| evaluate(&set([schema("s", "in", &[UP_TO_200, on_failure])]), &hot);
    assert_eq!(by("").disposition, Disposition::Refuse(reason.clone()));
    assert_eq!(by(&action("disconnect")).disposition, Disposition::Disconnect(reason.clone()));

    assert!(by(&action("flag")).is_flagged);
    let flagged = made(by(&action("flag")));
    assert_eq!((&*flagged.topic, flagged.retain), ("in", true));
    assert_eq!(flagged.user_pairs(), [("schema-failure", &*reason)]);

    assert!(!by(&divert("bad/${topic}")).is_flagged);
    let diverted = made(by(&divert("bad/${topic}")));
    assert_eq!((&*diverted.topic, diverted.qos, diverted.retain), ("bad/in", 1, false));
    assert_eq!(diverted.payload, HOT.as_bytes());
    assert_eq!(diverted.user_pairs(), [("schema-failure", &*reason), ("original-topic", "in")]);
}

#[test]
fn all_failures_count_in_the_order_of_names_and_the_first_of_the_strictest_decides() {
    let names = Vec::from_iter((10..50).map(|number| format!("s{number}")));
    let schemas = set(names.iter().rev().map(|name| {
        let on_failure = match name.as_str() {
            "s12" => divert("bad"),
            "s30" | "s45" => action("refuse"),
            _ => action("flag"),
        };
        let mut spec = spec(name, "in", &[UP_TO_200, &on_failure]);
        spec.topics.push("#".to_owned());
        Schema::compile(&spec).unwrap()
    }));
    let verdict = evaluate(&schemas, &message("in", HOT));
    assert_eq!(failed(&verdict), names);
    assert!(verdict.failures.iter().all(|failure| failure.outcome == SchemaOutcome::Refused));
    assert_eq!(refusal(verdict), format!("schema s30: {TOO_HOT}"));
}

#[test]
fn an_empty_retained_payload_passes_untouched() {
    let schemas = set([schema("s", "in", &[UP_TO_200, &sql("SELECT 1 AS a")])]);
    let verdict = evaluate(&schemas, &Message { retain: true, ..message("in", "") });
    assert_eq!((verdict.disposition, verdict.passed), (Disposition::Pass, vec![]));
    refusal(evaluate(&schemas, &message("in", "")));
}

#[test]
fn a_device_can_neither_forge_nor_hide_a_failure_marker() {
    let schemas = set([schema("s", "in", &[UP_TO_200, &action("flag")])]);
    let user = &[("schema-failure", "none"), ("site", "north"), ("original-topic", "x")];
    let properties = Properties { user, ..Properties::default() };
    let forged =
        |payload| made(evaluate(&schemas, &Message { properties, ..message("in", payload) }));
    assert_eq!(forged(GOOD).user_pairs(), [("site", "north")]);
    let reason = format!("schema s: {TOO_HOT}");
    assert_eq!(forged(HOT).user_pairs(), [("site", "north"), ("schema-failure", &*reason)]);
}

#[test]
fn device_supplied_text_stays_within_its_topic_level() {
    let schemas = set([schema("s", "#", &[UP_TO_200, &divert("${clientid}/${username}/bad")])]);
    let from = |client_id, username| {
        made(evaluate(&schemas, &Message { client_id, username, ..message("in", HOT) })).topic
    };
    assert_eq!(from("pümp", None), "pümp//bad");
    assert_eq!(from("$SYS/#", Some("+%2F\n")), "%24SYS%2F%23/%2B%252F%0A/bad");
}

#[test]
fn a_message_is_refused_if_its_diversion_leads_to_no_other_valid_topic() {
    let deep = "a/".repeat(200) + "a";
    for (topic, target) in [("$aws/x", "${topic}/bad"), ("bad", "bad"), (&*deep, "bad/${topic}")] {
        let schemas = set([schema("s", topic, &[UP_TO_200, &divert(target)])]);
        assert!(refusal(evaluate(&schemas, &message(topic, HOT))).contains("divert"), "{topic}");
    }
}

#[test]
fn a_diverted_message_must_pass_the_schemas_of_its_new_topic() {
    let with = |filter: &str, keys: &[&str]| {
        let diverting = schema("a", "#", &[UP_TO_200, &divert("bad")]);
        evaluate(&set([diverting, schema("b", filter, keys)]), &message("in", HOT))
    };
    for on_failure in [action("refuse"), action("disconnect"), divert("worse")] {
        assert_eq!(refusal(with("bad", &[UP_TO_200, &on_failure])), format!("schema b: {TOO_HOT}"));
    }
    let twice = with("#", &[UP_TO_200, &divert("worse")]);
    assert_eq!(failed(&twice), ["a", "b"]);
    refusal(twice);

    let watched = with("bad", &[UP_TO_200, &action("flag")]);
    assert_eq!(failed(&watched), ["a", "b"]);
    assert_eq!(made(watched).topic, "bad");
    assert_eq!(made(with("bad", &[&sql("SELECT 1 AS a")])).payload, HOT.as_bytes());
}

#[test]
fn a_broken_schema_refuses_whatever_its_action() {
    let broken = Schema::broken(&spec("s", "in", &[UP_TO_200, &action("flag")]), "too new");
    assert_eq!(broken.problem(), Some("too new"));
    assert!(refusal(evaluate(&set([broken]), &message("in", GOOD))).contains("can't compile"));
}

#[test]
fn a_reason_is_short_and_printable_whatever_a_device_calls_its_fields() {
    let closed = "versions = [{ version = 1, json_schema.source = 'additionalProperties: false' }]";
    let payload = format!(r#"{{"\u0000\uffff{}": 1}}"#, "é".repeat(5_000));
    let reason = refusal(evaluate(&set([schema("s", "in", &[closed])]), &message("in", &payload)));
    assert!(reason.len() < 420 && broker_sql::is_mqtt_string(&reason), "{reason:?}");
}

#[test]
fn all_schemas_of_a_message_share_one_meter() {
    let costly = sql("SELECT str(length([1..9000])) AS mqtt.content_type");
    let by = |count: usize| {
        let all = (0..count).map(|number| schema(&format!("s{number}"), "in", &[&costly]));
        evaluate(&set(all), &message("in", GOOD))
    };
    assert_eq!(made(by(2)).content_type.unwrap(), "9000");
    let many = by(100);
    assert!((900_000..1_001_000).contains(&many.steps), "{}", many.steps);
    assert!(refusal(many).contains("too many steps"));
}
