//! Tests how client messages enter streams.

use std::sync::Arc;

use super::rig::*;
use crate::codec::packet::{Connect, Packet, Publish};
use crate::engine::{DelayedLimits, Engine, EngineConfig};
use crate::router::{AcknowledgeWhen, DurabilityRule};
use crate::state::streams::{Read, StreamOperation, StreamSpec};
use crate::state::{DelayLimits, Operation};
use crate::types::ProtocolVersion::V311;

const ROOMY: u64 = 1 << 30;

fn declare(rig: &mut Rig, bytes_max: u64) {
    let (name, filters) = ("s".into(), vec!["t/#".into()]);
    let streams = vec![StreamSpec { name, filters, bytes_max, ..Default::default() }];
    rig.commit(&Operation::Stream(StreamOperation::Declare { serial: 1, streams }));
}

/// An engine with durable sessions, and one with sessions in memory.
fn rigs() -> [Rig; 2] {
    let replicated = DelayLimits { messages_max: 9, bytes_max: 999 };
    let delayed = DelayedLimits { messages_max: 9, bytes_max: 999, seconds_max: 9, replicated };
    let quick = DurabilityRule { filter: "t/quick".into(), when: AcknowledgeWhen::Proposed };
    let config =
        EngineConfig { delayed, durability_rules: [quick].into(), ..EngineConfig::default() };
    let [durable, mut in_memory] = [(); 2].map(|()| Rig::durable_with(config.clone()));
    let store = Arc::clone(&in_memory.state.as_ref().unwrap().store);
    let engine = Engine::new(config, Arc::new(open_policy()), in_memory.retained.clone());
    in_memory.engine = engine.with_feeds_only(store);
    [durable, in_memory]
}

fn topics(rig: &Rig) -> Vec<String> {
    let Read::Page(page) = rig.store().streams().read("s", 0, rig.now) else { return Vec::new() };
    page.iter().map(|item| item.topic().to_owned()).collect()
}

#[test]
fn every_kind_of_message_is_stored_once_and_before_its_acknowledgement() {
    for mut rig in rigs() {
        declare(&mut rig, ROOMY);
        let pump = rig.connect(Connect { will: Some(will("t/will", 0)), ..returning("pump") });
        rig.answers.sessions = false;
        let sent = [("t/quick", AtLeastOnce), ("t/0", AtMostOnce), ("t/2", ExactlyOnce)];
        for (id, (topic, qos)) in (1..).zip(sent) {
            rig.send(
                pump,
                &Packet::Publish(Publish { retain: id == 3, ..publish(topic, qos, id, "x") }),
            );
        }
        assert_eq!(rig.received(pump), [""; 0]);
        rig.answers.sessions = true;
        rig.commit_held();
        assert_eq!(rig.received(pump), ["PUBACK #1", "PUBREC #3"]);
        for topic in ["other", "$delayed/1/t/late"] {
            rig.send(pump, &Packet::Publish(publish(topic, AtLeastOnce, 1, "x")));
        }
        rig.lose(pump);
        rig.wait(2_000);
        rig.expire();
        assert_eq!(topics(&rig), ["t/quick", "t/0", "t/2", "t/will", "t/late"]);
    }
}

#[test]
fn a_broker_that_may_have_missed_the_declaration_stores_what_it_acknowledges() {
    let mut rig = Rig::durable_with(EngineConfig::default());
    let pump = rig.client("pump");
    rig.store().require_confirmation();
    rig.answers.sessions = false;
    rig.send(pump, &Packet::Publish(publish("t/x", AtLeastOnce, 1, "x")));
    declare(&mut rig, ROOMY);
    rig.commit_held();
    assert_eq!(rig.received(pump), ["PUBACK #1"]);
    assert_eq!(topics(&rig), ["t/x"]);
}

#[test]
fn a_rejected_message_is_never_acknowledged_as_stored_and_its_retry_is_stored() {
    for mut rig in rigs() {
        declare(&mut rig, 1);
        let new = rig.client("new");
        rig.send(new, &Packet::Publish(publish("t/x", AtLeastOnce, 1, "x")));
        assert_eq!(rig.received(new), ["PUBACK #1 0x97"]);
        for is_refused in [true, false] {
            let old = rig.connect(Connect { version: V311, clean_start: false, ..connect("old") });
            rig.answers.sessions = false;
            for id in [1, 2] {
                rig.send(old, &Packet::Publish(publish("t/old", ExactlyOnce, id, "x")));
            }
            rig.answers.sessions = true;
            rig.commit_held();
            assert_eq!(
                (rig.received(old).is_empty(), rig.is_closed(old)),
                (is_refused, is_refused)
            );
            declare(&mut rig, ROOMY);
        }
        assert_eq!(topics(&rig), ["t/old"; 2]);
    }
}
