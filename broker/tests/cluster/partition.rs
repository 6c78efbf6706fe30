//! Temporary quorum loss and client ID contention in a three-broker cluster.

use broker_admin_api::path;
use broker_config::{Durability, DurabilityRule, PartitionPolicy};

use crate::support::broker::Broker;
use crate::support::client::{
    CONNACK, Client, DISCONNECT, PUBACK, PUBLISH, Packet, connect, connect_with_will, packet,
};
use crate::support::eventually;
use crate::support::mosquitto::publish;
use crate::support::process::request;

fn readiness(broker: &Broker) -> (u16, String) {
    let device = broker.pki.device();
    request(broker.process.admin, &device, "GET", path::READYZ, "").unwrap()
}

#[test]
fn a_broker_without_a_quorum_disconnects_its_clients_until_quorum_returns() {
    let brokers = Broker::cluster(3);
    let (alone, others) = brokers.split_first().unwrap();
    let mut client = alone.plain("c");
    for other in others {
        other.process.signal("STOP");
    }
    assert_eq!(client.expect(DISCONNECT).body[0], 0x8B);
    let (code, why) = eventually("not ready", || {
        let answer = readiness(alone);
        (answer.0 == 503).then_some(answer)
    });
    assert!(code == 503 && why.contains("fenced"), "{why}");
    for other in others {
        other.process.signal("CONT");
    }
    eventually("ready again", || readiness(alone).0 == 200);
    eventually("clients come in again", || alone.try_log_in("c", "pump"));
}

#[test]
fn of_many_connections_with_one_client_id_one_stays() {
    let brokers = Broker::cluster(3);
    let connect_to = |broker: &Broker| {
        let mut client = Client::plain(broker.process.listener("plain"));
        client.send(&connect("device", Some("pump"), b"secret", false));
        client
    };
    // Connect concurrently, without waiting for responses.
    let clients: Vec<Client> = (0..8).flat_map(|_| brokers.iter().map(connect_to)).collect();
    let answered = clients.into_iter().map(|mut client| {
        std::thread::spawn(move || {
            let is_granted = |packet: &Packet| packet.kind() == CONNACK && packet.body[1] == 0;
            client.receive().is_some_and(|packet| is_granted(&packet)).then_some(client)
        })
    });
    let answered: Vec<_> = answered.collect();
    let mut granted: Vec<Client> =
        answered.into_iter().filter_map(|client| client.join().unwrap()).collect();
    assert!(!granted.is_empty());
    eventually("one connection is left, with the only session", || {
        let statuses: Vec<_> = brokers.iter().map(Broker::status).collect();
        let open: u64 = statuses.iter().map(|status| status.connections).sum();
        let sessions: u64 = statuses.iter().map(|status| status.sessions).sum();
        (open, sessions) == (1, 1)
    });
    // The surviving connection is the one that gets a PINGRESP.
    let mut alive = 0;
    for client in &mut granted {
        let told = client.try_send(&[0xC0, 0]).is_ok().then(|| client.receive()).flatten();
        match told {
            Some(packet) if packet.kind() == DISCONNECT => assert_eq!(packet.body[0], 0x8E),
            Some(_) => alive += 1,
            None => {}
        }
    }
    assert_eq!(alive, 1);
}

/// A broker configured to serve during a partition, isolated for long enough to do so.
fn serving_alone() -> Vec<Broker> {
    let brokers = Broker::cluster_with(3, |raw| raw.partition_policy = PartitionPolicy::Serve);
    for other in &brokers[1..] {
        other.process.signal("STOP");
    }
    brokers[0].process.log(
        "no leader is reachable: serving only operations that need no quorum (partition_policy)",
    );
    brokers
}

/// Connects, and returns the CONNACK reason code.
fn enter(broker: &Broker, client_id: &str, clean: bool) -> (u8, Client) {
    let mut client = Client::plain(broker.process.listener("plain"));
    client.send(&connect(client_id, Some("pump"), b"secret", clean));
    let connack = client.expect(CONNACK);
    (connack.body[1], client)
}

