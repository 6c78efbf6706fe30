//! Brokers from outside the cluster at its peer discovery addresses.

use std::path::Path;

use broker_config::RawDiscovery;
use serde_json::Value;
use test_servers::{CLUSTER_ID, Pki};

use crate::support::broker::Broker;
use crate::support::client::Client;
use crate::support::eventually;
use crate::support::node::policy;
use crate::support::process::PROGRAM;

const OTHER_CLUSTER_ID: &str = "01KOTHER";

const DIALLED_FROM_HERE: &str = "cannot establish an outbound peer link";
const DIALLED_HERE: &str = "refused an inbound peer connection";

fn refusals(broker: &Broker, message: &str, common_name: &str) -> Vec<Value> {
    let lines = broker.process.lines().into_iter();
    let is_refusal = |line: &Value| {
        line["message"] == message && line["level"] == "WARN" && line["common_name"] == common_name
    };
    lines.filter(is_refusal).collect()
}

/// A broker of another cluster, with certificates from the same CA.
fn foreigner(cluster: &[Broker]) -> Broker {
    let dir = tempfile::tempdir().unwrap();
    let pki = cluster[0].pki.same_authority(dir.path());
    Broker::stranger(Path::new(PROGRAM), dir, pki, 7, OTHER_CLUSTER_ID, &[&cluster[0]])
}

/// A broker with this cluster's ID, and certificates from another CA.
fn impostor(cluster: &[Broker]) -> Broker {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(dir.path(), 0);
    Broker::stranger(Path::new(PROGRAM), dir, pki, 8, CLUSTER_ID, &[&cluster[0]])
}

#[test]
fn peers_of_another_cluster_or_ca_are_logged_and_the_cluster_keeps_working() {
    let mut brokers = Broker::cluster(3);
    let (foreigner, impostor) = (foreigner(&brokers), impostor(&brokers));
    let peers = brokers[2].raw.peers.as_mut().unwrap();
    let RawDiscovery::Static(peers) = &mut peers.discovery else { panic!("static") };
    peers.extend([foreigner.as_peer(), impostor.as_peer()]);
    brokers[2].process.stop();
    brokers[2].restart();

    let refused = |name: &str| {
        eventually(&format!("{name} is named"), || {
            refusals(&brokers[2], DIALLED_FROM_HERE, name).pop()
        })
    };
    for (stranger, cluster_id) in [("fleet-7", OTHER_CLUSTER_ID), ("fleet-8", CLUSTER_ID)] {
        let line = refused(stranger);
        assert_eq!(line["cluster_id"], cluster_id.to_ascii_lowercase(), "{line}");
        assert!(line["reason"].as_str().unwrap().starts_with("certificate refused: "), "{line}");
    }
    assert!(refused("fleet-8")["reason"].as_str().unwrap().contains("peer CA"));
    // The impostor aborts the handshake before identifying itself, but is still reported.
    let came = eventually("the impostor's call is told", || {
        let mut unnamed = refusals(&brokers[0], DIALLED_HERE, "");
        unnamed.pop()
    });
    let reason = came["reason"].as_str().unwrap();
    assert!(reason.contains("does not accept this broker's certificate"), "{came}");
    // They reject this cluster too.
    for stranger in [&foreigner, &impostor] {
        eventually("the stranger names who it is not with", || {
            refusals(stranger, DIALLED_FROM_HERE, "fleet-0").pop()
        });
    }

    let (before, wanted) = (policy(&["pump"]), policy(&["pump", "valve"]));
    brokers[2].change_policy(&before, &wanted);
    for broker in &brokers {
        broker.until_enforced(&wanted.revision().to_string());
        assert_eq!(broker.status().raft.members.len(), 3);
    }
    let mut subscriber = brokers[2].plain("subscriber");
    subscriber.subscribe("news", 0);
    let mut publisher = Client::plain(brokers[0].process.listener("plain"));
    assert_eq!(publisher.connect("publisher", Some("valve"), b"secret"), 0);
    publisher.publish("news", b"x");
    assert_eq!(subscriber.message(), ("news".to_owned(), b"x".to_vec()));
}
