use crate::state::testing::*;
use crate::state::*;
use crate::types::QoS::{AtLeastOnce, AtMostOnce, ExactlyOnce};
use crate::types::{Millis, NodeId, PacketId};

const DONE: OperationOutcome = OperationOutcome::Done;

#[test]
fn a_message_waits_for_each_session_that_matches_until_it_is_acknowledged() {
    let mut machine = Machine::new();
    let (a, b) = (machine.attach("a"), machine.attach("b"));
    machine.subscribe(session("a", a), "t/+", AtLeastOnce);
    machine.subscribe(session("b", b), "t/1", ExactlyOnce);
    machine.run_one(detach(session("b", b), 0));
    assert_eq!(machine.publish("t/1", "one", ExactlyOnce), DONE);
    assert_eq!(machine.publish("t/2", "two", AtLeastOnce), DONE);
    assert_eq!(machine.publish("t/1", "zero", AtMostOnce), DONE);
    assert_eq!(machine.queued("a"), [(1, "one".to_owned()), (2, "two".to_owned())]);
    assert_eq!(machine.payloads("b"), ["one"]);
    assert_eq!(machine.store.totals().messages, 3);
    machine.run_one(Operation::Acknowledge { session: session("a", a), seqs: vec![2] });
    assert_eq!(machine.queued("a"), [(1, "one".to_owned())]);
    machine.run_one(Operation::Acknowledge { session: session("a", a), seqs: vec![1] });
    assert!(machine.queued("a").is_empty());
    assert_eq!(machine.publish("t/2", "three", AtLeastOnce), DONE);
    assert_eq!(machine.queued("a"), [(3, "three".to_owned())]);
}

#[test]
fn a_batch_that_reaches_the_log_twice_is_applied_once_with_the_same_outcome() {
    let mut machine = Machine::new();
    let a = machine.attach("a");
    machine.subscribe(session("a", a), "t", AtLeastOnce);
    machine.limits.messages_max = 0;
    machine.limits.in_flight_max = 1;
    let message = message("t", "x", AtLeastOnce);
    let form = || Operation::Publish {
        publisher: None,
        shards: ALL_SHARDS,
        groups: Vec::new(),
        is_retained: false,
        message: MessageForm::of(&message),
    };
    let batch = machine.batch(&[form(), form()]);
    let first = machine.apply(&batch);
    assert_eq!(first.outcomes, [DONE, OperationOutcome::Full]);
    assert_eq!(first.ready.len(), 1, "one wake for one session");
    let state = machine.encoded();
    let again = machine.apply(&batch);
    assert_eq!(again.outcomes, first.outcomes);
    assert!(again.ready.is_empty());
    assert_eq!(machine.encoded(), state);
    machine.run(&[]);
    assert_eq!(machine.apply(&batch).outcomes, [OperationOutcome::Stale; 2], "it was answered");
}

#[test]
fn proposals_of_an_earlier_connection_change_nothing() {
    let mut machine = Machine::new();
    let first = machine.attach("a");
    machine.subscribe(session("a", first), "t", AtLeastOnce);
    machine.publish("t", "x", AtLeastOnce);
    let (second, present) = machine.attach_with("a", false, None);
    assert!(present && second > first);
    let state = |machine: &Machine| machine.payloads("a");
    let stale = session("a", first);
    for operation in [
        Operation::Acknowledge { session: stale, seqs: vec![1] },
        Operation::Subscribe { session: stale, subscriptions: vec![] },
        Operation::Unsubscribe { session: stale, filters: vec!["t"] },
        detach(stale, 1),
    ] {
        assert_eq!(machine.run_one(operation), OperationOutcome::Stale);
    }
    let late = message("t", "late", AtLeastOnce);
    let publisher = Some(PublisherForm { session: stale, packet_id: None });
    assert_eq!(machine.publish_from(publisher, &late), OperationOutcome::Stale);
    assert_eq!(state(&machine), ["x"]);
    assert_eq!(machine.store.sessions().view("a", first), None);
    assert_eq!(
        machine.store.sessions().view("a", second).unwrap().sent_to,
        1,
        "it may have been sent"
    );
}

