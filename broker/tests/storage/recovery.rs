//! Backup and forced recovery after a loss of quorum, without an operator.

use std::fs;

use anyhow::ensure;
use broker_admin_api::{Recovery, Role, path};
use serde_json::json;

use super::backup::restored;
use crate::support::broker::Broker;
use crate::support::eventually;

/// Three voters, the leader first, and an offline session that subscribes to `news`.
fn cluster() -> Vec<Broker> {
    let mut brokers = Broker::cluster(3);
    brokers[0].durable("away").0.subscribe("news", 1);
    brokers.sort_by_cached_key(|broker| broker.status().raft.role != Role::Leader);
    brokers
}

fn publish(broker: &Broker, payload: &str) {
    let mut client = eventually("clients are accepted", || broker.try_log_in("publisher", "pump"));
    assert_eq!(client.publish_acknowledged("news", payload.as_bytes()), 0);
}

/// The session's messages.
fn queue(broker: &Broker) -> Vec<String> {
    publish(broker, "end");
    let (mut client, _) = broker.durable("away");
    let all = std::iter::repeat_with(|| String::from_utf8(client.acknowledged_message()).unwrap());
    all.take_while(|payload| payload != "end").collect()
}

/// Waits for a plan that includes this many other brokers.
fn plan(broker: &Broker, others: usize) -> Recovery {
    eventually("a recovery plan", || {
        let (code, answer) = broker.call("POST", path::RECOVER, "{}");
        ensure!(code == 200, answer);
        let plan: Recovery = serde_json::from_str(&answer)?;
        ensure!(plan.others.len() == others && !plan.recovered, answer);
        Ok(plan)
    })
}

#[track_caller]
fn confirm(broker: &Broker, code: u16, part: &str) {
    let body = json!({"confirm": broker.status().node_id}).to_string();
    let answer = broker.call("POST", path::RECOVER, &body);
    assert!(answer.0 == code && answer.1.contains(part), "{answer:?}");
}

pub(super) fn recover(broker: &Broker, others: usize) {
    plan(broker, others);
    confirm(broker, 200, r#""recovered":true"#);
}

/// Waits until `other` has discarded its data and linked to `leader`, then makes it a voter.
fn rejoin(brokers: &[Broker], leader: usize, other: usize) {
    let (name, other_broker) = (brokers[other].as_peer().name, &brokers[other]);
    eventually("the former member is linked", || {
        let is_linked =
            brokers[leader].status().peers.iter().any(|it| it.name == name && it.outbound);
        is_linked && std::net::TcpStream::connect(other_broker.process.admin).is_ok()
    });
    assert_eq!(other_broker.status().raft.last_log_index, None);
    Broker::admit_again(brokers, other);
}

#[test]
fn a_restarted_survivor_is_backed_up_and_recovered_with_its_whole_log() {
    let mut brokers = cluster();
    brokers[1].process.kill();
    confirm(&brokers[2], 503, "has a quorum");
    let mut publisher = brokers[0].plain("publisher");
    for payload in ["first", "last"] {
        assert_eq!(publisher.publish_acknowledged("news", payload.as_bytes()), 0);
    }
    brokers[0].process.kill();
    brokers[2].restart();
    let survivor = &brokers[2];
    let (code, refusal) = survivor.call("GET", path::BACKUP, "");
    assert!(code == 503 && refusal.contains("allow_stale=true"), "{refusal}");
    let before = survivor.status().raft;
    assert!(before.last_applied_index < before.last_log_index, "{before:?}");
    let (_, backup) = survivor.call_bytes("GET", "/v1/backup?allow_stale=true", b"");
    let copy = Broker::start();
    restored(&copy, path::RESTORE, &backup);
    assert_eq!(queue(&copy), ["first", "last"]);

    recover(survivor, 0);
    confirm(survivor, 503, "has a quorum");
    brokers[2].restart();
    assert_eq!(queue(&brokers[2]), ["first", "last"]);
    assert!(brokers[2].call("GET", path::AUDIT, "").1.contains("forced a recovery from fleet-"));
}

#[test]
fn a_returning_majority_with_a_longer_log_joins_the_recovered_cluster() {
    let mut brokers = cluster();
    publish(&brokers[0], "before");
    brokers[0].process.kill();
    eventually("another leader", || {
        brokers[1..].iter().any(|it| it.status().raft.role == Role::Leader)
    });
    (0..20).for_each(|_| publish(&brokers[1], "abandoned"));
    brokers[1..].iter_mut().for_each(|broker| broker.process.kill());
    brokers[0].restart();
    recover(&brokers[0], 0);
    publish(&brokers[0], "after");
    brokers[1..].iter_mut().for_each(Broker::try_restart);
    (1..3).for_each(|other| rejoin(&brokers, 0, other));
    assert_eq!(queue(&brokers[2]), ["before", "after"]);
}

#[test]
fn the_later_of_two_independent_recoveries_prevails() {
    let mut brokers = cluster();
    brokers[1..].iter_mut().for_each(|broker| broker.process.kill());
    // This survivor still considers itself the leader.
    recover(&brokers[0], 0);
    let first = jiff::Timestamp::now().as_second();
    publish(&brokers[0], "abandoned");
    brokers[0].process.kill();
    brokers.swap(0, 1);
    brokers[0].restart();
    eventually("the next second", || jiff::Timestamp::now().as_second() > first);
    recover(&brokers[0], 0);
    brokers[1].try_restart();
    rejoin(&brokers[..2], 0, 1);
    assert!(queue(&brokers[1]).is_empty());
}

#[test]
fn damaged_voters_are_recovered_from_the_longest_intact_log() {
    let mut brokers = cluster();
    let payloads = ["payload-1", "payload-2", "payload-3"];
    payloads.iter().for_each(|payload| publish(&brokers[0], payload));
    let last = brokers[0].status().raft.last_log_index;
    eventually("all have applied it", || {
        brokers.iter().all(|it| it.status().raft.last_applied_index >= last)
    });
    brokers.iter_mut().for_each(|broker| assert!(broker.process.stop().success()));
    for (broker, lost) in brokers.iter_mut().zip(payloads.iter().rev()) {
        for file in fs::read_dir(broker.raw.data_dir.join("log")).unwrap() {
            let file = file.unwrap().path();
            let bytes = fs::read(&file).unwrap();
            if let Some(at) =
                bytes.windows(lost.len()).take(1 << 20).position(|it| it == lost.as_bytes())
            {
                fs::write(&file, &bytes[..at]).unwrap();
            }
        }
        broker.restart();
        assert!(broker.status().health.abstains);
    }
    let best = plan(&brokers[1], 2).survivor.name;
    assert!(brokers[1].call("GET", path::OVERVIEW, "").1.contains(path::RECOVER));
    confirm(&brokers[1], 422, &format!("the best survivor is {best}"));
    recover(&brokers[0], 2);
    (1..3).for_each(|other| rejoin(&brokers, 0, other));
    assert_eq!(queue(&brokers[2]), payloads[..2]);
    eventually("all vote again", || brokers.iter().all(|it| !it.status().health.abstains));
}

#[test]
fn a_running_learner_can_be_the_survivor() {
    let mut brokers = Broker::cluster_with_voters(2, 1);
    brokers[1].durable("away").0.subscribe("news", 1);
    brokers[0].process.kill();
    recover(&brokers[1], 0);
    publish(&brokers[1], "after");
    assert_eq!(queue(&brokers[1]), ["after"]);
}
