//! Tests for streams in the state machine.

use std::borrow::Cow;
use std::ops::Range;
use std::task::{Poll, Waker};

use broker_admin_api::{PersonRequest, PersonStep};

use crate::codec::UserProperties;
use crate::feed::{FeedSpec, Stamp};
use crate::router::Message;
use crate::session::ReaderTag;
use crate::state::OperationOutcome::{Done, Refused, Stale};
use crate::state::feeds::FeedOperation;
use crate::state::streams::{
    ID_PROPERTY, Read, STREAMS_SHARD, StreamOperation, StreamSpec, StreamStats,
};
use crate::state::testing::*;
use crate::state::*;
use crate::types::{Millis, QoS};

/// The stream `s`. At 64,000 bytes a chunk has about 25 of the tests' messages.
fn spec(bytes_max: u64) -> StreamSpec {
    let filters = vec!["t/#".into(), "t/+".into()];
    StreamSpec { name: "s".into(), filters, bytes_max, ..StreamSpec::default() }
}

fn declare(machine: &mut Machine, serial: u64, streams: Vec<StreamSpec>) {
    assert_eq!(
        machine.run_one(Operation::Stream(StreamOperation::Declare { serial, streams })),
        Done
    );
}

fn filled(spec: StreamSpec, numbers: Range<u64>) -> Machine {
    let mut machine = Machine::with_fleet(0);
    declare(&mut machine, 1, vec![spec]);
    fill(&mut machine, numbers);
    machine
}

fn publish(machine: &mut Machine, user: &str, topic: &str, payload: &str) -> OperationOutcome {
    machine.run_one(Operation::PublishStamped(StampedForm {
        publisher: None,
        shards: ALL_SHARDS,
        groups: Vec::new(),
        served: None,
        is_retained: true,
        stamp: Stamp::of(machine.now, "pump", Some(user)),
        message: MessageForm::of(&message(topic, payload, QoS::AtLeastOnce)),
    }))
}

/// One message a millisecond. Every tenth is from `ann`, and the one after it goes to her topic.
fn fill(machine: &mut Machine, numbers: Range<u64>) {
    for number in numbers {
        let (user, topic) =
            [("ann", "t/all"), ("bob", "t/ann"), ("bob", "t/all")][(number as usize % 10).min(2)];
        machine.now.0 += 1;
        assert_eq!(publish(machine, user, topic, &format!("{number:100}")), Done);
    }
}

fn stats(machine: &Machine) -> StreamStats {
    machine.store.streams().stats("s").unwrap()
}

/// The identifiers and numbers from an offset on. It does the loader's work too.
fn read(machine: &Machine, mut offset: u64) -> (Vec<u64>, Vec<u64>) {
    let (streams, mut found, mut loaded) = (machine.store.streams(), Vec::new(), Vec::new());
    loop {
        match streams.read("s", offset, machine.now) {
            Read::Page(page) => {
                for item in page.iter() {
                    let number = String::from_utf8_lossy(item.as_publish().unwrap().payload);
                    assert_eq!(number.trim(), item.offset.to_string());
                    found.push((item.id, item.offset));
                }
                offset = page.end();
            }
            Read::Loading => loaded.push(streams.load_requested(1).pop().unwrap()),
            Read::Overtaken(next) if next > offset => offset = next,
            Read::End => return found.into_iter().unzip(),
            other => panic!("{other:?}"),
        }
    }
}

#[track_caller]
fn assert_has(machine: &Machine, numbers: Range<u64>) {
    assert_eq!(read(machine, 0).1, Vec::from_iter(numbers));
}

#[test]
fn every_offset_and_identifier_leads_to_its_message_also_after_a_snapshot() {
    let mut machine = filled(spec(64_000), 0..90);
    machine.restore();
    machine.now.0 -= 5_000;
    fill(&mut machine, 90..140);
    let (streams, ids) = (machine.store.streams(), read(&machine, 0).0);
    assert!(ids.len() == 140 && ids.is_sorted_by(|a, b| a < b), "whatever the clock does");
    for (offset, id) in (0u64..).zip(ids) {
        assert_eq!(read(&machine, offset).1, Vec::from_iter(offset..140));
        assert!((offset.saturating_sub(30)..=offset).contains(&streams.seek("s", id).unwrap()));
    }
    assert_eq!([0, u64::MAX].map(|id| streams.seek("s", id)), [Some(0), Some(140)]);
    let near = [0, 7, 140, u64::MAX].map(|offset| streams.id_near("s", offset));
    assert_eq!(near, [Some(1_000_001_000), Some(1_000_008_000), None, None]);
}

