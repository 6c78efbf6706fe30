//! Tests that the records touched per operation do not grow with the number of sessions.

use std::sync::Arc;
use std::time::Duration;

use broker_admin_api::{ClientPage, ClientQuery, PersonRequest};

use super::record::SessionRecord;
use super::shared_subscription::MEMBERS_ASKED_MAX;
use crate::state::testing::*;
use crate::state::*;
use crate::types::{NodeId, QoS};

const QOS: QoS = QoS::AtLeastOnce;

fn held<'a>(machine: &Machine, id: &'a str) -> SessionRef<'a> {
    session(id, machine.store.sessions().attachment_of(id).unwrap().1)
}

fn record(machine: &Machine, id: &str) -> Arc<SessionRecord> {
    Arc::clone(machine.store.sessions.shard(id).get(id).unwrap())
}

#[test]
fn a_session_record_is_small_and_shares_interned_strings() {
    // With its reference counts it fills the allocator's blocks of 224 bytes.
    assert!(size_of::<SessionRecord>() <= 208);
    let mut machine = Machine::with_fleet(320);
    for _ in 0..2 {
        let record = record(&machine, "d0100");
        assert!(Arc::strong_count(&record.subscriptions[1].filter) >= 320);
        assert!(Arc::strong_count(record.username.as_ref().unwrap()) > 10);
        machine.restore();
    }
}

#[test]
fn leaving_a_common_filter_and_erasing_another_user_look_at_few_sessions() {
    let mut machine = Machine::with_fleet(2_000);
    for operation in [
        Operation::Unsubscribe { session: held(&machine, "d1000"), filters: vec!["all/#"] },
        Operation::Discard { client_id: "d1001" },
        Operation::Forget { username: "ann", topics: Vec::new() },
    ] {
        assert!(count_accesses(|| machine.run_one(operation)) < 50);
    }
    assert_eq!(count_accesses(|| machine.publish("all/x", "x", QOS)), 0);
    assert!(machine.run_until_idle(|totals| totals.messages) <= 100);
    assert_eq!(machine.store.totals().messages, 1_998);
    assert!(
        machine.store.take_deferred_work().needs_pause
            && !machine.store.take_deferred_work().needs_pause
    );
}

#[test]
fn taking_and_swapping_in_a_snapshot_touch_no_record() {
    let mut machine = Machine::with_fleet(100);
    let (before, one) = (machine.encoded(), record(&machine, "d0001"));
    let snapshots = vec![machine.store.snapshot(); 2];
    assert_eq!(Arc::strong_count(&one), 2);
    machine.publish("own/d0001/x", "later", QOS);
    machine.run_one(Operation::Discard { client_id: "d0002" });
    let (prepared, later) = (
        machine.store.prepare(snapshots[1].clone(), &Default::default()),
        record(&machine, "d0001"),
    );
    let mut earlier = None;
    assert_eq!(count_accesses(|| earlier.replace(machine.store.swap(prepared))), 0);
    assert_eq!(Arc::strong_count(&later), 2, "the caller frees the earlier state");
    assert_eq!(machine.encoded(), before);
}

#[test]
fn a_broadcast_looks_only_at_its_receivers_and_an_export_has_it() {
    let mut machine = Machine::with_fleet(3_000);
    for id in (0..60).map(|number| format!("d{number:04}")) {
        for filter in ["north/+", "north/#"] {
            machine.subscribe(held(&machine, &id), filter, QOS);
        }
    }
    machine.publish("north/x", "x", QOS);
    machine.publish("own/d0001/x", "y", QOS);
    assert_eq!(machine.store.totals().messages, 2);
    let exported = machine.store.snapshot().to_plain().unwrap();
    let messages = exported.iter().map(|it| it.state.queue.len() + it.state.in_flight.len());
    assert_eq!(messages.sum::<usize>(), 61);
    assert!(count_accesses(|| machine.run_until_idle(|_| 0)) < 1_500);
    assert_eq!(machine.store.totals().messages, 61);
}

#[test]
fn many_messages_to_a_subset_of_sessions_are_fanned_out_over_several_entries() {
    let mut machine = Machine::with_fleet(200);
    for id in (0..50).map(|number| format!("d{number:04}")) {
        machine.subscribe(held(&machine, &id), "north", QOS);
    }
    let payloads: Vec<_> = (0..20).map(|number| number.to_string()).collect();
    let messages: Vec<_> = payloads.iter().map(|payload| message("north", payload, QOS)).collect();
    let publish = |message| Operation::Publish {
        publisher: None,
        shards: ALL_SHARDS,
        groups: Vec::new(),
        is_retained: false,
        message: MessageForm::of(message),
    };
    machine.run(&Vec::from_iter(messages.iter().map(publish)));
    assert_eq!(machine.store.totals().messages, 100);
    assert!(machine.run_until_idle(|totals| totals.messages) <= 100);
    assert_eq!(machine.payloads("d0049"), payloads);
}

