//! The order of a client's events and messages, across connections and brokers.

use broker_config::RuleSpec;
use broker_integration_spec::RuleRecord;
use broker_policy::Record;
use serde_json::{from_value, json};

use super::faults::until;
use crate::support::broker::Broker;
use crate::support::node::policy;

#[test]
fn a_rule_sees_a_roaming_clients_connects_messages_and_disconnects_in_order() {
    let brokers = Broker::cluster(3);
    let sql = r#"SELECT event FROM "in", "$events/client_connected", "$events/client_disconnected"
        WHERE clientid = 'roamer'"#;
    let actions = json!([{"republish": {"topic": "out", "payload": "${event}"}}]);
    let spec: RuleSpec =
        from_value(json!({"name": "r", "sql": sql, "ordered": true, "actions": actions})).unwrap();
    brokers[0].upsert(&policy(&["pump"]), vec![Record::of(&RuleRecord(spec)).unwrap()]);
    for broker in &brokers {
        until(broker, "r", |status| status.queue.is_some());
    }
    let (mut observer, mut taken_over) = (brokers[0].plain("observer"), Vec::new());
    observer.subscribe("out", 0);
    for round in 0..12 {
        let mut client = brokers[round % 3].plain("roamer");
        client.publish("in", b"{}");
        client.ping();
        taken_over.extend((round % 2 == 0).then_some(client));
    }
    for event in ["client.connected", "message.publish", "client.disconnected"].repeat(12) {
        assert_eq!(String::from_utf8(observer.message().1).unwrap(), event);
    }
}