#[test]
fn a_qos_2_message_resent_before_pubrel_is_stored_once() {
    let mut machine = Machine::new();
    let (a, p) = (machine.attach("a"), machine.attach("p"));
    machine.subscribe(session("a", a), "t", ExactlyOnce);
    let message = message("t", "x", ExactlyOnce);
    let packet_id = PacketId::new(9);
    let publisher = Some(PublisherForm { session: session("p", p), packet_id });
    assert_eq!(machine.publish_from(publisher, &message), DONE);
    assert_eq!(machine.publish_from(publisher, &message), DONE);
    assert_eq!(machine.payloads("a"), ["x"]);
    let (p, _) = machine.attach_with("p", false, None);
    assert_eq!(machine.store.sessions().view("p", p).unwrap().inbound_qos2, [packet_id.unwrap()]);
    let publisher = Some(PublisherForm { session: session("p", p), packet_id });
    assert_eq!(machine.publish_from(publisher, &message), DONE);
    assert_eq!(machine.payloads("a"), ["x"]);
    let packet_ids = vec![packet_id.unwrap()];
    machine.run_one(Operation::Release { session: session("p", p), packet_ids });
    assert_eq!(machine.publish_from(publisher, &message), DONE);
    assert_eq!(machine.payloads("a"), ["x", "x"], "another message of that identifier");
}

#[test]
fn a_received_qos_2_message_leaves_pubrel_to_be_sent_until_it_is_complete() {
    let mut machine = Machine::new();
    let a = machine.attach("a");
    machine.subscribe(session("a", a), "#", ExactlyOnce);
    machine.publish("t", "x", ExactlyOnce);
    machine.publish("t", "y", AtLeastOnce);
    machine.run_one(Operation::Receive { session: session("a", a), seqs: vec![1, 2] });
    assert_eq!(machine.queued("a"), [(1, "-".to_owned()), (2, "y".to_owned())]);
    let bytes = machine.store.totals().bytes;
    assert_eq!(bytes, message("t", "y", AtLeastOnce).bytes() as u64);
    machine.restore();
    assert_eq!(machine.queued("a"), [(1, "-".to_owned()), (2, "y".to_owned())]);
    machine.run_one(Operation::Acknowledge { session: session("a", a), seqs: vec![1] });
    assert_eq!(machine.payloads("a"), ["y"]);
}

#[test]
fn a_full_session_refuses_and_the_others_keep_the_message() {
    let mut machine = Machine::new();
    machine.limits.messages_max = 1;
    machine.limits.in_flight_max = 0;
    let (a, b) = (machine.attach("a"), machine.attach("b"));
    machine.subscribe(session("a", a), "t", AtLeastOnce);
    assert_eq!(machine.publish("t", "1", AtLeastOnce), DONE);
    assert_eq!(machine.publish("t", "2", AtLeastOnce), OperationOutcome::Full);
    machine.subscribe(session("b", b), "t", AtLeastOnce);
    assert_eq!(machine.publish("t", "3", AtLeastOnce), DONE);
    assert_eq!(
        (machine.payloads("a"), machine.payloads("b")),
        (vec!["1".into()], vec!["3".into()])
    );
    assert_eq!(machine.store.totals().full, 2);
    machine.limits.messages_max = 10;
    machine.limits.bytes_total_max = machine.store.totals().bytes;
    assert_eq!(machine.publish("t", "4", AtLeastOnce), OperationOutcome::Full);
    machine.limits.sessions_max = 2;
    let attach = |client_id, clean_start| {
        Operation::Attach(AttachForm { clean_start, ..attach_form(client_id) })
    };
    assert_eq!(machine.run_one(attach("c", false)), OperationOutcome::Full);
    let again = machine.run_one(attach("a", true));
    assert!(matches!(again, OperationOutcome::Attached { session_present: false, .. }));
}

