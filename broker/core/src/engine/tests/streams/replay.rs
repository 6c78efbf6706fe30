//! Tests the start positions, progress and rejection of individual readers.

use super::*;
use crate::codec::UserProperties;
use crate::codec::packet::{Subscribe, SubscribeFilter, SubscribeFilters, SubscriptionOptions};
use crate::engine::{Effect, ListenerMqtt, SessionsOutcome};
use crate::types::Claim;

#[test]
fn a_replay_continues_with_live_messages_without_a_gap_or_duplicate() {
    for qos in [AtMostOnce, AtLeastOnce, ExactlyOnce] {
        for session in [connect("r"), returning("r")] {
            let mut rig = broker();
            rig.append("t/a", 0..300);
            rig.append("t/b", 900..910);
            let reader = rig.reader(with_window(session, 7), "$stream/s/@first/+/a", qos);
            rig.append("t/a", 300..310);
            assert_eq!(rig.consume(reader), Vec::from_iter(0..310));
            rig.append("t/b", 910..920);
            rig.append("t/a", 310..311);
            let got = rig.take(reader);
            assert_eq!((numbers(&got), got[0].qos), (vec![310], qos));
        }
    }
}

#[test]
fn each_start_position_begins_at_the_expected_message() {
    let mut rig = broker();
    rig.append("t/a", 0..2);
    rig.wait(20_000);
    rig.append("t/a", 2..4);
    let first = rig.reader(connect("r"), FIRST, AtMostOnce);
    let id = rig.take(first)[2].property("stream-id").unwrap().to_string();
    for (start, from) in [("-5s", 2), ("1970-01-01T00:17:00Z", 2), (&id, 3), ("new", 4), ("0", 0)] {
        let reader = rig.reader(connect("r"), &format!("$stream/s/@{start}/#"), AtMostOnce);
        assert_eq!(rig.consume(reader), Vec::from_iter(from..4), "{start}");
    }
    let Packet::Subscribe(plain) = subscribe(1, "$stream/s", AtMostOnce) else { unreachable!() };
    let user_properties = UserProperties::from_pairs(&[("stream-offset", "earliest")]);
    let reader = rig.come(connect("r"));
    rig.send(reader, &Packet::Subscribe(Subscribe { user_properties, ..plain }));
    assert_eq!(rig.consume(reader), [0, 1, 2, 3]);
}

