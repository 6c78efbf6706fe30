//! Tests the alerts for offline and silent devices.

use proptest::prelude::*;

use super::devices::{SETTLED, config};
use super::events::{declare, lines};
use super::rig::*;
use crate::codec::packet::*;
use crate::engine::EngineConfig;
use crate::types::ConnectionId;

const MINUTE: u64 = 60_000;

/// Alerts after five minutes offline, and after ten without a message.
fn alerting() -> EngineConfig {
    config(100)
        .with(|it| (it.devices.offline_alert_seconds, it.devices.silent_alert_seconds) = (300, 600))
}

fn broker() -> Rig {
    let mut rig = Rig::durable_with(alerting());
    declare(&mut rig, 1, "$events/device_alert");
    rig
}

/// Lets time pass on all brokers. The first leads, and proposes only what is due.
fn pass(rigs: &mut [Rig], minutes: u64) {
    for _ in 0..minutes * 4 {
        rigs.iter_mut().for_each(|rig| rig.wait(MINUTE / 4));
        if rigs[0].store().next_due().is_some_and(|at| at <= rigs[0].now) {
            rigs[0].expire();
        }
    }
}

fn report(rig: &mut Rig, device: ConnectionId) {
    rig.send(device, &Packet::Publish(publish("t", AtMostOnce, 0, "1")));
}

fn alerts(rig: &Rig) -> Vec<String> {
    lines(rig, &["alert", "status"])
}

#[test]
fn a_device_that_only_pings_is_silent_once_and_recovers_with_its_next_message() {
    let rigs = &mut [broker()];
    let (pump, watcher) = (rigs[0].client("pump"), rigs[0].client(""));
    rigs[0].subscribe(watcher, "$events/presence/+/alert", AtMostOnce);
    report(&mut rigs[0], pump);
    for minute in 1..=30 {
        rigs[0].send(pump, &Packet::PingReq);
        pass(rigs, 1);
        assert!(minute == 10 || alerts(&rigs[0]).len() == usize::from(minute > 10), "{minute}");
    }
    assert_eq!(rigs[0].device("pump").alerts, ["silent"]);
    report(&mut rigs[0], pump);
    rigs[0].wait(SETTLED);
    assert_eq!(alerts(&rigs[0]), ["silent firing", "silent resolved"]);
    let received = rigs[0].received(watcher);
    let has = |at: usize, text| {
        received[at].contains("$events/presence/pump/alert") && received[at].contains(text)
    };
    assert!(received.len() == 2 && has(0, "firing") && has(1, "resolved"), "{received:?}");
}

#[test]
fn quick_reconnects_raise_no_alert_and_a_long_absence_raises_one_even_after_a_snapshot() {
    let rigs = &mut [broker()];
    for minutes in [1, 4, 0, 4, 4, 4] {
        pass(rigs, minutes);
        let pump = rigs[0].client("pump");
        report(&mut rigs[0], pump);
        rigs[0].lose(pump);
    }
    pass(rigs, 4);
    assert_eq!(alerts(&rigs[0]), [""; 0]);
    rigs[0].reload_state();
    pass(rigs, 30);
    assert_eq!(alerts(&rigs[0]), ["offline firing", "silent firing"]);
    let pump = rigs[0].client("pump");
    pass(rigs, 1);
    assert_eq!(alerts(&rigs[0])[2..], ["offline resolved"]);
    report(&mut rigs[0], pump);
    rigs[0].lose(pump);
    pass(rigs, 1);
    assert_eq!(alerts(&rigs[0])[3..], ["silent resolved"]);
}

#[test]
fn a_failover_makes_no_busy_device_silent_and_repeats_no_alert() {
    // Devices can reconnect before the leader notices the failure.
    for minutes_away in [0, 1] {
        let leader = broker();
        let other = leader.peer_with(2, alerting());
        let mut rigs = [leader, other];
        let [busy, _] = ["busy", "mute"].map(|it| rigs[1].client(it));
        for _ in 0..20 {
            report(&mut rigs[1], busy);
            pass(&mut rigs, 1);
        }
        let rigs = &mut rigs[..1];
        (0..minutes_away).for_each(|_| rigs[0].lose_node(2));
        pass(rigs, minutes_away);
        ["busy", "mute"].into_iter().for_each(|it| _ = rigs[0].client(it));
        pass(rigs, 1);
        rigs[0].lose_node(2);
        pass(rigs, 5);
        assert_eq!(lines(&rigs[0], &["clientid", "alert", "status"]), ["mute silent firing"]);
    }
}

#[test]
fn an_alert_that_fired_during_a_partition_resolves_when_the_broker_returns() {
    let leader = broker();
    let other = leader.peer_with(2, alerting());
    let mut rigs = [leader, other];
    let pump = rigs[1].client("pump");
    report(&mut rigs[1], pump);
    pass(&mut rigs, 1);
    rigs[0].lose_node(2);
    pass(&mut rigs[..1], 12);
    rigs[1].now = rigs[0].now;
    report(&mut rigs[1], pump);
    pass(&mut rigs, 1);
    let expected = ["offline firing", "silent firing", "offline resolved", "silent resolved"];
    assert_eq!(alerts(&rigs[0]), expected);
}

#[test]
fn the_messages_of_a_watched_device_propose_nothing() {
    let mut rig = broker();
    let pump = rig.client("pump");
    rig.subscribe(pump, "t", AtMostOnce);
    rig.wait(SETTLED);
    rig.answers.sessions = false;
    for _ in 0..50 {
        rig.send(pump, &Packet::Publish(publish("t", AtMostOnce, 0, "1")));
        rig.wait(1_000);
    }
    assert!(!rig.has_held());
}

proptest! {
    #[test]
    fn each_alert_alternates_and_matches_what_the_device_did(
        steps in prop::collection::vec((0..4_u8, 0..2_usize, prop::sample::select(&[0, 1, 3, 12][..])), 1..12),
    ) {
        let first = broker();
        let second = first.peer_with(2, alerting());
        let mut rigs = [first, second];
        let mut open = Some((0, rigs[0].client("pump")));
        let (mut silent, mut offline) = (0, 0);
        for (step, at, minutes) in steps {
            match (step, open) {
                (0, Some((at, id))) => {
                    report(&mut rigs[at], id);
                    silent = 0;
                }
                (1, _) => open.take().into_iter().for_each(|(at, id)| rigs[at].lose(id)),
                (2, _) => {
                    let earlier = open.replace((at, rigs[at].client("pump")));
                    earlier.into_iter().for_each(|(at, id)| rigs[at].lose(id));
                    offline = 0;
                }
                _ => {}
            }
            rigs.iter_mut().for_each(|rig| rig.wait(1));
            pass(&mut rigs, minutes);
            (silent, offline) = (silent + minutes, if open.is_some() { 0 } else { offline + minutes });
            let events = alerts(&rigs[0]);
            for (name, minutes_so_far, delay) in [("offline", offline, 5), ("silent", silent, 10)] {
                let own = Vec::from_iter(events.iter().filter(|it| it.starts_with(name)));
                prop_assert!(own.iter().enumerate().all(|(at, it)| it.ends_with("firing") == (at % 2 == 0)));
                if minutes > 0 && minutes_so_far != delay {
                    prop_assert_eq!(own.len() % 2 == 1, minutes_so_far > delay, "{:?}", events);
                }
            }
        }
    }
}
