//! Resource usage in the broker's status.

use crate::support::broker::Broker;
use crate::support::client::{Client, connect, publish_qos1};
use crate::support::eventually;
use broker_admin_api::Fill;

#[test]
fn the_status_has_the_use_and_the_limit_of_each_capacity() {
    let broker = Broker::founded_with(|raw| {
        raw.limits.memory_bytes_max = 1_000_000_000;
        raw.sessions.durable_max = 5;
        raw.sessions.queued_messages_total_max = 20;
        raw.retained.messages_max = 4;
        raw.listeners.iter_mut().for_each(|listener| listener.limits.connections = 10);
    });
    let mut silent = Client::plain(broker.process.listener("plain"));
    silent.send(&connect("silent", Some("pump"), b"secret", false));
    silent.receive().unwrap();
    silent.subscribe("news", 1);
    let mut publisher = broker.plain("publisher");
    for _ in 0..3 {
        publisher.send(&publish_qos1("news", &[0; 1000], true));
        publisher.receive().unwrap();
    }
    let usage = eventually("three messages wait", || {
        broker
            .status()
            .usage
            .filter(|usage| usage.queued_messages.used == 3 && usage.memory.used > 0)
    });
    let counts =
        [usage.connections, usage.sessions, usage.queued_messages, usage.retained_messages];
    assert_eq!(counts.map(|Fill { used, max }| (used, max)), [(2, 10), (1, 5), (3, 20), (1, 4)]);
    let kilobytes = [usage.queued_bytes, usage.retained_bytes]
        .map(|Fill { used, max }| (used / 1000, max / 1000));
    assert_eq!(kilobytes, [(3, 200_000), (1, 150_000)]);
    assert_eq!(usage.memory.max, 1_000_000_000);
    assert!(0 < usage.disk.used && usage.disk.used < usage.disk.max, "{usage:?}");
}

#[test]
fn a_limit_that_is_reached_names_its_largest_users_in_the_status_and_the_log() {
    let broker = Broker::founded_with(|raw| {
        raw.sessions.queued_messages_total_max = 10;
        raw.retained.messages_max = 10;
    });
    // Retained messages have owners from this level on.
    let mut silent = Client::plain(broker.process.listener("plain"));
    silent.send(&connect("silent", Some("pump"), b"secret", false));
    silent.receive().unwrap();
    silent.subscribe("news/#", 1);
    let mut publisher = broker.plain("publisher");
    for number in 0..10 {
        publisher.send(&publish_qos1(&format!("news/{number}"), b"x", true));
        publisher.receive().unwrap();
    }
    let expected = [
        r#"queued messages: user "pump" with 10 (client "silent")"#,
        r#"retained messages: user "pump" with 10 (client "publisher", topic "news/0")"#,
    ];
    eventually("the status names the users", || {
        let limits = broker.status().near_limits.into_iter();
        limits.map(|it| format!("{}: {}", it.limit, it.largest_text())).eq(expected).then_some(())
    });
    let line =
        broker.process.log("a shared limit is reached: the cluster's status says what to do");
    assert!(
        line["largest_users"].as_str().unwrap().starts_with(r#"user "pump" with 10"#),
        "{line}"
    );
}

#[test]
fn the_limit_of_subscriptions_names_its_largest_users() {
    let broker = Broker::founded_with(|raw| raw.sessions.queued_bytes_total_max = 2 << 20);
    let mut client = broker.plain("requester");
    let filter = |number| format!("replies/{number}/{}", "x".repeat(1_000));
    (0..800).for_each(|number| client.subscribe(&filter(number), 0));
    eventually("the status names the user", || {
        let near = broker.status().near_limits.pop()?;
        (near.limit == "subscription bytes" && near.largest_text().contains("requester"))
            .then_some(())
    });
}
