//! Tests consumer groups as work queues.

use super::*;
use crate::codec::ReasonCode;
use crate::engine::SessionsOutcome;
use crate::state::streams::{GroupSpec, GroupStart};
use crate::state::{ConsumerOperation, GroupStatus};
use crate::time::TimeMark;
use crate::types::NodeId;

pub(super) const GROUP: &str = "$share/g/$stream/s/#";

/// The group `g` allows three attempts of ten seconds each.
fn group_from(start: GroupStart) -> GroupSpec {
    GroupSpec {
        name: "g".into(),
        start,
        ack_timeout_millis: 10_000,
        tries_max: 3,
        is_ordered: false,
    }
}

pub(super) fn declared(spec: StreamSpec) -> Rig {
    let groups = vec![group_from(GroupStart::First)];
    broker_with(EngineConfig::default(), StreamSpec { groups, ..spec })
}

pub(super) fn status(rig: &Rig) -> GroupStatus {
    rig.store().stream_groups("s").remove(0)
}

#[test]
fn a_group_keeps_its_backlog_without_members_and_distributes_new_messages() {
    let mut rig = declared(spec());
    rig.append("t/a", 0..700);
    assert_eq!((status(&rig).lag, status(&rig).oldest_offset), (700, Some(0)));
    let clean = rig.reader(connect("a"), GROUP, ExactlyOnce);
    assert_eq!(status(&rig).in_flight, 64);
    rig.reload_state();
    assert_eq!(rig.consume(clean), Vec::from_iter(0..700));
    let mut other = rig.second_broker();
    let durable = other.reader(returning("b"), GROUP, AtLeastOnce);
    rig.append("t/a", 0..4);
    assert_eq!([other.consume(durable), rig.consume(clean)], [[0, 2], [1, 3]]);
    let idle =
        GroupStatus { name: "g".into(), is_declared: true, members: 2, ..Default::default() };
    assert_eq!(status(&rig), idle);
}

#[test]
fn a_members_window_follows_its_receive_maximum() {
    for (receive_maximum, leases) in [(5, 5), (300, 300), (u16::MAX, 512)] {
        let mut rig = declared(spec());
        rig.append("t/a", 0..700);
        let member = rig.reader(with_window(connect("a"), receive_maximum), GROUP, AtLeastOnce);
        assert_eq!(status(&rig).in_flight, leases);
        assert_eq!(rig.consume(member), Vec::from_iter(0..700));
    }
}

#[test]
fn a_group_that_starts_at_a_date_gets_messages_from_before_a_clock_correction() {
    let mut rig = broker();
    rig.append("t/a", 0..2);
    rig.wait(1_000);
    let since = rig.now;
    rig.append("t/a", 2..5);
    rig.wait(1_000);
    let time = rig.store().time();
    time.apply_mark(TimeMark { at: rig.now, offset: 86_400_000, ..TimeMark::default() });
    let groups = vec![group_from(GroupStart::At(time.date_of(since).0 * 1_000))];
    rig.declare_streams(vec![StreamSpec { groups, ..spec() }]);
    let member = rig.reader(connect("a"), GROUP, AtLeastOnce);
    assert_eq!(rig.consume(member), [2, 3, 4]);
}

#[test]
fn a_members_unacknowledged_messages_are_reassigned_only_to_other_members() {
    for (mut rig, session) in [
        (broker(), connect("a")),
        (broker(), returning("a")),
        (broker().with_sessions_in_memory(), returning("a")),
    ] {
        let first = rig.reader(session, GROUP, AtLeastOnce);
        rig.append("t/a", 0..3);
        let got = rig.take(first);
        rig.finish(first, &got[1..2]);
        rig.answers.sessions = false;
        rig.lose(first);
        rig.answer_held(&SessionsOutcome::Unavailable);
        rig.answers.sessions = true;
        rig.wait(1_000);
        let second = rig.reader(connect("b"), GROUP, AtLeastOnce);
        assert_eq!(rig.consume(second), [0, 2]);
        let back = rig.reader(session, GROUP, AtLeastOnce);
        assert_eq!(rig.consume(back), NOTHING);
        assert_eq!((status(&rig).redelivered, status(&rig).lag), (2, 0));
    }
}

#[test]
fn a_broker_failure_does_not_use_up_delivery_attempts() {
    let mut rig = broker();
    let mut other = rig.second_broker();
    let doomed = other.reader(connect("a"), GROUP, AtLeastOnce);
    other.append("t/a", 0..3);
    assert_eq!((other.take(doomed).len(), rig.store().processes()), (3, vec![(NodeId(2), 1)]));
    let heir = rig.reader(connect("b"), GROUP, AtLeastOnce);
    rig.commit(&Operation::NodeGone { node: NodeId(2), start: 1 });
    let got = rig.take(heir);
    assert_eq!((numbers(&got), got[0].property("stream-try")), (vec![0, 1, 2], None));
    other.settle();
    assert_eq!(status(&rig).members, 2, "a broker that lives after all joins again");
}

