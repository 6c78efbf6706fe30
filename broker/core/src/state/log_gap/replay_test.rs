//! Loses each entry of random histories in turn. Every other unconsumed message must remain.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use crate::cluster_state::Command;
use crate::feed::{FeedPosition, FeedSpec, Stamp};
use crate::router::Message;
use crate::session::ReaderTag;
use crate::state::feeds::{FeedFill, FeedOperation, envelope};
use crate::state::streams::{Read, StreamOperation, StreamSpec};
use crate::state::testing::*;
use crate::state::{ConsumerOperation as Reading, *};
use crate::types::{NodeId, PacketId, QoS};

const SESSIONS: [(&str, &str); 5] =
    [("all", "#"), ("a", "a"), ("m1", "$share/g/b"), ("m2", "$share/g/b"), ("reader", "none")];
const MEMBER: MemberId = MemberId { node: NodeId(7), worker: 0, number: 1 };

fn selection(group: Option<&str>) -> Selection {
    Selection {
        stream: "s".into(),
        incarnation: 1,
        group: group.map(Into::into),
        filter: "#".into(),
    }
}

fn start() -> Machine {
    let mut machine = Machine::with_fleet(0);
    (machine.limits.messages_max, machine.limits.in_flight_max) = (6, 0);
    for (id, filter) in SESSIONS {
        let session = session(id, machine.attach(id));
        machine.subscribe(session, filter, QoS::ExactlyOnce);
    }
    let (filters, bytes_max) = (vec!["#".to_owned()], 1 << 30);
    let feeds = [("rule", filters.clone()), ("backfill", Vec::new())].map(|(name, filters)| {
        FeedSpec { name: name.into(), filters, messages_max: 6, bytes_max, ..FeedSpec::default() }
    });
    let streams = vec![StreamSpec { name: "s".into(), filters, bytes_max, ..Default::default() }];
    let (tag, (options, id, past_id, position)) = (ReaderTag::new("r", ""), Default::default());
    let reader = ReaderState { tag, selection: selection(None), options, id, past_id, position };
    let (session, reader) = (session("reader", 5), Cow::Owned(reader));
    machine.run(&[
        Operation::Stream(StreamOperation::Declare { serial: 1, streams }),
        Operation::Feed(FeedOperation::Declare { serial: 1, feeds: feeds.into() }),
        Operation::Reading(Reading::Open { session, reader, goes_on: false }),
        Operation::Reading(Reading::Create { selection: selection(Some("g")), start: position }),
        Operation::Reading(Reading::Join {
            selection: selection(Some("g")),
            member: MEMBER,
            window: 99,
        }),
    ]);
    machine
}

fn text(message: &Message) -> String {
    String::from_utf8_lossy(message.as_publish().unwrap().payload).into_owned()
}

/// Offsets, IDs and messages.
fn stream(machine: &Machine, from: u64) -> Vec<(u64, u64, Message)> {
    let Read::Page(page) = machine.store.streams().read("s", from, machine.now) else {
        return vec![];
    };
    let items = page.iter().map(|item| (item.offset, item.id, item.to_message()));
    items.chain(stream(machine, page.end())).collect()
}

fn feed(machine: &Machine, name: &str) -> Vec<(u64, String)> {
    let feed = machine.store.feeds().state().get_mut(name).unwrap().clone();
    let queued =
        feed.iter_after(0).map(|it| envelope::decode_envelope(it.number, &it.message).unwrap());
    queued.map(|it| (it.number, text(&it.message))).collect()
}

/// The next offsets of the reader, the backfill and the group, and the group's leases.
fn positions(Machine { store, .. }: &Machine) -> ([u64; 3], Vec<(u64, Job)>) {
    let reader = store.consumers().position_of("reader", "r").unwrap().offset;
    let backfill =
        store.feeds().stream_position("backfill").and_then(|it| it.next).unwrap_or_default().1;
    let group = store.member_work(&selection(Some("g")), MEMBER, 0).unwrap();
    ([reader, backfill, group.scan.map_or(u64::MAX, |it| it.from.offset)], group.leases.unwrap())
}

