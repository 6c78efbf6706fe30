//! Tests extension hooks, with a mock that defers every result to the test.

use std::sync::{Arc, Mutex};

use broker_policy::AclType;

use super::rig::*;
use crate::codec::ReasonCode;
use crate::codec::packet::*;
use crate::engine::EngineConfig;
use crate::hooks::*;
use crate::types::{ConnectionId, QoS};
use crate::validation::{HookReason, Memory};

/// Hooks for publishes under `in/` and deliveries under `out/`.
#[derive(Debug, Clone, Default)]
struct Open(Arc<Mutex<Vec<Ticket>>>);

impl Hooks for Open {
    fn interest(&self) -> EnabledHooks {
        EnabledHooks { deliver: vec!["out/#".into()], ..EnabledHooks::default() }
    }

    fn sees(&self, topic: &str) -> bool {
        topic.starts_with("in/")
    }

    fn ask(
        &mut self,
        question: &HookCall<'_>,
        _: Option<&mut Memory>,
    ) -> (Option<HookResult>, u64) {
        match question.subject {
            HookEvent::Deliver(Publish { payload: b"heavy", .. }) => {
                (Some(HookResult::Pass), 200_000)
            }
            _ => {
                self.0.lock().unwrap().push(question.ticket);
                (None, 1)
            }
        }
    }
}

impl Open {
    fn tickets(&self) -> Vec<Ticket> {
        std::mem::take(&mut self.0.lock().unwrap())
    }

    /// Completes the only pending hook call.
    fn rule(&self, rig: &mut Rig, hook_result: HookResult) {
        let [ticket] = self.tickets()[..] else { panic!("not exactly one question is open") };
        rule(rig, ticket, hook_result);
    }
}

fn rule(rig: &mut Rig, ticket: Ticket, hook_result: HookResult) {
    rig.engine.on_hook_result(rig.now, ticket, hook_result);
    rig.settle();
}

fn refused(is_transient: bool) -> HookResult {
    let code = ReasonCode::ImplementationSpecificError;
    let reason = Box::new(HookReason::new("no".into(), code));
    if is_transient { HookResult::Failed(reason) } else { HookResult::Refused(reason) }
}

/// Adds the hooks, a subscriber to everything, and a publisher.
fn hooked(mut rig: Rig) -> (Rig, Open, ConnectionId, ConnectionId) {
    let open = Open::default();
    rig.engine.set_hooks(Some(Box::new(open.clone())));
    let (to, from) = (rig.client("to"), rig.client("from"));
    rig.subscribe(to, "#", ExactlyOnce);
    (rig, open, to, from)
}

fn send(rig: &mut Rig, from: ConnectionId, topic: &str, qos: QoS, id: u16) {
    rig.send(from, &Packet::Publish(publish(topic, qos, id, "x")));
}

