//! Session failover when one of three brokers is killed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use broker_admin_api::BrokerState;

use crate::support::broker::Broker;
use crate::support::client::{Client, connect_with_will};
use crate::support::durable::{Publisher, Role, Subscriber, until_flows, until_received};
use crate::support::eventually;
use crate::support::load::Load;

fn role(
    client_id: &'static str,
    brokers: &[Broker],
    order: [usize; 3],
    stop: &Arc<AtomicBool>,
) -> Role {
    let places = order.map(|number| brokers[number].process.listener("plain")).to_vec();
    Role::new(client_id, Some("pump"), places, stop)
}

#[test]
fn any_node_resumes_any_session_after_the_death_of_any_one() {
    let mut brokers = Broker::cluster(3);
    let places = [[0, 1, 2], [1, 2, 0], [2, 0, 1]]
        .map(|order| order.map(|number| brokers[number].process.listener("plain")).to_vec());
    let load = Load::start(places);
    // Each broker has the subscriber's session, or a publisher's, at some time.
    for victim in &mut brokers {
        load.flows();
        victim.process.kill();
        load.flows();
        let before = victim.process.listener("plain");
        victim.restart();
        load.broker_moved(before, victim.process.listener("plain"));
    }
    load.flows();
    let (_, resumed) = load.finish();
    assert!(resumed >= 1, "it has moved");
}

#[test]
fn a_delayed_will_is_published_once_after_its_broker_is_killed() {
    let mut brokers = Broker::cluster(3);
    let (stop_watcher, stop) = (Arc::<AtomicBool>::default(), Arc::<AtomicBool>::default());
    let watcher = role("watcher", &brokers, [1, 2, 0], &stop_watcher);
    let watcher = Subscriber::start(watcher, "wills/#");
    let connect = connect_with_will("mourned", "wills/mourned", &7_u64.to_be_bytes(), 1);
    let _mourned = Client::accepted(brokers[0].process.listener("plain"), &connect);
    brokers[0].process.kill();
    until_received(&watcher.received, "wills/mourned", 7);
    // Neither the restarted process nor the new leader publishes it again.
    brokers[0].restart();
    eventually("it serves again", || brokers[0].status().state == BrokerState::Serving);
    let publisher = Publisher::start(role("publisher", &brokers, [0, 1, 2], &stop), "wills/x", 2);
    eventually("a message is acknowledged", || publisher.acknowledged.load(Ordering::Relaxed) > 0);
    stop.store(true, Ordering::Relaxed);
    until_received(&watcher.received, "wills/x", publisher.finish());
    stop_watcher.store(true, Ordering::Relaxed);
    assert_eq!(watcher.finish()["wills/mourned"], [7]);
}

#[test]
fn a_durable_group_delivers_each_message_to_one_member_across_a_broker_crash() {
    let mut brokers = Broker::cluster(3);
    let (stop_members, stop) = (Arc::<AtomicBool>::default(), Arc::<AtomicBool>::default());
    let members = [("a", [0, 1, 2]), ("b", [1, 2, 0]), ("c", [2, 0, 1])].map(|(id, order)| {
        let member = role(id, &brokers, order, &stop_members);
        Subscriber::start(member, "$share/workers/jobs/#")
    });
    let roles = [role("one", &brokers, [1, 2, 0], &stop), role("two", &brokers, [2, 0, 1], &stop)];
    let [one, two] = roles;
    let publishers = [Publisher::start(one, "jobs/1", 1), Publisher::start(two, "jobs/2", 2)];
    let counts = publishers.each_ref().map(|publisher| &*publisher.acknowledged);
    until_flows(&counts);
    brokers[0].process.kill();
    until_flows(&counts);
    stop.store(true, Ordering::Relaxed);
    let last = publishers.map(Publisher::finish);
    // Their combined messages for a topic.
    let numbers_of = |topic: &str| {
        let received = members.iter().map(|member| member.received.lock().unwrap());
        let of_topic = received.map(|received| received.get(topic).cloned().unwrap_or_default());
        of_topic.collect::<Vec<Vec<u64>>>()
    };
    for (topic, last) in [("jobs/1", last[0]), ("jobs/2", last[1])] {
        eventually("the members have all", || {
            let mut all = numbers_of(topic).concat();
            all.sort_unstable();
            all.dedup();
            all.len() as u64 == last
        });
    }
    stop_members.store(true, Ordering::Relaxed);
    let of_qos2 = numbers_of("jobs/2");
    let mut all = of_qos2.concat();
    all.sort_unstable();
    assert_eq!(all, (1..=last[1]).collect::<Vec<u64>>(), "QoS 2: each once, by one member");
    assert!(of_qos2.iter().all(|numbers| !numbers.is_empty()), "the work is spread");
    for member in members {
        member.finish();
    }
}
