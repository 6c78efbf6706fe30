//! Idempotency keys and replies across three brokers.

use broker_admin_api::Role;
use broker_integration_spec::RuleRecord;
use broker_policy::Record;
use serde_json::{from_value, json};

use super::{Curl, brokers, check, next};
use crate::rules::faults::until;
use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::node::policy;

fn pump(broker: &Broker) -> Curl {
    Curl::secure(broker).with("-u", "pump:secret")
}

#[test]
fn a_retry_on_any_broker_is_deduplicated_even_concurrently_and_after_a_leader_crash() {
    let Some(mut brokers) = brokers(3, |_| {}) else { return };
    let leads = |broker: &Broker| broker.status().raft.role == Role::Leader;
    let leader = eventually("a broker leads", || brokers.iter().position(leads));
    brokers.swap(leader, 2);
    for last in ["before", "after"] {
        let curls: Vec<_> = brokers.iter().map(pump).collect();
        let mut devices = [(0, "t"), (1, "$share/g/t")].map(|(at, filter)| {
            let mut device = brokers[at].plain(filter);
            device.subscribe(filter, 1);
            device
        });
        std::thread::scope(|scope| {
            for curl in curls.iter().cycle().take(6) {
                scope.spawn(|| check(&curl.key("k").insist("/topics/t?qos=1", "open"), 200, ""));
            }
        });
        // Each broker's last message follows all its others.
        for curl in &curls {
            check(
                &curl.key(&format!("{last}{}", curl.url)).insist("/topics/t?qos=1", last),
                200,
                "",
            );
        }
        let mut expected = vec![last.as_bytes(); curls.len()];
        expected.extend((last == "before").then_some(&b"open"[..]));
        for device in &mut devices {
            let mut got: Vec<_> = expected.iter().map(|_| device.acknowledged_message()).collect();
            got.sort();
            assert_eq!(got, expected);
        }
        brokers.truncate(2);
        eventually("another broker leads", || brokers.iter().any(leads));
    }
    assert_eq!(brokers[1].metric("idempotency_keys"), 6);
}

#[test]
fn a_qos_0_message_for_a_rule_gets_no_success_without_a_quorum() {
    let Some(mut brokers) = brokers(3, |_| {}) else { return };
    let actions = json!([{"republish": {"topic": "out"}}]);
    let spec = json!({"name": "r", "sql": r#"SELECT * FROM "in""#, "actions": actions});
    let rule = Record::of(&RuleRecord(from_value(spec).unwrap())).unwrap();
    brokers[0].upsert(&policy(&["pump"]), vec![rule]);
    until(&brokers[0], "r", |status| status.queue.is_some());
    let curl = pump(&brokers[0]);
    check(&curl.insist("/topics/in", "kept"), 200, "");
    brokers.truncate(1);
    check(&curl.post("/topics/in", "lost"), 503, "");
}

#[test]
fn a_device_replies_from_another_broker_and_a_retry_waits_without_resending_the_request() {
    let Some(brokers) = brokers(3, |_| {}) else { return };
    let mut device = brokers[2].plain("device");
    device.subscribe("valve/+", 0);
    let curl = pump(&brokers[0]);
    let asking = std::thread::spawn(move || curl.post("/topics/valve/get?reply=60s", ""));
    let back = next(&mut device, |asked| asked.properties.response_topic.unwrap().to_owned());
    assert!(back.starts_with("replies/valve/get/"), "{back}");
    device.publish(&back, b"closed");
    check(&asking.join().unwrap(), 200, "closed");

    let late = pump(&brokers[0]).key("k").insist("/topics/valve/set?reply=1ms", "open");
    let back = next(&mut device, |asked| asked.properties.response_topic.unwrap().to_owned());
    check(&late, 504, &back);
    let curl = pump(&brokers[1]).key("k");
    let retry = std::thread::spawn(move || curl.insist("/topics/valve/set?reply=60s", "open"));
    eventually("the retry has its reply", || {
        device.publish(&back, b"opened");
        retry.is_finished()
    });
    check(&retry.join().unwrap(), 200, "opened");
    assert_eq!(device.message_before_ping(), None);

    assert!(pump(&brokers[0]).insist("/topics/state?qos=1&retain=true", "on").status() < 300);
    eventually("it is read elsewhere", || pump(&brokers[1]).get("/retained/state").text() == "on");
}
