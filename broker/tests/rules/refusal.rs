//! `when_full = "refuse"` across rules, sessions and brokers.

use broker_admin_api::{BrokerStatus, NearLimit, path};
use broker_config::SessionWhenFull;

use super::fixture::Single;
use super::rule;
use crate::support::broker::Broker;
use crate::support::client::Client;
use crate::support::eventually;
use crate::support::metrics::number;

/// Publishes until a message is refused, and returns the acknowledged payloads.
fn fill(publisher: &mut Client) -> Vec<Vec<u8>> {
    let payloads = (0..5_000).map(|it| it.to_string().into_bytes());
    let accepted =
        Vec::from_iter(payloads.take_while(|it| publisher.publish_acknowledged("in", it) == 0));
    assert!((4..5_000).contains(&accepted.len()), "{}", accepted.len());
    accepted
}

#[test]
fn a_full_session_queue_stops_a_rule_and_then_its_publisher_without_a_loss() {
    [true, false].into_iter().for_each(check_rule);
}

fn check_rule(is_durable: bool) {
    let action = r#"{ republish = { topic = "out", payload = "${payload}", qos = 1 } }"#;
    let rule = rule("r", r#"SELECT * FROM "in""#, &[action]);
    let broker = Single::started(&format!(
        "[sessions]\nqueued_messages_max = 4\ninflight_max = 1\nwhen_full = 'refuse'\n\
         {rule}queue = {{ messages_max = 10, when_full = 'refuse' }}"
    ));
    let mut slow = if is_durable { broker.alone.resume("slow") } else { broker.client("slow") };
    slow.subscribe("out", 1);
    let mut pump = broker.client("pump");
    let mut missing = fill(&mut pump);
    let kind = if is_durable { "durable" } else { "memory" };
    let metric = format!(r#"{kind}_queue_used_percent{{limit="session"}}"#);
    eventually("the metric shows a full queue", || number(broker.alone.metrics, &metric) >= 100);
    let near_limits = || broker.call::<BrokerStatus>("GET", path::STATUS, "").near_limits;
    let is_slow =
        |it: &NearLimit| it.limit == "session queue" && it.largest_text().contains("slow");
    eventually("the status names its client", || {
        pump.publish_acknowledged("in", b"0");
        near_limits().iter().any(is_slow)
    });
    while !missing.is_empty() {
        let payload = slow.acknowledged_message();
        missing.retain(|it| *it != payload);
    }
    eventually("the status is clear", || near_limits().is_empty());
    assert!(broker.dead_letters("r").is_empty());
}

#[test]
fn a_clean_sessions_full_queue_refuses_a_publisher_on_another_broker() {
    let brokers = Broker::cluster_with(3, |raw| {
        let limits = &mut raw.sessions;
        (limits.queued_messages_max, limits.inflight_max, limits.when_full) =
            (4, 1, SessionWhenFull::Refuse);
    });
    let (mut slow, mut publisher) = (brokers[1].plain("slow"), brokers[2].plain("pump"));
    slow.subscribe("in", 1);
    let accepted = fill(&mut publisher);
    eventually("its broker's status names it", || {
        let near_limits = brokers[1].status().near_limits;
        !near_limits.is_empty() && near_limits.iter().all(|it| it.largest_text().contains("slow"))
    });
    for payload in accepted {
        assert_eq!(slow.acknowledged_message(), payload);
    }
    eventually("messages are accepted again", || publisher.publish_acknowledged("in", b"x") == 0);
}

/// A bridge for the topic `in`, with further keys of its `remote`.
fn bridge(direction: &str, remote: &Single, keys: &str) -> String {
    format!(
        "[[bridge]]\nname = 'b'\ntopics = [{{ direction = '{direction}', filter = 'in', qos = 1 }}]\n\
         remote = {{ address = 'mqtt://{}'{keys} }}\n\
         queue = {{ messages_max = 10, when_full = 'refuse' }}\n",
        remote.alone.address
    )
}

#[test]
fn a_bridges_full_queue_refuses_its_publisher_and_keeps_what_it_accepted() {
    let remote = Single::started("");
    let broker = Single::started(&bridge("out", &remote, ", suspended = true"));
    let mut far = remote.client("far");
    far.subscribe("in", 1);
    let accepted = fill(&mut broker.client("pump"));
    broker.edit(&bridge("out", &remote, ""));
    accepted.into_iter().for_each(|payload| assert_eq!(far.acknowledged_message(), payload));
}

#[test]
fn a_bridge_waits_for_a_full_session_queue() {
    let remote = Single::started("");
    let broker = Single::started(&format!(
        "[sessions]\nqueued_messages_max = 4\ninflight_max = 1\nwhen_full = 'refuse'\n{}",
        bridge("in", &remote, "")
    ));
    let (mut slow, mut far) = (broker.alone.resume("slow"), remote.client("far"));
    slow.subscribe("in", 1);
    eventually("the bridge subscribes", || far.publish_acknowledged("in", b"first") == 0);
    let mut missing = Vec::from_iter((0..15).map(|it| it.to_string().into_bytes()));
    missing.iter().for_each(|it| assert_eq!(far.publish_acknowledged("in", it), 0));
    let used = || number(broker.alone.metrics, r#"durable_queue_used_percent{limit="session"}"#);
    eventually("the queue is full", || used() >= 100);
    while !missing.is_empty() {
        let payload = slow.acknowledged_message();
        missing.retain(|it| *it != payload);
    }
}

#[test]
fn no_message_of_an_ordered_rule_overtakes_one_that_a_full_queue_has_refused() {
    let action = r#"{ republish = { topic = "out", payload = "${payload}", qos = 1 } }"#;
    let rule = rule("r", r#"SELECT * FROM "in""#, &[action]);
    // The larger size needs several Raft entries.
    for bytes in [1_000, 100_000] {
        let broker = Single::started(&format!(
            "[mqtt]\npacket_bytes_max = {0}\n\
             [sessions]\nqueued_bytes_max = {0}\ninflight_max = 1\nwhen_full = 'refuse'\n{rule}ordered = true",
            bytes * 5 / 2
        ));
        let mut slow = broker.alone.resume("slow");
        slow.subscribe("out", 1);
        let payloads =
            Vec::from_iter((0..16).map(|n| format!("{n:02}") + &" ".repeat([bytes, 0][n % 2])));
        broker.publish("in", &Vec::from_iter(payloads.iter().map(String::as_str)));
        for payload in payloads {
            assert_eq!(slow.acknowledged_message()[..2], payload.as_bytes()[..2]);
        }
    }
}
