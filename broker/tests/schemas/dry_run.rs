//! Routes that test, infer, decode and describe schemas.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_admin_api::{
    Decoded, ErrorBody, Gathered, Inferred, SchemaDetail, SchemaTestResult, path,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{BAD, GOOD, TEMPERATURE, TOO_HOT, assert_passes, json_schema, table};
use crate::rules::fixture::Single;

const READING: &str =
    "syntax = 'proto3';\nimport 'unit.proto';\nmessage R { int32 n = 1; U u = 2; }";

fn started() -> Single {
    let unit = "syntax = 'proto3'; enum U { C = 0; }";
    let protobuf =
        format!("protobuf = {{ source = {READING:?}, imports.'unit.proto' = {unit:?} }}");
    let keys = "on_failure = { action = 'divert', topic = 'bad/${topic}' }\n\
                behaviour.messages_max = 9\ntransform = 'SELECT payload.n AS n'";
    Single::started(
        &(table("t", "", &[&json_schema(TEMPERATURE)]) + &table("p", keys, &[&protobuf])),
    )
}

fn post<T: DeserializeOwned>(broker: &Single, path: &str, body: &Value) -> T {
    broker.call("POST", path, &body.to_string())
}

fn sample(topic: &str, payload: &[u8]) -> Value {
    json!({"topic": topic, "payload_base64": STANDARD.encode(payload)})
}

#[test]
fn a_dry_run_reports_failures_and_incompatibilities_and_enforces_nothing() {
    let broker = started();
    let trial = |name: Option<&str>, format: &str, source: &str| -> SchemaTestResult {
        let definition = json!({"format": format, "source": source});
        let messages = [sample("new", GOOD), sample("new", BAD)];
        let body = json!({"name": name, "topics": ["new"], "definition": definition, "messages": messages});
        post(&broker, path::SCHEMAS_TEST, &body)
    };
    let new = trial(None, "json_schema", TEMPERATURE);
    assert_eq!(new.misfits, [None, Some(TOO_HOT.to_owned())]);
    assert!(
        new.manifest.contains("topics: [\"new\"]\n  versions:\n  - version: 1\n    jsonSchema: |")
    );
    let narrower = trial(Some("t"), "json_schema", &TEMPERATURE.replace("200", "9"));
    assert!(narrower.incompatible.unwrap().starts_with("version 2 is not backward compatible"));
    let wider = trial(Some("t"), "json_schema", &TEMPERATURE.replace("200", "900"));
    assert_eq!((wider.incompatible, wider.misfits), (None, vec![None, None]));
    let imported = trial(Some("p"), "protobuf", &READING.replace('}', "int32 m = 3; }"));
    assert_eq!((imported.error, imported.incompatible), (None, None));
    let broken = trial(None, "json_schema", "{\n\"type\": 7}");
    assert_eq!((broken.error.unwrap().line, broken.misfits.len()), (Some(2), 0));
    assert_passes(&mut broker.client("pump"), "new", BAD);

    let sparkplug = json!({"format": "sparkplug_b"});
    for (route, body, said) in [
        (path::SCHEMAS_TEST, json!({"name": "x", "definition": sparkplug}), "there is no schema"),
        (path::SCHEMAS_INFER, json!({"messages": vec![sample("t", GOOD); 101]}), "at most 100"),
        (path::SCHEMAS_INFER, json!({"messages": [sample("t", b"\xff")]}), "at least one"),
        (path::SCHEMAS_DECODE, json!({"topic": "p", "payload_base64": "?"}), "not Base64"),
    ] {
        assert!(post::<ErrorBody>(&broker, route, &body).message.contains(said), "{said}");
    }
}

#[test]
fn a_schema_is_inferred_described_and_decodes_its_payloads() {
    let broker = started();
    let messages = [sample("t", GOOD), sample("t", BAD), sample("t", b"\xff")];
    let inferred: Inferred = post(&broker, path::SCHEMAS_INFER, &json!({"messages": messages}));
    let trial = json!({"definition": inferred.definition, "messages": messages});
    let tried: SchemaTestResult = post(&broker, path::SCHEMAS_TEST, &trial);
    assert!(tried.misfits.iter().map(Option::is_some).eq([false, false, true]));
    assert_eq!(inferred.skipped, 1);

    let decode = |topic, payload| -> Option<Decoded> {
        post(&broker, path::SCHEMAS_DECODE, &sample(topic, payload))
    };
    let Decoded { read_by, json } = decode("p", b"\x08\x07").unwrap();
    assert!(read_by == "Protobuf, schema p, version 1" && json.contains("\"n\":7"), "{json}");
    assert_eq!(
        [decode("t", GOOD), decode("p", b"hi"), decode("other", b"\x08\x07")],
        [None, None, None]
    );
    let birth = decode("spBv1.0/plant/NDATA/edge", b"\x08\x05\x18\x01").unwrap();
    assert!(birth.read_by == "Sparkplug B" && birth.json.contains("\"seq\":1"), "{birth:?}");

    let document: Value = broker.call("GET", path::SCHEMAS_ASYNCAPI, "");
    assert_eq!(document["info"]["title"], "alone-0");
    let detail: Gathered<SchemaDetail> = post(&broker, path::SCHEMAS_READ, &json!({"name": "p"}));
    let SchemaDetail { summary, versions, manifest, .. } = detail.answer;
    assert_eq!((&*summary.formats[0], &*versions[0].definition.source), ("Protobuf", READING));
    let manifest: operator_api::MqttSchema = serde_yaml::from_str(&manifest).unwrap();
    let spec = serde_json::to_value(manifest.spec).unwrap();
    assert_eq!(spec["versions"][0]["protobuf"]["source"], format!("{READING}\n"));
    assert!(spec["versions"][0]["protobuf"]["imports"]["unit.proto"].is_string());
    assert_eq!(spec["onFailure"], json!({"action": "Divert", "topic": "bad/${topic}"}));
    assert_eq!(
        (&spec["behaviour"]["messagesMax"], spec["transform"].is_string()),
        (&json!(9), true)
    );
}