#[test]
fn a_silent_member_loses_its_messages_and_then_its_connection() {
    for session in [connect("a"), returning("a")] {
        let mut rig = declared(spec());
        let silent = rig.reader(with_window(session, 2), GROUP, AtLeastOnce);
        rig.append("t/a", 0..2);
        let healthy = rig.reader(connect("b"), GROUP, AtLeastOnce);
        rig.wait(9_999);
        assert_eq!(rig.consume(healthy), NOTHING);
        rig.wait(1);
        assert_eq!((rig.consume(healthy), rig.is_closed(silent)), (vec![0, 1], false));
        rig.append("t/a", 2..6);
        assert_eq!(rig.consume(healthy), [3, 4, 5]);
        rig.wait(10_000);
        assert_eq!((rig.consume(healthy), rig.is_closed(silent)), (vec![2], true));
    }
}

#[test]
fn a_slow_member_has_the_whole_timeout_for_each_message() {
    let mut rig = declared(spec());
    rig.append("t/a", 0..5);
    let slow = rig.reader(connect("a"), GROUP, AtLeastOnce);
    for one in rig.take(slow) {
        rig.wait(9_000);
        rig.finish(slow, &[one]);
    }
    assert_eq!((status(&rig).redelivered, status(&rig).lag), (0, 0));
}

#[test]
fn a_message_that_crashes_its_members_is_abandoned_without_affecting_others() {
    for session in [connect("a"), returning("a")] {
        let mut rig = declared(spec());
        rig.append("t/a", 0..6);
        let (mut done, mut crashes) = (Vec::new(), Vec::new());
        let mut member = rig.reader(session, GROUP, AtLeastOnce);
        while let got @ [_, ..] = &rig.take(member)[..] {
            if let Some(poison) = got.iter().find(|one| one.number == 2) {
                crashes.push(poison.property("stream-try"));
                rig.lose(member);
                rig.wait(1_000);
                member = rig.reader(session, GROUP, AtLeastOnce);
            } else {
                rig.finish(member, got);
                done.extend(numbers(got));
            }
        }
        assert_eq!((done, crashes), (vec![0, 1, 3, 4, 5], vec![None, Some(2), Some(3)]));
        assert_eq!((status(&rig).given_up, status(&rig).lag), (1, 0));
        let events = rig.stream_events();
        assert_eq!((events.len(), events[0]["stream_id"].as_u64()), (1, Some(1_000_000_002)));
    }
}

#[test]
fn a_puback_with_an_error_triggers_a_retry() {
    let mut rig = declared(spec());
    let member = rig.reader(connect("a"), GROUP, AtLeastOnce);
    rig.append("t/a", 0..1);
    for _ in 0..3 {
        let packet_id = rig.take(member)[0].packet_id;
        rig.send(member, &Packet::PubAck(ack_with(packet_id, ReasonCode::UnspecifiedError)));
        rig.wait(1_000);
    }
    assert_eq!((rig.take(member).len(), status(&rig).given_up), (0, 1));
}

#[test]
fn a_narrow_filter_takes_nothing_from_another_one() {
    let mut rig = declared(spec());
    let narrow = rig.reader(connect("a"), "$share/g/$stream/s/t/a", AtMostOnce);
    rig.append("t/b", 0..1);
    rig.append("t/a", 1..2);
    let late = rig.reader(connect("b"), "$share/g/$stream/s/t/b", AtLeastOnce);
    assert_eq!([rig.consume(narrow), rig.consume(late)], [[1], [0]]);
    assert_eq!(status(&rig).lag, 0);
}

#[test]
fn a_rewound_group_redelivers_and_a_deleted_one_disconnects_its_members() {
    let mut rig = broker();
    rig.append("t/a", 0..2);
    let member = rig.reader(with_window(connect("a"), 1), GROUP, AtLeastOnce);
    rig.append("t/a", 2..4);
    rig.commit(&Operation::Reading(ConsumerOperation::Rewind {
        stream: "s",
        group: "g",
        offset: 1,
    }));
    assert_eq!(rig.consume(member), [2, 1, 2, 3]);
    rig.commit(&Operation::Reading(ConsumerOperation::DeleteGroup { stream: "s", group: "g" }));
    assert!(rig.is_closed(member) && rig.store().stream_groups("s").is_empty());
}

