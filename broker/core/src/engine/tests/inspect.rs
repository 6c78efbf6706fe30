//! An administrator lists, describes and disconnects clients.

use std::collections::BTreeSet;

use broker_admin_api::{ClientDetail, DisconnectRequest};

use super::rig::*;
use crate::codec::packet::*;
use crate::engine::ConnectionNames;
use crate::types::{ConnectionId, QoS};

struct Nameless;

impl ConnectionNames for Nameless {
    fn client_address(&self, _: ConnectionId) -> Option<String> {
        None
    }

    fn listener_name(&self, _: u8) -> Option<String> {
        None
    }
}

#[test]
fn fifty_thousand_clients_are_listed_once_each_in_short_steps() {
    let mut rig = Rig::new();
    let all: Vec<_> = (0..50_000).map(|number| rig.client(&format!("c{number}"))).collect();
    // A gap that is longer than a step doesn't end the listing.
    all[1_000..3_000].iter().for_each(|connection| rig.lose(*connection));
    let (mut listed, mut next) = (BTreeSet::new(), Some(0));
    while let Some(from) = next {
        let portion = rig.engine.clients(from, &Nameless);
        assert!(portion.clients.len() <= 512);
        assert!(portion.clients.into_iter().all(|client| listed.insert(client.client_id)));
        next = portion.next;
    }
    assert_eq!(listed.len(), 48_000);
}

#[test]
fn a_session_in_memory_shows_its_subscriptions_and_the_head_of_its_queue() {
    let mut rig = Rig::new();
    let (away, publisher) = (rig.connect(returning("away")), rig.client("publisher"));
    rig.subscribe(away, "a/#", QoS::AtLeastOnce);
    rig.lose(away);
    for id in 1..=30 {
        let topic = format!("a/{id}");
        rig.send(publisher, &Packet::Publish(publish(&topic, QoS::AtLeastOnce, id, "abc")));
    }
    let detail = rig.engine.client(rig.now, "away", &Nameless).unwrap();
    assert_eq!((detail.summary.connected, detail.summary.queued_messages), (false, 30));
    assert_eq!((&*detail.filters[0].filter, detail.filters[0].qos), ("a/#", 1));
    assert_eq!(detail.queue.len(), ClientDetail::QUEUE_MAX);
    assert_eq!((&*detail.queue[0].topic, detail.queue[0].payload_bytes), ("a/1", 3));
}

#[test]
fn a_disconnected_client_gets_0x98_and_its_will_is_published_unless_it_is_dropped() {
    for drop_will in [false, true] {
        let mut rig = Rig::new();
        let watcher = rig.client("watcher");
        rig.subscribe(watcher, "gone", QoS::AtMostOnce);
        let client = rig.connect(Connect { will: Some(will("gone", 0)), ..connect("a") });
        let request = DisconnectRequest { client_id: "a".into(), drop_will };
        assert!(rig.engine.disconnect_client(rig.now, &request));
        rig.settle();
        assert_eq!(rig.received(client), ["DISCONNECT 0x98"]);
        assert_eq!(rig.received(watcher).len(), usize::from(!drop_will));
        assert!(!rig.engine.disconnect_client(rig.now, &request));
    }
}
