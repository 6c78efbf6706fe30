//! Tests that a slow log, a quota or a full queue slows or refuses publishers, and loses nothing.

use std::sync::Arc;

use broker_config::{SessionWhenFull, WhenFull};
use broker_policy::Quotas;

use super::rig::*;
use crate::codec::ReasonCode;
use crate::codec::packet::*;
use crate::engine::{CommitLevel, Effect, Engine, EngineConfig, ListenerRates};
use crate::feed::FeedSpec;
use crate::state::Operation;
use crate::state::feeds::FeedOperation;
use crate::types::PacketId;

#[test]
fn a_slow_log_pauses_heavy_publishers_and_serves_a_light_one_first() {
    let mut rig = Rig::durable_with(EngineConfig {
        uncommitted_bytes_max: 10_000,
        ..EngineConfig::default()
    });
    let (subscriber, light) = (rig.connect(returning("s")), rig.client("light"));
    rig.subscribe(subscriber, "t", AtLeastOnce);
    let heavy = Vec::from_iter((0..20).map(|it| rig.client(&it.to_string())));
    rig.answers.sessions = false;
    for at in &heavy {
        (1..=20).for_each(|id| rig.put(*at, AtLeastOnce, id, &"0".repeat(500)));
    }
    rig.put(light, AtLeastOnce, 1, "1");
    for commits in 1..=30 {
        let bytes = |it: &Effect| {
            if let Effect::ProposeSessions { operations, .. } = it { operations.len() } else { 0 }
        };
        assert!(rig.effects.iter().map(bytes).sum::<usize>() < 13_500);
        rig.commit_held();
        assert_eq!(rig.received(light).len(), usize::from(commits == 2));
    }
    let all = Vec::from_iter((1..=20).map(|id| format!("PUBACK #{id}")));
    heavy.into_iter().for_each(|at| assert_eq!(rig.received(at), all));
}

fn limited(client: Quotas) -> Rig {
    let listener_rates = Arc::from([ListenerRates { client, all: Quotas::default() }]);
    Rig::durable_with(EngineConfig { listener_rates, ..EngineConfig::default() })
}

#[test]
fn a_ping_behind_rate_limited_messages_is_answered_once() {
    let mut rig = limited(Quotas { publishes_per_second: Some(5), ..Quotas::default() });
    let (subscriber, device) = (rig.client("s"), rig.client("device"));
    rig.subscribe(subscriber, "t", AtMostOnce);
    for number in 0..100 {
        rig.put(device, AtMostOnce, 0, &number.to_string());
        if number % 40 == 39 {
            rig.send(device, &Packet::PingReq);
        }
    }
    rig.wait(1_000);
    assert_eq!(rig.received(device), ["PINGRESP"; 2]);
    rig.wait(20_000);
    assert_eq!((rig.received(device).len(), rig.numbers(subscriber)), (0, Vec::from_iter(0..100)));
}

#[test]
fn a_paused_client_whose_ping_is_unread_still_gets_packets_from_the_broker() {
    let mut rig = limited(Quotas { publishes_per_second: Some(1), ..Quotas::default() });
    let device = rig.connect(Connect { keep_alive_seconds: 10, ..connect("device") });
    (0..100).for_each(|_| rig.put(device, AtMostOnce, 0, &"0".repeat(500)));
    rig.wait(21_000);
    assert_eq!(
        (rig.received(device), rig.is_closed(device)),
        (vec!["PINGRESP".to_owned(); 4], false)
    );
}

#[test]
fn a_reconnect_gains_no_quota() {
    let mut rig = limited(Quotas { bytes_per_second: Some(1_000), ..Quotas::default() });
    let (subscriber, device) = (rig.client("s"), rig.client("device"));
    rig.subscribe(subscriber, "t", AtMostOnce);
    rig.put(device, AtMostOnce, 0, &"0".repeat(10_000));
    rig.lose(device);
    let device = rig.client("device");
    rig.put(device, AtMostOnce, 0, "1");
    rig.wait(8_900);
    assert_eq!(rig.numbers(subscriber), [0]);
    rig.wait(200);
    assert_eq!(rig.numbers(subscriber), [1]);
    // A smaller debt delays the takeover instead.
    let response = rig.request_takeover("device");
    rig.wait(800);
    assert!(response.try_recv().is_err());
    rig.wait(200);
    assert_eq!(response.try_recv(), Ok(()));
}