#[test]
fn a_broker_configured_to_serve_without_a_quorum_accepts_only_clients_that_need_none() {
    let brokers = serving_alone();
    let alone = &brokers[0];
    let (code, mut subscriber) = enter(alone, "subscriber", true);
    assert_eq!(code, 0);
    subscriber.subscribe("news", 0);
    let (code, mut first) = enter(alone, "device", true);
    assert_eq!(code, 0);
    let (code, mut publisher) = enter(alone, "device", true);
    assert_eq!(code, 0);
    assert_eq!(first.expect(DISCONNECT).body[0], 0x8E, "one connection per client id");
    publisher.send(&packet(0x30, b"\0\x04news\0x"));
    assert!(subscriber.expect(PUBLISH).body.ends_with(b"x"));
    let mut durable = Client::plain(alone.process.listener("plain"));
    durable.send(&connect("durable", Some("pump"), b"secret", false));
    assert!(durable.receive().is_none(), "its session could not be kept");
    assert_eq!(publish(&mut publisher, "kept", true), 0x83, "nothing can be retained");
    for other in &brokers[1..] {
        other.process.signal("CONT");
    }
    alone.process.log("this broker has rejoined the cluster");
    // The resumed brokers may hold an election, which can outlast a CONNECT.
    eventually("it serves with the cluster", || {
        let mut durable = Client::plain(alone.process.listener("plain"));
        durable.send(&connect("durable", Some("pump"), b"secret", false));
        durable.receive().is_some_and(|connack| connack.body[1] == 0)
    });
    // The cluster learns of these clients, so a newer connection elsewhere takes over.
    eventually("the other broker lets clients in", || enter(&brokers[1], "device", true).0 == 0);
    assert_eq!(publisher.expect(DISCONNECT).body[0], 0x8E);
}

#[test]
fn a_will_triggered_without_a_quorum_is_published_when_quorum_returns() {
    let brokers = Broker::cluster_with(3, |raw| raw.partition_policy = PartitionPolicy::Serve);
    let (_, mut watcher) = enter(&brokers[0], "watcher", false);
    watcher.subscribe("wills", 1);
    let (_, mut publisher) = enter(&brokers[0], "publisher", true);
    let connect = connect_with_will("mourned", "wills", b"gone", 0);
    let mourned = Client::accepted(brokers[0].process.listener("plain"), &connect);
    for other in &brokers[1..] {
        other.process.signal("STOP");
    }
    // A proposal is in flight when the client disconnects, so the disconnection queues behind it
    // and is abandoned with it. Otherwise it would reach the Raft log and be committed later.
    publisher.send(&packet(0x33, b"\0\x04kept\0\x01\0x"));
    publisher.ping();
    drop(mourned);
    assert!(publisher.expect(PUBACK).body[2] >= 0x80, "nothing can be retained");
    assert_eq!(publish(&mut publisher, "kept", true), 0x83, "still nothing");
    for other in &brokers[1..] {
        other.process.signal("CONT");
    }
    assert_eq!(watcher.acknowledged_message(), b"gone");
    // The client no longer counts as connected, so nothing more is published for it.
    assert!(publish(&mut publisher, "wills", false) < 0x80);
    assert_eq!(watcher.acknowledged_message(), b"x");
}

#[test]
fn without_a_quorum_only_topics_with_memory_durability_are_acknowledged() {
    let brokers = Broker::cluster_with(3, |raw| {
        raw.partition_policy = PartitionPolicy::Serve;
        let (filter, durability) = ("telemetry/#".to_owned(), Durability::Memory);
        raw.durability_rules = vec![DurabilityRule { filter, durability }];
    });
    let (code, mut reader) = enter(&brokers[0], "reader", false);
    assert_eq!(code, 0);
    reader.subscribe("#", 1);
    drop(reader);
    let (_, mut slow) = enter(&brokers[0], "slow", true);
    let (_, mut quick) = enter(&brokers[0], "quick", true);
    assert!(publish(&mut slow, "orders/1", false) < 0x80);
    for other in &brokers[1..] {
        other.process.signal("STOP");
    }
    assert!(publish(&mut quick, "telemetry/1", false) < 0x80);
    assert!(publish(&mut quick, "telemetry/2", true) < 0x80, "a retained one, too");
    assert_eq!(publish(&mut slow, "orders/2", false), 0x83);
    for other in &brokers[1..] {
        other.process.signal("CONT");
    }
    eventually("a message is committed again", || publish(&mut slow, "orders/3", false) < 0x80);
}

#[test]
fn a_leader_without_a_quorum_answers_its_clients_although_a_forwarded_proposal_came_first() {
    let brokers = Broker::cluster_with(4, |raw| raw.partition_policy = PartitionPolicy::Serve);
    let (_, mut at_leader) = enter(&brokers[0], "at-leader", true);
    let (_, mut at_follower) = enter(&brokers[1], "at-follower", true);
    for other in &brokers[2..] {
        other.process.signal("STOP");
    }
    eventually("the quorum is gone", || publish(&mut at_follower, "kept", true) == 0x83);
    assert_eq!(publish(&mut at_leader, "kept", true), 0x83);
}
