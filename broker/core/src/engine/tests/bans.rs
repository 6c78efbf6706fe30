//! Tests that banned clients are rejected and disconnected until the ban expires.

use std::sync::Arc;

use broker_admin_api::BanKind;
use broker_policy::records::Owner;
use broker_policy::{Edit, Record};

use super::rig::*;
use crate::bans::Ban;
use crate::codec::packet::*;
use crate::engine::EngineConfig;
use crate::types::ConnectionId;

/// The rig's clock starts at second 1,000.
fn ban(rig: &mut Rig, kind: BanKind, value: &str) {
    let record = Record::of(&Ban::new(kind, value, 1_060, String::new(), 1_000).unwrap()).unwrap();
    let policy = rig.engine.policy().edited(&Edit::new(Owner::Console).put(record)).unwrap();
    rig.engine.set_policy(rig.now, Arc::new(policy));
    rig.settle();
}

fn knock(rig: &mut Rig, (client_id, user, address): (&str, &str, &str)) -> ConnectionId {
    let id = rig.open();
    rig.engine.record_address(id, Some(address.parse().unwrap()));
    rig.send(id, &Packet::Connect(Connect { user_name: Some(user), ..connect(client_id) }));
    id
}

#[track_caller]
fn is_told(rig: &mut Rig, id: ConnectionId, start: &str) {
    let reported = rig.received(id);
    assert!(reported.last().is_some_and(|packet| packet.starts_with(start)), "{reported:?}");
}

#[test]
fn each_ban_kind_disconnects_and_rejects_only_matching_clients_until_it_expires() {
    let (banned, other) = (("a", "u", "[::ffff:192.0.2.7]:1"), ("b", "v", "192.0.3.7:1"));
    for (kind, value) in [
        (BanKind::ClientId, "a"),
        (BanKind::Username, "u"),
        (BanKind::Address, "192.0.2.7"),
        (BanKind::Address, "192.0.2.0/24"),
    ] {
        let mut rig = Rig::with(EngineConfig::default(), policy(&["u", "v"], &[]));
        let (live, spared) = (knock(&mut rig, banned), knock(&mut rig, other));
        ban(&mut rig, kind, value);
        is_told(&mut rig, live, "DISCONNECT 0x98");
        assert!(!rig.is_closed(spared));
        rig.wait(59_999);
        for (client, answer) in [(banned, "CONNACK 0x8"), (other, "CONNACK 0x00")] {
            let id = knock(&mut rig, client);
            is_told(&mut rig, id, answer);
        }
        rig.wait(1);
        let id = knock(&mut rig, banned);
        is_told(&mut rig, id, "CONNACK 0x00");
    }
}

#[test]
fn a_ban_applies_to_every_connection_including_one_awaiting_connack() {
    let mut rig = Rig::with(EngineConfig::default(), policy(&["u"], &[]));
    let enter = |n: usize| knock(&mut rig, (&n.to_string(), "u", "192.0.2.7:1"));
    let all: Vec<_> = (0..600).map(enter).collect();
    rig.answers.claim = false;
    let late = knock(&mut rig, ("late", "u", "192.0.2.7:1"));
    ban(&mut rig, BanKind::Username, "u");
    assert!(all.into_iter().all(|id| rig.is_closed(id)));
    assert_eq!(rig.bytes(late)[3], 0x8A);
}

#[test]
fn a_user_ban_applies_to_a_durable_session_awaiting_filter_propagation() {
    let mut rig = Rig::durable();
    rig.engine.set_policy(rig.now, Arc::new(policy(&["u"], &[])));
    let device = || Connect { user_name: Some("u"), ..returning("a") };
    let first = rig.connect(device());
    rig.subscribe(first, "t", AtMostOnce);
    rig.lose(first);
    rig.answers.interest = false;
    let second = rig.open();
    rig.send(second, &Packet::Connect(device()));
    ban(&mut rig, BanKind::Username, "u");
    assert_eq!(rig.bytes(second)[3], 0x8A);
}