#[test]
fn an_orphaned_group_takes_no_new_messages_or_members_until_it_is_adopted() {
    for client in [connect("a"), returning("a")] {
        let mut rig = declared(spec());
        let definition = rig.store().declared_streams();
        let member = rig.reader(client, GROUP, AtLeastOnce);
        rig.append("t/a", 0..2);
        rig.declare_streams(vec![spec()]);
        rig.append("t/a", 2..5);
        assert_eq!(rig.consume(member), [0, 1]);
        rig.wait(11_000);
        let late = rig.reader(connect("b"), GROUP, AtLeastOnce);
        assert_eq!(rig.received(late)[1..], ["SUBACK #1 0x83"]);
        rig.send(member, &subscribe(2, GROUP, AtLeastOnce));
        assert_eq!(rig.received(member), ["SUBACK #2 0x01"]);
        assert_eq!(status(&rig).lag, 3);
        rig.declare_streams(definition);
        assert_eq!(rig.consume(member), [2, 3, 4]);
    }
}

#[test]
fn a_group_counts_messages_lost_to_retention() {
    let mut rig = declared(StreamSpec { bytes_max: 4_096, ..spec() });
    rig.append("t/a", 0..500);
    let missed = status(&rig).missed;
    let member = rig.reader(connect("a"), GROUP, AtLeastOnce);
    let first = rig.take(member).remove(0);
    assert_eq!((first.number.into(), first.property("stream-missed")), (missed, Some(missed)));
    assert_eq!((status(&rig).missed, status(&rig).lag), (missed, 500 - missed));
}

#[test]
fn members_can_create_only_a_limited_number_of_groups() {
    let mut rig = broker();
    for number in 0..1_024 {
        rig.reader(connect("a"), &format!("$share/{number}/$stream/s/#"), AtLeastOnce);
    }
    rig.reload_state();
    let late = rig.reader(returning("b"), GROUP, AtLeastOnce);
    assert_eq!(rig.received(late)[1..], ["SUBACK #1 0x97"]);
    assert_eq!(
        (rig.store().stream_groups("s").len(), rig.store().consumers().readers_of("b").len()),
        (1_024, 0)
    );
    let incarnation = rig.store().streams().bounds("s").unwrap().incarnation;
    let selection = crate::state::Selection {
        stream: "s".into(),
        incarnation,
        group: Some("other".into()),
        filter: "#".into(),
    };
    let (start, user) = (Default::default(), crate::budget::NameHash::of("bob"));
    rig.commit(&Operation::Reading(crate::state::ConsumerOperation::CreateFor {
        selection,
        start,
        user,
    }));
    assert_eq!(rig.store().stream_groups("s").len(), 1_025);
    let mut users = crate::budget::LargestUsers::new(false, None);
    rig.store().visit_group_usage(|it| users.add(it));
    assert_eq!(Vec::from_iter(users.finish().iter().map(|it| it.used)), [1_024, 1]);
    // A group that has had no members for a week makes room.
    rig.wait(7 * 24 * 3_600_000);
    let later = rig.reader(connect("d"), GROUP, AtLeastOnce);
    assert_eq!(rig.received(later)[1..], ["SUBACK #1 0x01"]);
    assert_eq!(rig.store().stream_groups("s").len(), 1_025);
}

fn reject(rig: &mut Rig, member: ConnectionId, got: &Got) {
    rig.send(member, &Packet::PubAck(ack_with(got.packet_id, ReasonCode::UnspecifiedError)));
}

#[test]
fn the_default_retries_outlast_ten_minutes_of_rejections_or_crashes() {
    for crashes in [false, true] {
        let mut rig = broker();
        let mut member = rig.reader(connect("a"), GROUP, AtLeastOnce);
        rig.append("t/a", 0..3);
        for _ in 0..600 {
            while let got @ [_, ..] = &rig.take(member)[..] {
                match crashes {
                    true => member = rig.reader(connect("a"), GROUP, AtLeastOnce),
                    false => got.iter().for_each(|it| reject(&mut rig, member, it)),
                }
            }
            rig.wait(1_000);
        }
        rig.reload_state();
        let done = (0..31).flat_map(|_| {
            rig.wait(1_000);
            rig.consume(member)
        });
        assert_eq!((Vec::from_iter(done), status(&rig).given_up), (vec![0, 1, 2], 0));
    }
}

#[test]
fn a_late_acknowledgement_finishes_its_message() {
    for session in [connect("a"), returning("a")] {
        let mut rig = declared(spec());
        rig.append("t/a", 0..3);
        let member = rig.reader(session, GROUP, AtLeastOnce);
        let got = rig.take(member);
        rig.wait(11_000);
        rig.finish(member, &got);
        assert_eq!((status(&rig).lag, status(&rig).given_up), (0, 0));
    }
}