/// The payloads that each consumer has yet to receive.
fn pending(machine: &Machine) -> BTreeSet<(&'static str, String)> {
    let (mut all, (offsets, leases)) = (BTreeSet::new(), positions(machine));
    for (id, filter) in SESSIONS {
        let name = if filter.starts_with('$') { filter } else { id };
        all.extend(machine.payloads(id).into_iter().map(|it| (name, it)));
    }
    for name in ["rule", "backfill"] {
        all.extend(feed(machine, name).into_iter().map(|it| (name, it.1)));
    }
    for (name, from) in ["reader", "backfill", "group"].into_iter().zip(offsets) {
        let is_leased = |at| name == "group" && leases.iter().any(|it| it.1.offset == at);
        let unread = stream(machine, 0).into_iter().filter(|it| it.0 >= from || is_leased(it.0));
        all.extend(unread.map(|it| (name, text(&it.2))));
    }
    all
}

fn publish(message: &Message, packet_id: Option<PacketId>) -> Operation<'_> {
    Operation::PublishStamped(StampedForm {
        publisher: Some(PublisherForm { session: session("all", 1), packet_id }),
        shards: ALL_SHARDS,
        groups: Vec::new(),
        served: Some(Vec::new()),
        is_retained: false,
        stamp: Stamp::default(),
        message: MessageForm::of(message),
    })
}

/// A step of a publisher or consumer, if it has work.
fn step(machine: &mut Machine, choice: usize, payload: &str) -> Option<SessionBatch> {
    let new = message(["a", "b"][choice % 2], payload, QoS::AtLeastOnce);
    let ((offsets, leases), selection) = (positions(machine), selection(Some("g")));
    let items = stream(machine, 0);
    let next = |consumer: usize| items.get(offsets[consumer] as usize);
    let operation = match choice {
        0..5 => {
            let session = session(SESSIONS[choice].0, choice as u64 + 1);
            let seqs = machine.queued(session.client_id).into_iter().map(|it| it.0).take(2);
            Operation::Acknowledge { session, seqs: seqs.collect() }
        }
        5 | 6 => {
            let name = ["rule", "backfill"][choice - 5];
            let numbers = vec![feed(machine, name).first()?.0].into();
            Operation::Feed(FeedOperation::Remove { feed: name, numbers })
        }
        7 => {
            let (offset, _, message) = next(0)?;
            let (session, messages) =
                (session("reader", 5), vec![(*offset, MessageForm::of(message))]);
            let to = Some(Position { offset: offset + 1, ..Position::default() });
            let batch = [(*offset, message.clone())];
            Operation::Reading(match machine.store.streams().to_references(&selection, &batch) {
                Some(messages) if offset % 2 == 1 => {
                    Reading::FillByReference { session, text: "r", messages, to }
                }
                _ => Reading::Fill { session, text: "r", messages, to },
            })
        }
        8 => {
            let ((offset, _, message), from) =
                (next(1)?, machine.store.feeds().stream_position("backfill"));
            let to = FeedPosition {
                stream: "s".into(),
                next: Some((1, offset + 1)),
                ..Default::default()
            };
            let messages = vec![(Stamp::default(), MessageForm::of(message))];
            let fill = Box::new(FeedFill { from, to, missed: 0, messages });
            Operation::Feed(FeedOperation::Fill { feed: "backfill", fill })
        }
        9 => {
            let &(from, id, _) = next(2)?;
            let scan = Scan { epoch: 1, first: 0, from, found: vec![(from, id)], to: from + 1 };
            Operation::Reading(Reading::Supply(selection, scan))
        }
        10 => {
            let ends = vec![(leases.last()?.0, LeaseEnd::Done)];
            let report = Report { selection, member: MEMBER, ends, is_last: false };
            Operation::Reading(Reading::Report(Cow::Owned(report)))
        }
        11 => Operation::Release { session: session("all", 1), packet_ids: vec![PacketId::MIN] },
        12 => {
            machine
                .store
                .sessions
                .shard("all")
                .get("all")?
                .inbound
                .iter()
                .next()
                .is_none()
                .then_some(())?;
            publish(&new, Some(PacketId::MIN))
        }
        _ => publish(&new, None),
    };
    Some(machine.batch(&[operation]))
}

