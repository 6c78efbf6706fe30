//! Tests for replicated wills.

use broker_policy::records::{Opaque, Owner};
use broker_policy::{Edit, Record, team::Quota};

use super::table::{STEP_LOOKS_MAX, STEP_WILLS_MAX};
use super::*;
use crate::feed::FeedSpec;
use crate::state::MessageForm;
use crate::state::feeds::FeedOperation;
use crate::state::testing::*;
use crate::types::QoS;

const GONE: Operation<'_> = Operation::NodeGone { node: NodeId(7), start: 1 };

const fn claim(seq: u64) -> Claim {
    Claim { term: 1, seq }
}

impl Machine {
    fn keep_as(&mut self, client_id: &str, username: Option<&str>, seq: u64) -> OperationOutcome {
        self.keep_within(u64::MAX, client_id, username, claim(seq))
    }

    /// How many of 400 wills a user can store under a limit of 256 wills. Names have four letters.
    fn flood(&mut self, user: &str) -> usize {
        let mut sample = Self::new();
        sample.keep_as("name.000", Some("name"), 1);
        let limit = 256 * sample.store.wills().totals().1;
        let keep = |n| self.keep_within(limit, &format!("{user}.{n:03}"), Some(user), claim(1));
        (0..400).map(keep).filter(|it| *it == OperationOutcome::Done).count()
    }

    fn keep_within(
        &mut self,
        bytes_max: u64,
        client_id: &str,
        username: Option<&str>,
        claim: Claim,
    ) -> OperationOutcome {
        let message = message("will", client_id, QoS::AtLeastOnce);
        let message = MessageForm::of(&message);
        let will = WillForm { message, message_expiry_seconds: None, delay_seconds: 0 };
        let form = KeepForm { client_id, username, claim, worker: 0, bytes_max, will };
        self.run_one(Operation::Will(WillOperation::Keep(form)))
    }

    fn keep_many(&mut self, prefix: &str, count: usize) {
        for number in 0..count {
            self.keep_as(&format!("{prefix}{number}"), None, 1);
        }
    }

    fn published_by(&mut self, operation: WillOperation<'_>) -> usize {
        self.run(&[Operation::Will(operation)]).live.len()
    }
}

#[test]
fn orphans_are_published_once_and_in_slices_also_across_a_snapshot() {
    let mut machine = Machine::new();
    machine.keep_many("b", STEP_WILLS_MAX + 5);
    assert_eq!(machine.store.processes(), [(NodeId(7), 1)]);
    assert_eq!(machine.run(&[GONE]).live, []);
    assert_eq!(machine.store.processes(), []);
    // The process was only unreachable, so its new wills remain.
    machine.keep_many("a", STEP_LOOKS_MAX);
    let mut slices = Vec::new();
    while machine.store.wills().has_orphans() && slices.len() < 4 {
        slices.push(machine.published_by(WillOperation::PublishOrphans));
        let totals = machine.store.wills().totals();
        machine.restore();
        assert_eq!(machine.store.wills().totals(), totals);
    }
    assert_eq!(slices, [0, STEP_WILLS_MAX, 5]);
    assert_eq!(machine.store.wills().totals().0, STEP_LOOKS_MAX as u64);
}

#[test]
fn a_restart_leaves_the_wills_to_durable_subscribers() {
    let mut machine = Machine::new();
    let reader = session("reader", machine.attach("reader"));
    machine.subscribe(reader, "will", QoS::AtLeastOnce);
    machine.keep_many("a", 2);
    machine.start += 1;
    machine.published_by(WillOperation::PublishOrphans);
    assert_eq!(machine.payloads("reader"), ["a0", "a1"]);
    assert_eq!(machine.store.wills().totals(), (0, 0));
}

#[test]
fn an_older_connection_neither_replaces_nor_ends_a_will() {
    let mut machine = Machine::new();
    machine.keep_as("a", None, 2);
    assert_eq!(machine.keep_as("a", None, 1), OperationOutcome::Stale);
    let end = |seq| WillOperation::End { client_id: "a", claim: claim(seq), is_published: true };
    assert_eq!([1, 2, 2].map(|seq| machine.published_by(end(seq))), [0, 1, 0]);
    machine.run_one(Operation::AttachClaimed { claim: claim(4), attach: attach_form("a") });
    assert_eq!(machine.keep_as("a", None, 3), OperationOutcome::Stale);
}

#[test]
fn an_orphaned_will_uses_the_permissions_in_effect_when_it_is_due() {
    let mut machine = Machine::new();
    machine.keep_many("a", 1);
    machine.policy = broker_policy::Policy::from_records([]).unwrap();
    let applied = machine.run(&[GONE, Operation::Will(WillOperation::PublishOrphans)]);
    assert_eq!((applied.live.len(), applied.drops.clients.len()), (0, 1));
}

#[test]
fn a_users_wills_are_found_and_erased() {
    let mut machine = Machine::new();
    for name in ["ann", "bob"] {
        machine.keep_as(name, Some(name), 1);
    }
    let ann = PersonRequest { username: "ann".into(), ..Default::default() };
    assert_eq!(machine.store.deferred_messages_of(&ann).len(), 1);
    let mut batch = machine.batch(&[]);
    batch.operations = machine.store.wills().erasures(&ann).concat().into();
    assert_eq!(machine.apply(&batch).live, []);
    assert_eq!(
        ["ann", "bob"].map(|id| machine.store.wills().connection_of(id).is_some()),
        [false, true]
    );
}

#[test]
fn a_dead_brokers_wills_reach_a_feed_once_and_under_their_clients_names() {
    let mut machine = Machine::with_fleet(1);
    let (name, filters) = ("presence".to_owned(), vec!["#".into()]);
    let feed = FeedSpec { name, filters, messages_max: 9, bytes_max: 9_999, ..FeedSpec::default() };
    machine.run_one(Operation::Feed(FeedOperation::Declare { serial: 1, feeds: vec![feed] }));
    machine.keep_as("clean", Some("fleet"), 1);
    for _ in 0..2 {
        machine.run(&[GONE, Operation::Will(WillOperation::PublishOrphans)]);
    }
    let queued = machine.store.feeds().peek("presence", 0, 9).unwrap();
    let wills = queued.iter().map(|it| (it.message.topic(), &*it.stamp.client_id));
    assert_eq!(Vec::from_iter(wills), [("gone/d0000", "d0000"), ("will", "clean")]);
}

#[test]
fn a_user_that_fills_the_limit_leaves_a_reserve_to_others_also_across_a_snapshot() {
    let mut machine = Machine::with_fleet(0);
    assert_eq!(machine.flood("bulk"), 256);
    machine.restore();
    assert_eq!([machine.flood("bulk"), machine.flood("pump")], [256, 3]);
}

#[test]
fn a_teams_wills_stay_within_its_quota_and_release_it_when_they_are_published() {
    let mut machine = Machine::with_fleet(0);
    let quota =
        Record::Other(Opaque::of(&Quota { namespace: "weld".into(), percent: 25 }).unwrap());
    machine.policy = machine.policy.edited(&Edit::new(Owner::Console).put(quota)).unwrap();
    assert_eq!(machine.flood("weld"), 64);
    machine.restore();
    machine.run(&[GONE]);
    while machine.published_by(WillOperation::PublishOrphans) > 0 {}
    assert_eq!([machine.flood("weld"), machine.flood("pump")], [64, 192]);
}
