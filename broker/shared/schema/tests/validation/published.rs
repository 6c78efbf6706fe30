//! Schemas and payloads in the forms that other projects publish.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use broker_config::SchemaSpec;
use broker_schema::{Schema, Schemas, inline_file};
use broker_sql::sparkplug::Arrival;
use broker_sql::{CodecCall, Codecs, Meter};
use flate2::write::{GzEncoder, ZlibEncoder};
use serde_json::{Value, json};

const TOPIC: &str = "spBv1.0/g/NDATA/n";

fn compile(
    mut version: Value,
    options: Value,
    files: &[(&str, String)],
) -> Result<Schemas, String> {
    version["version"] = 1.into();
    let spec = json!({"name": "s", "topics": ["#"], "versions": [version], "json": options});
    let mut spec: SchemaSpec = serde_json::from_value(spec).unwrap();
    let find = |path: &Path| {
        files
            .iter()
            .find(|(name, _)| std::path::absolute(path).ok() == std::path::absolute(name).ok())
    };
    inline_file(&mut spec.versions[0], &|path| find(path).is_some(), &mut |path| {
        Ok(find(path).unwrap().1.clone().into())
    })?;
    Ok(Schemas::new([Arc::new(Schema::compile(&spec).map_err(|error| error.to_string())?)]))
}

fn inline(schema: Value, options: Value) -> Schemas {
    compile(json!({"json_schema": {"source": schema.to_string()}}), options, &[]).unwrap()
}

/// The payload as JSON, or why it is invalid.
fn decode(schemas: &Schemas, payload: impl AsRef<[u8]>) -> Result<String, String> {
    schemas.all()[0].check(TOPIC, payload.as_ref()).map_err(|error| error.to_string())?;
    schemas.decode(TOPIC, payload.as_ref()).map(|decoded| decoded.value.to_json())
}

