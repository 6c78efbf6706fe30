//! Tests how client messages enter integration queues.

use std::sync::Arc;

use super::rig::*;
use crate::codec::packet::{Connect, Packet, Publish};
use crate::engine::{DelayedLimits, Engine, EngineConfig, SessionsOutcome, SysValue};
use crate::feed::{FeedSpec, Queued};
use crate::memory_budget::Pressure;
use crate::state::feeds::FeedOperation;
use crate::state::{DelayLimits, MessageForm, Operation};

fn declare(rig: &mut Rig, filters: &[&str]) {
    let (name, filters) = ("f".into(), filters.iter().map(|&filter| filter.into()).collect());
    let feed =
        FeedSpec { name, filters, messages_max: 999, bytes_max: 1 << 30, ..Default::default() };
    rig.commit(&Operation::Feed(FeedOperation::Declare { serial: 1, feeds: vec![feed] }));
}

/// Engines with a feed: one with durable sessions, and one with sessions in memory.
fn rigs() -> [Rig; 2] {
    let replicated = DelayLimits { messages_max: 9, bytes_max: 999 };
    let delayed = DelayedLimits { messages_max: 9, bytes_max: 999, seconds_max: 9, replicated };
    let config = EngineConfig { delayed, ..EngineConfig::default() };
    [false, true].map(|is_in_memory| {
        let mut rig = Rig::durable_with(config.clone());
        if is_in_memory {
            let store = Arc::clone(&rig.state.as_ref().unwrap().store);
            let engine = Engine::new(config.clone(), Arc::new(open_policy()), rig.retained.clone());
            rig.engine = engine.with_feeds_only(store);
        }
        declare(&mut rig, &["t/#", "$events/forged"]);
        rig
    })
}

fn queue(rig: &Rig) -> Vec<Queued> {
    rig.store().feeds().peek("f", 0, 999).unwrap()
}

#[test]
fn a_message_of_any_qos_is_stamped_and_is_acknowledged_after_the_commit() {
    for mut rig in rigs() {
        let (pump, address) = (rig.client("pump"), "127.0.0.1:4711".parse().ok());
        rig.engine.record_address(pump, address);
        rig.answers.sessions = false;
        let sent = [(AtLeastOnce, false), (AtMostOnce, false), (ExactlyOnce, true)];
        for (id, (qos, retain)) in (1..).zip(sent) {
            rig.send(pump, &Packet::Publish(Publish { retain, ..publish("t/x", qos, id, "x") }));
        }
        assert_eq!(rig.received(pump), [""; 0]);
        rig.commit_held();
        assert_eq!(rig.received(pump), ["PUBACK #1", "PUBREC #3"]);
        assert!(rig.retained.0.lock().unwrap().contains_key("t/x"));
        let queued = queue(&rig);
        assert!(queued.iter().map(|one| (one.message.qos(), one.message.retain())).eq(sent));
        for Queued { stamp, .. } in queued {
            assert_eq!(
                (&*stamp.client_id, stamp.address, stamp.received_at),
                ("pump", address, rig.now)
            );
        }
    }
}

#[test]
fn a_cached_route_follows_the_filters_and_no_client_forges_an_event() {
    for mut rig in rigs() {
        let pump =
            rig.connect(Connect { will: Some(will("$events/forged", 0)), ..returning("pump") });
        for topic in ["other", "$events/forged"] {
            rig.send(pump, &Packet::Publish(publish(topic, AtMostOnce, 0, "x")));
        }
        declare(&mut rig, &["other", "$events/forged"]);
        rig.send(pump, &Packet::Publish(publish("other", AtMostOnce, 0, "x")));
        rig.lose(pump);
        assert!(queue(&rig).iter().map(|one| one.message.topic()).eq(["other"]));
    }
}

#[test]
fn wills_and_delayed_messages_arrive_once_with_their_publisher() {
    for mut rig in rigs() {
        let pump = rig.connect(Connect { will: Some(will("t/will", 0)), ..returning("pump") });
        rig.send(pump, &Packet::Publish(publish("$delayed/1/t/late", AtLeastOnce, 1, "x")));
        rig.lose(pump);
        rig.wait(2_000);
        rig.expire();
        let queued = queue(&rig);
        let found = queued.iter().map(|one| (one.message.topic(), &*one.stamp.client_id));
        assert_eq!(Vec::from_iter(found), [("t/will", "pump"), ("t/late", "pump")]);
    }
}