#[test]
fn a_long_tail_comes_in_short_pages_with_the_stamp_that_a_feed_has() {
    let mut machine = filled(spec(1 << 30), 0..0);
    let feeds =
        vec![FeedSpec { name: "f".into(), filters: vec!["#".into()], ..Default::default() }];
    machine.run_one(Operation::Feed(FeedOperation::Declare { serial: 1, feeds }));
    fill(&mut machine, 0..500);
    assert_has(&machine, 0..500);
    let Read::Page(page) = machine.store.streams().read("s", 0, machine.now) else { panic!() };
    let (item, queued) =
        (page.iter().next().unwrap(), machine.store.feeds().peek("f", 0, 1).unwrap().remove(0));
    assert_eq!((item.id, item.client_id(), page.end() < 200), (queued.stamp.id, "pump", true));
    assert_eq!((item.stamp(), item.to_message()), (queued.stamp, queued.message));
}

#[test]
fn readers_of_a_file_share_one_load_and_are_woken_by_it_and_by_new_messages() {
    let mut machine = filled(spec(64_000), 0..300);
    machine.restore();
    let (streams, now, waker) = (machine.store.streams(), machine.now, Waker::noop());
    let seen = streams.change_count();
    assert!(
        streams.poll_load_requests(waker).is_pending()
            && streams.poll_changed(seen, waker).is_pending()
    );
    assert!((0..9).all(|offset| matches!(streams.read("s", offset, now), Read::Loading)));
    assert!(streams.poll_load_requests(waker).is_ready());
    let loaded = streams.load_requested(usize::MAX);
    assert_eq!((loaded.len(), streams.poll_changed(seen, waker)), (1, Poll::Ready(seen + 1)));
    assert!(matches!(streams.read("s", 0, now), Read::Page(_)));
    assert_eq!(streams.load_requested(usize::MAX).len(), 4, "ahead of the reader");
    drop(loaded);
    assert!(matches!(streams.read("s", 0, now), Read::Loading), "the stream holds no body");
    let seen = streams.change_count();
    fill(&mut machine, 300..301);
    assert!(machine.store.streams().poll_changed(seen, waker).is_ready());
}

#[test]
fn a_full_stream_stays_just_below_its_byte_limit_and_no_huge_message_empties_it() {
    for bytes_max in [200, 4_000, 64_000] {
        let mut machine = filled(spec(bytes_max), 0..500);
        for number in 500..560 {
            fill(&mut machine, number..number + 1);
            assert!((bytes_max * 15 / 16 - 160..=bytes_max).contains(&stats(&machine).bytes));
        }
        let (before, width) = (stats(&machine), bytes_max as usize - 70);
        assert_eq!(publish(&mut machine, "bob", "t/x", &"x".repeat(width + 70)), Refused);
        assert_eq!(stats(&machine), StreamStats { refused: 1, ..before });
        assert_has(&machine, 560 - before.messages..560);
        assert_eq!(publish(&mut machine, "bob", "t/x", &format!("{:width$}", 560)), Done);
        assert_has(&machine, 560..561);
    }
}

#[test]
fn no_message_is_read_past_the_age_limit_and_an_idle_stream_empties() {
    let mut machine = filled(StreamSpec { age_millis_max: Some(160), ..spec(1 << 30) }, 0..160);
    for first in 0..=160 {
        assert_has(&machine, first..160);
        while machine.step().is_some() {}
        assert_has(&machine, first..160);
        assert!(stats(&machine).messages <= 160 - first + 10);
        machine.now.0 += 1;
    }
    assert_eq!((stats(&machine).bytes, machine.store.next_due()), (0, None));
    machine.restore();
    fill(&mut machine, 160..161);
    assert_has(&machine, 160..161);
}

#[test]
fn a_lowered_limit_trims_in_steps() {
    // The age gives each message a chunk of its own.
    let mut machine = filled(StreamSpec { age_millis_max: Some(1), ..spec(1 << 30) }, 0..2_500);
    declare(&mut machine, 2, vec![spec(200)]);
    assert_eq!(std::iter::from_fn(|| machine.step()).count(), 3);
    assert_has(&machine, 2_499..2_500);
}