pub(super) fn with_queues(when_full: SessionWhenFull) -> Rig {
    let mut rig = Rig::durable_with(EngineConfig::default().with(|it| {
        (it.sessions.queued_messages_max, it.sessions.inflight_max, it.sessions.when_full) =
            (4, 2, when_full);
        it.delayed = super::delayed::LIMITS;
        (it.delayed.replicated.messages_max, it.delayed.replicated.bytes_max) = (30, 10_000);
    }));
    let limits = &mut rig.state.as_mut().unwrap().limits;
    (limits.messages_max, limits.in_flight_max, limits.refuses) =
        (4, 2, when_full == SessionWhenFull::Refuse);
    rig
}

fn declare_refusing_feed(rig: &mut Rig, messages_max: u64) {
    let feed = FeedSpec {
        name: "f".into(),
        filters: vec!["t".into()],
        messages_max,
        bytes_max: 1 << 20,
        when_full: WhenFull::Refuse,
        ..FeedSpec::default()
    };
    rig.commit(&Operation::Feed(FeedOperation::Declare {
        serial: messages_max,
        feeds: vec![feed],
    }));
}

#[test]
fn a_refusing_queue_stores_every_acknowledged_message_and_no_other_queue_stores_a_refused_one() {
    for (version, filter) in
        [V5, V311].into_iter().flat_map(|it| ["t", "$share/g/t", "feed"].map(|filter| (it, filter)))
    {
        let mut rig = with_queues(SessionWhenFull::Refuse);
        declare_refusing_feed(&mut rig, if filter == "feed" { 4 } else { 99 });
        let (offline, healthy) = (rig.connect(returning("a")), rig.connect(returning("b")));
        rig.subscribe(offline, filter, AtLeastOnce);
        rig.subscribe(healthy, "t", AtLeastOnce);
        rig.lose(offline);
        let device = rig.connect(Connect { version, ..connect("device") });
        (1..=5).for_each(|id| rig.put(device, AtLeastOnce, id, &id.to_string()));
        let answers = rig.received(device);
        assert_eq!(answers[3], "PUBACK #4");
        assert!(
            answers.get(4).map_or(rig.is_closed(device), |it| it.starts_with("PUBACK #5 0x97")),
            "{filter}"
        );
        assert_eq!((rig.consume(healthy), rig.store().feeds().totals().0), (vec![1, 2, 3, 4], 4));
    }
}

#[test]
fn an_mqtt_3_publisher_waits_for_a_connected_subscriber_unless_it_hangs() {
    for (pause, expected) in [(10_000, 20), (40_000, 6)] {
        let mut rig = with_queues(SessionWhenFull::DropNewest);
        let subscriber = rig.connect(returning("s"));
        rig.subscribe(subscriber, "t", AtLeastOnce);
        let device = rig.connect(Connect { version: V311, ..connect("device") });
        (1..=20).for_each(|id| rig.put(device, AtLeastOnce, id, "0"));
        rig.wait(pause);
        let mut count = 0;
        for _ in 0..20 {
            count += rig.consume(subscriber).len();
            rig.wait(100);
        }
        assert_eq!((rig.received(device).len(), count), (20, expected));
    }
}

#[test]
fn mqtt_3_clients_that_publish_once_wait_for_a_subscriber_or_a_group() {
    for (filter, abandoned) in [("t", 0), ("t", 20), ("$share/g/t", 0), ("$share/g/t", 1)] {
        let mut rig = with_queues(SessionWhenFull::DropNewest);
        (0..abandoned).for_each(|number| rig.sleeper(&format!("tab-{number}"), "#"));
        let subscriber = rig.connect(returning("s"));
        rig.subscribe(subscriber, filter, AtLeastOnce);
        for number in 0..20 {
            let device = rig.connect(Connect { version: V311, ..connect(&number.to_string()) });
            rig.put(device, AtLeastOnce, 1, "0");
        }
        let mut count = 0;
        for _ in 0..500 {
            count += rig.consume(subscriber).len();
            rig.wait(1);
        }
        assert_eq!(count, 20, "{filter}");
    }
}

