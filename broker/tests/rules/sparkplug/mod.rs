//! A broker that is Sparkplug Aware, and rules that read its births.

use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_admin_api::{Decoded, path};
use broker_sql::{Meter, Value, sparkplug};
use serde_json::json;

use super::fixture::Single;
use super::{republish, rule};
use crate::support::client::PUBLISH;

const SCHEMA: &str = r#"
[[schema]]
name = "plant"
topics = ["spBv1.0/#"]
versions = [{ version = 1, sparkplug_b = {} }]
"#;
const SQL: &str = r#"FOREACH spb_decode(payload).metrics FROM "spBv1.0/+/DDATA/#""#;
const NBIRTH: &str = "spBv1.0/plant/NBIRTH/edge";
const DBIRTH: &str = "spBv1.0/plant/DBIRTH/edge/pump";
const DDATA: &str = "spBv1.0/plant/DDATA/edge/pump";
const PAYLOAD_FORMAT_INVALID: u8 = 0x99;

/// A node's birth, a device's birth, its data, its next birth, its next data, and data without `seq`.
const PAYLOADS: [&str; 6] = [
    r#"{"timestamp":1,"seq":0,"metrics":[{"name":"bdSeq","timestamp":1,"datatype":4,"long_value":0},
        {"name":"Node Control/Rebirth","timestamp":1,"datatype":11,"boolean_value":false}]}"#,
    r#"{"timestamp":2,"seq":1,"metrics":[{"name":"flow","alias":7,"datatype":9,"float_value":0}]}"#,
    r#"{"timestamp":3,"seq":2,"metrics":[{"alias":7,"timestamp":3,"float_value":1.5}]}"#,
    r#"{"timestamp":4,"seq":3,"metrics":[{"name":"heat","alias":7,"datatype":9,"float_value":0}]}"#,
    r#"{"timestamp":5,"seq":4,"metrics":[{"alias":7,"timestamp":5,"float_value":2.5}]}"#,
    r#"{"timestamp":6,"metrics":[{"alias":7,"timestamp":6,"float_value":3.5}]}"#,
];

fn encoded(json: &str) -> Vec<u8> {
    sparkplug::encode(&Value::from_json(json.as_bytes()).unwrap(), &Meter::for_rule(0, 1)).unwrap()
}

#[test]
fn python_writes_the_same_sparkplug_payloads_as_these_tests() {
    let Some(python) = test_kit::tool("python/bin/python") else { return };
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/rules/sparkplug");
    let output = Command::new(python).current_dir(dir).arg("encode.py").args(PAYLOADS).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let ours = PAYLOADS.map(|json| STANDARD.encode(encoded(json)));
    assert_eq!(Vec::from_iter(String::from_utf8(output.stdout).unwrap().lines()), ours);
}

#[test]
fn sparkplug_births_are_stored_as_certificates_and_resolve_the_aliases_of_later_data() {
    let [node, device, data, reborn, later, bad] = PAYLOADS.map(encoded);
    let names = rule("names", SQL, &[&republish("named", "${item.name}=${item.float_value}")]);
    let mut broker = Single::started(&format!("{names}{SCHEMA}"));
    let (mut named, mut edge) = (broker.subscriber("named"), broker.client("edge"));
    // An edge node doesn't wait between its births and its data.
    for (topic, payload) in [(NBIRTH, &node), (DBIRTH, &device), (DDATA, &data)] {
        edge.publish(topic, payload);
    }
    assert_eq!(named.message().1, b"flow=1.5");
    edge.publish(DBIRTH, &reborn);
    edge.publish(DDATA, &later);
    assert_eq!(named.message().1, b"heat=2.5");

    let certificate = |topic| format!("$sparkplug/certificates/{topic}");
    for (topic, payload) in [(DDATA, &bad), (DBIRTH, &data), (&certificate(DBIRTH), &device)] {
        assert_eq!(edge.publish_acknowledged(topic, payload), PAYLOAD_FORMAT_INVALID, "{topic}");
    }
    broker.drained("names");
    broker.alone.kill();
    broker.start();
    let mut host = broker.subscriber("#");
    for (topic, payload) in [(NBIRTH, &node), (DBIRTH, &reborn)] {
        host.subscribe(&certificate(topic), 0);
        let kept = std::iter::repeat_with(|| host.expect(PUBLISH)).find(|it| it.first & 1 == 1);
        let body = kept.unwrap().body;
        assert!(body[2..].starts_with(certificate(topic).as_bytes()) && body.ends_with(payload));
    }
    let request = json!({"topic": DDATA, "payload_base64": STANDARD.encode(later)});
    let decoded: Decoded = broker.call("POST", path::SCHEMAS_DECODE, &request.to_string());
    assert!(decoded.json.contains(r#""name":"heat""#), "{decoded:?}");
}
