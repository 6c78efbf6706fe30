//! Tests that a client's packets take effect in order, across the Raft log and its connections.

use std::sync::mpsc::{Receiver, sync_channel};

use super::rig::*;
use crate::codec::packet::*;
use crate::engine::{CommitOutcome, Effect, EngineConfig};
use crate::interest::RemoteInterest;
use crate::types::{Claim, ClientId, ConnectionId, QoS};

impl Rig {
    pub(super) fn put(&mut self, from: ConnectionId, qos: QoS, id: u16, payload: &str) {
        self.send(from, &Packet::Publish(publish("t", qos, id, payload)));
    }

    /// The messages in a connection's output. Payloads must be numbers.
    pub(super) fn numbers(&mut self, at: ConnectionId) -> Vec<u32> {
        self.take(at).iter().map(|it| it.number).collect()
    }

    pub(super) fn resume_log(&mut self) {
        self.answers.sessions = true;
        self.commit_held();
    }

    /// Requests a takeover for another broker. The channel signals the response.
    pub(super) fn request_takeover(&mut self, client_id: &str) -> Receiver<()> {
        let ((sender, receiver), claim) = (sync_channel(1), Claim { term: 2, seq: 1 });
        self.engine.begin_takeover(self.now, &ClientId::new(client_id), claim, true, move |_| {
            sender.send(()).unwrap()
        });
        self.settle();
        receiver
    }
}

/// A durable subscriber and a publisher, with the log stopped.
fn stalled() -> (Rig, ConnectionId, ConnectionId) {
    let mut rig = Rig::durable();
    let (subscriber, publisher) = (rig.connect(returning("s")), rig.client("p"));
    rig.subscribe(subscriber, "#", AtLeastOnce);
    rig.answers.sessions = false;
    (rig, subscriber, publisher)
}

#[test]
fn a_request_waits_for_the_subscription_to_its_reply() {
    let mut rig = Rig::durable();
    let (service, device) = (rig.client("service"), rig.connect(returning("device")));
    rig.subscribe(service, "t", AtMostOnce);
    rig.answers.sessions = false;
    rig.send(device, &subscribe(1, "reply", AtLeastOnce));
    rig.put(device, AtMostOnce, 0, "1");
    assert!(rig.numbers(service).is_empty());
    rig.resume_log();
    assert_eq!(rig.numbers(service), [1]);
}

#[test]
fn qos_0_waits_for_an_earlier_qos_1_message_only_on_the_same_topic() {
    let (mut rig, subscriber, publisher) = stalled();
    rig.put(publisher, AtLeastOnce, 1, "1");
    rig.send(publisher, &Packet::Publish(publish("other", AtMostOnce, 0, "2")));
    rig.put(publisher, AtMostOnce, 0, "3");
    assert_eq!(rig.numbers(subscriber), [2]);
    rig.resume_log();
    assert_eq!(rig.numbers(subscriber), [1, 3]);
}

#[test]
fn a_takeover_waits_for_the_old_connections_packets() {
    let (mut rig, subscriber, publisher) = stalled();
    rig.put(publisher, AtLeastOnce, 1, "1");
    rig.put(publisher, AtMostOnce, 0, "2");
    let response = rig.request_takeover("p");
    rig.wait(100);
    assert!(response.try_recv().is_err());
    rig.resume_log();
    rig.wait(10);
    assert_eq!((response.try_recv(), rig.numbers(subscriber)), (Ok(()), vec![1, 2]));
}

#[test]
fn a_closed_connection_keeps_its_claim_for_its_messages_but_a_takeover_has_a_deadline() {
    let (mut rig, _, publisher) = stalled();
    let is_released = |rig: &Rig| rig.effects.iter().any(|it| matches!(it, Effect::Release { .. }));
    rig.put(publisher, AtLeastOnce, 1, "1");
    rig.lose(publisher);
    let response = rig.request_takeover("p");
    rig.wait(2_499);
    assert!(response.try_recv().is_err() && !is_released(&rig));
    rig.wait(1);
    assert_eq!(response.try_recv(), Ok(()));
    rig.resume_log();
    assert!(is_released(&rig));
}

fn retain(rig: &mut Rig, from: &str, payload: &str) {
    let from = rig.client(from);
    rig.send(
        from,
        &Packet::Publish(Publish { retain: true, ..publish("t", AtMostOnce, 0, payload) }),
    );
}

#[test]
fn a_value_that_is_retained_during_a_subscribe_arrives_once() {
    let mut rig = Rig::durable();
    let subscriber = rig.client("s");
    rig.answers.barriers = false;
    rig.send(subscriber, &subscribe(1, "t", AtMostOnce));
    assert!(rig.received(subscriber).is_empty());
    retain(&mut rig, "p", "1");
    rig.answers.barriers = true;
    rig.wait(7_000);
    assert_eq!(rig.numbers(subscriber), [1]);
}

#[test]
fn a_subscriber_ends_with_the_retained_value_in_either_commit_order() {
    for (is_reversed, expected) in [(false, vec![1, 2]), (true, vec![1, 2, 1])] {
        let mut rig = Rig::durable();
        let subscriber = rig.client("s");
        rig.subscribe(subscriber, "t", AtMostOnce);
        rig.wait(7_000);
        rig.answers.propose = false;
        retain(&mut rig, "a", "1");
        retain(&mut rig, "b", "2");
        if is_reversed {
            rig.effects.reverse();
        }
        for effect in std::mem::take(&mut rig.effects) {
            let Effect::Propose { proposal, change } = effect else { continue };
            rig.retained.commit(*change);
            rig.engine.on_committed(rig.now, proposal, CommitOutcome::Committed);
        }
        rig.wait(1_000);
        assert_eq!(rig.numbers(subscriber), expected);
    }
}