#[test]
fn the_time_offline_does_not_make_a_subscriber_hung() {
    let mut rig = with_queues(SessionWhenFull::DropNewest);
    let subscriber = rig.connect(returning("s"));
    rig.subscribe(subscriber, "t", AtLeastOnce);
    let device = rig.connect(Connect { version: V311, ..connect("device") });
    (1..=6).for_each(|id| rig.put(device, AtLeastOnce, id, "0"));
    rig.lose(device);
    rig.lose(subscriber);
    rig.wait(20_000);
    let subscriber = rig.connect_returning("s");
    let device = rig.connect(Connect { version: V311, ..connect("device") });
    (1..=10).for_each(|id| rig.put(device, AtLeastOnce, id, "1"));
    let mut got = Vec::new();
    for _ in 0..20 {
        got.extend(rig.consume(subscriber));
        rig.wait(100);
    }
    assert_eq!(got.iter().sum::<u32>(), 10);
}

#[test]
fn two_mqtt_3_clients_that_wait_for_each_other_lose_nothing() {
    let mut rig = with_queues(SessionWhenFull::DropNewest);
    let names = ["a", "b"];
    let clients = names.map(|name| rig.connect(Connect { version: V311, ..returning(name) }));
    names.into_iter().zip(clients).for_each(|(name, at)| rig.subscribe(at, name, AtLeastOnce));
    for (topic, at) in names.into_iter().rev().zip(clients) {
        (1..=20)
            .for_each(|id| rig.send(at, &Packet::Publish(publish(topic, AtLeastOnce, id, "0"))));
    }
    let mut counts = [0, 0];
    for _ in 0..140 {
        for (count, at) in counts.iter_mut().zip(clients) {
            for packet in rig.received(at).iter().filter(|it| it.starts_with("PUBLISH")) {
                let id = packet.split(' ').find_map(|it| it.strip_prefix('#')?.parse().ok());
                let id = id.and_then(PacketId::new).unwrap();
                rig.send(at, &Packet::PubAck(PublishAck::new(id, ReasonCode::Success)));
                *count += 1;
            }
        }
        rig.wait(100);
    }
    assert_eq!(counts, [20, 20]);
}

#[test]
fn a_group_refuses_while_only_a_busy_member_can_take_its_messages() {
    let mut rig = with_queues(SessionWhenFull::Refuse);
    let properties = ConnectProperties { packet_bytes_max: Some(100), ..returning("").properties };
    let members =
        [returning("busy"), Connect { properties, ..returning("small") }].map(|it| rig.connect(it));
    members.into_iter().for_each(|at| rig.subscribe(at, "$share/g/t", AtLeastOnce));
    members.into_iter().for_each(|at| rig.subscribe(at, "$share/other/u", AtLeastOnce));
    let (device, mut accepted) = (rig.client("device"), Vec::new());
    for number in 0..60 {
        rig.put(device, AtLeastOnce, 1, &format!("{number:0200}"));
        rig.wait(10);
        accepted.extend((rig.received(device) == ["PUBACK #1"]).then_some(number));
    }
    rig.send(device, &Packet::Publish(publish("u", AtLeastOnce, 1, "99")));
    assert_eq!(rig.received(device), ["PUBACK #1"], "another group has room");
    let mut got = Vec::new();
    for _ in 0..100 {
        got.extend(rig.consume(members[0]));
        rig.wait(50);
    }
    got.sort_unstable();
    assert!((6..30).contains(&accepted.len()), "{accepted:?}");
    assert_eq!(got, accepted);
}

