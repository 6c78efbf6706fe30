//! Tests listing, describing and disconnecting clients through the admin API.

use broker_admin_api::{ClientDetail, ClientDrops, ClientPage, ClientQuery, DisconnectRequest};
use broker_admin_api::{ClientList, ClientOrder};

use super::rig::*;
use crate::codec::packet::*;
use crate::types::QoS;

#[test]
fn fifty_thousand_clients_are_listed_once_each_in_short_steps() {
    let mut rig = Rig::new();
    let all: Vec<_> = (0..50_000).map(|number| rig.client(&format!("c{number}"))).collect();
    // A gap that is longer than a step doesn't end the listing.
    all[1_000..3_000].iter().for_each(|connection| rig.lose(*connection));
    let (listed, steps) = list(&rig, &ClientQuery { limit: 2, ..ClientQuery::default() });
    assert!(steps >= 50_000 / 2_048);
    assert_eq!((ids(&listed), listed.more), (vec!["c0", "c1"], 47_998));
}

/// The page, and the number of its steps.
fn list(rig: &Rig, query: &ClientQuery) -> (ClientList, usize) {
    let mut page = ClientPage::new(query);
    let step = |from: &usize| rig.engine.inspect().list_clients(*from, &mut page);
    let steps = std::iter::successors(Some(0), step).count();
    (page.finish(), steps)
}

fn ids(list: &ClientList) -> Vec<&str> {
    list.clients.iter().map(|client| &*client.client_id).collect()
}

#[test]
fn the_delay_is_that_of_the_oldest_message_whether_it_is_queued_or_in_flight() {
    let mut rig = Rig::new();
    let (away, mute) = (rig.connect(returning("away")), rig.client("mute"));
    let publisher = rig.client("a-publisher");
    rig.subscribe(away, "away", QoS::AtLeastOnce);
    rig.subscribe(mute, "mute", QoS::AtLeastOnce);
    rig.lose(away);
    let began = rig.now.0 as i64 / 1_000;
    for (id, topic) in (1..).zip(["mute", "away", "mute", "away"]) {
        rig.wait(2_000);
        rig.send(publisher, &Packet::Publish(publish(topic, QoS::AtLeastOnce, id, "abc")));
    }
    let since = |rig: &Rig| -> Vec<_> {
        let query = ClientQuery { order: ClientOrder::Delay, ..ClientQuery::default() };
        let clients = list(rig, &query).0.clients.into_iter();
        clients
            .map(|one| format!("{} {:?}", one.client_id, one.waiting_since.map(|at| at - began)))
            .collect()
    };
    assert_eq!(since(&rig), ["mute Some(2)", "away Some(4)", "a-publisher None"]);
    rig.send_bytes(mute, &[0x40, 2, 0, 1]);
    assert_eq!(since(&rig), ["away Some(4)", "mute Some(6)", "a-publisher None"]);
}

#[test]
fn a_client_has_its_own_counts_of_messages_and_of_drops_by_reason() {
    let mut config = crate::engine::EngineConfig::default();
    config.sessions.queued_messages_max = 2;
    let mut rig = Rig::with(config, open_policy());
    let mut small = connect("small");
    small.properties.packet_bytes_max = Some(100);
    let (away, small) = (rig.connect(returning("away")), rig.connect(small));
    let publisher = rig.client("publisher");
    rig.subscribe(away, "t", QoS::AtLeastOnce);
    rig.subscribe(small, "t", QoS::AtMostOnce);
    rig.lose(away);
    for (id, bytes) in (1..).zip([1, 1, 200, 1, 1]) {
        let payload = "x".repeat(bytes);
        rig.send(publisher, &Packet::Publish(publish("t", QoS::AtLeastOnce, id, &payload)));
    }
    let detail = |id| rig.engine.inspect().client(rig.now, id).unwrap();
    assert_eq!(detail("away").drops, ClientDrops { queue_full: 3, ..ClientDrops::NONE });
    assert_eq!(detail("small").drops, ClientDrops { too_large: 1, ..ClientDrops::NONE });
    let counters = |id| detail(id).connection.unwrap().counters;
    assert_eq!((counters("publisher").messages_in, counters("small").messages_out), (5, 4));
    let query = ClientQuery { order: ClientOrder::Drops, ..ClientQuery::default() };
    assert_eq!(ids(&list(&rig, &query).0), ["away", "small", "publisher"]);
}

#[test]
fn a_deleted_session_is_gone_and_its_delayed_will_is_published_at_once() {
    for is_connected in [true, false] {
        let mut rig = Rig::new();
        let watcher = rig.client("watcher");
        rig.subscribe(watcher, "gone", QoS::AtMostOnce);
        let client = rig.connect(Connect { will: Some(will("gone", 30)), ..returning("a") });
        if !is_connected {
            rig.lose(client);
        }
        assert!(rig.engine.delete_client(rig.now, "a"));
        rig.settle();
        if is_connected {
            assert_eq!(rig.received(client), ["DISCONNECT 0x98"]);
        }
        assert_eq!(rig.received(watcher).len(), 1);
        assert!(rig.engine.inspect().client(rig.now, "a").is_none());
        assert!(!rig.engine.delete_client(rig.now, "a"));
    }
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
    let detail = rig.engine.inspect().client(rig.now, "away").unwrap();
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

#[test]
fn a_listing_uses_the_recorded_address_without_querying_the_socket() {
    let mut rig = Rig::new();
    let id = rig.client("a");
    rig.engine.record_address(id, Some("192.0.2.7:1".parse().unwrap()));
    let listed = list(&rig, &ClientQuery::default()).0;
    assert_eq!(listed.clients[0].address.as_deref(), Some("192.0.2.7:1"));
}