/// The topics of the messages that a client has received.
fn topics(rig: &mut Rig, to: ConnectionId) -> String {
    let packets = rig.received(to);
    let words = packets.iter().flat_map(|packet| packet.split(' '));
    words.filter(|word| word.contains('/')).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_hook_result_applies_to_its_own_packet_even_after_the_extension_is_removed() {
    let (mut rig, open, to, from) = hooked(Rig::new());
    (1..=2).for_each(|id| send(&mut rig, from, &format!("in/{id}"), AtLeastOnce, id));
    let [first] = open.tickets()[..] else { panic!() };
    rig.engine.set_hooks(None);
    rule(&mut rig, first, refused(false));
    rig.engine.set_hooks(Some(Box::new(open.clone())));
    (3..=4).for_each(|id| send(&mut rig, from, &format!("in/{id}"), AtLeastOnce, id));
    open.rule(&mut rig, HookResult::Pass);
    open.rule(&mut rig, refused(false));
    assert_eq!(rig.received(from), ["PUBACK #1", "PUBACK #2", "PUBACK #3", "PUBACK #4 0x83"]);
    assert_eq!(topics(&mut rig, to), "in/1 in/2 in/3");
    assert_eq!(rig.engine.counters().publishes_received[1], 4);
}

#[test]
fn a_late_hook_result_does_nothing_to_the_next_connection_in_the_slot() {
    let (mut rig, open, to, from) = hooked(Rig::new());
    send(&mut rig, from, "in/old", AtMostOnce, 0);
    let [late] = open.tickets()[..] else { panic!() };
    rig.lose(from);
    let next = rig.client("next");
    send(&mut rig, next, "in/new", AtMostOnce, 0);
    rule(&mut rig, late, HookResult::Pass);
    assert_eq!(topics(&mut rig, to), "");
    open.rule(&mut rig, HookResult::Pass);
    assert_eq!(topics(&mut rig, to), "in/new");
}

#[test]
fn wills_keep_their_order_whichever_hook_result_comes_first() {
    let (mut rig, open, to, _) = hooked(Rig::new());
    for topic in ["in/1", "in/2", "in/3"] {
        let client = rig.connect(Connect { will: Some(will(topic, 0)), ..connect("gone") });
        rig.lose(client);
    }
    let [first, second, third] = open.tickets()[..] else { panic!() };
    rule(&mut rig, third, HookResult::Pass);
    rule(&mut rig, second, refused(false));
    assert_eq!((topics(&mut rig, to), rig.engine.has_unrouted_messages()), (String::new(), true));
    rule(&mut rig, first, HookResult::Pass);
    assert_eq!(
        (topics(&mut rig, to), rig.engine.has_unrouted_messages()),
        ("in/1 in/3".to_owned(), false)
    );
}

#[test]
fn a_qos_1_delivery_stays_held_until_its_hook_succeeds() {
    let (mut rig, open, to, from) = hooked(Rig::new());
    send(&mut rig, from, "out/0", AtMostOnce, 0);
    send(&mut rig, from, "out/1", AtLeastOnce, 1);
    send(&mut rig, from, "plain/2", AtMostOnce, 0);
    (0..2).for_each(|_| open.rule(&mut rig, refused(true)));
    assert_eq!(topics(&mut rig, to), "plain/2");
    rig.wait(10);
    open.rule(&mut rig, HookResult::Pass);
    assert_eq!(topics(&mut rig, to), "out/1");
    assert_eq!(rig.engine.counters().dropped.extension_refused, 1);
}

#[test]
fn held_deliveries_respect_the_output_limit() {
    let config = EngineConfig::default().with(|it| it.mqtt.output_bytes_max = 4_096);
    let (mut rig, open, to, from) = hooked(Rig::with(config, open_policy()));
    (0..1_000).for_each(|_| send(&mut rig, from, "out/0", AtMostOnce, 0));
    send(&mut rig, from, "out/kept", AtLeastOnce, 1);
    let counters = *rig.engine.counters();
    assert!(counters.dropped.slow_consumer > 900 && counters.queued_messages == 1, "{counters:?}");
    (counters.dropped.slow_consumer..1_000).for_each(|_| open.rule(&mut rig, refused(false)));
    open.rule(&mut rig, HookResult::Pass);
    assert_eq!(topics(&mut rig, to), "out/kept");
}

#[test]
fn a_message_to_many_receivers_takes_several_passes() {
    let (mut rig, _, _, from) = hooked(Rig::new());
    for number in 1..30 {
        let client = rig.client(&format!("c{number}"));
        rig.subscribe(client, "#", AtMostOnce);
    }
    rig.send(from, &Packet::Publish(publish("out/a", AtMostOnce, 0, "heavy")));
    assert_eq!(rig.engine.counters().publishes_sent[0], 3);
    rig.wait(1);
    assert_eq!(rig.engine.counters().publishes_sent[0], 30);
}

#[test]
fn hooks_get_no_more_copies_of_a_large_message_until_they_return_a_result() {
    let (mut rig, open, _, from) = hooked(Rig::new());
    for number in 1..100 {
        let client = rig.client(&format!("c{number}"));
        rig.subscribe(client, "#", AtMostOnce);
    }
    rig.send(from, &Packet::Publish(publish("out/a", AtMostOnce, 0, &"x".repeat(1_000_000))));
    let mut rounds = Vec::new();
    while let tickets @ [_, ..] = &open.tickets()[..] {
        rounds.push(tickets.len());
        tickets.iter().for_each(|ticket| rule(&mut rig, *ticket, refused(false)));
    }
    assert_eq!(rounds, [34, 34, 32]);
}

#[test]
fn a_held_delivery_is_not_sent_after_its_expiry_or_without_permission() {
    let (mut rig, open, _, from) = hooked(Rig::with(EngineConfig::default(), policy(&["to"], &[])));
    let to = rig.connect(Connect { user_name: Some("to"), ..connect("to") });
    rig.subscribe(to, "#", AtLeastOnce);
    let mut short = publish("out/short", AtLeastOnce, 1, "x");
    short.properties.message_expiry_seconds = Some(1);
    rig.send(from, &Packet::Publish(short));
    (2..=3).for_each(|id| send(&mut rig, from, &format!("out/{id}"), AtLeastOnce, id));
    rig.wait(1_000);
    (0..2).for_each(|_| open.rule(&mut rig, HookResult::Pass));
    let acls = [(AclType::PublishClientReceive, "#", false)];
    rig.engine.set_policy(rig.now, Arc::new(policy(&["to"], &acls)));
    open.rule(&mut rig, HookResult::Pass);
    assert_eq!(topics(&mut rig, to), "out/2");
    let dropped = rig.engine.counters().dropped;
    assert_eq!((dropped.expired, dropped.receive_denied), (1, 1));
}

#[test]
fn a_resent_message_of_qos_2_arrives_once_and_its_exchange_ends() {
    let (mut rig, open, _, from) = hooked(Rig::new());
    let back = rig.connect_returning("back");
    rig.received(back);
    rig.subscribe(back, "out/#", ExactlyOnce);
    for id in 1..=2 {
        send(&mut rig, from, &format!("out/{id}"), ExactlyOnce, id);
        open.tickets().into_iter().for_each(|ticket| rule(&mut rig, ticket, HookResult::Pass));
    }
    rig.lose(back);
    let back = rig.connect_returning("back");
    rig.received(back);
    rig.send(back, &Packet::PubRec(ack(1)));
    open.rule(&mut rig, HookResult::Pass);
    open.rule(&mut rig, refused(false));
    assert_eq!(rig.received(back), ["PUBREL #1", "PUBREL #2"]);
}

#[test]
fn few_delayed_messages_wait_for_a_hook_result_at_a_time() {
    let config = EngineConfig { delayed: super::delayed::LIMITS, ..EngineConfig::default() };
    let config = config.with(|it| (it.delayed.messages_max, it.delayed.bytes_max) = (100, 1 << 20));
    let (mut rig, open, to, from) = hooked(Rig::with(config, open_policy()));
    (0..100).for_each(|_| send(&mut rig, from, "$delayed/1/in/a", AtMostOnce, 0));
    rig.wait(1_000);
    assert_eq!(rig.engine.counters().delayed_messages, 36);
    for _ in 0..2 {
        open.tickets().into_iter().for_each(|ticket| rule(&mut rig, ticket, HookResult::Pass));
        rig.wait(1);
    }
    assert_eq!(rig.received(to).len(), 100);
}

#[test]
fn a_broker_without_a_quorum_runs_the_hook_of_a_will_itself() {
    let (mut rig, open, to, _) = hooked(Rig::durable());
    let client = rig.connect(Connect { will: Some(will("in/1", 0)), ..connect("gone") });
    rig.answers.sessions = false;
    rig.store().wills().set_storage(crate::state::WillStorage::CutOff);
    rig.lose(client);
    open.rule(&mut rig, HookResult::Pass);
    assert_eq!(topics(&mut rig, to), "in/1");
}

/// Two members of a group, of which the first holds a QoS 2 message for its hook.
fn member_with_held_message(first: Connect<'_>) -> (Rig, Open, [ConnectionId; 2]) {
    let (mut rig, open) = (Rig::durable(), Open::default());
    rig.engine.set_hooks(Some(Box::new(open.clone())));
    let members = [first, connect("second")].map(|it| rig.connect(it));
    rig.subscribe(members[0], "$share/g/out/#", ExactlyOnce);
    let from = rig.client("from");
    send(&mut rig, from, "out/1", ExactlyOnce, 1);
    rig.subscribe(members[1], "$share/g/out/#", ExactlyOnce);
    (rig, open, members)
}

#[test]
fn a_held_qos_2_message_goes_to_another_member_when_its_own_leaves() {
    for first in [connect("first"), returning("first")] {
        let (mut rig, open, [first, second]) = member_with_held_message(first);
        open.rule(&mut rig, refused(true));
        rig.lose(first);
        (0..30).for_each(|_| rig.wait(50));
        open.rule(&mut rig, HookResult::Pass);
        assert_eq!(topics(&mut rig, second), "out/1");
    }
}

#[test]
fn a_held_qos_2_message_keeps_its_place_when_its_member_reconnects() {
    let (mut rig, open, [first, second]) = member_with_held_message(returning("first"));
    rig.lose(second);
    let from = rig.client("other");
    rig.answers.sessions = false;
    send(&mut rig, from, "out/2", ExactlyOnce, 1);
    rig.lose(first);
    rig.answers.sessions = true;
    rig.commit_held();
    drop(open);
    rig.engine.set_hooks(None);
    let first = rig.connect_returning("first");
    assert_eq!(topics(&mut rig, first), "out/1 out/2");
}

#[test]
fn a_held_qos_2_message_is_not_copied_if_its_member_has_resumed_elsewhere() {
    let (mut rig, _open, [first, second]) = member_with_held_message(returning("first"));
    rig.answers.sessions = false;
    rig.lose(first);
    let mut other = rig.peer(2);
    other.connect_returning("first");
    rig.answers.sessions = true;
    rig.commit_held();
    rig.engine.set_hooks(None);
    rig.wait(1_000);
    assert_eq!((rig.store().totals().messages, rig.received(second).len()), (1, 0));
}

#[test]
fn a_dead_letter_is_not_offered_to_another_member() {
    for (is_dead_letter, offers) in [(false, 1), (true, 0)] {
        let (mut rig, open, _) = member_with_held_message(connect("first"));
        let reason = HookReason::new("no".into(), ReasonCode::ImplementationSpecificError);
        open.rule(&mut rig, HookResult::Refused(Box::new(HookReason { is_dead_letter, ..reason })));
        rig.wait(100);
        assert_eq!(open.tickets().len(), offers);
    }
}
