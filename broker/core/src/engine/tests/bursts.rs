//! Tests that publishers wait at a shared limit, so that a subscriber that keeps up loses no burst.

use std::ops::Range;

use super::bus::Bus;
use super::rig::*;
use super::shared_limits::{TOTAL_BYTES, limit_queues};
use super::streams::with_window;
use crate::codec::packet::{Connect, Packet};
use crate::engine::SharedSubscriptionStrategy;
use crate::types::ConnectionId;

/// Together, twice the total limit.
const MESSAGES: u16 = 200;
const BYTES: usize = TOTAL_BYTES as usize / 100;

/// Two engines whose queues are filled by the team `paint`, up to the total limit or its quota.
fn full_bus(is_durable: bool, quota: Option<u8>) -> Bus {
    let mut bus = Bus::durable(2, SharedSubscriptionStrategy::RoundRobin);
    for rig in &mut bus.rigs {
        limit_queues(rig);
        quota.into_iter().for_each(|percent| rig.set_quota(percent));
    }
    let rig = &mut bus.rigs[0];
    let tab = rig.connect(session("paint.tab", is_durable));
    bus.subscribe(0, tab, "#", AtLeastOnce);
    let rig = &mut bus.rigs[0];
    rig.send_numbers("noise", MESSAGES.into(), BYTES);
    if is_durable {
        rig.lose(tab);
    }
    assert!(rig.engine.counters().dropped.queue_full > 0);
    bus.rigs[1].now = bus.rigs[0].now;
    pass(&mut bus, 100);
    bus
}

fn session(client_id: &str, is_durable: bool) -> Connect<'_> {
    with_window(if is_durable { returning(client_id) } else { connect(client_id) }, 1)
}

fn pass(bus: &mut Bus, millis: u64) {
    bus.rigs.iter_mut().for_each(|it| it.wait(millis));
    bus.carry();
}

/// Publishes the next four messages of the burst, unless the publisher is paused. They are in transit
/// to the other engine, or uncommitted, together.
fn publish_some(bus: &mut Bus, (engine, from): (usize, ConnectionId), numbers: &mut Range<u16>) {
    let rig = &mut bus.rigs[engine];
    let count = if rig.engine.has_paused_input(from) { 0 } else { 4 };
    rig.answers.sessions = false;
    for number in numbers.take(count) {
        let payload = "0".repeat(BYTES) + &number.to_string();
        rig.send(from, &Packet::Publish(publish("tel", AtLeastOnce, number + 1, &payload)));
    }
    rig.resume_log();
    bus.carry();
}

#[test]
fn subscribers_that_keep_up_receive_a_whole_burst_while_others_fill_a_shared_limit() {
    for case in 0..32 {
        let [is_durable, has_quota, is_group, is_remote, is_v5] =
            [1, 2, 4, 8, 16].map(|bit| case & bit != 0);
        let (mut bus, engine) =
            (full_bus(is_durable, has_quota.then_some(90)), usize::from(is_remote));
        let backends = Vec::from_iter((0..=u8::from(is_group)).map(|number| {
            let at = bus.rigs[0].connect(session(&format!("paint.{number}"), is_durable));
            bus.subscribe(0, at, if is_group { "$share/g/tel" } else { "tel" }, AtLeastOnce);
            at
        }));
        let version = if is_v5 { V5 } else { V311 };
        let from = bus.rigs[engine].connect(Connect { version, ..connect("device") });

        let (mut numbers, mut received) = (0..MESSAGES, Vec::new());
        for _ in 0..3 * MESSAGES {
            (0..20).for_each(|_| publish_some(&mut bus, (engine, from), &mut numbers));
            received.extend(backends.iter().flat_map(|at| bus.rigs[0].consume(*at)));
            pass(&mut bus, 50);
            if received.len() == usize::from(MESSAGES) {
                break;
            }
        }
        if is_group {
            received.sort_unstable();
        }
        assert_eq!(received, Vec::from_iter(0..u32::from(MESSAGES)), "case {case:05b}");
        assert_eq!(bus.rigs[engine].received(from).len(), received.len(), "case {case:05b}");
    }
}

#[test]
fn a_client_that_waits_for_its_own_queue_can_acknowledge_with_a_reason_code() {
    let mut bus = full_bus(true, None);
    let echo = bus.rigs[0].connect(session("echo", true));
    bus.subscribe(0, echo, "tel", AtLeastOnce);
    let (mut numbers, mut received) = (0..12, Vec::new());
    (0..3).for_each(|_| publish_some(&mut bus, (0, echo), &mut numbers));
    while received.len() < 12 {
        let rig = &mut bus.rigs[0];

        let [got] = &rig.take(echo)[..] else { panic!("no message after {received:?}") };
        let [high, low] = got.packet_id.to_be_bytes();
        rig.send_bytes(echo, &[0x40, 4, high, low, 0, 0]);
        received.push(got.number);
        pass(&mut bus, 600);
        publish_some(&mut bus, (0, echo), &mut numbers);
    }
    assert_eq!(received, Vec::from_iter(0..12));
}

#[test]
fn a_stalled_subscriber_delays_only_its_own_topics_and_for_at_most_four_seconds() {
    for is_durable in [false, true] {
        let mut bus = full_bus(is_durable, None);
        let stalled = bus.rigs[0].connect(session("stalled", is_durable));
        bus.subscribe(0, stalled, "tel", AtLeastOnce);
        let (from, mut numbers) = (bus.rigs[0].client("device"), 0..MESSAGES);
        (0..MESSAGES).for_each(|_| publish_some(&mut bus, (0, from), &mut numbers));
        let rig = &mut bus.rigs[0];
        let acknowledged = rig.received(from).len();
        assert!(acknowledged < 10, "{acknowledged}");

        let other = rig.client("other");
        rig.send(other, &Packet::Publish(publish("alarms", AtLeastOnce, 1, "0")));
        assert_eq!(rig.received(other).len(), 1);
        rig.wait(4_100);
        (0..MESSAGES).for_each(|_| publish_some(&mut bus, (0, from), &mut numbers));
        assert_eq!(acknowledged + bus.rigs[0].received(from).len(), usize::from(MESSAGES));
    }
}