#[test]
fn an_offline_member_keeps_the_message_that_many_connected_ones_decline() {
    let mut rig = with_queues(SessionWhenFull::Refuse);
    let heir = rig.connect(returning("heir"));
    rig.subscribe(heir, "$share/g/t", AtLeastOnce);
    rig.lose(heir);
    let properties = ConnectProperties { packet_bytes_max: Some(100), ..Default::default() };
    for number in 0..130 {
        let member = rig.connect(Connect { properties, ..connect(&number.to_string()) });
        rig.subscribe(member, "$share/g/t", AtLeastOnce);
    }
    let device = rig.client("device");
    rig.put(device, AtLeastOnce, 1, &format!("{:0200}", 7));
    (0..10).for_each(|_| rig.wait(50));
    let (heir, mut got) = (rig.connect_returning("heir"), Vec::new());
    for _ in 0..10 {
        got.extend(rig.consume(heir));
        rig.wait(50);
    }
    assert_eq!(got, [7]);
}

#[test]
fn a_refusing_queue_takes_every_copy_of_a_message_that_it_has_accepted() {
    let mut rig = with_queues(SessionWhenFull::Refuse);
    let (subscriber, device) = (rig.connect(returning("s")), rig.client("device"));
    for filter in ["t", "$share/a/t", "$share/b/t"] {
        rig.subscribe(subscriber, filter, AtLeastOnce);
    }
    rig.lose(subscriber);
    (1..=3).for_each(|id| rig.put(device, AtLeastOnce, id, &id.to_string()));
    let subscriber = rig.connect_returning("s");
    assert_eq!(rig.consume(subscriber), [1, 1, 1, 2, 2, 2]);
}

#[test]
fn a_delayed_message_waits_for_capacity_in_a_refusing_feed() {
    let mut rig = with_queues(SessionWhenFull::DropNewest);
    let device = rig.client("device");
    for id in 1..=3 {
        rig.send(device, &Packet::Publish(publish("$delayed/1/t", AtLeastOnce, id, "0")));
    }
    for messages_max in [1, 3] {
        declare_refusing_feed(&mut rig, messages_max);
        rig.wait(2_000);
        rig.expire();
        assert_eq!(rig.store().feeds().totals().0, messages_max);
    }
}

#[test]
fn delayed_messages_keep_their_order_while_a_queue_refuses_them() {
    let mut rig = with_queues(SessionWhenFull::Refuse);
    let (subscriber, device) = (rig.connect(returning("s")), rig.client("device"));
    rig.subscribe(subscriber, "t", AtLeastOnce);
    let mut received = Vec::new();
    for id in 1..100 {
        if id <= 30 {
            rig.send(
                device,
                &Packet::Publish(publish("$delayed/1/t", AtLeastOnce, id, &id.to_string())),
            );
        }
        rig.wait(130);
        rig.expire();
        if id > 20 {
            received.extend(rig.consume(subscriber));
        }
    }
    assert_eq!(received, Vec::from_iter(1..=30));
}

#[test]
fn a_member_that_declines_everything_neither_loses_messages_nor_lifts_the_limit() {
    for (mut member, total) in
        [1_000, 1 << 20].into_iter().flat_map(|it| [(connect("b"), it), (returning("b"), it)])
    {
        let mut rig = with_queues(SessionWhenFull::Refuse);
        rig.engine.config.sessions.durable_bytes_max = total;
        rig.state.as_mut().unwrap().limits.bytes_total_max = total;
        member.properties.packet_bytes_max = Some(100);
        let members = [returning("a"), member].map(|it| rig.connect(it));
        for at in members {
            rig.subscribe(at, "$share/g/t", AtLeastOnce);
        }
        rig.lose(members[0]);
        let device = rig.client("device");
        let acknowledged = Vec::from_iter((0..30).filter(|number| {
            rig.put(device, AtLeastOnce, 1, &format!("{number:0200}"));
            rig.wait(100);
            rig.received(device) == ["PUBACK #1"]
        }));
        assert!((1..=10).contains(&acknowledged.len()), "{acknowledged:?}");
        let able = rig.connect_returning("a");
        let mut received = rig.consume(able);
        received.sort_unstable();
        assert_eq!(received, acknowledged);
    }
}

