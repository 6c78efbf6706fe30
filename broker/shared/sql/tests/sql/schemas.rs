//! Tests of schema functions, transformations and the validation failure event.

use broker_sql::{CodecCall, Codecs, EvalError, Meter, Query, Transform, Value};

use crate::{CONTEXT, message, outcome, table, value};

/// The schema `reading` of the manual, for numbers below 128. `broker-schema` tests the real formats.
#[derive(Debug)]
pub(crate) struct OneSchema;

impl Codecs for OneSchema {
    fn decode(&self, coding: &CodecCall, payload: &[u8]) -> Result<Value, EvalError> {
        match (coding.schema, payload) {
            ("reading", &[8, number]) => {
                let member = (coding.message.unwrap_or("t"), Ok(Value::Int(number.into())));
                coding.meter.object([member])
            }
            _ => Err(EvalError::new(format!("no reading on {}", coding.topic))),
        }
    }

    fn encode(&self, _: &CodecCall, value: &Value) -> Result<Vec<u8>, EvalError> {
        match value {
            Value::Map(map) => Ok(vec![8, map["t"].to_json().parse().unwrap()]),
            _ => Err(EvalError::new("no map")),
        }
    }

    fn check(&self, coding: &CodecCall, value: &Value) -> Result<bool, EvalError> {
        Ok(self.decode(coding, &value.to_bytes()).is_ok())
    }
}

#[test]
fn the_functions_hand_their_arguments_to_the_schemas() {
    let cases = r#"
        schema_decode('reading', payload) => {"t":21}
        schema_decode('reading', payload, 'Other') => {"Other":21}
        schema_decode('other', payload) => ! schema_decode(): no reading on plant/pump/data
        schema_decode('reading', 5) => ! argument 2 must be a string or binary data
        schema_decode(1, payload) => ! argument 1 must be a string
        schema_encode('reading', schema_decode('reading', payload)) = payload => true
        schema_check('reading', payload) => true
        schema_check('reading') => ! takes 2 to 3 arguments
    "#;
    table(cases, |expression| value(expression, &[8, 21]));
}

#[test]
fn a_query_reports_the_schemas_that_it_references() {
    let named = |columns: &str| {
        let query = Query::parse(&format!("SELECT {columns} FROM 't'")).unwrap();
        query.schemas().map(|names| names.join(" "))
    };
    assert_eq!(named("payload"), None);
    assert_eq!(named("schema_check(clientid, payload)").unwrap(), "");
    let all = "schema_check('a', payload), schema_encode('b', schema_decode('a', payload))";
    assert_eq!(named(all).unwrap(), "a b");
}

#[test]
fn a_rule_selects_the_failures_of_schemas_in_both_spellings() {
    let fields = br#"{"validation":"telemetry","reason":"t is missing","topic":"a"}"#;
    let event =
        broker_sql::Message { topic: "$events/schema_validation_failed", ..message(fields) };
    for source in ["schema_validation_failed", "schema_validation/failed"] {
        let sql = format!("SELECT event, validation, topic FROM '$events/{source}'");
        let wanted = r#"{"event":"schema.validation_failed","validation":"telemetry","topic":"a"}"#;
        assert!(Query::parse(&sql).unwrap().matches_topic(event.topic));
        assert_eq!(outcome(&sql, &event), wanted);
    }
}

#[test]
fn a_transformation_is_a_select_without_from() {
    let cases = r#"
        SELECT payload.t * 2 AS t, clientid => {"t":42,"clientid":"pump"} {}
        SELECT payload.t AS t WHERE t > 21 => unchanged
        SELECT 'a' AS mqtt.topic, 1 AS mqtt.user_properties.n; => - {"topic":"a","user_properties":{"n":1}}
        SELECT payload.t AS t, concat('t=', t) AS mqtt.payload => t=21 {}
        SELECT payload.t AS mqtt.payload.a.b => {"a":{"b":21}} {}
        SELECT payload.missing AS mqtt.payload => - {}
        SELECT payload AS data => {"data":{"t":21}} {}
        SELECT payload(  't') AS t => {"t":21} {}
        SELECT 1 AS a FROM 't' => ! line 1, column 15: remove FROM
        FOREACH payload.a => ! expected `SELECT`, found
        SELECT 1 AS mqtt.qos => ! column 13: a transformation can't set `mqtt.qos`; use one of: mqtt.topic
        SELECT 1 AS mqtt => ! can't set `mqtt`
        SELECT 1 AS mqtt.topic.a => ! can't set `mqtt.topic.a`
        SELECT t => ! a message has no field `t`; write `payload.t`
    "#;
    let run = |sql: &str| -> Result<String, String> {
        let transform = Transform::parse(sql).map_err(|error| error.to_string())?;
        let change =
            transform.run(&message(b"{\"t\": 21}"), &CONTEXT, &Meter::for_checks(0), || Ok(None));
        let Some(change) = change.unwrap() else { return Ok("unchanged".to_owned()) };
        let payload = change.payload.map_or("-".to_owned(), |it| String::from_utf8(it).unwrap());
        Ok(format!("{payload} {}", Value::from(change.parts)))
    };
    table(cases, |sql| run(sql).unwrap_or_else(|error| format!("! {error}")));
}

#[test]
fn a_transformation_uses_its_callers_meter_and_decodes_only_if_it_reads_the_payload() {
    let (meter, message) = (Meter::for_checks(0), message(b"{}"));
    let before = meter.steps_left();
    let transform = Transform::parse("SELECT [1..1000] AS a").unwrap();
    transform.run(&message, &CONTEXT, &meter, || panic!("it decodes")).unwrap();
    assert!(before - meter.steps_left() > 1_000 && !meter.was_exceeded());

    meter.charge_steps(meter.steps_left() - 1_000).unwrap();
    let error = transform.run(&message, &CONTEXT, &meter, || Ok(None)).unwrap_err();
    assert!(error.to_string().contains("it needs too many steps") && meter.was_exceeded());
}

#[test]
fn declared_bytes_that_are_utf8_work_as_strings() {
    let cases = r#"
        json_decode('{"true":1}')[BYTES] => 1
        BYTES = true => true
        bool(BYTES) => true
        upper(BYTES) => "TRUE"
        contains(BYTES, ['true']) => true
        jq('.[0] | .[1:3], . + "!", "<\(.)>", . * 2, . / "r"', [BYTES]) => ["ru","true!","<true>","truetrue",["t","ue"]]
        jq('.[0] as $k | {($k): 1} | ., .[$k], has($k), (.[$k] = 2), del(.[$k])', [BYTES]) => [{"true":1},1,true,{"true":2},{}]
        jq('.[0] as $k | "untrue" | test($k), ltrimstr("un") == $k', [BYTES]) => [true,true]
        jq('.[0] | length, type, null + .', [BYTES]) => [4,"string","dHJ1ZQ=="]
    "#;
    let bytes = "map_get('body', spb_decode(payload))";
    table(cases, |expression| value(&expression.replace("BYTES", bytes), b"\x2a\x04true"));
}
