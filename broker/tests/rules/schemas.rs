//! Rules that call the functions of schemas.

use broker_admin_api::{RuleTestResult, path};
use serde_json::json;

use super::fixture::Single;
use super::{republish, rule};

const SQL: &str = r#"SELECT schema_decode('reading', payload) AS r FROM "in""#;
/// The bytes 8 and 21 are `{"t": 21}`.
const SCHEMA: &str = r#"
[[schema]]
name = "reading"
versions = [{ version = 1, protobuf.source = 'syntax = "proto3"; message Reading { int32 t = 1; }' }]
"#;

#[test]
fn a_rule_turns_protobuf_into_json_and_its_messages_wait_for_a_missing_schema() {
    let decode = rule("decode", SQL, &[&republish("out", "${r}")]) + "ordered = true\n";
    let broker = Single::started(&decode);
    broker.until_problem("decode", r#"there is no schema "reading""#);
    let mut subscriber = broker.subscriber("out");
    broker.publish("in", &["\x08\x15", "hi"]);
    broker.until("decode", |status| status.queue.is_some_and(|queue| queue.messages == 2));

    broker.edit(&format!("{decode}{SCHEMA}"));
    assert_eq!(subscriber.message().1, br#"{"t":21}"#);
    let [letter] = broker.dead_letters("decode").try_into().unwrap();
    assert!(letter.payload == "hi" && letter.reason.contains("schema reading"), "{letter:?}");

    let trial = json!({"sql": SQL, "messages": [{"topic": "in", "payload_base64": "CBU="}]});
    let tried: RuleTestResult = broker.call("POST", path::RULES_TEST, &trial.to_string());
    assert_eq!(tried.results[0].rows, [r#"{"r":{"t":21}}"#]);
}