/// Applies a batch, and returns it with its summary.
fn commit(machine: &mut Machine, batch: SessionBatch) -> (SessionBatch, EntrySummary) {
    machine.apply(&batch);
    (batch.clone(), EntrySummary::of(&[Command::Sessions(batch)], machine.store.last_message_id()))
}

/// Replays a log in which `replace` provides the markers of lost entries. Also returns the report.
fn replay(
    log: &[(SessionBatch, EntrySummary)],
    lost: &[usize],
    replace: fn(&EntrySummary) -> Option<EntrySummary>,
) -> (Machine, Vec<String>) {
    let mut machine = start();
    for (index, (batch, summary)) in log.iter().enumerate() {
        if !lost.contains(&index) {
            machine.apply(batch);
        } else if let Some(summary) = replace(summary) {
            machine.store.apply_gap(&LogGap::Lost(summary));
        }
    }
    let report = machine.store.apply_gap(&LogGap::End).unwrap();
    (machine, report)
}

#[test]
fn a_lost_entry_costs_no_consumer_any_other_message() {
    let ids =
        |it: &Machine| BTreeMap::from_iter(stream(it, 0).iter().map(|it| (it.1, text(&it.2))));
    let mut harmed_without_markers = BTreeSet::new();
    for seed in 0..8_u64 {
        let (mut original, mut log, mut random) = (start(), Vec::new(), seed);
        while log.len() < 60 {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            original.now.0 += u64::from(random >> 60 == 0);
            let batch = step(&mut original, (random >> 33) as usize % 15, &log.len().to_string());
            log.extend(batch.map(|batch| commit(&mut original, batch)));
        }
        for first in 0..log.len() {
            let (lost, mut expected) = ([first, first + seed as usize % 2 * 7], pending(&original));
            expected.retain(|it| !lost.contains(&it.1.parse().unwrap()));
            let summarised = replay(&log, &lost, |it| Some(it.clone())).0;
            for machine in [&summarised, &replay(&log, &lost, |_| Some(Default::default())).0] {
                assert_eq!(&expected - &pending(machine), BTreeSet::new(), "seed {seed}, {lost:?}");
            }
            let before = ids(&original);
            let is_stable = ids(&summarised).iter().all(|(id, it)| before.get(id) == Some(it));
            assert!(
                is_stable || lost.iter().any(|it| log.get(*it).is_some_and(|it| !it.1.is_complete))
            );
            let missing = &expected - &pending(&replay(&log, &lost, |_| None).0);
            harmed_without_markers.extend(missing.into_iter().map(|it| it.0));
        }
    }
    assert_eq!(harmed_without_markers.len(), 7, "{harmed_without_markers:?}");
}

#[test]
fn only_recipients_of_a_lost_message_are_reported_and_release_packet_identifiers() {
    let mut original = start();
    let messages = ["b", "a", "a", "a"].map(|topic| message(topic, topic, QoS::ExactlyOnce));
    let acks = [("all", 1), ("a", 2)]
        .map(|(id, at)| Operation::Acknowledge { session: session(id, at), seqs: vec![1, 2] });
    let log = Vec::from_iter(messages.iter().map(|it| publish(it, None)).chain(acks).map(|it| {
        let batch = original.batch(&[it]);
        commit(&mut original, batch)
    }));
    let (machine, report) = replay(&log, &[0], |it| Some(it.clone()));
    assert_eq!(machine.queued("a"), original.queued("a"));
    assert_eq!(machine.payloads("all"), ["a", "a"]);
    assert!(machine.queued("all").iter().all(|(seq, _)| crate::state::needs_release(*seq)));
    let names = [
        "integration queues (rule",
        "sessions (all",
        "shared subscriptions ($share/g/b",
        "streams (s",
        "topics (b",
    ];
    assert_eq!(report, names.map(|name| format!("1 messages for 1 {name}: 1)")));
}

