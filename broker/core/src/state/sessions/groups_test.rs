//! Tests for shared subscription delivery, and reassignment when a member leaves.

use crate::state::testing::*;
use crate::state::*;
use crate::types::QoS::{AtLeastOnce, ExactlyOnce};

const DONE: OperationOutcome = OperationOutcome::Done;

#[test]
fn each_message_goes_to_one_member_and_a_leaving_members_messages_are_reassigned() {
    let mut machine = Machine::new();
    let (a, b, c) = (machine.attach("a"), machine.attach("b"), machine.attach("c"));
    for (client, attachment) in [("a", a), ("b", b), ("c", c)] {
        machine.subscribe(session(client, attachment), "$share/g/t", AtLeastOnce);
    }
    machine.run_one(detach(session("c", c), 0));
    for payload in ["1", "2", "3", "4"] {
        assert_eq!(machine.publish("t", payload, AtLeastOnce), DONE);
    }
    assert_eq!(machine.payloads("a"), ["1", "3"]);
    assert_eq!(machine.payloads("b"), ["2", "4"]);
    assert!(machine.payloads("c").is_empty(), "others are connected");
    // `a` leaves: its unacknowledged messages, sent or not, go to the connected members.
    machine.run_one(detach(session("a", a), 1));
    assert!(machine.payloads("a").is_empty());
    assert_eq!(machine.payloads("b"), ["2", "4", "1", "3"]);
    machine.run_one(Operation::Discard { client_id: "a" });
    machine.restore();
    machine
        .run_one(Operation::Unsubscribe { session: session("b", b), filters: vec!["$share/g/t"] });
    machine.publish("t", "5", AtLeastOnce);
    assert_eq!(machine.payloads("c"), ["5"], "the only member is away");
}

#[test]
fn qos_2_that_was_sent_stays_with_its_member_and_ends_with_it() {
    let mut machine = Machine::new();
    let (a, b) = (machine.attach("a"), machine.attach("b"));
    machine.subscribe(session("a", a), "$share/g/t", ExactlyOnce);
    for payload in ["1", "2", "3"] {
        machine.publish("t", payload, ExactlyOnce);
    }
    machine.subscribe(session("b", b), "$share/g/t", ExactlyOnce);
    machine.run_one(Operation::Receive { session: session("a", a), seqs: vec![1] });
    machine.run_one(detach(session("a", a), 2));
    assert_eq!(machine.payloads("a"), ["-", "2"], "received, and perhaps received");
    assert_eq!(machine.payloads("b"), ["3"]);
    let again = machine.attach("a");
    assert_eq!(machine.payloads("a"), ["-", "2"]);
    machine.publish("t", "4", ExactlyOnce);
    machine.publish("t", "5", ExactlyOnce);
    assert_eq!(machine.payloads("a"), ["-", "2", "4"]);
    // The session of a client that is connected ends: anything may have been sent.
    machine.run_one(detach(session("b", b), 9));
    let applied = machine.run(&[Operation::Discard { client_id: "a" }]);
    assert!(applied.live.is_empty(), "to nobody else");
    assert_eq!((machine.payloads("b").len(), again), (2, 3));
}

#[test]
fn messages_that_no_other_member_can_take_stay_with_the_leaving_member() {
    let mut machine = Machine::new();
    let (a, b) = (machine.attach("a"), machine.attach("b"));
    machine.limits.messages_max = 1;
    machine.limits.in_flight_max = 0;
    machine.subscribe(session("a", a), "$share/g/t", AtLeastOnce);
    machine.publish("t", "1", AtLeastOnce);
    machine.subscribe(session("b", b), "$share/g/t", AtLeastOnce);
    machine.publish("t", "2", AtLeastOnce);
    machine.run_one(detach(session("a", a), 0));
    assert_eq!(machine.payloads("a"), ["1"], "`b` has no room");
    assert_eq!(machine.payloads("b"), ["2"]);
}

/// [MQTT-4.8.2-4] [MQTT-4.8.2-5]
#[test]
fn in_flight_qos_2_messages_of_an_ended_member_are_not_reassigned() {
    for (qos, was_sent, continues) in
        [(ExactlyOnce, true, false), (ExactlyOnce, false, true), (AtLeastOnce, true, true)]
    {
        let mut machine = Machine::new();
        let members = ["a", "b"].map(|id| (id, machine.attach(id)));
        for (id, attachment) in members {
            machine.subscribe(session(id, attachment), "$share/g/t", qos);
        }
        machine.publish("t", "x", qos);
        let has_it = |machine: &Machine, id| !machine.queued(id).is_empty();
        let (holders, others): (Vec<_>, Vec<_>) =
            members.into_iter().partition(|(id, _)| has_it(&machine, id));
        let ([(holder, attachment)], [(other, _)]) = (&holders[..], &others[..]) else { panic!() };
        machine.run_one(Operation::Detach {
            session: session(holder, *attachment),
            sent_to: if was_sent { machine.queued(holder)[0].0 } else { 0 },
            is_will_dropped: false,
            expiry_seconds: Some(0),
        });
        assert!(!machine.store.sessions().contains(holder));
        assert_eq!(has_it(&machine, other), continues, "{qos:?} {was_sent}");
    }
}

#[test]
fn the_unsent_messages_of_a_deleted_users_member_go_to_another_member() {
    let mut machine = Machine::with_fleet(0);
    let [deleted, other] = ["a", "b"].map(|id| session(id, machine.attach(id)));
    machine.subscribe(deleted, "$share/g/t", AtLeastOnce);
    let job = message("t", "job", AtLeastOnce);
    let groups = vec![crate::state::apply::round_robin_group("$share/g/t")];
    machine.run_one(Operation::PublishAccepted {
        shards: 0,
        groups,
        message: MessageForm::of(&job),
    });
    machine.subscribe(other, "$share/g/t", AtLeastOnce);
    machine
        .store
        .end_sessions_of(&broker_policy::Impact::Everyone, |it| it.client_id.as_str() == "a");
    machine.restore();
    machine.run_until_idle(|_| 0);
    assert_eq!(machine.payloads("b"), ["job"]);
    assert_eq!(machine.store.totals().sessions, 1);
}