#[test]
fn sessions_end_when_they_expire_and_wills_are_published_after_their_delay() {
    let mut machine = Machine::new();
    let watcher = machine.attach("watcher");
    machine.subscribe(session("watcher", watcher), "will", AtLeastOnce);
    let gone = message("will", "gone", AtLeastOnce);
    let will = |delay_seconds| WillForm {
        message: MessageForm::of(&gone),
        message_expiry_seconds: Some(60),
        delay_seconds,
    };
    let (a, _) = machine.attach_with("a", false, Some(will(10)));
    machine.run_one(detach(session("a", a), 0));
    assert_eq!(machine.store.next_due(), Some(machine.now.plus_seconds(10)));
    let expire = || Operation::Expire { sessions_max: 10 };
    assert_eq!(machine.run(&[expire()]).live.len(), 0);
    machine.now = machine.now.plus_seconds(10);
    let applied = machine.run(&[expire()]);
    assert_eq!(applied.live.len(), 1);
    assert_eq!((applied.live[0].node, applied.live[0].start), (NodeId(7), 1));
    assert_eq!(machine.payloads("watcher"), ["gone"]);
    // Reconnecting in time cancels the will.
    let (a, present) = machine.attach_with("a", false, Some(will(10)));
    assert!(present);
    machine.run_one(detach(session("a", a), 0));
    let (a, _) = machine.attach_with("a", false, None);
    machine.now = machine.now.plus_seconds(20);
    assert!(machine.run(&[expire()]).live.is_empty());
    machine.run_one(detach(session("a", a), 0));
    machine.now = machine.now.plus_seconds(3600);
    machine.run_one(expire());
    assert!(!machine.store.sessions().contains("a"));
    assert_eq!(machine.store.next_due(), None, "the watcher is connected");
    // A will without delay, and a normal disconnection.
    let (b, _) = machine.attach_with("b", false, Some(will(0)));
    assert_eq!(machine.run(&[detach(session("b", b), 0)]).live.len(), 1);
    let (b, _) = machine.attach_with("b", false, Some(will(0)));
    let session = session("b", b);
    let goodbye =
        Operation::Detach { session, sent_to: 0, is_will_dropped: true, expiry_seconds: Some(0) };
    assert!(machine.run(&[goodbye]).live.is_empty());
    assert!(!machine.store.sessions().contains("b"), "it asked for no session");
}

#[test]
fn a_restarted_process_has_its_sessions_detached() {
    let mut machine = Machine::new();
    let gone = message("will", "gone", AtMostOnce);
    let will = WillForm {
        message: MessageForm::of(&gone),
        message_expiry_seconds: None,
        delay_seconds: 0,
    };
    machine.attach_with("a", false, Some(will));
    assert_eq!(machine.store.processes(), [(NodeId(7), 1)]);
    machine.start = 2;
    let applied = machine.run(&[]);
    assert_eq!(applied.live.len(), 1, "the will of a connection that broke");
    assert!(machine.store.processes().is_empty());
    assert_eq!(machine.store.next_due(), Some(machine.now.plus_seconds(3600)));
    machine.start = 1;
    let state = machine.encoded();
    assert_eq!(machine.run_one(Operation::Discard { client_id: "a" }), OperationOutcome::Stale);
    assert_eq!(machine.encoded(), state, "an earlier process is not listened to");
}

#[test]
fn group_member_selection_follows_the_operations_pick_rule() {
    let picks = |pick: Pick| {
        let mut machine = Machine::new();
        for client in ["a", "b", "c", "d"] {
            let attachment = machine.attach(client);
            machine.subscribe(session(client, attachment), "$share/g/t", AtLeastOnce);
        }
        machine.run_one(detach(session("b", 2), 0));
        let groups = vec![GroupForm { key: "$share/g/t", pick, has_live: false }];
        let message = message("t", "x", AtLeastOnce);
        for _ in 0..6 {
            machine.run_one(Operation::PublishShared {
                publisher: None,
                shards: 0,
                groups: groups.clone(),
                is_retained: false,
                message: MessageForm::of(&message),
            });
        }
        ["a", "b", "c", "d"].map(|client| machine.payloads(client).len())
    };
    assert_eq!(picks(Pick::Next), [2, 0, 2, 2]);
    assert_eq!(picks(Pick::At(1)), [0, 0, 6, 0]);
    assert_eq!(picks(Pick::At(5)), [0, 0, 0, 6]);
    assert_eq!(picks(Pick::Sticky), [6, 0, 0, 0]);
    assert_eq!(picks(Pick::Near(NodeId(7))), [2, 0, 2, 2]);
}

#[test]
fn a_message_identifier_is_the_same_at_each_delivery() {
    for seq in [1, 2, 65_535, 65_536, 131_071, 1 << 40] {
        let packet_id = packet_id_of(seq);
        assert_eq!(seq_of(packet_id, seq), Some(seq));
        assert_eq!(seq_of(packet_id, seq + 1000), Some(seq));
    }
    assert_eq!((packet_id_of(65_535).get(), packet_id_of(65_536).get()), (65_535, 1));
    assert_eq!(seq_of(packet_id_of(5), 4), None);
}

