//! Tests for the validation of wills and delayed messages.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Wake;

use broker_policy::records::{Opaque, Owner};
use broker_policy::{Edit, Policy, Record};

use crate::cluster_state::FEATURE_LEVEL_MAX;
use crate::codec::packet::Publish;
use crate::router::Message;
use crate::state::testing::*;
use crate::state::*;
use crate::types::{Millis, QoS};

/// A reader of everything, and a schema with this body.
fn machine(body: &str) -> Machine {
    let mut machine = Machine::new();
    machine.store.set_feature_level(FEATURE_LEVEL_MAX);
    let reader = session("reader", machine.attach("reader"));
    machine.subscribe(reader, "#", QoS::AtLeastOnce);
    put_schema(&mut machine, body);
    machine
}

const CHECKED: &str = r#"{"name": "s", "topics": ["checked/+"], "of_a_later_version": 1}"#;

fn put_schema(machine: &mut Machine, body: &str) {
    let record = Opaque { kind: "schema".into(), name: "s".into(), body: body.into() };
    let edit = Edit::new(Owner::Operator).put(Record::Other(record));
    machine.policy = machine.policy.edited(&edit).unwrap();
}

/// A device with a will on this topic loses its connection.
fn die(machine: &mut Machine, topic: &str, payload: &str) -> SessionBatchResult {
    let message = message(topic, payload, QoS::AtLeastOnce);
    let message = MessageForm::of(&message);
    let will = WillForm { message, message_expiry_seconds: None, delay_seconds: 0 };
    let device = session("device", machine.attach_with("device", false, Some(will)).0);
    machine.run(&[detach(device, 0)])
}

fn delay(machine: &mut Machine, topic: &str) -> OperationOutcome {
    delay_within(machine, topic, "delayed", 1)
}

fn delay_within(
    machine: &mut Machine,
    topic: &str,
    payload: &str,
    messages_max: u64,
) -> OperationOutcome {
    let message = message(topic, payload, QoS::AtLeastOnce);
    machine.run_one(Operation::Delay(DelayForm {
        publisher: None,
        client_id: "device",
        username: None,
        seconds: 1,
        limits: DelayLimits { messages_max, bytes_max: 9_999 },
        message: MessageForm::of(&message),
    }))
}

fn waiting(machine: &Machine) -> Vec<Unvalidated> {
    machine.store.unvalidated(machine.now, 0, (usize::MAX, usize::MAX), None)
}

const fn passed(number: u64) -> Operation<'static> {
    Operation::Validated { number, is_passed: true, others: Vec::new() }
}

#[test]
fn a_will_on_a_schema_topic_is_delivered_once_and_only_after_validation() {
    let mut machine = machine(CHECKED);
    assert_eq!(die(&mut machine, "checked/a", "held").live, []);
    assert_eq!(die(&mut machine, "free/a", "free").live.len(), 1);
    machine.restore();
    assert_eq!(machine.payloads("reader"), ["free"]);
    let [Unvalidated { number, stamp, .. }] = &waiting(&machine)[..] else { panic!() };
    assert_eq!(stamp.client_id, "device");
    assert_eq!(machine.store.totals().delayed_messages, 0);
    let result = machine.run(&[passed(*number), passed(*number)]);
    assert_eq!(result.outcomes, [OperationOutcome::Done, OperationOutcome::Stale]);
    assert_eq!((result.live.len(), machine.store.unvalidated_numbers()), (1, None));
    assert_eq!(machine.payloads("reader"), ["free", "held"]);
}

#[test]
fn a_verdict_drops_a_due_message_or_publishes_another_in_its_place() {
    let mut machine = machine(CHECKED);
    for payload in ["refused", "diverted"] {
        die(&mut machine, "checked/a", payload);
    }
    let (first, last) = machine.store.unvalidated_numbers().unwrap();
    let other = message("checked/b", "other", QoS::AtLeastOnce);
    let result = machine.run(&[
        Operation::Validated { number: first, is_passed: false, others: Vec::new() },
        Operation::Validated {
            number: last,
            is_passed: false,
            others: vec![MessageForm::of(&other)],
        },
    ]);
    let losses = result.drops.clients.iter().map(|it| (it.client_id.as_str(), it.reason.name()));
    assert_eq!(Vec::from_iter(losses), [("device", "will_rejected")]);
    assert_eq!(machine.payloads("reader"), ["other"]);
    assert!(waiting(&machine).is_empty());
}

#[test]
fn a_message_that_a_verdict_retains_on_another_topic_needs_no_publisher_permission() {
    let mut machine = machine(CHECKED);
    die(&mut machine, "checked/a", "gone");
    let (number, _) = machine.store.unvalidated_numbers().unwrap();
    let made = ["checked/a", "moved"].map(|topic| {
        let plain = message(topic, "new", QoS::AtLeastOnce);
        Message::new(&Publish { retain: true, ..plain.as_publish().unwrap() }, Millis::NEVER)
            .unwrap()
    });
    let others = made.iter().map(MessageForm::of).collect();
    machine.run_one(Operation::Validated { number, is_passed: false, others });
    let kept = machine.retained.iter().filter_map(|change| change.message.as_ref());
    let withheld: Vec<_> = kept.map(|it| it.has_lost_permission(&Policy::default())).collect();
    assert_eq!(withheld, [true, false]);
}