#[test]
fn a_changed_filter_repeats_nothing_and_skips_nothing() {
    let mut rig = declared(spec());
    let releases =
        [("t/a", vec![0]), ("t/+", vec![1, 2, 3]), ("t/#", vec![4, 5]), ("t/+", vec![6, 7])];
    for (first, (filter, expected)) in (0..).step_by(2).zip(releases) {
        rig.append("t/a", first..first + 1);
        rig.append("t/b", first + 1..first + 2);
        let member = rig.reader(connect("a"), &GROUP.replace('#', filter), AtLeastOnce);
        assert_eq!((rig.consume(member), status(&rig).lag), (expected, 0), "{filter}");
        rig.lose(member);
        rig.reload_state();
    }
}

#[test]
fn a_rollback_to_an_earlier_filter_skips_messages_the_later_one_completed() {
    let mut rig = declared(spec());
    rig.append("t/a", 0..3);
    rig.append("t/b", 3..4);
    let hung = rig.reader(connect("a"), GROUP, AtLeastOnce);
    rig.lose(hung);
    for (filter, expected) in [("t/a", vec![0, 1, 2]), ("#", vec![3])] {
        let member = rig.reader(connect("a"), &GROUP.replace('#', filter), AtLeastOnce);
        assert_eq!(rig.consume(member), expected);
        rig.lose(member);
    }
}

#[test]
fn a_rolled_back_canary_has_no_lag_and_later_skips_completed_messages() {
    let (mut rig, narrow) = (declared(spec()), GROUP.replace('#', "t/a"));
    let old = rig.reader(connect("old"), GROUP, AtLeastOnce);
    let canary = rig.reader(connect("canary"), &narrow, AtLeastOnce);
    rig.lose(canary);
    rig.append("t/a", 0..3);
    assert_eq!((rig.consume(old), status(&rig).lag), (vec![0, 1, 2], 0));
    rig.lose(old);
    rig.append("t/a", 3..4);
    let new = rig.reader(connect("new"), &narrow, AtLeastOnce);
    assert_eq!(rig.consume(new), [3]);
}

#[test]
fn a_changed_filter_skips_messages_completed_behind_a_failing_one() {
    let mut rig = declared(spec());
    rig.append("t/a", 0..1);
    let member = rig.reader(connect("a"), GROUP, AtLeastOnce);
    for _ in 0..2 {
        let got = rig.take(member);
        reject(&mut rig, member, &got[0]);
    }
    rig.append("t/a", 1..3);
    assert_eq!(rig.consume(member), [1, 2]);
    rig.lose(member);
    let member = rig.reader(connect("a"), &GROUP.replace('#', "t/a"), AtLeastOnce);
    assert_eq!(rig.consume(member), [0]);
}

#[test]
fn a_retry_that_waits_for_a_busy_member_does_not_stop_an_idle_one() {
    let mut rig = declared(spec());
    let busy = rig.reader(connect("a"), GROUP, AtLeastOnce);
    rig.append("t/a", 0..1);
    assert_eq!(numbers(&rig.take(busy)), [0]);
    let idle = rig.reader(connect("b"), GROUP, AtLeastOnce);
    rig.append("t/a", 1..2);
    let got = rig.take(idle);
    reject(&mut rig, idle, &got[0]);
    rig.append("t/a", 2..3);
    assert_eq!(rig.consume(idle), [2, 1]);
}

#[test]
fn an_ordered_group_holds_a_topic_back_behind_its_failing_message_only() {
    let groups = vec![GroupSpec {
        name: "g".into(),
        ack_timeout_millis: 10_000,
        tries_max: 9,
        is_ordered: true,
        ..GroupSpec::default()
    }];
    let mut rig = broker_with(EngineConfig::default(), StreamSpec { groups, ..spec() });
    rig.append("t/a", 0..3);
    let member = rig.reader(connect("a"), GROUP, AtLeastOnce);
    for _ in 0..2 {
        let got = rig.take(member);
        assert_eq!(numbers(&got), [0]);
        reject(&mut rig, member, &got[0]);
    }
    rig.reload_state();
    rig.append("t/b", 3..5);
    assert_eq!(rig.consume(member), [3, 4]);
    rig.wait(1_000);
    assert_eq!(rig.consume(member), [0, 1, 2]);
}

#[test]
fn a_member_continues_when_its_permission_returns() {
    for session in [connect("a"), returning("a")] {
        let mut rig = declared(spec());
        let member = rig.reader(session, GROUP, AtLeastOnce);
        rig.set_rules(&[]);
        rig.append("t/a", 0..2);
        assert_eq!((rig.consume(member), status(&rig).members), (vec![], 0));
        rig.grant_replay(&[]);
        assert_eq!(rig.consume(member), [0, 1]);
    }
}