#[test]
fn an_undecodable_operation_ends_the_batch_and_changes_nothing_else() {
    let mut machine = Machine::new();
    machine.attach("a");
    let mut batch = machine.batch(&[Operation::Discard { client_id: "a" }]);
    let mut bytes = batch.operations.to_vec();
    bytes.extend_from_slice(&[200, 1, 2]);
    batch.operations = bytes.into();
    assert_eq!(machine.apply(&batch).outcomes, [DONE, OperationOutcome::Malformed]);
    assert!(!machine.store.sessions().contains("a"));
}

#[test]
fn delayed_messages_survive_a_snapshot_and_go_to_sessions_in_their_order() {
    let mut machine = Machine::new();
    let a = machine.attach("a");
    machine.subscribe(session("a", a), "t", AtLeastOnce);
    for (seconds, payload) in [(9, "later"), (5, "first"), (5, "second")] {
        let message = message("t", payload, AtLeastOnce);
        let limits = DelayLimits { messages_max: 9, bytes_max: 999 };
        let outcome = machine.run_one(Operation::Delay(DelayForm {
            publisher: None,
            client_id: "p",
            username: None,
            seconds,
            limits,
            message: MessageForm::of(&message),
        }));
        assert_eq!(outcome, DONE);
    }
    machine.restore();
    assert_eq!(machine.store.totals().delayed_messages, 3);
    assert_eq!(machine.store.next_due(), Some(machine.now.plus_seconds(5)));
    machine.now = machine.now.plus_seconds(5);
    let applied = machine.run(&[Operation::Expire { sessions_max: 10 }]);
    assert_eq!(machine.payloads("a"), ["first", "second"]);
    assert_eq!(applied.live.len(), 2, "and to everybody else by way of the proposer's node");
    machine.restore();
    machine.now = machine.now.plus_seconds(4);
    machine.run(&[Operation::Expire { sessions_max: 10 }]);
    assert_eq!(machine.payloads("a"), ["first", "second", "later"]);
}

#[test]
fn operations_use_the_proposers_timestamp() {
    let mut machine = Machine::new();
    let a = machine.attach("a");
    machine.now = Millis(5_000_000);
    machine.run_one(detach(session("a", a), 0));
    assert_eq!(machine.store.next_due(), Some(Millis(5_000_000 + 3_600_000)));
}

#[test]
fn offline_sessions_are_counted_with_their_subscriptions() {
    let mut machine = Machine::new();
    let away = |machine: &Machine| {
        let OfflineTotals { sessions, subscriptions, shared_subscriptions } =
            machine.store.totals().offline;
        (sessions, subscriptions, shared_subscriptions)
    };
    let (a, b) = (machine.attach("a"), machine.attach("b"));
    for filter in ["t", "u", "$share/g/t"] {
        machine.subscribe(session("a", a), filter, AtLeastOnce);
    }
    assert_eq!(away(&machine), (0, 0, 0));
    machine.run_one(detach(session("a", a), 0));
    assert_eq!(away(&machine), (1, 3, 1));
    machine.run_one(detach(session("b", b), 0));
    machine.restore();
    assert_eq!(away(&machine), (2, 3, 1));
    let a = machine.attach("a");
    assert_eq!(away(&machine), (1, 0, 0));
    // Taken over by a clean start, then disconnected again.
    let a = { machine.attach_with("a", true, None).0.max(a) };
    assert_eq!(away(&machine), (1, 0, 0));
    machine.subscribe(session("a", a), "t", AtLeastOnce);
    machine.run_one(detach(session("a", a), 0));
    assert_eq!(away(&machine), (2, 1, 0));
    assert_eq!(machine.store.totals().expired, 0);
    machine.now = machine.now.plus_seconds(3600);
    machine.run_one(Operation::Expire { sessions_max: 10 });
    assert_eq!((away(&machine), machine.store.totals().expired), ((0, 0, 0), 2));
    machine.attach("c");
    machine.run_one(Operation::NodeGone { node: NodeId(7), start: 1 });
    assert_eq!(away(&machine), (1, 0, 0));
    machine.store.end_sessions_of(&broker_policy::Impact::Everyone, |_| true);
    assert_eq!(away(&machine), (0, 0, 0));
}

