//! Tests of message transformations.

use broker_sql::Properties;

use super::*;

fn transformed(text: &str, message: &Message) -> SchemaReport {
    evaluate(&set([schema("s", "in", &[UP_TO_200, &sql(text)])]), message)
}

#[test]
fn the_row_becomes_the_payload_and_is_not_checked_again() {
    let verdict = transformed("SELECT payload.t * 100 AS t", &message("in", GOOD));
    assert_eq!(verdict.passed.len(), 1);
    assert_eq!(made(verdict).payload, br#"{"t":2000}"#);
    let rejected = transformed("SELECT 1 AS a WHERE payload.t > 20", &message("in", GOOD));
    assert_eq!(rejected.disposition, Disposition::Pass);
    refusal(transformed("SELECT 1 AS t", &message("in", HOT)));
}

#[test]
fn columns_below_mqtt_set_the_parts_of_the_message() {
    let user = &[("unit", "F"), ("old", "x"), ("unit", "K"), ("site", "north")];
    let properties = Properties { user, response_topic: Some("back"), ..Properties::default() };
    let text = "SELECT concat('out/', clientid) AS mqtt.topic, true AS mqtt.retain, \
        'C' AS mqtt.user_properties.unit, null AS mqtt.user_properties.old, \
        [1, 2] AS mqtt.user_properties.n, payload.none AS mqtt.user_properties.site, \
        'text/x' AS mqtt.content_type, null AS mqtt.response_topic, \
        'id' AS mqtt.correlation_data, 60 AS mqtt.message_expiry";
    let pairs = [("site", "north"), ("unit", "C"), ("n", "1"), ("n", "2")];
    let wanted = OwnedMessage {
        topic: "out/pump".to_owned(),
        payload: GOOD.into(),
        qos: 1,
        retain: true,
        user_properties: pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        content_type: Some("text/x".to_owned()),
        correlation_data: Some("id".into()),
        message_expiry: Some(60),
        ..OwnedMessage::default()
    };
    assert_eq!(made(transformed(text, &Message { properties, ..message("in", GOOD) })), wanted);
}

#[test]
fn an_error_or_a_value_that_no_packet_can_carry_is_a_failure_of_the_schema() {
    let cases = [
        ("payload.t.x + 1 AS a", "the transformation failed"),
        ("'$SYS/x' AS mqtt.topic", "mqtt.topic must be"),
        ("'a/#' AS mqtt.topic", "mqtt.topic must be"),
        ("null AS mqtt.topic", "mqtt.topic must be"),
        ("1 AS mqtt.retain", "mqtt.retain must be"),
        ("-1 AS mqtt.message_expiry", "mqtt.message_expiry must be"),
        ("'+' AS mqtt.response_topic", "mqtt.response_topic must be"),
        ("hexstr2bin('00') AS mqtt.content_type", "mqtt.content_type must be"),
        ("hexstr2bin('ff') AS mqtt.user_properties.a", "printable"),
        ("'x' AS mqtt.user_properties.'schema-failure'", "reserved names schema-failure"),
        ("pad('', 70000) AS mqtt.correlation_data", "65535"),
    ];
    for (column, words) in cases {
        let verdict = transformed(&format!("SELECT {column}"), &message("in", GOOD));
        assert_eq!(verdict.passed, []);
        let reason = refusal(verdict);
        assert!(reason.contains(words), "{column}: {reason}");
    }
}

#[test]
fn transforms_are_chained_and_a_failure_diverts_the_original_message() {
    let add = || schema("a", "in", &[&sql("SELECT payload.t + 1 AS t")]);
    let double = schema("b", "in", &[&sql("SELECT payload.t * 2 AS t")]);
    assert_eq!(made(evaluate(&set([double, add()]), &message("in", GOOD))).payload, br#"{"t":42}"#);

    let failing = |on_failure: &str| {
        let second = schema("b", "in", &[&sql("SELECT 1 / 0 AS t"), on_failure]);
        made(evaluate(&set([add(), second]), &message("in", GOOD))).payload
    };
    assert_eq!(failing(&divert("bad")), GOOD.as_bytes());
    assert_eq!(failing(&action("flag")), br#"{"t":21}"#);
}

#[test]
fn a_moved_message_must_pass_the_schemas_of_its_new_topic_which_do_not_transform_it() {
    let moving = schema("a", "in", &[&sql("SELECT payload.t * 2 AS t, 'out' AS mqtt.topic")]);
    let schemas =
        set([moving, schema("b", "out", &[UP_TO_200, &sql("SELECT 0 AS t"), &divert("bad")])]);
    let verdict = evaluate(&schemas, &message("in", GOOD));
    assert_eq!(verdict.passed.len(), 2);
    assert_eq!(made(verdict).payload, br#"{"t":40}"#);
    let reason = refusal(evaluate(&schemas, &message("in", r#"{"t":150}"#)));
    assert_eq!(reason, format!("schema b: {TOO_HOT}"));
}

#[test]
fn protobuf_becomes_json_and_json_becomes_protobuf() {
    let properties = Properties { content_type: Some("given"), ..Properties::default() };
    let by = |keys: &[&str], payload| {
        let schemas = set([schema("s", "in", keys), schema("reading", "other", &[READING])]);
        let made = made(evaluate(&schemas, &Message { properties, ..message("in", payload) }));
        (String::from_utf8(made.payload).unwrap(), made.content_type)
    };
    let json = (r#"{"t":21}"#.to_owned(), Some("application/json".to_owned()));
    assert_eq!(by(&[&sql("SELECT payload AS mqtt.payload"), READING], "\x08\x15"), json);
    assert_eq!(by(&[&sql("SELECT payload.t AS t"), READING], "\x08\x15"), json);
    let encode = sql("SELECT schema_encode('reading', payload) AS mqtt.payload");
    assert_eq!(by(&[&encode], GOOD), ("\x08\x14".to_owned(), None));
}

#[test]
fn the_transformations_of_the_manual_compile() {
    let manual = include_str!("../../../../../docs/reference/schemas.md");
    let section = manual.split("\n## ").find(|it| it.starts_with("Transformations")).unwrap();
    assert!(section.contains("```sql"), "the section has no SQL example");
    for block in section.split("```sql").skip(1) {
        broker_sql::Transform::parse(block.split("```").next().unwrap()).unwrap();
    }
}

#[test]
fn the_deepest_transformation_fits_the_stack_of_a_worker() {
    let endless = "versions = [{ version = 1, json_schema.source = 'items: {$ref: \"#\"}' }]";
    let payload = "[".repeat(128) + &"]".repeat(128);
    for innermost in ["schema_check('deep', payload)", "jq('def f: [f]; f', '1')"] {
        let nested = |depth| {
            sql(&format!("SELECT {}{innermost}{} AS a", "str(".repeat(depth), ")".repeat(depth)))
        };
        let mut depths = (0..70).rev().map(|depth| spec("s", "in", &[&nested(depth)]));
        let deepest = depths.find_map(|spec| Schema::compile(&spec).ok()).unwrap();
        let (schemas, payload) =
            (set([deepest, schema("deep", "other", &[endless])]), payload.clone());
        let work = move || evaluate(&schemas, &message("in", &payload)).disposition;
        // The rest of 2 MiB is for the worker's own calls.
        let thread = std::thread::Builder::new().stack_size(3 << 19).spawn(work).unwrap();
        assert_ne!(thread.join().unwrap(), Disposition::Pass);
    }
}

#[test]
fn a_payload_that_the_schema_declares_as_a_number_is_a_number() {
    let number = "versions = [{ version = 1, json_schema.source = 'type: number' }]";
    let schemas = set([schema("s", "in", &[number, &sql("SELECT payload * 2 AS t")])]);
    assert_eq!(made(evaluate(&schemas, &message("in", "21.25"))).payload, br#"{"t":42.5}"#);
}

#[test]
fn a_json_result_is_not_decoded_as_the_binary_format_of_the_next_schema() {
    let avro = r#"versions = [{ version = 1, avro.source = '"int"' }]"#;
    let steps = [("a", "SELECT payload + 0 AS mqtt.payload"), ("b", "SELECT int(payload) AS t")];
    let schemas = set(steps.map(|(name, text)| schema(name, "t", &[avro, &sql(text)])));
    assert_eq!(made(evaluate(&schemas, &message("t", "\x0a"))).payload, br#"{"t":5}"#);
}
