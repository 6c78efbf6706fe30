use std::sync::Arc;

use broker_config::{FailureAction, OnFailure, SchemaVersion};
use broker_sql::sparkplug::{Arrival, Births, resolve_aliases};
use broker_sql::{Context, Message, Query};
use proptest::prelude::*;

use super::*;
use crate::{Disposition, PublishHistory, Schema, Schemas};

const BD_SEQ: &str = r#"{"name":"bdSeq","datatype":4,"long_value":3}"#;
const NBIRTH: &str = "spBv1.0/plant/NBIRTH/edge";
const DBIRTH: &str = "spBv1.0/plant/DBIRTH/edge/pump";
const NDATA: &str = "spBv1.0/plant/NDATA/edge";

fn meter() -> Meter {
    Meter::for_rule(0, 64)
}

fn payload(json: &str) -> Vec<u8> {
    let value = Value::from_json(json.as_bytes()).unwrap();
    sparkplug::encode(&value, &Meter::for_rule(0, 1)).unwrap()
}

fn with_metrics(timestamp: u64, metrics: &str) -> Vec<u8> {
    payload(&format!(r#"{{"timestamp":{timestamp},"seq":0,"metrics":[{metrics}]}}"#))
}

/// The reason, or `fits`.
fn verdict(topic: &str, payload: &[u8]) -> String {
    let checked = Sparkplug.check(topic, payload, &meter());
    checked.map_or_else(|violation| violation.to_string(), |()| "fits".to_owned())
}

/// Each line is `INPUT => VERDICT`.
fn table(cases: &str, verdict: impl Fn(&str) -> String) {
    for line in cases.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (input, expected) = line.split_once(" => ").unwrap();
        assert_eq!(verdict(input), expected, "{input}");
    }
}

#[test]
fn a_topic_follows_the_grammar_of_sparkplug() {
    let cases = "
        spBv1.0/plant/NBIRTH/edge => fits
        spBv1.0/plant/DCMD/edge/pump => fits
        spBv1.0/STATE/NDATA/edge => fits
        spAv1.0/plant/NDATA/edge => the topic doesn't start with spBv1.0/
        spBv1.0//NDATA/edge => the topic has an empty level
        spBv1.0/plant/DDATA/edge/ => the topic has an empty level
        spBv1.0/plant/ndata/edge => the topic has no Sparkplug B message type as its third level
        spBv1.0/plant/DDATA/edge => the topic has no device ID, which its message type requires
        spBv1.0/plant/NDATA/edge/pump => the topic has a device ID, but its message type is for an edge node
        spBv1.0/plant/DDATA/edge/pump/7 => the topic is not spBv1.0/GROUP/TYPE/NODE[/DEVICE] or spBv1.0/STATE/HOST
        spBv1.0/STATE => the topic is not spBv1.0/GROUP/TYPE/NODE[/DEVICE] or spBv1.0/STATE/HOST
    ";
    table(cases, |topic| verdict(topic, &with_metrics(1, BD_SEQ)));
}

#[test]
fn each_message_type_of_sparkplug_needs_its_own_fields() {
    let cases = r#"
        NBIRTH/e {"timestamp":1,"seq":0,"metrics":[BD]} => fits
        NBIRTH/e {"timestamp":1,"seq":0} => metrics has no metric with the name bdSeq
        NBIRTH/e {"seq":0,"metrics":[BD]} => timestamp is missing
        NBIRTH/e {"timestamp":1,"metrics":[BD]} => seq is missing
        NDEATH/e {"metrics":[BD]} => fits
        NDEATH/e {"seq":300,"metrics":[BD]} => fits
        NDEATH/e {} => metrics has no metric with the name bdSeq
        DBIRTH/e/d {"timestamp":1,"seq":1} => fits
        DDEATH/e/d {"timestamp":1,"seq":255} => fits
        DDEATH/e/d {"timestamp":1} => seq is missing
        NDATA/e {"timestamp":1,"seq":256} => seq is above the maximum of 255
        NCMD/e {"timestamp":1} => fits
        DCMD/e/d {} => timestamp is missing
    "#;
    table(cases, |case| {
        let (topic, json) = case.split_once(' ').unwrap();
        verdict(&format!("spBv1.0/g/{topic}"), &payload(&json.replace("BD", BD_SEQ)))
    });
}

#[test]
fn a_sparkplug_birth_declares_each_metric_in_full() {
    let cases = r#"
        {"name":"t","alias":1,"datatype":9,"float_value":1.5} => fits
        {"name":"t","datatype":9,"is_null":true} => fits
        {"name":"t","datatype":7,"long_value":1} => fits
        {"alias":1,"datatype":9,"float_value":1.5} => metrics[0].name is missing
        {"name":"t","float_value":1.5} => metrics[0].datatype is missing
        {"name":"t","datatype":35,"int_value":1} => metrics[0].datatype is not a Sparkplug B data type
        {"name":"t","datatype":9,"int_value":1} => metrics[0].int_value is set, but its datatype requires float_value
        {"name":"t","datatype":9,"is_null":false} => metrics[0] has no value, and is_null is not set
        {"name":"a","alias":7,"datatype":3,"int_value":1},{"name":"b","alias":7,"datatype":3,"int_value":1} => metrics[1].alias duplicates that of metrics[0]
        {"name":"t","datatype":19,"template_value":{"is_definition":false}} => metrics[0].template_value.template_ref is missing
        {"name":"t","datatype":19,"template_value":{"is_definition":true}} => metrics[0].template_value is a definition, which only an NBIRTH may have
        {"name":"t","datatype":19,"template_value":{"template_ref":"T","metrics":[{"name":"m","datatype":3}]}} => metrics[0].template_value.metrics[0] has no value, and is_null is not set
        {"name":"t","datatype":19,"template_value":{"template_ref":"T","parameters":[{"type":3}]}} => metrics[0].template_value.parameters[0].name is missing
        {"name":"t","datatype":3,"int_value":1,"properties":{"keys":["unit"],"values":[{"string_value":"C"}]}} => metrics[0].properties.values[0].type is missing
    "#;
    table(cases, |metrics| verdict(DBIRTH, &with_metrics(1, metrics)));
    let definition = r#"{"name":"T","datatype":19,"template_value":{"is_definition":true,"metrics":[{"name":"m","datatype":3}]}}"#;
    assert_eq!(verdict(NBIRTH, &with_metrics(1, &format!("{BD_SEQ},{definition}"))), "fits");
}

#[test]
fn the_members_of_a_template_inside_a_definition_need_no_values() {
    let inner = r#"{"name":"i","datatype":19,"template_value":{"template_ref":"I","metrics":[{"name":"m","datatype":3}]}}"#;
    let outer = format!(
        r#"{BD_SEQ},{{"name":"T","datatype":19,"template_value":{{"is_definition":true,"metrics":[{inner}]}}}}"#
    );
    assert_eq!(verdict(NBIRTH, &with_metrics(1, &outer)), "fits");
}

#[test]
fn sparkplug_data_may_use_aliases_and_its_datasets_must_be_complete() {
    let cases = r#"
        {"alias":1,"float_value":1.5},{"alias":1,"float_value":2.5} => fits
        {"float_value":1.5} => metrics[0] has neither a name nor an alias
        {"alias":1,"int_value":1,"properties":{"keys":["unit"]}} => metrics[0].properties must have as many values as keys
        {"alias":1,"dataset_value":{"num_of_columns":1,"columns":["a"],"types":[3],"rows":[{"elements":[{"int_value":1}]}]}} => fits
        {"alias":1,"dataset_value":{"num_of_columns":2,"columns":["a"],"types":[3]}} => metrics[0].dataset_value.num_of_columns is not the number of columns
        {"alias":1,"dataset_value":{"num_of_columns":1,"columns":["a"]}} => metrics[0].dataset_value must have as many types as columns
        {"alias":1,"dataset_value":{"num_of_columns":1,"columns":["a"],"types":[99]}} => metrics[0].dataset_value.types[0] is not a Sparkplug B data type
        {"alias":1,"dataset_value":{"num_of_columns":1,"columns":["a"],"types":[3],"rows":[{}]}} => metrics[0].dataset_value.rows[0] must have one element for each column
    "#;
    table(cases, |metrics| verdict(NDATA, &with_metrics(1, metrics)));
}

#[test]
fn the_state_of_a_sparkplug_host_is_json() {
    let cases = r#"
        {"online":true,"timestamp":1668114759262} => fits
        ONLINE => the payload of a STATE is not a JSON object
        {"timestamp":1} => online is missing
        {"online":"yes","timestamp":1} => online is not true or false
        {"online":false} => timestamp is missing
        {"online":false,"timestamp":"now"} => timestamp is not a time in milliseconds
    "#;
    table(cases, |json| verdict("spBv1.0/STATE/scada", json.as_bytes()));
    assert!(verdict("spBv1.0/STATE/scada", &[b'['; 100_000]).contains("longer than 4096"));
}

#[test]
fn decodable_bytes_alone_are_not_valid_sparkplug() {
    let after = |bytes: &[u8]| verdict(NDATA, &[&with_metrics(1, ""), bytes].concat());
    let damaged = "the payload is not Sparkplug B: it is damaged, or nested too deeply";
    assert_eq!(verdict(NDATA, b"hi"), "timestamp is missing");
    assert_eq!(after(b"\0\0"), damaged);
    assert_eq!(after(b"\x12\xff\xff\xff\xff\x0f"), damaged);
    assert_eq!(after(b"\x0a\x00"), damaged);
    assert_eq!(after(b"\x12\x03\x0a\x01\xff"), "metrics[0].name is not UTF-8");
    assert_eq!(after(b"\x12\x03\xa0\x01\x00"), "metrics[0] has the unknown field 20");
    assert_eq!(after(b"\x30\x01"), "fits", "a payload may have extensions");
}

#[test]
fn depth_and_length_of_a_sparkplug_payload_are_bounded() {
    // From the inside: metrics and templates in turn, written backwards.
    let mut deep = Vec::new();
    for tag in [&b"\x92\x01"[..], b"\x12"].into_iter().cycle().take(100_000) {
        let length = (0..4).map(|at| (deep.len() >> (7 * at)) as u8 & 0x7f | u8::from(at < 3) << 7);
        let head: Vec<u8> = tag.iter().copied().chain(length).collect();
        deep.extend(head.into_iter().rev());
    }
    deep.reverse();
    let reason = verdict(NDATA, &deep);
    assert!(reason.ends_with("nested too deeply") && reason.len() < 250, "{reason}");
    let long = b"\x30\x01".repeat(1_000_000);
    assert!(verdict(NDATA, &long).contains("can't be checked"));
}

#[derive(Debug)]
struct Kept(&'static str, Vec<u8>);

impl Births for Kept {
    fn with_birth(&self, certificate: &str, read: &mut dyn FnMut(&[u8])) {
        if certificate.strip_prefix("$sparkplug/certificates/") == Some(self.0) {
            read(&self.1);
        }
    }
}

#[test]
fn sparkplug_aliases_get_their_names_from_the_birth_before_them() {
    let declared = r#"{"name":"flow","alias":1},{"name":"rest"},{"name":"heat","alias":-1}"#;
    let births = Kept(DBIRTH, with_metrics(100, declared));
    let names_at = |arrival, births: &Kept, topic, sent| {
        let metrics =
            r#"{"alias":-1},{"alias":2},{"alias":1},{"alias":1,"name":"own"},{"alias":1}"#;
        let mut value = sparkplug::decode(&with_metrics(sent, metrics), &meter()).unwrap();
        resolve_aliases(&mut value, topic, arrival, Some(births), &meter()).unwrap();
        let json: serde_json::Value = serde_json::from_str(&value.to_json()).unwrap();
        let metrics = json["metrics"].as_array().unwrap().iter();
        metrics.map(|it| it["name"].as_str().unwrap_or("-")).collect::<Vec<_>>().join(" ")
    };
    let names = |births: &Kept, topic, sent| names_at(Arrival::Displayed, births, topic, sent);
    let (data, unnamed) = ("spBv1.0/plant/DDATA/edge/pump", "- - - own -");
    assert_eq!(names(&births, data, 100), "heat - flow own flow");
    assert_eq!(names(&births, "spBv1.0/plant/DCMD/edge/pump", 101), "heat - flow own flow");
    assert_eq!(names(&births, data, 99), unnamed, "the birth is younger");
    assert_eq!(names_at(Arrival::Now, &births, data, 99), "heat - flow own flow");
    assert_eq!(names(&births, "spBv1.0/plant/DDATA/edge/fan", 100), unnamed);
    assert_eq!(names(&births, NDATA, 100), unnamed);
    let twice = with_metrics(100, &format!(r#"{declared},{{"name":"other","alias":1}}"#));
    assert_eq!(names(&Kept(DBIRTH, twice), data, 100), "heat - - own -");
    assert_eq!(names(&Kept(DBIRTH, b"\x12\x05".to_vec()), data, 100), unnamed);
}

fn aware(filter: &str, action: FailureAction, births: Kept) -> Schemas {
    let sparkplug_b = Some(SparkplugSchema::default());
    let spec = SchemaSpec {
        name: "plant".into(),
        topics: vec![filter.into()],
        versions: vec![SchemaVersion { version: 1, sparkplug_b, ..SchemaVersion::default() }],
        on_failure: OnFailure { action, topic: None },
        ..SchemaSpec::default()
    };
    Schemas::with_births([Arc::new(Schema::compile(&spec).unwrap())], Some(Arc::new(births)))
}

#[test]
fn only_the_broker_stores_sparkplug_births_and_only_delivered_ones() {
    let evaluate = |action, topic: &str, payload: &[u8]| {
        let checks = aware("spBv1.0/plant/#", action, Kept("", Vec::new())).for_topic(topic);
        let message = Message { topic, payload, retain: payload.is_empty(), ..Message::default() };
        let judgement = checks.unwrap().evaluate(&message, &Context::default(), None);
        assert!(judgement.extras.iter().all(|made| made.retain && made.payload == payload));
        let kept: Vec<_> = judgement.extras.into_iter().map(|made| made.topic).collect();
        (matches!(judgement.disposition, Disposition::Refuse(_)), kept)
    };
    let (good, bad) = (with_metrics(1, BD_SEQ), with_metrics(1, "{}"));
    for topic in [NBIRTH, DBIRTH] {
        let certificate = format!("$sparkplug/certificates/{topic}");
        assert_eq!(
            evaluate(FailureAction::Refuse, topic, &good),
            (false, vec![certificate.clone()])
        );
        assert_eq!(evaluate(FailureAction::Refuse, topic, &bad), (true, vec![]));
        assert_eq!(evaluate(FailureAction::Flag, topic, &bad), (false, vec![certificate.clone()]));
        assert_eq!(evaluate(FailureAction::Flag, &certificate, &good), (true, vec![]));
        assert_eq!(
            evaluate(FailureAction::Refuse, &certificate, b""),
            (false, vec![]),
            "it deletes"
        );
    }
    assert_eq!(evaluate(FailureAction::Refuse, NDATA, &good), (false, vec![]));
}

#[test]
fn a_flagged_behaviour_neither_forges_a_sparkplug_certificate_nor_loses_a_birth() {
    let mut spec =
        aware("spBv1.0/#", FailureAction::Flag, Kept("", vec![])).all()[0].spec().clone();
    spec.behaviour.messages_max = Some(1);
    let schemas = Schemas::new([Arc::new(Schema::compile(&spec).unwrap())]);
    let (mut history, payload) = (PublishHistory::new(1), &with_metrics(1, BD_SEQ));
    let certificate = format!("{CERTIFICATES}{NBIRTH}");
    let [first, second, forged] = [NBIRTH, NBIRTH, certificate.as_str()].map(|topic| {
        let message = Message { topic, payload, ..Message::default() };
        schemas.for_topic(topic).unwrap().evaluate(
            &message,
            &Context::default(),
            Some(&mut history),
        )
    });
    assert_eq!((first.is_flagged, first.extras.len()), (false, 1));
    assert_eq!((second.is_flagged, second.extras.len()), (true, 1));
    assert!(matches!(forged.disposition, Disposition::Refuse(_)), "{forged:?}");
}

#[test]
fn sparkplug_aliases_resolve_only_where_a_schema_guards_the_births() {
    let payload = &with_metrics(2, r#"{"alias":1,"int_value":5}"#);
    let sql = r#"SELECT spb_decode(payload) AS a, schema_decode('plant', payload) AS b FROM "+/#""#;
    for (filter, names) in [("spBv1.0/#", 2), ("spBv1.0/other/#", 0)] {
        let births = Kept(NBIRTH, with_metrics(1, r#"{"name":"flow","alias":1}"#));
        let schemas = aware(filter, FailureAction::Refuse, births);
        let message = Message { topic: NDATA, payload, ..Message::default() };
        let context = Context { schemas: Some(&schemas), ..Context::default() };
        let rows = Query::parse(sql).unwrap().run(&message, &context).unwrap();
        assert_eq!(rows[0].to_json().matches("flow").count(), names, "{rows:?}");
        let read = schemas.decode(NDATA, payload).map(|read| read.value.to_json());
        assert_eq!(read.is_ok_and(|json| json.contains(r#""name":"flow""#)), names > 0);
    }
}

proptest! {
    #[test]
    fn a_changed_sparkplug_payload_that_fits_can_be_read(at in 0..40usize, byte: u8) {
        let metric = r#"{"name":"t","datatype":16,"dataset_value":{"num_of_columns":1,"columns":["a"],"types":[3]}}"#;
        let mut bytes = with_metrics(1, &format!("{BD_SEQ},{metric}"));
        let at = at % bytes.len();
        bytes[at] = byte;
        let fits = Sparkplug.check(NBIRTH, &bytes, &meter()).is_ok();
        prop_assert_eq!(Sparkplug.decode(NBIRTH, &bytes, &meter()).is_ok(), fits);
    }
}