/// [MQTT-3.1.3-9], and section 3.1.2.5 for a session that ends.
#[test]
fn a_takeover_publishes_a_will_only_if_it_has_no_delay_or_the_session_ends() {
    let gone = message("will", "gone", AtLeastOnce);
    for (delay_seconds, clean_start, wills) in [(0, false, 1), (10, false, 0), (10, true, 1)] {
        let mut machine = Machine::new();
        let watcher = machine.attach("watcher");
        machine.subscribe(session("watcher", watcher), "will", AtLeastOnce);
        let will = WillForm {
            message: MessageForm::of(&gone),
            message_expiry_seconds: None,
            delay_seconds,
        };
        machine.attach_with("a", false, Some(will));
        machine.attach_with("a", clean_start, None);
        machine.now = machine.now.plus_seconds(20);
        machine.run_one(Operation::Expire { sessions_max: 10 });
        assert_eq!(machine.payloads("watcher").len(), wills, "{delay_seconds} {clean_start}");
    }
}

#[test]
fn an_expired_session_is_not_resumed_even_before_the_expiry_sweep() {
    let mut machine = Machine::new();
    let a = machine.attach("a");
    machine.run_one(detach(session("a", a), 0));
    machine.now = machine.now.plus_seconds(3599);
    let (a, is_present) = machine.attach_with("a", false, None);
    assert!(is_present);
    machine.subscribe(session("a", a), "t", AtLeastOnce);
    machine.run_one(detach(session("a", a), 0));
    machine.publish("t", "x", AtLeastOnce);
    machine.now = machine.now.plus_seconds(3600);
    assert!(!machine.attach_with("a", false, None).1);
    assert_eq!(machine.payloads("a"), [""; 0]);
}

#[test]
fn a_client_identifier_of_another_user_is_another_session() {
    let mut machine = Machine::new();
    let mut attach =
        |username| machine.run_one(Operation::Attach(AttachForm { username, ..attach_form("a") }));
    for (username, is_present) in
        [(Some("pump"), false), (Some("pump"), true), (Some("gate"), false), (None, false)]
    {
        let OperationOutcome::Attached { session_present, .. } = attach(username) else { panic!() };
        assert_eq!(session_present, is_present, "{username:?}");
    }
}

#[test]
fn a_full_session_is_reported_once_until_its_queue_empties() {
    let mut machine = Machine::new();
    machine.limits.messages_max = 1;
    machine.limits.in_flight_max = 0;
    let a = machine.attach("a");
    machine.subscribe(session("a", a), "t", AtLeastOnce);
    for round in 1..=2 {
        let named = [0; 3].map(|_| {
            let message = message("t", "x", AtLeastOnce);
            let publish = Operation::Publish {
                publisher: None,
                shards: u16::MAX,
                groups: Vec::new(),
                is_retained: false,
                message: MessageForm::of(&message),
            };
            Vec::from_iter(machine.run(&[publish]).drops.clients.into_iter().map(|it| it.client_id))
        });
        assert_eq!(named, [vec![], vec![ClientId::new("a")], vec![]]);
        machine.run_one(Operation::Acknowledge { session: session("a", a), seqs: vec![round] });
    }
}

#[test]
fn a_change_to_one_user_scans_no_other_users_sessions() {
    let mut machine = Machine::new();
    // Bob takes the identifier `c`, and with it the slot of Ann's session.
    for (client_id, user) in [("a", "ann"), ("b", "ann"), ("c", "ann"), ("c", "bob"), ("d", "eve")]
    {
        machine.run_one(Operation::Attach(AttachForm {
            username: Some(user),
            ..attach_form(client_id)
        }));
    }
    let ann = broker_policy::Impact::Users(["ann".to_owned()].into());
    machine.store.end_sessions_of(&ann, |_| true);
    assert_eq!(
        ["a", "b", "c", "d"].map(|id| machine.store.sessions().contains(id)),
        [false, false, true, true]
    );
}

#[test]
fn messages_that_a_policy_change_deletes_are_counted_once() {
    let mut machine = Machine::new();
    let a = machine.attach("a");
    machine.subscribe(session("a", a), "t", AtLeastOnce);
    for payload in ["one", "two"] {
        machine.publish("t", payload, AtLeastOnce);
    }
    machine.store.end_sessions_of(&broker_policy::Impact::Everyone, |_| true);
    assert_eq!([(); 2].map(|()| machine.run(&[]).drops.session_ended), [2, 0]);
}
