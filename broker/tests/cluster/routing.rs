//! Routing, client IDs and policy across three brokers, including the loss of one.

use broker_admin_api::{Role, path};

use crate::support::admin::with_role;
use crate::support::broker::Broker;
use crate::support::client::{Client, DISCONNECT, SUBACK, subscribe_to};
use crate::support::eventually;
use crate::support::metrics::number_in;
use crate::support::node::policy;

#[test]
fn after_the_suback_a_message_published_on_any_broker_arrives() {
    let brokers = Broker::cluster(3);
    let mut subscriber = brokers[2].plain("subscriber");
    for (n, broker) in brokers.iter().enumerate() {
        let filter = format!("news/{n}/+");
        subscriber.subscribe(&filter, 0);
        // Publish immediately after the SUBACK.
        broker.plain(&format!("publisher-{n}")).publish(&format!("news/{n}/a"), b"x");
        assert_eq!(subscriber.message(), (format!("news/{n}/a"), b"x".to_vec()));
    }
}

#[test]
fn a_client_id_is_live_on_one_broker_and_its_session_follows() {
    let brokers = Broker::cluster(3);
    let (mut first, present) = brokers[0].durable("device");
    assert!(!present);
    first.subscribe("orders", 0);
    let (mut second, present) = brokers[1].durable("device");
    assert!(present, "the session has moved");
    assert_eq!(first.expect(DISCONNECT).body[0], 0x8E);
    assert_eq!(first.receive(), None);
    let mut publisher = brokers[2].plain("publisher");
    // The filter moved with the session; the publisher's broker may learn of it later.
    eventually("the session receives where it is now", || {
        publisher.publish("orders", b"go");
        publisher.ping();
        brokers[1].status().sessions.gt(&0)
    });
    assert_eq!(second.message().1, b"go");
}

#[test]
fn a_policy_change_at_any_broker_is_enforced_on_all() {
    let brokers = Broker::cluster(3);
    let follower = (with_role(&brokers, Role::Leader) + 1) % 3;
    let mut clients: Vec<_> = brokers.iter().map(|broker| broker.plain("")).collect();
    let pump = broker_policy::RecordKey::client("pump");
    brokers[follower].edit_policy_once(&policy(&["pump"]), Vec::new(), vec![pump]);
    for client in &mut clients {
        assert_eq!(client.expect(DISCONNECT).body[0], 0x98);
    }
}

#[test]
fn the_others_keep_serving_when_the_leader_is_killed_and_it_rejoins() {
    let mut brokers = Broker::cluster(3);
    let lost = with_role(&brokers, Role::Leader);
    let mut subscriber = brokers[(lost + 1) % 3].plain("subscriber");
    brokers[lost].process.kill();
    let mut lost_broker = brokers.swap_remove(lost);
    with_role(&brokers, Role::Leader);
    // Existing clients stay connected, and new ones are accepted: their claims need a leader.
    subscriber.subscribe("news", 0);
    for (n, broker) in brokers.iter().enumerate() {
        let mut publisher = eventually("a client is let in", || {
            let mut client = Client::plain(broker.process.listener("plain"));
            (client.connect(&format!("p{n}"), Some("pump"), b"secret") == 0).then_some(client)
        });
        publisher.publish("news", b"x");
        assert_eq!(subscriber.message().1, b"x");
    }
    lost_broker.restart();
    // It accepts no client until it has its peers' subscription interest.
    lost_broker.plain("late").publish("news", b"back");
    assert_eq!(subscriber.message().1, b"back");
}

#[test]
fn a_stopping_leader_transfers_leadership_first() {
    let mut brokers = Broker::cluster(3);
    let old = with_role(&brokers, Role::Leader);
    assert_eq!(brokers[old].process.stop().code(), Some(0));
    brokers.swap_remove(old);
    let status = brokers[with_role(&brokers, Role::Leader)].status();
    assert!(status.raft.leader.is_some());
}

#[test]
fn every_broker_reports_cluster_wide_statistics() {
    let brokers = Broker::cluster_with(3, |raw| raw.sys.interval_seconds = 1);
    let mut clients: Vec<Client> =
        brokers.iter().enumerate().map(|(n, broker)| broker.plain(&format!("c{n}"))).collect();
    for broker in &brokers {
        let number = |name: &str| {
            let (_, page) = broker.call("GET", path::METRICS, "");
            number_in(&page, name)
        };
        eventually("it has heard the others' clients", || number("cluster_clients_connected") == 3);
        assert_eq!(number("cluster_nodes{state=\"heard\"}"), 3);
        assert_eq!(number("cluster_nodes{state=\"member\"}"), 3);
    }
    clients.iter_mut().for_each(|client| client.send(&subscribe_to("$SYS/cluster/#", 0)));
    for client in &mut clients {
        let mut wanted = vec!["clients/connected", "nodes/total", "subscriptions/count"];
        while !wanted.is_empty() {
            // A value may come before SUBACK, which waits for the other brokers, and is not repeated.
            let packet = client.receive().unwrap();
            if packet.kind() != SUBACK {
                let has = |name| packet.body.ends_with(format!("/{name}\x003").as_bytes());
                wanted.retain(|name| !has(*name));
            }
        }
    }
}