#[test]
fn a_shifted_stream_reference_affects_no_other_session() {
    let (mut original, mut log) = (start(), Vec::new());
    // Three messages, two fills of which the second is by reference, and an acknowledgement.
    for (choice, payload) in [(13, "b"), (14, "a"), (14, "a"), (7, ""), (7, ""), (1, "")] {
        let batch = step(&mut original, choice, payload).unwrap();
        log.push(commit(&mut original, batch));
    }
    let (machine, _) = replay(&log, &[0], |it| Some(it.clone()));
    assert_eq!((machine.queued("a"), machine.payloads("reader")), (vec![], vec!["b".to_owned()]));
}

fn commit_each(operations: &[Operation<'_>]) -> Vec<(SessionBatch, EntrySummary)> {
    let mut original = start();
    Vec::from_iter(operations.chunks(1).map(|operation| {
        let batch = original.batch(operation);
        commit(&mut original, batch)
    }))
}

#[test]
fn a_packet_identifier_can_be_reused_after_its_pubrel_was_lost() {
    let [old, new] = ["old", "new"].map(|payload| message("a", payload, QoS::ExactlyOnce));
    let release =
        Operation::Release { session: session("all", 1), packet_ids: vec![PacketId::MIN] };
    let log = commit_each(&[publish(&old, Some(PacketId::MIN)), release]);
    let (mut machine, _) = replay(&log, &[1], |it| Some(it.clone()));
    // Skip the batch numbers of the log.
    log.iter().for_each(|_| drop(machine.batch(&[])));
    machine.run_one(publish(&new, Some(PacketId::MIN)));
    assert_eq!(Vec::from_iter(stream(&machine, 0).iter().map(|it| text(&it.2))), ["old", "new"]);
}

#[test]
fn a_lost_connect_costs_no_other_client_its_stream_subscription() {
    let (tag, (options, id, past_id, position)) = (ReaderTag::new("r", ""), Default::default());
    let reader = ReaderState { tag, selection: selection(None), options, id, past_id, position };
    let (session, reader) = (session("later", 7), Cow::Owned(reader));
    let log = commit_each(&[
        Operation::Attach(attach_form("lost")),
        Operation::Attach(attach_form("later")),
        Operation::Reading(Reading::Open { session, reader, goes_on: false }),
    ]);
    let (machine, _) = replay(&log, &[0], |_| Some(Default::default()));
    assert!(machine.store.consumers().position_of("later", "r").is_some());
}

#[test]
fn a_deletion_that_cannot_be_replayed_is_reported() {
    let deletion = Operation::DeleteDelayed { due_at: start().now, number: 1 };
    let log = commit_each(&[Operation::Reading(Reading::Look), deletion]);
    let (_, report) = replay(&log, &[0], |_| Some(Default::default()));
    assert_eq!(report, ["the deletion of 1 delayed messages: delete them again"]);
}

#[test]
fn a_cancelled_delayed_message_stays_cancelled_when_its_number_has_shifted() {
    let message = message("a", "later", QoS::AtLeastOnce);
    let delay = |seconds| {
        let limits = crate::state::DelayLimits { messages_max: 9, bytes_max: 9_999 };
        let (publisher, username, message) = (None, None, MessageForm::of(&message));
        let client_id = "device";
        Operation::Delay(crate::state::DelayForm {
            publisher,
            client_id,
            username,
            seconds,
            limits,
            message,
        })
    };
    let due_at = |seconds| start().now.plus_seconds(seconds);
    let deletion = Operation::DeleteDelayed { due_at: due_at(2), number: 2 };
    let log = commit_each(&[delay(1), delay(2), delay(3), deletion]);
    let (machine, _) = replay(&log, &[0], |_| Some(Default::default()));
    assert_eq!(machine.store.bookkeeping().delayed.next_due(), Some(due_at(3)));
}

#[test]
fn clearing_a_retained_message_is_copied_like_other_deletions() {
    for (payload, retain) in [("", true), ("", false), ("open", true)] {
        let message = message("a", payload, QoS::AtLeastOnce);
        let message =
            Message::from_frame(message.qos(), retain, message.expires_at(), message.frame());
        assert_eq!(publish(&message, None).is_structural(), retain && payload.is_empty());
    }
}