#[test]
fn a_long_queue_goes_to_its_group_in_slices_after_its_session_has_ended() {
    let mut machine = Machine::with_fleet(2);
    machine.limits.sessions_max = 2;
    machine.subscribe(held(&machine, "d0000"), "$share/g/jobs", QOS);
    let payloads: Vec<_> = (0..450).map(|number| number.to_string()).collect();
    for payload in &payloads {
        machine.publish("jobs", payload, QOS);
    }
    machine.subscribe(held(&machine, "d0001"), "$share/g/jobs", QOS);
    machine.attach_with("d0000", true, None);
    assert_eq!(machine.store.snapshot().to_plain().unwrap().len(), 2);
    for given in [100, 200, 300, 400, 450] {
        assert_eq!(machine.payloads("d0001"), payloads[..given]);
        machine.restore();
        machine.step();
    }
    assert_eq!((machine.store.totals().sessions, machine.store.totals().messages), (2, 450));
}

#[test]
fn expiry_counts_the_messages_of_the_sessions_that_it_ends() {
    let mut machine = Machine::with_fleet(50);
    for _ in 0..40 {
        machine.publish("all/x", "x", QOS);
    }
    machine.run_one(Operation::NodeGone { node: NodeId(7), start: 1 });
    machine.run_until_idle(|_| 0);
    let mut ages = QueueAges::default();
    let [_, oldest] = [0, 9].map(|at| ages.sample(&machine.store, Duration::from_secs(at)));
    assert_eq!(oldest.offline.as_secs(), 9);
    machine.now = machine.now.plus_seconds(3_600);
    assert!(machine.run_until_idle(|totals| totals.messages) <= 100);
    assert_eq!((machine.store.totals().sessions, machine.store.totals().expired), (0, 50));
}

#[test]
fn a_page_in_the_order_of_identifiers_reads_few_sessions_and_counts_the_rest() {
    let mut machine = Machine::with_fleet(3_000);
    let away: Vec<_> = (0..3_000).filter(|it| it % 3 > 0).map(|it| format!("d{it:04}")).collect();
    for id in &away {
        machine.run_one(detach(held(&machine, id), 0));
    }
    let (mut query, mut listed) = (ClientQuery::default(), Vec::new());
    for limit in [10, 10, 1_500, 10, 1_000] {
        query.limit = limit;
        let mut page = ClientPage::new(&query);
        assert!(
            count_accesses(|| machine.store.list_offline(0..SHARDS, &mut page)) < 300 + 2 * limit
        );
        let list = page.finish();
        query.after = list.clients.last().cloned();
        listed.extend(list.clients.into_iter().map(|client| client.client_id));
        assert_eq!(listed.len() as u64 + list.more, 2_000);
    }
    assert_eq!(listed, away);
}

#[test]
fn a_message_probes_a_limited_number_of_full_members_and_the_next_resumes_after_them() {
    use OperationOutcome::{Done, Full};
    for (level, expected) in [(7, [Done, Full]), (8, [Full, Done])] {
        let mut machine = Machine::with_fleet(MEMBERS_ASKED_MAX);
        machine.store.set_feature_level(level);
        machine.limits.bytes_max = 1;
        machine.publish("all/x", "fills", QOS);
        machine.run_until_idle(|_| 0);
        machine.attach("empty");
        for id in (0..MEMBERS_ASKED_MAX).map(|it| format!("d{it:04}")).chain(["empty".into()]) {
            machine.subscribe(held(&machine, &id), "$share/g/jobs", QOS);
        }
        assert_eq!([(); 2].map(|()| machine.publish("jobs", "x", QOS)), expected);
    }
}

#[test]
fn the_proposer_of_an_erasure_searches_many_delayed_messages() {
    for (level, left) in [(7, 100), (8, 200)] {
        let (mut machine, message) = (Machine::with_fleet(0), message("t", "x", QOS));
        machine.store.set_feature_level(level);
        for name in ["ann", "bob"].repeat(100) {
            machine.run_one(Operation::Delay(DelayForm {
                publisher: None,
                client_id: name,
                username: Some(name),
                seconds: 60,
                limits: DelayLimits { messages_max: 200, bytes_max: u64::MAX },
                message: MessageForm::of(&message),
            }));
        }
        machine.run_one(Operation::Forget { username: "ann", topics: Vec::new() });
        assert_eq!(machine.store.totals().delayed_messages, left);
        let ann = PersonRequest { username: "ann".into(), ..Default::default() };
        let mut batch = machine.batch(&[]);
        batch.operations = machine.store.delayed_erasures(&ann).concat().into();
        machine.apply(&batch);
        assert!(machine.store.deferred_messages_of(&ann).is_empty());
        assert_eq!(machine.store.totals().delayed_messages, 100);
    }
}
