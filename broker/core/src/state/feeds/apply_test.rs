//! Tests for feeds in the state machine.

use std::borrow::Cow;
use std::task::Waker;

use broker_admin_api::{PersonRequest, PersonStep};

use crate::feed::{FeedPosition, FeedSpec, Queued, Stamp, WhenFull};
use crate::state::feeds::*;
use crate::state::testing::{Machine, message, session};
use crate::state::{MessageForm, Operation, OperationOutcome, SessionBatch};
use crate::types::{Millis, NodeId, QoS};

fn spec(name: &str) -> FeedSpec {
    let (name, filters) = (name.to_owned(), vec!["t/#".into(), "t/+".into()]);
    FeedSpec { name, filters, messages_max: 100_000, bytes_max: 1 << 30, ..FeedSpec::default() }
}

fn payloads(queued: &[Queued]) -> String {
    let bytes = queued.iter().flat_map(|one| one.message.as_publish().unwrap().payload);
    bytes.map(|byte| char::from(*byte)).collect()
}

impl Machine {
    fn with_feeds(feeds: Vec<FeedSpec>) -> Self {
        let mut machine = Self::new();
        machine.on(1, FeedOperation::Declare { serial: 5, feeds });
        machine
    }

    fn on(&mut self, node: u64, operation: FeedOperation<'_>) -> OperationOutcome {
        let mut batch = self.batch(&[Operation::Feed(operation)]);
        batch.origin.node = NodeId(node);
        self.apply(&batch).outcomes[0]
    }

    /// One message for each letter, from the user of that name.
    fn offer(&mut self, node: u64, letters: &str) {
        for letter in letters.chars().map(String::from) {
            let message = message("t/x", &letter, QoS::AtMostOnce);
            let stamp = Stamp::of(self.now, "pump", Some(&letter));
            self.on(node, FeedOperation::Offer { stamp, message: MessageForm::of(&message) });
        }
    }

    fn send(&mut self, feed: Option<&str>, topic: &str, stamp: &Stamp) -> OperationOutcome {
        let message = message(topic, "m", QoS::AtLeastOnce);
        let (stamp, message) = (Cow::Borrowed(stamp), MessageForm::of(&message));
        self.on(1, FeedOperation::Publish { feed, stamp, message })
    }

    fn join(&mut self, node: u64) -> (u64, FeedCursor) {
        match self.on(node, FeedOperation::Join { feed: "f" }) {
            OperationOutcome::Attached { attachment, .. } => (attachment, FeedCursor::default()),
            other => panic!("{other:?}"),
        }
    }

    fn read(&self, (attachment, cursor): &mut (u64, FeedCursor)) -> String {
        payloads(&self.store.feeds().read("f", *attachment, cursor, 99_999, usize::MAX).unwrap())
    }

    fn queue(&self, name: &str) -> Vec<Queued> {
        self.store.feeds().peek(name, 0, 99).unwrap()
    }
}

#[test]
fn each_broker_reads_its_own_messages_and_the_first_those_of_a_dead_one() {
    let mut machine = Machine::with_feeds(vec![spec("f")]);
    machine.offer(2, "a");
    let (mut one, mut two) = (machine.join(1), machine.join(2));
    machine.offer(2, "bc");
    machine.offer(1, "d");
    machine.restore();
    assert_eq!([machine.read(&mut one), machine.read(&mut two)], ["ad", "bc"]);
    let numbers = vec![machine.queue("f")[1].number].into();
    machine.on(2, FeedOperation::Remove { feed: "f", numbers });
    assert!(machine.store.processes().contains(&(NodeId(2), 1)));
    machine.run_one(Operation::NodeGone { node: NodeId(2), start: 1 });
    assert_eq!(machine.store.feeds().watch_role("f", two.0, Waker::noop()), MemberRole::Gone);
    let mut again = machine.join(2);
    assert_eq!([machine.read(&mut one), machine.read(&mut again)], ["c", ""]);
}

#[test]
fn an_edit_keeps_the_queue_an_older_declaration_is_ignored_and_a_removal_frees_it() {
    let mut machine = Machine::with_feeds(vec![spec("f")]);
    let (mut one, mut two) = (machine.join(1), machine.join(2));
    machine.offer(2, "a");
    assert_eq!(machine.read(&mut one), "");
    let feeds = vec![FeedSpec { is_ordered: true, ..spec("f") }, spec("e")];
    machine.on(1, FeedOperation::Declare { serial: 6, feeds });
    machine.on(2, FeedOperation::Declare { serial: 5, feeds: Vec::new() });
    machine.offer(2, "b");
    assert_eq!([machine.read(&mut one), machine.read(&mut two)], ["ab", ""]);
    machine.on(1, FeedOperation::Leave { feed: "f", attachment: one.0 });
    assert_eq!(machine.read(&mut two), "ab");
    machine.on(1, FeedOperation::Declare { serial: 7, feeds: Vec::new() });
    assert_eq!((machine.store.feeds().totals(), machine.store.feeds().version()), ((0, 0), 0));
}

#[test]
fn a_full_feed_drops_as_declared_counts_it_and_harms_no_other() {
    let small = |name, when_full| FeedSpec { messages_max: 2, when_full, ..spec(name) };
    let mut machine = Machine::with_feeds(vec![
        small("old", WhenFull::DropOldest),
        small("new", WhenFull::DropNewest),
        FeedSpec { bytes_max: 100, ..spec("bytes") },
        FeedSpec { bytes_max: 1, ..spec("tiny") },
        spec("f"),
    ]);
    machine.offer(1, "abcde");
    machine.restore();
    for (name, kept) in
        [("old", "de"), ("new", "ab"), ("bytes", "cde"), ("tiny", "a"), ("f", "abcde")]
    {
        let lag = machine.store.feeds().lag(name).unwrap();
        assert_eq!(payloads(&machine.queue(name)), kept, "{name}");
        assert_eq!((lag.messages + lag.dropped, lag.oldest), (5, Some(machine.now)), "{name}");
    }
    assert_eq!(machine.store.queued_bytes(), 0, "the sessions keep their room");
}