#[test]
fn expired_messages_free_capacity_in_a_refusing_queue() {
    for (session, in_flight) in [(returning("s"), 0), (connect("s"), 2)] {
        let mut rig = with_queues(SessionWhenFull::Refuse);
        let (subscriber, device) = (rig.connect(session), rig.client("device"));
        rig.subscribe(subscriber, "t", AtLeastOnce);
        if in_flight == 0 {
            rig.lose(subscriber);
        }
        let mut brief = publish("t", AtLeastOnce, 1, "0");
        brief.properties.message_expiry_seconds = Some(1);
        for accepted in [4 + in_flight, 4] {
            (0..9).for_each(|_| rig.send(device, &Packet::Publish(brief)));
            assert_eq!(
                rig.received(device).iter().filter(|it| *it == "PUBACK #1").count(),
                accepted
            );
            rig.wait(3_000);
        }
    }
}

pub(super) fn keep_sessions_in_memory(rig: &mut Rig) {
    let engine =
        Engine::new(rig.engine.config.clone(), Arc::new(open_policy()), rig.retained.clone());
    rig.engine = engine.with_feeds_only(Arc::clone(&rig.state.as_ref().unwrap().store));
}

#[test]
fn a_qos_2_message_is_stored_once_if_its_in_memory_publisher_closes_before_the_commit() {
    let mut rig = with_queues(SessionWhenFull::DropNewest);
    keep_sessions_in_memory(&mut rig);
    declare_refusing_feed(&mut rig, 2);
    let device = rig.connect(returning("device"));
    rig.answers.sessions = false;
    (1..=5).for_each(|id| rig.put(device, ExactlyOnce, id, "0"));
    rig.lose(device);
    rig.resume_log();
    declare_refusing_feed(&mut rig, 99);
    let device = rig.connect_returning("device");
    (1..=5).for_each(|id| rig.put(device, ExactlyOnce, id, "0"));
    assert_eq!(rig.store().feeds().totals().0, 5);
}

#[test]
fn a_refusing_queue_takes_all_retained_messages_of_a_new_subscription() {
    let mut rig = with_queues(SessionWhenFull::Refuse);
    let (subscriber, device) = (rig.connect(returning("s")), rig.client("device"));
    for topic in (0..500).map(|it| it.to_string()) {
        rig.send(
            device,
            &Packet::Publish(Publish { retain: true, ..publish(&topic, AtLeastOnce, 1, "0") }),
        );
    }
    rig.send(subscriber, &subscribe(1, "+", AtLeastOnce));
    assert_eq!(rig.consume(subscriber).len(), 500);
}

#[test]
fn a_throttled_publishers_message_counts_as_pending_until_it_is_applied_locally() {
    let mut rig = with_queues(SessionWhenFull::DropNewest);
    let subscriber = rig.connect(returning("s"));
    rig.subscribe(subscriber, "t", AtLeastOnce);
    let device = rig.connect(Connect { version: V311, ..connect("device") });
    (1..=3).for_each(|id| rig.put(device, AtLeastOnce, id, "0"));
    rig.answers.sessions = false;
    rig.put(device, AtLeastOnce, 4, "0");
    assert!(matches!(
        rig.effects.last(),
        Some(Effect::ProposeSessions { reach: CommitLevel::AppliedHere, .. })
    ));
}

#[test]
fn at_the_retained_message_limit_a_durable_subscriber_gets_every_acknowledged_message() {
    for (version, expected) in [(V311, 1), (V5, 0)] {
        let mut rig = Rig::durable();
        rig.state.as_mut().unwrap().is_retained_full = true;
        let subscriber = rig.connect(returning("s"));
        rig.subscribe(subscriber, "t", AtLeastOnce);
        let device = rig.connect(Connect { version, ..connect("device") });
        rig.send(
            device,
            &Packet::Publish(Publish { retain: true, ..publish("t", AtLeastOnce, 1, "0") }),
        );
        let acknowledged = usize::from(rig.received(device) == ["PUBACK #1"]);
        assert_eq!([acknowledged, rig.consume(subscriber).len()], [expected; 2]);
    }
}