#[test]
fn a_cleared_value_does_not_come_again_however_late_the_deletion_commits() {
    for pause in [0, 100, 1_000] {
        let mut rig = Rig::durable();
        let subscriber = rig.client("s");
        rig.subscribe(subscriber, "t", AtMostOnce);
        rig.wait(7_000);
        rig.answers.propose = false;
        retain(&mut rig, "app", "1");
        retain(&mut rig, "device", "");
        for effect in std::mem::take(&mut rig.effects) {
            let Effect::Propose { proposal, change } = effect else { continue };
            rig.retained.commit(*change);
            rig.engine.on_committed(rig.now, proposal, CommitOutcome::Committed);
            (0..10).for_each(|_| rig.wait(pause / 10));
        }
        rig.wait(1_000);
        assert_eq!(rig.received(subscriber).len(), 2, "after {pause} ms");
    }
}

#[test]
fn leaving_a_group_does_not_hold_back_the_messages_of_other_subscriptions() {
    let (mut rig, subscriber, publisher) = stalled();
    rig.send(subscriber, &unsubscribe(2, "$share/g/jobs"));
    rig.effects.clear();
    rig.answers.sessions = true;
    rig.put(publisher, AtLeastOnce, 1, "1");
    rig.put(publisher, AtMostOnce, 0, "2");
    assert_eq!(rig.numbers(subscriber), [1, 2]);
}

#[test]
fn a_new_durable_session_reaches_every_broker_before_the_clients_next_connection() {
    for (millis, is_immediate) in [(0, false), (1_000, true)] {
        let mut rig = Rig::durable();
        rig.store().wills().set_storage(crate::state::WillStorage::Replicated);
        rig.connect(returning("device"));
        rig.wait(millis);
        rig.answers.barriers = false;
        assert_eq!(rig.request_takeover("device").try_recv().is_ok(), is_immediate);
    }
}

/// A subscriber whose window of one is full, after a device has died at QoS 1 and reconnected.
fn after_queued_will(rig: &mut Rig, mut host: Connect<'_>) -> (ConnectionId, ConnectionId) {
    host.properties.receive_maximum = Some(1);
    let host = rig.connect(host);
    rig.subscribe(host, "#", AtLeastOnce);
    let properties = WillProperties::default();
    let will = Will { topic: "death", payload: b"2", qos: AtLeastOnce, retain: false, properties };
    let device = rig.connect(Connect { will: Some(will), ..connect("device") });
    rig.put(device, AtLeastOnce, 1, "1");
    rig.lose(device);
    assert_eq!(rig.numbers(host), [1]);
    (host, rig.client("device"))
}

#[test]
fn a_will_precedes_its_clients_next_messages_at_a_subscriber_with_a_full_window() {
    for host in [connect("host"), returning("host")] {
        let mut rig = Rig::durable();
        let (host, device) = after_queued_will(&mut rig, host);
        rig.wait(60_000);
        rig.put(device, AtMostOnce, 0, "3");
        rig.put(device, AtLeastOnce, 1, "4");
        assert!(rig.numbers(host).is_empty());
        rig.send(host, &Packet::PubAck(ack(1)));
        assert_eq!(rig.numbers(host), [2, 3]);
        rig.send(host, &Packet::PubAck(ack(2)));
        rig.put(device, AtLeastOnce, 2, "6");
        rig.put(device, AtMostOnce, 0, "5");
        assert_eq!(rig.numbers(host), [4, 5], "QoS 0 needs no window once the will is sent");
    }
}

#[test]
fn qos_0_waits_for_a_will_in_a_resumed_backlog_but_not_for_ever() {
    for (millis, expected) in [(1_000, [2, 3]), (2_000, [3, 2])] {
        let mut rig = Rig::durable();
        let (host, device) = after_queued_will(&mut rig, returning("host"));
        rig.lose(host);
        let mut again = returning("host");
        again.properties.receive_maximum = Some(1);
        let host = rig.open();
        rig.send(host, &Packet::Connect(again));
        rig.received(host);
        rig.put(device, AtMostOnce, 0, "3");
        rig.wait(millis);
        rig.send(host, &Packet::PubAck(ack(1)));
        assert_eq!(rig.numbers(host), expected);
    }
}

#[test]
fn qos_0_messages_overtake_a_will_instead_of_filling_the_queue() {
    let config = EngineConfig::default().with(|it| it.sessions.queued_messages_max = 8);
    let mut rig = Rig::durable_with(config);
    let (host, device) = after_queued_will(&mut rig, connect("host"));
    (3..20).for_each(|number| rig.put(device, AtMostOnce, 0, &number.to_string()));
    assert_eq!(rig.numbers(host), Vec::from_iter(3..20));
}

#[test]
fn an_engine_whose_cluster_thread_has_stalled_forwards_qos_1_to_every_peer() {
    let (mut rig, peer) = (Rig::durable(), super::two_engines::other());
    let publisher = rig.client("p");
    rig.engine.router.apply_remote_interest(RemoteInterest::Peers { kept: peer.bit(), stale: 0 });
    rig.put(publisher, AtLeastOnce, 1, "1");
    assert_eq!(rig.engine.pending_forwards(), 0);
    rig.store().require_confirmation();
    rig.put(publisher, AtLeastOnce, 2, "2");
    assert_eq!(rig.engine.pending_forwards(), peer.bit());
}