#[test]
fn a_rejected_message_is_stored_nowhere_and_the_stream_evicts_nothing_for_it() {
    let refusing = |bytes_max| {
        vec![
            StreamSpec { name: "a".into(), ..spec(9_999) },
            StreamSpec { refuses: true, ..spec(bytes_max) },
        ]
    };
    let mut machine = filled(spec(9_999), 0..5);
    let reader = session("reader", machine.attach("reader"));
    machine.subscribe(reader, "#", QoS::AtLeastOnce);
    declare(&mut machine, 2, refusing(300));
    assert!(machine.step().is_none());
    assert_eq!(publish(&mut machine, "bob", "t/x", "5"), Refused);
    let (of_rule, stamp) = (message("t/x", "5", QoS::AtLeastOnce), Default::default());
    let publication =
        FeedOperation::Publish { feed: None, stamp, message: MessageForm::of(&of_rule) };
    assert_eq!(machine.run_one(Operation::Feed(publication.clone())), Refused);
    let in_other = machine.store.streams().stats("a").unwrap().messages;
    assert_eq!((in_other, machine.payloads("reader").len(), machine.retained.len()), (0, 0, 5));
    assert_eq!((stats(&machine).refused, stats(&machine).is_refusing), (2, true));
    declare(&mut machine, 3, refusing(9_999));
    assert!(!stats(&machine).is_refusing);
    assert_eq!(machine.run_one(Operation::Feed(publication)), Done);
    assert_has(&machine, 0..6);
}

#[test]
fn a_late_declaration_deletes_nothing_and_a_purged_name_that_returns_is_a_new_stream() {
    let mut machine = filled(spec(64_000), 0..50);
    declare(&mut machine, 0, Vec::new());
    let before = stats(&machine).bounds;
    declare(&mut machine, 2, Vec::new());
    machine.run_one(Operation::Orphan(OrphanOperation::Purge("stream/s")));
    assert!(matches!(machine.store.streams().read("s", 0, machine.now), Read::Gone));
    assert_eq!(machine.store.feeds().version(), 0);
    machine.restore();
    declare(&mut machine, 3, vec![spec(64_000)]);
    fill(&mut machine, 0..2);
    assert_has(&machine, 0..2);
    assert_ne!(stats(&machine).bounds.incarnation, before.incarnation);
}

/// How many messages a user has, and the operations that erase them.
fn search(machine: &Machine, user: &str) -> (usize, Vec<u8>) {
    let topics = [format!("t/{user}")].into();
    let person = PersonRequest { username: user.into(), topics, ..Default::default() };
    let (mut count, mut operations) = (0, Vec::new());
    let mut next = Some(PersonStep::Queues(STREAMS_SHARD, String::new(), 0));
    while let Some(PersonStep::Queues(shard, name, offset)) = next {
        let step = machine.store.search_queues(&person, shard, &name, offset).unwrap();
        (count, next) = (count + step.found.len(), step.next);
        operations.extend(step.removals);
    }
    (count, operations)
}

fn commit(machine: &mut Machine, operations: Vec<u8>) -> Vec<OperationOutcome> {
    let batch = SessionBatch { operations: operations.into(), ..machine.batch(&[]) };
    machine.apply(&batch).outcomes
}

#[test]
fn an_erasure_keeps_all_other_messages_in_place_and_a_late_one_restores_nothing() {
    let mut machine = filled(spec(64_000), 0..62);
    machine.restore();
    let ((count, of_ann), (_, of_bob)) = (search(&machine, "ann"), search(&machine, "bob"));
    fill(&mut machine, 62..64);
    assert_eq!((count, commit(&mut machine, of_ann)), (14, vec![Done; 3]));
    assert_eq!(commit(&mut machine, of_bob), [Stale; 3]);
    assert!(!String::from_utf8_lossy(&machine.encoded()).contains("ann"));
    let before = stats(&machine);
    machine.restore();
    assert_eq!((stats(&machine), before.messages), (before, 50));
    assert_eq!(read(&machine, 0).1, Vec::from_iter((0..64).filter(|number| number % 10 > 1)));

    let (_, of_bob) = search(&machine, "bob");
    fill(&mut machine, 64..99);
    assert_eq!(commit(&mut machine, of_bob), [Done, Done, Stale], "the tail was sealed");
}

#[test]
fn an_erasure_reaches_a_readers_queued_copies_outside_the_users_topics() {
    let mut machine = filled(spec(64_000), 0..63);
    let (session, text) = (open_reader(&mut machine), READER);
    let (ids, _) = read(&machine, 0);
    for at in [0_usize, 2, 40, 60, 62] {
        let (plain, id) =
            (message("t/all", &at.to_string(), QoS::AtLeastOnce), ids[at].to_string());
        let pairs = [(ID_PROPERTY, id.as_str())];
        let mut packet = plain.as_publish().unwrap();
        packet.properties.user_properties = UserProperties::from_pairs(&pairs);
        let copy = Message::new(&packet, Millis::NEVER).unwrap();
        let messages = vec![(at as u64, MessageForm::of(&copy))];
        let window = ConsumerOperation::Fill { session, text, messages, to: None };
        assert_eq!(machine.run_one(Operation::Reading(window)), Done);
    }
    // `forget` commits the streams' steps before it searches the queues.
    for listed in [14, 0] {
        machine.restore();
        let (count, operations) = search(&machine, "ann");
        assert_eq!(count, listed);
        commit(&mut machine, operations);
    }
    assert_eq!(machine.payloads("r"), ["2", "62"]);
}

