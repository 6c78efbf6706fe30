//! Schemas in real broker processes.

mod cluster;
mod dry_run;
mod standalone;
mod validation;

use crate::support::client::{Client, PUBACK, Packet, publish_qos1};

/// A temperature of at most 200.
const TEMPERATURE: &str = r#"{"type": "object", "required": ["temperature"],
    "properties": {"temperature": {"type": "number", "maximum": 200}}}"#;
const GOOD: &[u8] = br#"{"temperature": 20}"#;
const BAD: &[u8] = br#"{"temperature": 250}"#;
const TOO_HOT: &str = "temperature is above the maximum of 200";

/// A `[[schema]]` table for the topic of its name. Each item is the rest of a version.
fn table(name: &str, keys: &str, versions: &[&str]) -> String {
    let versions = (1..).zip(versions).map(|(n, rest)| format!("{{ version = {n}, {rest} }}"));
    let versions = Vec::from_iter(versions).join(", ");
    format!("[[schema]]\nname = {name:?}\ntopics = [{name:?}]\nversions = [{versions}]\n{keys}\n")
}

fn json_schema(source: &str) -> String {
    format!("json_schema.source = {source:?}")
}

#[track_caller]
fn assert_holds(packet: &Packet, texts: &[&str]) {
    let body = String::from_utf8_lossy(&packet.body);
    assert!(texts.iter().all(|text| body.contains(text)), "{body:?} lacks one of {texts:?}");
}

#[track_caller]
fn assert_refused(client: &mut Client, topic: &str, payload: &[u8], reason: &str) {
    client.send(&publish_qos1(topic, payload, false));
    let answer = client.expect(PUBACK);
    assert_eq!(answer.body.get(2), Some(&0x99), "{topic}");
    assert_holds(&answer, &[reason]);
}

/// It passes with or without subscribers.
#[track_caller]
fn assert_passes(client: &mut Client, topic: &str, payload: &[u8]) {
    assert!(client.publish_acknowledged(topic, payload) < 0x80, "{topic}");
}
