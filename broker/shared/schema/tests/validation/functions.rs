//! Tests of SQL functions with real schemas, and of decoding payloads for display.

use broker_admin_api::Decoded;
use broker_sql::Query;

use super::*;

const AVRO: &str = "[[versions]]\nversion = 2\n\
    avro.source = '{type: record, name: R, fields: [{name: t, type: string}]}'";

fn value(schemas: &Schemas, expression: &str) -> String {
    let query = Query::parse(&format!("SELECT {expression} AS v FROM 'in'")).unwrap();
    let context = Context { schemas: Some(schemas), ..Context::default() };
    let rows = query.run(&message("in", "\x08\x15"), &context);
    rows.map_or_else(|error| error.to_string(), |rows| rows[0].to_json())
}

#[test]
fn rules_decode_encode_and_check_by_name() {
    let retired = READING.replace("version = 1", "version = 1\nretired = true");
    let schemas = set([
        schema("reading", "in", &[READING]),
        schema("json", "other", &[UP_TO_200]),
        schema("avro", "other", &[&retired, AVRO]),
        Schema::broken(&spec("broken", "other", &[READING]), "too new"),
    ]);
    let cases = [
        ("schema_decode('reading', payload)", r#"{"v":{"t":21}}"#),
        ("schema_decode('reading', payload, 'Reading')", r#"{"v":{"t":21}}"#),
        ("schema_decode('reading', payload, 'Order')", r#"{"v":{"n":21}}"#),
        ("schema_decode('reading', payload, 'None')", "declares no message of that name"),
        ("schema_decode('reading', 'hi')", "schema reading: "),
        ("schema_decode('avro', payload)", r#"{"v":{"t":21}}"#),
        ("schema_check('avro', payload)", r#"{"v":false}"#),
        ("schema_check('reading', payload)", r#"{"v":true}"#),
        (r#"bin2hexstr(schema_encode('avro', '{"t": "a"}'))"#, r#"{"v":"0261"}"#),
        ("schema_encode('json', schema_decode('reading', payload))", r#"{"v":"{\"t\":21}"}"#),
        (r#"schema_encode('json', '{"t": 250}')"#, TOO_HOT),
        (r#"schema_check('json', json_decode('{"t": 250}'))"#, r#"{"v":false}"#),
        (r#"schema_check('json', json_decode('{"t": 20}'))"#, r#"{"v":true}"#),
        ("schema_check('none', payload)", "there is no schema of that name"),
        ("schema_check('broken', payload)", "can't be compiled"),
    ];
    for (expression, wanted) in cases {
        let got = value(&schemas, expression);
        assert!(got.contains(wanted), "{expression}: {got}");
    }
}

#[test]
fn a_payload_is_read_by_the_first_schema_of_its_topic_that_it_fits() {
    let schemas = set([schema("a", "in", &[AVRO]), schema("b", "+", &[READING])]);
    let Decoded { read_by, json } = schemas.decode("in", b"\x08\x15").unwrap().into();
    assert_eq!((&*read_by, &*json), ("Protobuf, schema b, version 1", r#"{"t":21}"#));
    assert!(schemas.decode("in", b"\xff").unwrap_err().starts_with("schema a: "));
    assert!(schemas.decode("a/b", b"").unwrap_err().starts_with("no schema"));
}
