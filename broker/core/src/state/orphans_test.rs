//! Tests for orphans in the state machine.

use std::borrow::Cow;

use broker_admin_api::{PersonRequest, PersonStep};

use super::OrphanOperation::{Purge, SetRetention};
use super::*;
use crate::feed::{FeedPosition, Stamp};
use crate::state::OperationOutcome::{Done, NoFeed};
use crate::state::feeds::{FeedFill, FeedOperation};
use crate::state::streams::{GroupSpec, STREAMS_SHARD, StreamOperation};
use crate::state::testing::{Machine, message};
use crate::state::{MessageForm, Operation, SessionBatch};
use crate::types::QoS;

const DAY: u64 = 86_400_000;
const ALL: [&str; 4] = ["dead/rule/r", "group/s/g", "rule/r", "stream/s"];

/// Declares those of [`ALL`] that are not `removed`. The stream keeps messages for three days.
fn declare(machine: &mut Machine, serial: u64, removed: &[&str]) {
    let (filters, bytes_max) = (vec!["t".to_owned()], 1 << 20);
    let feed =
        FeedSpec { filters: filters.clone(), messages_max: 9, bytes_max, ..Default::default() };
    let feeds = ["dead/rule/r", "rule/r"].into_iter().filter(|name| !removed.contains(name));
    let feeds = feeds.map(|name| FeedSpec { name: name.into(), ..feed.clone() }).collect();
    machine.run_one(Operation::Feed(FeedOperation::Declare { serial, feeds }));
    let group = GroupSpec { name: "g".into(), ..GroupSpec::default() };
    let groups = Vec::from_iter((!removed.contains(&"group/s/g")).then_some(group));
    let (name, age_millis_max) = ("s".into(), Some(3 * DAY));
    let stream = StreamSpec { name, filters, bytes_max, age_millis_max, refuses: false, groups };
    let streams = Vec::from_iter((!removed.contains(&"stream/s")).then_some(stream));
    machine.run_one(Operation::Stream(StreamOperation::Declare { serial, streams }));
}

fn publish(machine: &mut Machine, feed: Option<&str>, user: &str) -> OperationOutcome {
    let (stamp, body) =
        (Stamp::of(machine.now, "c", Some(user)), message("t", "x", QoS::AtLeastOnce));
    let (stamp, message) = (Cow::Owned(stamp), MessageForm::of(&body));
    machine.run_one(Operation::Feed(FeedOperation::Publish { feed, stamp, message }))
}

fn filled() -> Machine {
    let mut machine = Machine::with_fleet(0);
    declare(&mut machine, 1, &[]);
    assert_eq!(["ann", "bob"].map(|user| publish(&mut machine, None, user)), [Done; 2]);
    machine
}

fn pass(machine: &mut Machine, millis: u64) {
    machine.restore();
    machine.now = machine.now.plus(millis);
    machine.step();
}

fn listed(machine: &Machine) -> String {
    let all = machine.store.orphans(machine.now);
    Vec::from_iter(all.iter().map(|it| format!("{}={}", it.name, it.messages))).join(" ")
}

#[test]
fn an_orphan_of_any_kind_lasts_until_its_deadline_a_purge_or_its_adoption() {
    for (name, end) in
        ALL.into_iter().flat_map(|it| ["expire", "purge", "adopt"].map(|end| (it, end)))
    {
        let machine = &mut filled();
        declare(machine, 2, &[name]);
        pass(machine, DAY - 1);
        // Neither a stale declaration nor a repeated one moves the deadline.
        declare(machine, 1, &[]);
        declare(machine, 3, &[name]);
        assert_eq!(listed(machine), format!("{name}=2"));
        match end {
            "expire" => pass(machine, 1),
            "purge" => assert_eq!(machine.run_one(Operation::Orphan(Purge(name))), Done),
            _ => {
                declare(machine, 4, &[]);
                pass(machine, DAY);
            }
        }
        assert_eq!(machine.run_one(Operation::Orphan(Purge(name))), NoFeed);
        for other in ALL {
            let is_affected = other == name || (name, other) == ("stream/s", "group/s/g");
            let expected = (end == "adopt" || !is_affected).then_some(2);
            assert_eq!(machine.store.stored_size(other).map(|it| it.0), expected, "{end} {name}");
        }
    }
}

#[test]
fn orphans_take_no_messages_but_follow_erasure_and_their_own_retention() {
    let machine = &mut filled();
    machine.run_one(Operation::Feed(FeedOperation::Join { feed: "rule/r" }));
    declare(machine, 2, &ALL);
    publish(machine, None, "bob");
    assert_eq!(publish(machine, Some("rule/r"), "bob"), NoFeed);
    assert_eq!(machine.run_one(Operation::Feed(FeedOperation::Join { feed: "rule/r" })), NoFeed);
    assert!(machine.store.processes().is_empty() && !machine.store.feeds().matches_topic("t"));

    let ann = PersonRequest { username: "ann".into(), ..PersonRequest::default() };
    let (mut next, mut exported) = (Some(PersonStep::Queues(STREAMS_SHARD, String::new(), 0)), 0);
    while let Some(PersonStep::Queues(shard, name, offset)) = next {
        let step = machine.store.search_queues(&ann, shard, &name, offset).unwrap();
        let erasure = SessionBatch { operations: step.removals.into(), ..machine.batch(&[]) };
        machine.apply(&erasure);
        (next, exported) = (step.next, exported + step.found.len());
    }
    assert_eq!((exported, &*listed(machine)), (3, "dead/rule/r=1 rule/r=1 stream/s=1"));

    machine.run_one(Operation::Orphan(SetRetention(u32::MAX)));
    pass(machine, 3 * DAY);
    assert_eq!(listed(machine), "dead/rule/r=1 rule/r=1 stream/s=0");
}

#[test]
fn an_empty_queue_is_orphaned_only_for_its_stream_position() {
    let machine = &mut Machine::with_fleet(0);
    let feeds = ["a", "b"].map(|name| FeedSpec { name: name.into(), ..FeedSpec::default() }).into();
    machine.run_one(Operation::Feed(FeedOperation::Declare { serial: 1, feeds }));
    let fill =
        FeedFill { from: None, to: FeedPosition::default(), missed: 0, messages: Vec::new() };
    let fill = Operation::Feed(FeedOperation::Fill { feed: "b", fill: Box::new(fill) });
    machine.run_one(fill.clone());
    declare(machine, 2, &ALL);
    assert_eq!((machine.run_one(fill), &*listed(machine)), (NoFeed, "b=0"));
    assert!(machine.store.feeds().stream_position("b").is_some());
}

#[test]
fn there_are_no_orphans_below_their_feature_level_or_without_retention() {
    let [old, mut disabled] = [filled(), filled()];
    old.store.set_feature_level(8);
    disabled.run_one(Operation::Orphan(SetRetention(0)));
    for mut machine in [old, disabled] {
        declare(&mut machine, 2, &ALL);
        assert_eq!(ALL.map(|name| machine.store.stored_size(name)), [None; 4]);
    }
}
