//! Tests disconnecting clients to rebalance load.

use super::rig::*;
use crate::codec::packet::*;
use crate::engine::EngineConfig;
use crate::incremental_scan::BATCH_BUDGET;
use crate::types::QoS;

fn move_some(rig: &mut Rig, clients_max: usize, is_forced: bool) -> usize {
    let step = rig.engine.rebalance_batch(rig.now, clients_max, is_forced);
    rig.settle();
    step.moved
}

#[test]
fn rebalancing_skips_clients_that_could_miss_an_acknowledged_message_unless_forced() {
    let mut rig = Rig::new();
    let properties =
        ConnectProperties { session_expiry_seconds: Some(5), ..ConnectProperties::default() };
    let brief = rig.connect(Connect { properties, ..returning("brief") });
    let kept = rig.connect(returning("kept"));
    let [clean, owed, casual, idle] = ["clean", "owed", "casual", "idle"].map(|id| rig.client(id));
    for client in [brief, kept, clean, owed] {
        rig.subscribe(client, "t", QoS::AtLeastOnce);
    }
    rig.subscribe(casual, "t", QoS::AtMostOnce);
    rig.send(idle, &Packet::Publish(publish("t", QoS::AtLeastOnce, 1, "x")));
    rig.send(owed, &unsubscribe(2, "t"));
    let unknown = rig.open();

    assert_eq!(move_some(&mut rig, 100, false), 3);
    assert!([kept, casual, idle].iter().all(|client| rig.is_closed(*client)));
    assert_eq!(move_some(&mut rig, 100, true), 3);
    assert!([brief, clean, owed].iter().all(|client| rig.is_closed(*client)));
    assert!(!rig.is_closed(unknown));
}

#[test]
fn rebalancing_does_not_send_the_drain_server_reference() {
    let elsewhere = Some("b.example:8883".into());
    let config = EngineConfig::default().with(|it| it.redirect.server_reference = elsewhere);
    let mut rig = Rig::with(config, open_policy());
    let client = rig.client("a");
    move_some(&mut rig, 1, false);
    assert_eq!(rig.received(client), ["DISCONNECT 0x8b"]);
}

#[test]
fn a_client_that_returns_is_not_moved_again_before_the_others() {
    let mut rig = Rig::new();
    let (first, second) = (rig.client("a"), rig.client("b"));
    move_some(&mut rig, 1, false);
    rig.lose(first);
    let returned = rig.client("a");
    move_some(&mut rig, 1, false);
    assert!(rig.is_closed(second) && !rig.is_closed(returned));
}

#[test]
fn a_rebalance_step_is_bounded_however_many_clients_there_are() {
    let mut rig = Rig::new();
    assert_eq!(move_some(&mut rig, usize::MAX, false), 0);
    for number in 0..BATCH_BUDGET + 10 {
        rig.client(&format!("c{number}"));
    }
    let step = rig.engine.rebalance_batch(rig.now, usize::MAX, false);
    assert_eq!((step.moved, step.scanned), (BATCH_BUDGET, BATCH_BUDGET));
    assert_eq!(move_some(&mut rig, usize::MAX, false), 10);
}