const READER: &str = "$stream/s/@first/#";

fn selection() -> Selection {
    Selection { stream: "s".into(), incarnation: 1, group: None, filter: "#".into() }
}

/// Gives the session `r` a reader.
fn open_reader(machine: &mut Machine) -> SessionRef<'static> {
    let session = session("r", machine.attach("r"));
    let (tag, (options, id, past_id, position)) = (ReaderTag::new(READER, ""), Default::default());
    let reader =
        Cow::Owned(ReaderState { tag, selection: selection(), options, id, past_id, position });
    machine.run_one(Operation::Reading(ConsumerOperation::Open {
        session,
        reader,
        goes_on: false,
    }));
    session
}

/// The operation that queues these offsets by reference, unless it needs their bodies.
fn refer(
    machine: &Machine,
    session: SessionRef<'static>,
    offsets: impl IntoIterator<Item = u64>,
) -> Option<Operation<'static>> {
    let (streams, mut loaded) = (machine.store.streams(), Vec::new());
    let copy = |offset| loop {
        match streams.read("s", offset, machine.now) {
            Read::Page(page) => {
                let item = page.iter().next().unwrap();
                return (item.offset, item.for_reader(QoS::ExactlyOnce, false).unwrap());
            }
            Read::Loading => loaded.extend(streams.load_requested(1)),
            other => panic!("{other:?}"),
        }
    };
    let batch = Vec::from_iter(offsets.into_iter().map(copy));
    let to = Some(Position { offset: batch.last()?.0 + 1, ..Position::default() });
    let messages = streams.to_references(&selection(), &batch)?;
    Some(Operation::Reading(ConsumerOperation::FillByReference {
        session,
        text: READER,
        messages,
        to,
    }))
}

fn queued(machine: &Machine) -> Vec<u64> {
    // An erased QoS 2 message leaves its PUBREL.
    let payloads = machine.payloads("r").into_iter().filter(|it| it != "-");
    payloads.map(|it| it.trim().parse().unwrap()).collect()
}

#[test]
fn references_are_queued_once_and_outlive_their_chunks() {
    let mut machine = filled(spec(64_000), 0..63);
    let session = open_reader(&mut machine);
    machine.restore();
    for offsets in [0..40, 30..63] {
        assert_eq!(machine.run_one(refer(&machine, session, offsets).unwrap()), Done);
    }
    assert!(machine.store.streams().referenced_bytes() > 40 * 100);
    fill(&mut machine, 63..700);
    assert!(stats(&machine).bounds.first > 63);
    assert_eq!(queued(&machine), Vec::from_iter(0..63));
    machine.restore();
    assert_eq!(queued(&machine), Vec::from_iter(0..63));
}

#[test]
fn a_late_reference_to_a_removed_or_erased_message_changes_nothing() {
    let changes: [fn(&mut Machine); 2] =
        [|machine| fill(machine, 63..700), |machine| _ = commit(machine, search(machine, "ann").1)];
    for (change, offsets) in changes.into_iter().flat_map(|it| [(it, 0..20), (it, 60..63)]) {
        let mut machine = filled(spec(64_000), 0..63);
        let session = open_reader(&mut machine);
        let late = refer(&machine, session, offsets).unwrap();
        change(&mut machine);
        assert_eq!((machine.run_one(late), queued(&machine)), (Stale, vec![]));
        assert_eq!(machine.store.consumers().position_of("r", READER), Some(Position::default()));
    }
}

#[test]
fn erasure_reaches_references_and_then_releases_their_chunks() {
    let mut machine = filled(spec(64_000), 0..63);
    let session = open_reader(&mut machine);
    machine.run_one(refer(&machine, session, 0..16).unwrap());
    for _ in 0..2 {
        let (_, operations) = search(&machine, "ann");
        commit(&mut machine, operations);
    }
    assert_eq!(queued(&machine), Vec::from_iter((2..10).chain(12..16)));
    assert!(!String::from_utf8_lossy(&machine.encoded()).contains("ann"));
    assert_eq!(refer(&machine, session, 2..22), None, "the chunk has erased messages");
    let seqs = machine.queued("r").iter().map(|it| it.0).collect();
    machine.run_one(Operation::Acknowledge { session, seqs });
    assert_eq!(machine.store.streams().referenced_bytes(), 0);
}

#[test]
fn a_sparse_reader_proposes_bodies() {
    let mut machine = filled(spec(64_000), 0..63);
    let session = open_reader(&mut machine);
    assert_eq!(refer(&machine, session, [0]), None);
    fill(&mut machine, 63..300);
    assert_eq!(refer(&machine, session, (0..200).step_by(10)), None);
}