#[test]
fn messages_that_the_log_or_disk_cannot_accept_are_rejected_or_counted() {
    for mut rig in rigs() {
        let pump = rig.client("pump");
        rig.answers.sessions = false;
        for is_low in [false, true] {
            rig.store().set_disk_low(is_low);
            for qos in [AtMostOnce, AtLeastOnce] {
                rig.send(pump, &Packet::Publish(publish("t/x", qos, 1, "x")));
            }
            rig.answer_held(&SessionsOutcome::Refused);
            assert_eq!(rig.received(pump), ["PUBACK #1 0x97"]);
        }
        let dropped = &rig.engine.counters().dropped;
        assert_eq!((dropped.queue_full, dropped.disk_full), (1, 2));
    }
}

#[test]
fn a_flood_of_qos_0_is_slowed_to_the_pace_of_the_log_and_loses_nothing() {
    let [mut rig, _] = rigs();
    let (pump, payload) = (rig.client("pump"), "x".repeat(100_000));
    rig.answers.sessions = false;
    for _ in 0..30 {
        rig.send(pump, &Packet::Publish(publish("t/x", AtMostOnce, 0, &payload)));
    }
    assert_eq!(rig.engine.counters().publishes_received[0], 4);
    rig.answers.sessions = true;
    rig.commit_held();
    assert_eq!(queue(&rig).len(), 30);
}

#[test]
fn a_publisher_paused_by_memory_pressure_and_log_backlog_resumes_only_when_both_end() {
    let free_memory: fn(&mut Rig) = |rig| rig.engine.set_pressure(rig.now, Pressure::None);
    let received = [[free_memory, Rig::commit_held], [Rig::commit_held, free_memory]].map(|ends| {
        let [mut rig, _] = rigs();
        let (pump, payload) = (rig.client("pump"), "x".repeat(100_000));
        rig.answers.sessions = false;
        rig.engine.set_pressure(rig.now, Pressure::Slow);
        for _ in 0..30 {
            rig.send(pump, &Packet::Publish(publish("t/x", AtMostOnce, 0, &payload)));
        }
        rig.engine.set_pressure(rig.now, Pressure::Slow);
        ends.map(|end| {
            end(&mut rig);
            rig.engine.counters().publishes_received[0]
        })
    });
    // The packet that the backlog has blocked was read before memory became low.
    assert_eq!(received, [[4, 8], [5, 8]]);
}

#[test]
fn a_broker_with_a_stale_replica_serves_a_feed_that_it_does_not_know_yet() {
    let mut rig = Rig::durable();
    let pump = rig.client("pump");
    rig.store().require_confirmation();
    rig.answers.sessions = false;
    for (id, topic) in [(1, "t"), (2, "$events/forged")] {
        rig.send(pump, &Packet::Publish(publish(topic, AtLeastOnce, id, "x")));
    }
    declare(&mut rig, &["t", "$events/forged"]);
    rig.commit_held();
    assert!(queue(&rig).iter().map(|one| one.message.topic()).eq(["t"]));
}

#[test]
fn a_qos_2_message_that_is_repeated_at_another_broker_is_queued_once() {
    let [mut rig, _] = rigs();
    let (mut other, message) = (rig.peer(2), publish("t/x", ExactlyOnce, 1, "x"));
    let pump = rig.connect(returning("pump"));
    rig.send(pump, &Packet::Publish(message));
    rig.lose(pump);
    let pump = other.connect(returning("pump"));
    other.send(pump, &Packet::Publish(Publish { dup: true, ..message }));
    assert_eq!(other.received(pump), ["PUBREC #1"]);
    assert_eq!(queue(&rig).len(), 1);
}

#[test]
fn the_first_worker_sends_sys_values_to_feeds_that_subscribe_to_them() {
    for (worker, filter, count) in [(0, "$SYS/#", 1), (1, "$SYS/#", 0), (0, "#", 0)] {
        let mut rig = Rig::durable_with(EngineConfig { worker, ..EngineConfig::default() });
        declare(&mut rig, &[filter]);
        let value = SysValue { topic: "$SYS/broker/uptime".into(), text: "1".into() };
        rig.engine.publish_sys(rig.now, &[value]);
        rig.settle();
        assert_eq!(queue(&rig).len(), count, "{worker} {filter}");
    }
}

#[test]
fn a_retained_value_that_was_replaced_is_not_queued() {
    let [mut rig, _] = rigs();
    let pump = rig.client("pump");
    let values = ["old", "new"].map(|payload| {
        let message = Publish { retain: true, ..publish("other", AtLeastOnce, 1, payload) };
        rig.send(pump, &Packet::Publish(message));
        rig.retained.0.lock().unwrap()["other"].clone()
    });
    for message in values.iter().map(MessageForm::of) {
        rig.commit(&Operation::Feed(FeedOperation::Retained { feed: "f", message }));
    }
    assert!(queue(&rig).iter().map(|one| &one.message).eq(&values[1..]));
}