#[test]
fn a_delayed_message_waits_for_a_schema_added_later_and_keeps_its_capacity() {
    struct Flag(AtomicBool);
    impl Wake for Flag {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let mut machine = machine(CHECKED);
    die(&mut machine, "late/a", "before");
    assert_eq!(delay(&mut machine, "late/a"), OperationOutcome::Done);
    put_schema(&mut machine, r#"{"name": "s", "topics": ["late/#"]}"#);
    let flag = Arc::new(Flag(false.into()));
    assert!(
        machine
            .store
            .unvalidated(machine.now, 0, (1, 1), Some(&Arc::clone(&flag).into()))
            .is_empty()
    );
    machine.now = machine.now.plus_seconds(1);
    machine.run_one(Operation::Expire { sessions_max: 9 });
    assert!(flag.0.load(Ordering::Relaxed), "the judge is woken");
    assert_eq!(delay(&mut machine, "late/a"), OperationOutcome::Full);
    die(&mut machine, "checked/a", "no longer checked");
    assert_eq!(machine.payloads("reader"), ["before", "no longer checked"]);
    assert_eq!(waiting(&machine).len(), 1);
}

#[test]
fn an_unreadable_schema_holds_all_topics_and_none_is_held_below_its_feature_level() {
    for body in [r#"{"name": "s", "topics": 1}"#, r#"{"name": "s", "topics": ["a/#/b"]}"#] {
        let mut machine = machine(body);
        die(&mut machine, "any", "held");
        die(&mut machine, "$sparkplug/certificates/a", "held");
        machine.store.set_feature_level(5);
        die(&mut machine, "any", "as older brokers do");
        assert_eq!(machine.payloads("reader"), ["as older brokers do"]);
        assert_eq!(waiting(&machine).len(), 2);
    }
}

#[test]
fn erasing_a_user_drops_its_messages_that_await_validation() {
    let mut machine = machine(CHECKED);
    for topic in ["checked/ann", "checked/bob"] {
        die(&mut machine, topic, "x");
    }
    machine.run_one(Operation::Forget { username: "ann", topics: vec!["checked/ann"] });
    let topics: Vec<_> = waiting(&machine).iter().map(|it| it.message.topic().to_owned()).collect();
    assert_eq!(topics, ["checked/bob"]);
}

/// An offline subscriber whose queue refuses a third message.
fn refusing(filter: &str) -> Machine {
    let mut machine = Machine::with_fleet(0);
    put_schema(&mut machine, CHECKED);
    (machine.limits.messages_max, machine.limits.refuses) = (2, true);
    let reader = session("reader", machine.attach("reader"));
    machine.subscribe(reader, filter, QoS::AtLeastOnce);
    machine.run_one(detach(reader, 0));
    machine
}

fn pass_a_second(machine: &mut Machine) {
    machine.now = machine.now.plus_seconds(1);
    machine.run_until_idle(|_| 0);
    machine.restore();
    machine.run(&Vec::from_iter(waiting(machine).iter().map(|it| passed(it.number))));
}

fn paths() -> impl Iterator<Item = (&'static str, &'static str)> {
    ["#", "$share/g/#"].into_iter().flat_map(|it| [(it, "checked/a"), (it, "free/a")])
}

#[test]
fn delayed_messages_wait_in_order_for_a_refusing_queue_and_can_be_deleted_meanwhile() {
    for (filter, topic) in paths() {
        let mut machine = refusing(filter);
        let due_at = machine.now.plus_seconds(1);
        for payload in ["1", "2", "3", "4", "5"] {
            delay_within(&mut machine, topic, payload, 9);
        }
        (0..3).for_each(|_| pass_a_second(&mut machine));
        assert_eq!(machine.payloads("reader"), ["1", "2"], "{filter} {topic}");
        assert_eq!(
            machine.run_one(Operation::DeleteDelayed { due_at, number: 4 }),
            OperationOutcome::Done
        );
        machine.limits.messages_max = 9;
        pass_a_second(&mut machine);
        assert_eq!(machine.payloads("reader"), ["1", "2", "3", "5"]);
    }
}

#[test]
fn wills_fill_a_refusing_queue_to_twice_its_limit() {
    for (filter, topic) in paths() {
        let mut machine = refusing(filter);
        (0..9).for_each(|_| drop(die(&mut machine, topic, "gone")));
        pass_a_second(&mut machine);
        assert_eq!(machine.payloads("reader").len(), 4, "{filter} {topic}");
    }
}

#[test]
fn a_pending_will_is_found_behind_a_newer_message_on_another_topic() {
    let mut machine = machine(CHECKED);
    die(&mut machine, "checked/status", "offline");
    assert_eq!(delay_within(&mut machine, "checked/other", "later", 9), OperationOutcome::Done);
    machine.now = machine.now.plus_seconds(1);
    machine.step();
    assert_eq!(waiting(&machine).len(), 2);
    let last = machine.store.last_unvalidated_of("device").unwrap();
    assert_eq!(
        ["checked/status", "checked/third"].map(|it| machine.store.is_unvalidated_on(last, it)),
        [Some(true), Some(false)]
    );
}
