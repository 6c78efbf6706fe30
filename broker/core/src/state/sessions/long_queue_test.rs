//! Tests for queues with more messages than there are Packet Identifiers.

use super::record::{SHORT_QUEUE_MAX, SPAN_MAX};
use crate::cluster_state::FEATURE_LEVEL_MAX;
use crate::router::Message;
use crate::state::testing::*;
use crate::state::{MessageForm, Operation, OperationOutcome, SessionRef};
use crate::types::{Millis, QoS};

const WINDOW: u64 = SPAN_MAX as u64;

/// A connected backend, and the outcome of the last message published to it.
fn backend(level: u16, messages: u64) -> (Machine, SessionRef<'static>, OperationOutcome) {
    let mut machine = Machine::new();
    machine.store.set_feature_level(level);
    machine.limits.messages_max = 1_000_000;
    let session = session("backend", machine.attach("backend"));
    let (message, qos) = (message("t", "x", QoS::AtLeastOnce), QoS::AtLeastOnce);
    let message = MessageForm::of(&message);
    let one = || Operation::Deliver { session, qos, retain: false, subscription_id: None, message };
    let operations: Vec<_> = (0..messages).map(|_| one()).collect();
    let last = machine.run(&operations).outcomes.pop().unwrap();
    (machine, session, last)
}

#[test]
fn a_long_queue_is_sent_as_packet_identifiers_become_free() {
    let (mut machine, session, last) = backend(FEATURE_LEVEL_MAX, WINDOW + 10);
    assert_eq!((last, machine.store.totals().messages), (OperationOutcome::Done, WINDOW + 10));
    let sendable = |machine: &Machine| {
        let mut found = Vec::new();
        let _ =
            machine.store.sessions().read("backend", session.attachment, WINDOW, 100, &mut found);
        found.iter().map(|outbound| outbound.seq - WINDOW).collect::<Vec<_>>()
    };
    assert_eq!(sendable(&machine), [0]);
    let applied = machine.run(&[Operation::Acknowledge { session, seqs: vec![2] }]);
    assert_eq!((applied.ready.len(), sendable(&machine)), (0, vec![0]), "the first is open");
    let applied = machine.run(&[Operation::Acknowledge { session, seqs: vec![1] }]);
    assert_eq!((applied.ready.len(), sendable(&machine)), (1, vec![0, 1, 2]));

    // A takeover sets DUP only on messages that may have been sent.
    let attachment = machine.attach("backend");
    assert_eq!(machine.store.sessions().view("backend", attachment).unwrap().sent_to, WINDOW + 2);
}

#[test]
fn a_queue_stays_short_while_older_brokers_apply_the_log() {
    let (machine, _, last) = backend(6, WINDOW + 1);
    assert_eq!((last, machine.store.totals().messages), (OperationOutcome::Full, WINDOW));
}

#[test]
fn a_full_queue_frees_capacity_as_soon_as_a_message_has_expired() {
    let mut machine = Machine::new();
    machine.limits.messages_max = 2;
    let session = session("away", machine.attach("away"));
    machine.subscribe(session, "t", QoS::AtLeastOnce);
    machine.run_one(detach(session, 0));
    let start = machine.now.0;
    let mut publish = |at: u64, payload: &str, until: u64| {
        machine.now = Millis(start + at);
        let lasting = message("t", payload, QoS::AtLeastOnce);
        let message = Message::new(&lasting.as_publish().unwrap(), Millis(start + until)).unwrap();
        machine.publish_from(None, &message) == OperationOutcome::Done
    };
    assert!(publish(0, "a", 90_000) && publish(0, "b", 5_000));
    assert!(!publish(1_000, "c", 90_000) && !publish(4_999, "d", 90_000));
    assert!(publish(5_000, "e", 7_000) && !publish(6_999, "f", 90_000));
    assert!(publish(7_000, "g", 90_000));
    assert_eq!(machine.payloads("away"), ["a", "g"]);
}

#[test]
fn a_long_full_queue_is_searched_for_expired_messages_once_a_second() {
    for (level, expected) in [(7, [true, true]), (FEATURE_LEVEL_MAX, [false, true])] {
        let mut machine = Machine::new();
        machine.store.set_feature_level(level);
        machine.limits.messages_max = SHORT_QUEUE_MAX as u64 + 1;
        let session = session("away", machine.attach("away"));
        machine.subscribe(session, "t", QoS::AtLeastOnce);
        machine.run_one(detach(session, 0));
        let (start, lasting) = (machine.now, message("t", "x", QoS::AtLeastOnce));
        for millis in 1..=machine.limits.messages_max {
            let message = Message::new(&lasting.as_publish().unwrap(), start.plus(millis)).unwrap();
            machine.publish_from(None, &message);
        }
        let taken = [999, 1_000].map(|millis| {
            machine.now = start.plus(millis);
            machine.publish_from(None, &lasting) == OperationOutcome::Done
        });
        assert_eq!(taken, expected);
        assert_eq!(
            machine.store.totals().messages,
            SHORT_QUEUE_MAX as u64 - 997 + u64::from(taken[0])
        );
    }
}