#[test]
fn references_reach_other_files_in_every_draft_and_never_the_network() {
    let drafts = [
        "http://json-schema.org/draft-04/schema#",
        "http://json-schema.org/draft-07/schema#",
        "https://json-schema.org/draft/2020-12/schema",
    ];
    for (outer, inner) in drafts.into_iter().flat_map(|outer| drafts.map(|inner| (outer, inner))) {
        for address in [
            "../common.json",
            "file:../common.json",
            "https://models.example/v1/common.json",
            "https://models.example/none.json",
        ] {
            let root = json!({"$schema": outer, "properties": {"u": {"$ref": format!("{address}#/definitions/u")}}});
            let unit = json!({"anyOf": [{"$ref": "#/definitions/c"}, {"type": "array", "items": {"$ref": "air/schema.json"}}]});
            let common =
                json!({"$schema": inner, "definitions": {"u": unit, "c": {"enum": ["C"]}}});
            let files =
                [("m/air/schema.json", root.to_string()), ("m/common.json", common.to_string())];
            let schemas = compile(json!({"json_schema": {"file": files[0].0}}), json!({}), &files);
            let payloads =
                [r#"{"u":"C"}"#, r#"{"u":"F"}"#, r#"{"u":[{"u":"C"}]}"#, r#"{"u":[{"u":1}]}"#];
            match schemas.map(|it| payloads.map(|payload| decode(&it, payload).is_ok())) {
                Err(error) if address.contains("none") => {
                    assert!(error.contains("not fetched"), "{error}")
                }
                verdicts => assert_eq!(
                    verdicts,
                    Ok([true, false, true, false]),
                    "{outer} {inner} {address}"
                ),
            }
        }
    }
}

#[test]
fn a_reference_reaches_only_the_schemas_near_its_file() {
    let (plain, named) = (r#"{"title": "secret"}"#, r#"{"$id": "https://a.example/v1/c.json"}"#);
    let draft = r#"{"$schema": "http://json-schema.org/draft-07/schema#"}"#;
    let (refused, missing) = ("add $schema or $id", "not fetched");
    for (file, address, target, content, expected) in [
        ("/m/s.json", "file:c.json", "/m/c.json", plain, "loads"),
        ("/m/s.json", "parts/c.json", "/m/parts/c.json", plain, "loads"),
        ("/m/env/air/s.json", "https://b.example/all/c.json", "/m/all/c.json", named, "loads"),
        ("/m/1/2/3/4/5/s.json", "c.json", "/m/c.json", draft, "loads"),
        ("/m/1/2/3/4/5/6/s.json", "c.json", "/m/c.json", draft, missing),
        ("/m/s.json", "https://a.example/v2/c.json", "/m/c.json", named, missing),
        ("/m/s.json", "https://b.example/home/c.json", "/home/c.json", draft, missing),
        ("/m/s.json", "../home/c.json", "/home/c.json", draft, missing),
        ("/s.json", "home/c.json", "/home/c.json", draft, missing),
        ("/m/s.json", ".docker/c.json", "/m/.docker/c.json", plain, refused),
        ("/m/air/s.json", "https://b.example/c.json", "/m/c.json", plain, refused),
        ("/m/air/s.json", "../c.json", "/m/c.json", r#"{"$schema": "tool.json"}"#, refused),
    ] {
        let files = [(file, json!({"$ref": address}).to_string()), (target, content.to_owned())];
        let result = compile(json!({"json_schema": {"file": file}}), json!({}), &files);
        let result = result.err().unwrap_or("loads".into());
        assert!(result.contains(expected), "{file} {address}: {result}");
    }
}

#[test]
fn an_import_from_another_directory_must_be_a_proto_file() {
    for (name, loads) in [("b.proto", true), ("b.txt", false)] {
        let (source, path) = (format!("import '{name}'; message A {{}}"), format!("/m/{name}"));
        let files = [("/m/a/a.proto", source), (&path, "message B {}".into())];
        let result = compile(json!({"protobuf": {"file": files[0].0}}), json!({}), &files);
        assert_eq!(result.is_ok(), loads, "{name}");
    }
}

#[test]
fn avro_and_sparkplug_bytes_are_base64_even_if_they_are_utf8() {
    for (version, payload) in [
        (json!({"avro": {"source": r#"{"type": "bytes"}"#}}), &b"\x081234"[..]),
        (json!({"avro": {"source": "{type: fixed, name: F, size: 4}"}}), b"1234"),
        (json!({"sparkplug_b": {}}), b"\x08\x01\x12\x09\x10\x01\x82\x01\x041234\x18\x01"),
    ] {
        let json = decode(&compile(version, json!({}), &[]).unwrap(), payload).unwrap();
        assert!(json.contains(r#""MTIzNA==""#), "{json}");
    }
}

#[test]
fn text_that_is_json_is_a_string_only_if_the_schema_asks_for_one() {
    let (string, small) = (json!({"type": "string"}), json!({"maximum": 5}));
    for (schema, expected) in [
        (json!({"anyOf": [small, {"minimum": 10}]}), None),
        (json!({"anyOf": [small, {"const": "off"}]}), None),
        (json!({"$ref": "#/$defs/a", "$defs": {"a": small, "b": string}}), None),
        (json!({"allOf": [{"minimum": 5}]}), Some("7")),
        (json!({"allOf": [string]}), Some(r#""7""#)),
        (json!({"oneOf": [{"type": "null"}, string]}), Some(r#""7""#)),
        (json!({"$ref": "#/$defs/a", "$defs": {"a": string}}), Some(r#""7""#)),
    ] {
        let decoded = decode(&inline(schema.clone(), json!({"encoding": "text"})), "7");
        assert_eq!(decoded.ok().as_deref(), expected, "{schema}");
    }
}

#[test]
fn imports_resolve_from_the_root_of_the_tree_and_bytes_are_always_base64() {
    let files = [
        ("api/up/up.proto", "import 'common/raw.proto'; message Up { Raw raw = 1; }"),
        ("api/common/raw.proto", "message Raw { bytes data = 1; }"),
    ];
    let files = files.map(|(name, text)| (name, format!("syntax = 'proto3'; {text}")));
    let schemas = compile(json!({"protobuf": {"file": files[0].0}}), json!({}), &files).unwrap();
    assert_eq!(
        decode(&schemas, b"\x0a\x06\x0a\x041234").unwrap(),
        r#"{"raw":{"data":"MTIzNA=="}}"#
    );
}

#[test]
fn ordinary_patterns_load_and_are_charged_their_actual_cost() {
    for (pattern, good, bad) in [
        ("^.{1,255}$", "é".repeat(255), "é".repeat(256)),
        (r"^[\w-.]+$", "a-b.c".into(), "a,b".into()),
        ("^a[^]*$", "a\n".into(), "b".into()),
        (r"^{[[a]}$", "{[}".into(), "{b}".into()),
        (r"\bon\b", "é on".into(), "one".into()),
    ] {
        let schemas = inline(json!({"items": {"pattern": pattern}}), json!({}));
        assert_eq!(
            decode(&schemas, json!(vec![good; 100]).to_string()).map(drop),
            Ok(()),
            "{pattern}"
        );
        assert!(
            decode(&schemas, json!([bad]).to_string())
                .unwrap_err()
                .contains("does not match the pattern")
        );
    }
}

#[test]
fn formats_can_be_ignored_and_text_needs_no_quotes() {
    for is_ignored in [false, true] {
        let schemas = inline(json!({"format": "date-time"}), json!({"ignore_formats": is_ignored}));
        assert_eq!(decode(&schemas, r#""2026-01-01T10:00:00""#).is_ok(), is_ignored);
        assert!(decode(&schemas, "1\0").unwrap_err().contains("NUL"));
    }
    let schemas = inline(json!({"enum": ["ON", "1", 21.5]}), json!({"encoding": "text"}));
    let decoded =
        ["ON", "1", "21.5\0", "OFF"].map(|payload| decode(&schemas, payload).unwrap_or_default());
    assert_eq!(decoded, [r#""ON""#, r#""1""#, "21.5", ""]);
}

#[test]
fn cbor_is_validated_decoded_and_encoded() {
    let schemas = inline(json!({"properties": {"t": {"maximum": 2}}}), json!({"encoding": "cbor"}));
    let payload = b"\xbf\x61t\xf9\x3e\x00\x21\x83\xf5\xc1\x20\x5f\x41a\x41b\xff\xff";
    assert_eq!(decode(&schemas, payload).unwrap(), r#"{"t":1.5,"-2":[true,-1,"YWI="]}"#);
    let call = CodecCall {
        schema: "s",
        arrival: Arrival::Now,
        message: None,
        topic: TOPIC,
        meter: &Meter::for_checks(0),
    };
    let encoded = schemas.encode(&call, &schemas.decode(TOPIC, payload).unwrap().value).unwrap();
    assert_eq!(decode(&schemas, encoded), decode(&schemas, payload));
    for (payload, reason) in [
        (&b"\xa1\x61t\x03"[..], "maximum"),
        (b"\xa2\x01\x01\x611\x01", "duplicate"),
        (b"\x01\x01", "after"),
        (b"\xa1\x61t\xf9\x7c\x00", "not finite"),
        (b"\x9a\xff\xff\xff\xff", "well-formed"),
        (&[0x81; 100], "nested"),
    ] {
        assert!(decode(&schemas, payload).unwrap_err().contains(reason), "{reason}");
    }
}

#[test]
fn compressed_sparkplug_payloads_are_checked_by_their_content_within_the_budget() {
    let schemas = compile(json!({"sparkplug_b": {}}), json!({}), &[]).unwrap();
    let bodies = |content: &[u8]| {
        let (mut zlib, mut gzip) = (
            ZlibEncoder::new(Vec::new(), Default::default()),
            GzEncoder::new(Vec::new(), Default::default()),
        );
        zlib.write_all(content).and(gzip.write_all(content)).unwrap();
        [zlib.finish().unwrap(), gzip.finish().unwrap()]
    };
    let envelope = |body: Vec<u8>| {
        let length = [body.len() as u8 | 0x80, (body.len() >> 7) as u8];
        [&b"\x22\x12SPBV1.0_COMPRESSED\x2a"[..], &length, &body].concat()
    };
    let envelopes = |content: &[u8]| bodies(content).map(envelope);
    let data =
        [&b"\x08\x01\x12\x07\x10\x01\x65"[..], &21.3_f32.to_le_bytes(), b"\x18\x01"].concat();
    for (content, text) in [
        (&data[..], ":21.3}"),
        (&data[..11], "seq is missing"),
        (&envelopes(&data)[0], "nested"),
        (&vec![0; 5 << 20], "too many steps"),
    ] {
        for envelope in envelopes(content) {
            let (Ok(result) | Err(result)) = decode(&schemas, envelope);
            assert!(result.contains(text), "{result}");
        }
    }
    let ([zlib, gzip], [_, unnamed]) = (bodies(&data), bodies(b"\x12\x00"));
    let with_metric = |name: &[u8]| {
        [b"\x12\x11\x0a\x09", name, b"\x7a\x04GZIP", &envelope(gzip.clone())].concat()
    };
    for (payload, text) in [
        (envelope([gzip.clone(), unnamed].concat()), "metrics[1] has neither"),
        (envelope(zlib.repeat(2)), "trailing bytes"),
        (with_metric(b"algorithm"), ":21.3}"),
        (with_metric(b"unchecked"), "malformed compression envelope"),
    ] {
        let (Ok(result) | Err(result)) = decode(&schemas, payload);
        assert!(result.contains(text), "{result}");
    }
}

#[test]
fn active_avro_versions_that_read_the_same_bytes_differently_are_reported() {
    let version = |number, names: &str| {
        let fields = Vec::from_iter(
            names.chars().map(|name| json!({"name": name, "type": "int", "default": 0})),
        );
        json!({"version": number, "avro": {"source": json!({"type": "record", "name": "R", "fields": fields}).to_string()}})
    };
    for (names, count) in [("ba", 1), ("ac", 1), ("abc", 0), ("a", 0)] {
        let spec = serde_json::from_value(
            json!({"name": "s", "versions": [version(1, "ab"), version(2, names)]}),
        )
        .unwrap();
        assert_eq!(
            Schema::compile(&spec).unwrap().check_compat(None).unwrap().len(),
            count,
            "{names}"
        );
    }
}

#[test]
fn a_single_object_header_is_never_read_as_the_data_of_another_version() {
    let old = r#"{"name":"a","type":"int"},{"name":"b","type":"double"}"#;
    let [old, new] = [
        old.to_owned(),
        format!("{old},{}", old.replace("\"a\"", "\"c\"").replace("\"b\"", "\"d\"")),
    ]
    .map(|fields| format!(r#"{{"name":"R","type":"record","fields":[{fields}]}}"#));
    let parsed = apache_avro::Schema::parse_str(&old).unwrap();
    let fingerprint = parsed.fingerprint::<apache_avro::rabin::Rabin>().bytes;
    let payload = [&[0xc3, 1][..], &fingerprint, &[14], &21.5f64.to_le_bytes()].concat();
    for (retired, expected) in [(false, Some(r#"{"a":7,"b":21.5}"#)), (true, None)] {
        let versions = json!([
            {"version": 1, "avro": {"source": old}, "retired": retired},
            {"version": 2, "avro": {"source": new}},
        ]);
        let spec = json!({"name": "s", "topics": ["#"], "versions": versions});
        let schema = Schema::compile(&serde_json::from_value(spec).unwrap()).unwrap();
        assert_eq!(decode(&Schemas::new([Arc::new(schema)]), &payload).ok().as_deref(), expected);
    }
}

#[test]
fn a_descriptor_set_that_the_compiler_cannot_handle_is_refused() {
    // One file with the syntax `editions`, and one with a message named `.`.
    for (set, reason) in
        [("Cg0KAWFiCGVkaXRpb25z", "editions"), ("CggKAWEiAwoBLg==", "not a valid name")]
    {
        let error =
            compile(json!({"protobuf": {"descriptor_set": set}}), json!({}), &[]).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn a_number_that_a_float_would_round_is_encoded_as_a_double() {
    let union = json!({"avro": {"source": r#"["null", "float", "double"]"#}});
    let meter = &Meter::for_checks(0);
    let call = CodecCall { schema: "s", arrival: Arrival::Now, message: None, topic: TOPIC, meter };
    for schemas in
        [compile(union, json!({}), &[]).unwrap(), inline(json!({}), json!({"encoding": "cbor"}))]
    {
        for number in ["1700000000.250000000001", "16777217"] {
            let value = broker_sql::Value::from_json(number.as_bytes()).unwrap();
            let decoded = decode(&schemas, schemas.encode(&call, &value).unwrap()).unwrap();
            assert_eq!(decoded.parse::<f64>(), number.parse());
        }
    }
}

#[test]
fn the_default_of_a_union_is_written_as_its_first_branch() {
    let source =
        r#"{type: record, name: R, fields: [{name: a, type: [double, long], default: 1}]}"#;
    let schemas = compile(json!({"avro": {"source": source}}), json!({}), &[]).unwrap();
    let meter = &Meter::for_checks(0);
    let call = CodecCall { schema: "s", arrival: Arrival::Now, message: None, topic: TOPIC, meter };
    let encoded = schemas.encode(&call, &broker_sql::Value::from_json(b"{}").unwrap()).unwrap();
    assert_eq!(encoded, [&[0][..], &1f64.to_le_bytes()].concat());
}