#[test]
fn a_feed_holds_more_messages_than_there_are_packet_identifiers() {
    let mut machine = Machine::with_feeds(vec![spec("f")]);
    machine.offer(1, &"a".repeat(66_000));
    let mut member = machine.join(1);
    assert_eq!(machine.read(&mut member).len(), 66_000);
}

#[test]
fn identifiers_survive_a_snapshot_and_are_not_reused_by_a_slow_clock_or_a_new_cluster() {
    let mut machine = Machine::with_feeds(vec![spec("f"), spec("g")]);
    machine.offer(1, "ab");
    let (before, written) = (machine.queue("f"), machine.encoded());
    machine.restore();
    assert_eq!((machine.queue("g"), machine.encoded()), (before, written));
    let mut fresh = Machine::with_feeds(vec![spec("f")]);
    (machine.now, fresh.now) = (Millis(5), fresh.now.plus(1));
    machine.offer(1, "c");
    fresh.offer(1, "d");
    let all = [machine.queue("f"), fresh.queue("f")].concat();
    assert_eq!(payloads(&all), "abcd");
    assert!(all.is_sorted_by(|a, b| a.stamp.id < b.stamp.id));
}

#[test]
fn a_member_publishes_to_all_but_its_own_bridge_or_to_a_single_feed() {
    let mut machine =
        Machine::with_feeds(vec![spec("f"), FeedSpec { skips_own: true, ..spec("bridge") }]);
    let reader = session("reader", machine.attach("reader"));
    machine.subscribe(reader, "#", QoS::AtLeastOnce);
    let stamp = Stamp { id: 42, hops: 3, feed: Some("bridge".into()), ..Stamp::default() };
    assert_eq!(machine.send(None, "t/x", &stamp), OperationOutcome::Done);
    assert_eq!((machine.queue("f").len(), machine.queue("bridge").len()), (1, 0));
    assert_eq!(machine.send(Some("bridge"), "other", &stamp), OperationOutcome::Done);
    assert_eq!(machine.queue("bridge")[0].stamp, stamp);
    assert_eq!(machine.payloads("reader"), ["m"]);
    assert_eq!(machine.send(Some("none"), "t/x", &stamp), OperationOutcome::NoFeed);
    for topic in ["$CONTROL/x", "$events/client_connected"] {
        assert_eq!(machine.send(None, topic, &stamp), OperationOutcome::Malformed);
    }
}

#[test]
fn erasing_a_user_removes_its_messages_from_every_feed() {
    let mut machine = Machine::with_feeds(vec![spec("f"), spec("g")]);
    machine.offer(1, &format!("{}ba", "a".repeat(1_100)));
    let person = PersonRequest { username: "a".into(), ..Default::default() };
    let mut next = Some(PersonStep::Queues(0, String::new(), 0));
    while let Some(PersonStep::Queues(shard, key, seq)) = next {
        let step = machine.store.search_queues(&person, shard, &key, seq).unwrap();
        let batch = SessionBatch { operations: step.removals.into(), ..machine.batch(&[]) };
        machine.apply(&batch);
        next = step.next;
    }
    assert_eq!(["f", "g"].map(|name| payloads(&machine.queue(name))), ["b", "b"]);
}

#[test]
fn an_edit_asks_for_retained_messages_only_for_new_and_unfinished_filters() {
    let mut bridge = FeedSpec { wants_retained: true, ..spec("f") };
    let mut machine = Machine::with_feeds(vec![bridge.clone()]);
    machine.on(1, FeedOperation::RetainedDone { feed: "f", filter: "t/#" });
    bridge.filters.push("new".into());
    machine.on(1, FeedOperation::Declare { serial: 6, feeds: vec![bridge] });
    assert_eq!(machine.store.feeds().new_filters("f"), ["t/+", "new"]);
}

#[test]
fn a_stream_window_is_queued_once_and_its_position_lasts_until_the_feed_gets_filters() {
    let mut machine = Machine::with_feeds(vec![FeedSpec { filters: Vec::new(), ..spec("f") }]);
    let to = FeedPosition { next: Some((1, 3)), ..FeedPosition::default() };
    let message = message("t/x", "a", QoS::AtMostOnce);
    let stamp = Stamp { id: 7, ..Stamp::of(Millis(1), "pump", None) };
    let messages = vec![(stamp.clone(), MessageForm::of(&message))];
    let fill = FeedFill { from: None, to: to.clone(), missed: 2, messages };
    let fill = FeedOperation::Fill { feed: "f", fill: Box::new(fill) };
    let outcomes = [1, 2].map(|node| machine.on(node, fill.clone()));
    assert_eq!(outcomes, [OperationOutcome::Done, OperationOutcome::Stale]);
    machine.restore();
    assert_eq!(Vec::from_iter(machine.queue("f").into_iter().map(|it| it.stamp)), [stamp]);
    assert_eq!(machine.store.feeds().lag("f").unwrap().dropped, 2);
    assert_eq!(machine.store.feeds().stream_position("f"), Some(to));
    machine.on(1, FeedOperation::Declare { serial: 6, feeds: vec![spec("f")] });
    assert_eq!(machine.on(1, fill), OperationOutcome::Stale);
    assert_eq!(machine.store.feeds().stream_position("f"), None);
}