#[test]
fn a_subscription_waits_until_its_broker_has_caught_up() {
    let mut rig = broker();
    let (mut other, reader) = (rig.second_broker(), rig.client("r"));
    rig.answers.sessions = false;
    rig.send(reader, &subscribe(1, "$stream/s/@new/#", AtMostOnce));
    rig.send(reader, &Packet::Publish(publish("t/a", AtMostOnce, 0, "1")));
    assert_eq!(rig.received(reader), [""; 0]);
    other.append("t/a", 0..1);
    rig.answers.sessions = true;
    rig.commit_held();
    assert_eq!(rig.received(reader), ["SUBACK #1 0x00", r#"PUBLISH t/a q0 "1""#]);
}

#[test]
fn a_refusal_gives_its_reason_in_suback_and_in_the_log() {
    for (filter, code, words) in [
        ("$stream/x/@first/#", 0x83, "no stream \"x\""),
        ("$share/g/$stream/x/#", 0x83, "no stream"),
        ("$stream/s/@frist/#", 0x8F, "start at first"),
        ("$stream/s/@2999-01-01T00:00:00Z/#", 0x8F, "future"),
        ("$stream/s/@new/$share/g/#", 0x8F, "group first"),
        ("$stream/s/first/#", 0x8F, "put @"),
        (FIRST, 0x87, "Replay"),
        ("$share/g/$stream/s/#", 0x87, "Replay"),
    ] {
        let mut rig = broker();
        let reader = rig.client("nobody");
        rig.send(reader, &subscribe(1, filter, AtLeastOnce));
        let suback = rig.bytes(reader);
        assert_eq!(suback.last(), Some(&code), "{filter}");
        assert!(String::from_utf8_lossy(&suback).contains(words), "{filter}");
        let tells =
            |it: &_| matches!(it, Effect::ReaderTrouble { what, .. } if what.contains(words));
        assert!(rig.effects.iter().any(tells) && rig.store().stream_groups("s").is_empty());
    }
}

#[test]
fn one_packet_may_mix_streams_and_topics_up_to_the_limit_of_readers() {
    let texts = Vec::from_iter((0..65).map(|number| format!("$stream/s/@new/t/{number}")));
    let options = SubscriptionOptions { qos: AtLeastOnce, ..Default::default() };
    let filters = texts.iter().map(String::as_str).chain(["live"]);
    let filters = Vec::from_iter(filters.map(|filter| SubscribeFilter { filter, options }));
    let Packet::Subscribe(mut packet) = subscribe(1, "", AtMostOnce) else { unreachable!() };
    packet.filters = SubscribeFilters::from_slice(&filters);
    for session in [connect("r"), returning("r")] {
        let mut rig = broker();
        let reader = rig.connect(session);
        rig.send(reader, &Packet::Subscribe(packet));
        assert_eq!(rig.received(reader), [format!("SUBACK #1{} 0x97 0x01", " 0x01".repeat(64))]);
        for (number, topic) in (0..).zip(["t/63", "t/64", "live", &texts[0]]) {
            rig.append(topic, number..number + 1);
        }
        assert_eq!(rig.consume(reader), [0, 2]);
    }
}

#[test]
fn a_subscription_from_a_time_without_streams_stays_an_ordinary_one() {
    let mut rig = Rig::durable();
    let old = rig.connect(returning("old"));
    rig.subscribe(old, "$stream/s/#", AtLeastOnce);
    rig.declare_streams(vec![spec()]);
    rig.subscribe(old, "$stream/s/#", AtLeastOnce);
    rig.append("t/a", 0..1);
    rig.append("$stream/s/a", 1..2);
    assert_eq!(rig.consume(old), [1]);
}

#[test]
fn the_wrap_prefix_precedes_the_topic_that_a_mounted_client_sees() {
    let mounted = ListenerMqtt { mount_point: Some("m/".into()), ..ListenerMqtt::ALL };
    let listeners = [ListenerMqtt::ALL, mounted].into();
    let mut rig = broker_with(EngineConfig { listeners, ..Default::default() }, spec());
    rig.append("t/a", 0..1);
    rig.append("m/a", 1..2);
    for (clean_start, qos, terms) in [(true, AtMostOnce, "q0"), (false, AtLeastOnce, "q1 #1")] {
        let reader = rig.connect_by(1, Connect { version: V311, clean_start, ..ann(connect("r")) });
        rig.send(reader, &subscribe(1, "$stream/s/@first,wrap/#", qos));
        let expected = format!(r#"PUBLISH $stream/s/@first,wrap/a {terms} "1""#);
        assert_eq!(rig.received(reader)[1..], [expected]);
    }
}

#[test]
fn expiry_and_no_local_apply_and_publishers_cannot_set_the_message_id() {
    let mut rig = broker();
    let (reader, pump) = (rig.come(connect("r")), rig.client("p"));
    for (from, payload, seconds) in [(pump, "0", 5), (pump, "1", 60), (reader, "2", 60)] {
        let mut message = publish("t/a", AtMostOnce, 0, payload);
        message.properties.message_expiry_seconds = Some(seconds);
        message.properties.user_properties =
            UserProperties::from_pairs(&[("stream-id", "7"), ("own", "8")]);
        rig.send(from, &Packet::Publish(message));
    }
    rig.wait(10_000);
    let options = SubscriptionOptions { no_local: true, ..Default::default() };
    rig.send(reader, &subscribe_with(1, FIRST, options, None));
    let got = rig.take(reader);
    assert_eq!(numbers(&got), [1]);
    assert_eq!(["stream-id", "own"].map(|it| got[0].property(it)), [Some(1_000_000_001), Some(8)]);
}

#[test]
fn a_durable_session_resumes_on_another_broker_after_a_snapshot() {
    for qos in [AtMostOnce, AtLeastOnce, ExactlyOnce] {
        let mut rig = broker();
        rig.append("t/a", 0..10);
        let reader = rig.reader(with_window(returning("r"), 4), FIRST, qos);
        rig.append("t/a", 10..12);
        let got = rig.take(reader);
        rig.finish(reader, &got);
        rig.lose(reader);
        rig.append("t/a", 12..20);
        rig.reload_state();
        let mut other = rig.second_broker();
        let reader = other.reader(returning("r"), FIRST, qos);
        assert_eq!([numbers(&got), other.consume(reader)].concat(), Vec::from_iter(0..20));
    }
}

#[test]
fn a_session_in_memory_takes_its_position_to_another_engine() {
    let mut rig = broker().with_sessions_in_memory();
    let mut other = rig.second_broker().with_sessions_in_memory();
    rig.append("t/a", 0..10);
    let reader = rig.reader(with_window(returning("r"), 4), FIRST, AtLeastOnce);
    let got = rig.take(reader);
    rig.finish(reader, &got[..2]);
    other.answers.claim = false;
    let reader = other.come(returning("r"));
    let session =
        rig.engine.hand_over_session(rig.now, &"r".into(), Claim { term: 1, seq: 99 }, false);
    other.grant(reader, session);
    assert_eq!(other.consume(reader), Vec::from_iter(2..10));
    assert_eq!([&rig, &other].map(|it| it.engine.counters().stream_readers), [0, 1]);
}

#[test]
fn a_window_that_the_log_loses_or_applies_late_arrives_once() {
    for is_applied_late in [false, true] {
        let mut rig = broker();
        let reader = rig.reader(returning("r"), FIRST, ExactlyOnce);
        rig.second_broker().append("t/a", 0..3);
        rig.answers.sessions = false;
        rig.settle();
        let first_try = rig.effects.clone();
        rig.answer_held(&SessionsOutcome::Unknown);
        rig.effects.extend(first_try.into_iter().filter(|_| is_applied_late));
        rig.wait(1_000);
        rig.answers.sessions = true;
        rig.commit_held();
        assert_eq!(rig.consume(reader), [0, 1, 2]);
    }
}

#[test]
fn a_position_ends_with_its_subscription_or_its_session() {
    let mut rig = broker();
    rig.append("t/a", 0..2);
    let reader = rig.reader(returning("r"), FIRST, AtLeastOnce);
    assert_eq!(rig.consume(reader), [0, 1]);
    rig.send(reader, &unsubscribe(2, FIRST));
    rig.append("t/a", 2..3);
    assert_eq!(rig.received(reader), ["UNSUBACK #2 0x00"]);
    assert!(rig.store().consumers().readers_of("r").is_empty());
    rig.send(reader, &subscribe(1, FIRST, AtLeastOnce));
    assert_eq!(rig.consume(reader), [0, 1, 2]);
    rig.lose(reader);
    assert_eq!(rig.store().is_subscriber_connected("r", FIRST), Some(false));
    rig.wait(4_000_000);
    rig.expire();
    assert!(
        rig.store().consumers().readers_of("r").is_empty()
            && rig.engine.counters().stream_readers == 0
    );
}

#[test]
fn a_reader_overtaken_by_retention_is_notified_and_an_idle_one_is_not() {
    let mut rig = broker_with(EngineConfig::default(), StreamSpec { bytes_max: 4_096, ..spec() });
    let slow = rig.reader(with_window(connect("slow"), 1), FIRST, AtLeastOnce);
    let idle = rig.reader(connect("idle"), "$stream/s/@first/t/b", AtMostOnce);
    rig.append("t/a", 0..500);
    rig.append("t/b", 500..501);
    let got = rig.take(slow);
    rig.finish(slow, &got);
    let next = rig.take(slow).remove(0);
    assert_eq!(next.property("stream-missed"), Some(u64::from(next.number) - 1));
    assert_eq!(rig.take(idle)[0].property("stream-missed"), None);
    assert_eq!(rig.engine.counters().stream_readers_overtaken, 1);
    assert_eq!(rig.stream_events()[0]["clientid"], "slow");
    let behind = format!("$stream/s/@{}/#", got[0].property("stream-id").unwrap());
    for (filter, is_told) in [(FIRST, false), (&behind, true)] {
        let late = rig.reader(connect("late"), filter, AtMostOnce);
        assert_eq!(rig.take(late)[0].property("stream-missed").is_some(), is_told);
    }
}

#[test]
fn readers_of_an_orphaned_stream_keep_their_positions_but_not_a_removed_permission() {
    for (filter, is_allowed) in
        [FIRST, "$share/g/$stream/s/@first/#"].into_iter().flat_map(|it| [(it, true), (it, false)])
    {
        let mut rig = broker();
        rig.append("t/a", 0..2);
        let reader = rig.reader(returning("r"), filter, AtLeastOnce);
        assert_eq!(rig.consume(reader), [0, 1]);
        rig.lose(reader);
        rig.append("t/a", 2..3);
        rig.declare_streams(Vec::new());
        rig.reload_state();
        rig.grant_replay(&[(AclType::PublishClientReceive, "#", is_allowed)]);
        let reader = rig.come(returning("r"));
        assert_eq!(rig.consume(reader), Vec::from_iter(is_allowed.then_some(2)));
        rig.declare_streams(vec![spec()]);
        rig.append("t/a", 3..4);
        assert_eq!(rig.consume(reader), Vec::from_iter(is_allowed.then_some(3)));
    }
}

#[test]
fn readers_of_a_purged_stream_are_disconnected_once_though_its_name_returns() {
    for filter in [FIRST, "$share/g/$stream/s/#"] {
        let mut rig = broker();
        let here = rig.reader(connect("here"), filter, AtLeastOnce);
        let away = rig.reader(returning("away"), filter, AtLeastOnce);
        rig.lose(away);
        rig.declare_streams(Vec::new());
        rig.commit(&Operation::Orphan(crate::state::OrphanOperation::Purge("stream/s")));
        rig.declare_streams(vec![spec()]);
        for reader in [here, rig.come(returning("away"))] {
            assert_eq!(rig.received(reader).last().unwrap(), "DISCONNECT 0x83");
        }
        let back = rig.reader(returning("away"), filter, AtLeastOnce);
        rig.append("t/a", 0..1);
        assert_eq!(rig.consume(back), [0]);
    }
}

#[test]
fn a_durable_reader_gets_no_unsent_message_that_exceeds_the_age_limit() {
    let mut rig =
        broker_with(EngineConfig::default(), StreamSpec { age_millis_max: Some(10_000), ..spec() });
    rig.append("t/a", 0..5);
    let reader = rig.reader(with_window(returning("a"), 1), FIRST, AtLeastOnce);
    rig.lose(reader);
    rig.wait(11_000);
    let reader = rig.come(returning("a"));
    assert_eq!(rig.consume(reader), [0]);
}

#[test]
fn queued_messages_that_disk_damage_destroyed_count_as_missed() {
    let mut rig = broker();
    rig.append("t/a", 0..5);
    let reader = rig.reader(with_window(returning("r"), 1), FIRST, AtLeastOnce);
    let first = rig.take(reader);
    rig.reload_state();
    let (sessions, mut queue) = (rig.store().sessions(), Vec::new());
    sessions.read("r", sessions.attachment_of("r").unwrap().1, 2, 2, &mut queue).unwrap();
    queue.iter().for_each(|it| it.message.as_ref().unwrap().mark_lost());
    rig.finish(reader, &first);
    for expected in [(3, Some(2)), (4, None)] {
        let got = rig.take(reader);
        assert_eq!((got[0].number, got[0].property("stream-missed")), expected);
        rig.finish(reader, &got);
    }
}
