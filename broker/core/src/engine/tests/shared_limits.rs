//! Tests that a limit which clients share falls on the client that exceeds it.

use broker_policy::records::{Opaque, Owner};
use broker_policy::{Edit, Record, team};

use super::overload::keep_sessions_in_memory;
use super::rig::*;
use crate::codec::packet::{Connect, Packet, Publish};
use crate::engine::{DelayedLimits, EngineConfig};
use crate::state::{DelayLimits, ReplicatedState};
use crate::types::{ConnectionId, NodeId};

pub(super) const TOTAL_BYTES: u64 = 1 << 20;

/// The same total limits for in-memory and durable sessions.
pub(super) fn limit_queues(rig: &mut Rig) {
    let limits = &mut rig.engine.config.sessions;
    (limits.queued_bytes_total_max, limits.durable_bytes_max) = (TOTAL_BYTES, TOTAL_BYTES);
    limits.queued_messages_total_max = 4_096;
    rig.state.iter_mut().for_each(|it| it.limits.bytes_total_max = TOTAL_BYTES);
}

/// An engine with in-memory sessions, and one with durable sessions.
fn rigs() -> [Rig; 2] {
    let mut rigs = [Rig::durable(), Rig::durable()];
    keep_sessions_in_memory(&mut rigs[0]);
    rigs.iter_mut().for_each(limit_queues);
    rigs
}

impl Rig {
    fn subscriber(&mut self, connect: Connect<'_>, filter: &str) -> ConnectionId {
        let at = self.connect(connect);
        self.subscribe(at, filter, AtLeastOnce);
        at
    }

    pub(super) fn sleeper(&mut self, client_id: &str, filter: &str) {
        let at = self.subscriber(returning(client_id), filter);
        self.lose(at);
    }

    /// Gives the team `paint` a quota.
    pub(super) fn set_quota(&mut self, percent: u8) {
        let quota = Opaque::of(&team::Quota { namespace: "paint".into(), percent }).unwrap();
        let edit = Edit::new(Owner::Console).put(Record::Other(quota));
        self.commit_policy(self.engine.policy().edited(&edit).unwrap());
    }

    /// Publishes the numbers up to `count`, padded to `bytes`, and returns how many were refused.
    pub(super) fn send_numbers(&mut self, topic: &str, count: u32, bytes: usize) -> usize {
        let from = self.client("publisher");
        for number in 0..count {
            self.send(
                from,
                &Packet::Publish(publish(
                    topic,
                    AtLeastOnce,
                    1,
                    &("0".repeat(bytes) + &number.to_string()),
                )),
            );
        }
        while self.engine.has_paused_input(from) {
            self.wait(1_000);
        }
        self.received(from).iter().filter(|it| it.contains("0x97")).count()
    }

    /// What the queues count towards their total limit.
    fn charged_bytes(&mut self) -> u64 {
        self.engine.measure_queues();
        self.engine.counters().charged_bytes
            + self.state.as_ref().map_or(0, |_| self.store().queue_use().bytes)
    }
}

#[test]
fn a_message_for_many_offline_sessions_is_charged_once_until_the_last_receives_it() {
    for mut rig in rigs() {
        (0..100).for_each(|number| rig.sleeper(&format!("meter-{number}"), "firmware"));
        rig.send_numbers("firmware", 1, 500_000);
        for number in 0..100 {
            if number == 50 && rig.store().totals().sessions > 0 {
                rig.reload_state();
            }
            assert!((500_000..510_000).contains(&rig.charged_bytes()), "{number} have it");
            let meter = rig.connect_returning(&format!("meter-{number}"));
            match number % 2 {
                0 => assert_eq!(rig.consume(meter), [0]),
                _ => _ = rig.client(&format!("meter-{number}")),
            }
        }
        assert_eq!(rig.charged_bytes(), 0);
    }
}

#[test]
fn a_connected_subscriber_that_keeps_up_loses_nothing_to_any_kind_of_neighbour() {
    type Neighbours = fn(&mut Rig);
    let neighbours: [(&str, Neighbours); 4] = [
        ("one abandoned session", |rig| {
            rig.sleeper("tab", "noise");
            rig.send_numbers("noise", 200, 10_000);
        }),
        ("abandoned sessions with the same messages", |rig| {
            (0..200).for_each(|number| rig.sleeper(&format!("tab-{number}"), "noise"));
            rig.send_numbers("noise", 50, 10);
        }),
        ("ever more abandoned sessions", |rig| {
            for number in 0..1_500 {
                rig.sleeper(&format!("tab-{number}"), &format!("reply/{number}"));
                rig.send_numbers(&format!("reply/{number}"), 1, 1_000);
            }
        }),
        ("stalled consumers", |rig| {
            for number in 0..8 {
                rig.subscriber(returning(&format!("hung-{number}")), &format!("noise/{number}"));
                rig.send_numbers(&format!("noise/{number}"), 200, 10_000);
            }
        }),
    ];
    for (name, run) in neighbours {
        for mut rig in rigs() {
            let backend = rig.subscriber(returning("backend"), "alarms");
            run(&mut rig);
            let dropped = rig.engine.counters().dropped.queue_full;
            assert!(dropped > 0 && rig.charged_bytes() < TOTAL_BYTES * 3 / 2, "{name}");
            for _ in 0..5 {
                assert_eq!(rig.send_numbers("alarms", 10, 100), 0, "{name}");
                assert_eq!(rig.consume(backend), Vec::from_iter(0..10), "{name}");
            }
        }
    }
}

#[test]
fn a_small_offline_queue_keeps_a_reserve_beside_a_large_one() {
    for mut rig in rigs() {
        rig.sleeper("tab", "noise");
        rig.sleeper("meter", "commands");
        rig.send_numbers("noise", 200, 10_000);
        assert!((TOTAL_BYTES - 11_000..=TOTAL_BYTES).contains(&rig.charged_bytes()));
        rig.send_numbers("commands", 100, 100);
        let meter = rig.connect_returning("meter");
        assert_eq!(rig.consume(meter), Vec::from_iter(0..100));
    }
}

#[test]
fn one_users_abandoned_sessions_leave_a_reserve_to_another_users_offline_queue() {
    let [_, mut rig] = rigs();
    rig.commit_policy(policy(&["ann"], &[]));
    let backend = Connect { user_name: Some("ann"), ..returning("backend") };
    let at = rig.subscriber(backend, "alarms");
    for number in 0..300 {
        rig.sleeper(&format!("tab-{number}"), "noise");
        rig.send_numbers("noise", 2, 1);
    }
    rig.lose(at);
    assert_eq!(rig.send_numbers("alarms", 15, 1), 0);
}

#[test]
fn a_backlog_of_broadcasts_makes_other_publishers_wait_instead_of_dropping_their_messages() {
    let (mut rig, mut store) = (Rig::durable(), ReplicatedState::default());
    store.batch_size = 4;
    rig.join(NodeId(1), store.into(), Default::default());
    (0..5).for_each(|it| rig.sleeper(&format!("meter-{it}"), "all"));
    (0..2).for_each(|number| rig.sleeper(&format!("valve-{number}"), "t"));
    let [flood, other] = ["flood", "other"].map(|id| rig.client(id));
    (1..=1_024)
        .for_each(|id| rig.send(flood, &Packet::Publish(publish("all", AtLeastOnce, id, "0"))));
    rig.put(other, AtLeastOnce, 1, "1");
    rig.lose(flood);
    while rig.engine.has_paused_input(other) {
        rig.expire();
        rig.wait(50);
    }
    assert_eq!(rig.received(other), ["PUBACK #1"]);
}

#[test]
fn a_teams_queues_stay_within_its_quota_and_its_connected_clients_lose_nothing() {
    // The quota is set at the start, or once the team has a backlog.
    for (mut rig, early) in rigs().into_iter().zip([0; 2]).chain(rigs().into_iter().zip([10; 2])) {
        let backend = rig.subscriber(returning("paint.backend"), "alarms");
        for number in 0..300 {
            if number == early {
                rig.set_quota(25);
            }
            if number == 100 && rig.store().totals().sessions > 0 {
                rig.reload_state();
            }
            rig.sleeper(&format!("paint.tab-{number}"), &format!("reply/{number}"));
            rig.send_numbers(&format!("reply/{number}"), 2, if number < 20 { 10_000 } else { 200 });
        }
        let used = rig.charged_bytes();
        assert!((TOTAL_BYTES / 6..TOTAL_BYTES / 5).contains(&used), "{used}");
        for _ in 0..5 {
            rig.send_numbers("alarms", 2, 100);
            assert_eq!(rig.consume(backend), [0, 1]);
        }

        rig.sleeper("weld.meter", "commands");
        rig.send_numbers("commands", 50, 10_000);
        let other = rig.connect_returning("weld.meter");
        assert_eq!(rig.consume(other), Vec::from_iter(0..50));
    }
}

#[test]
fn a_quota_below_a_teams_backlog_does_not_shut_out_its_connected_clients() {
    for mut rig in rigs() {
        let backend = rig.subscriber(returning("paint.backend"), "alarms");
        rig.sleeper("paint.tab", "noise");
        rig.send_numbers("noise", 50, 10_000);
        rig.set_quota(25);
        let before = rig.charged_bytes();
        rig.send_numbers("noise", 5, 10);
        rig.send_numbers("alarms", 1, 10);
        assert_eq!((rig.consume(backend), rig.charged_bytes()), (vec![0], before));
    }
}

#[test]
fn a_team_is_charged_once_for_a_broadcast_and_regains_its_quota() {
    for mut rig in rigs() {
        rig.set_quota(25);
        for _ in 0..3 {
            (0..20).for_each(|number| rig.sleeper(&format!("paint.{number}"), "firmware"));
            rig.send_numbers("firmware", 2, 150_000);
            for number in 0..10 {
                let meter = rig.connect_returning(&format!("paint.{number}"));
                assert_eq!(rig.consume(meter), [0]);
                rig.client(&format!("paint.{}", number + 10));
            }
        }
    }
}

#[test]
fn a_team_gets_no_more_delayed_messages_or_durable_sessions_than_its_quota() {
    let replicated = DelayLimits { messages_max: 100, bytes_max: u64::MAX };
    let delayed =
        DelayedLimits { messages_max: 100, bytes_max: usize::MAX, seconds_max: 60, replicated };
    let config = || EngineConfig { delayed, ..EngineConfig::default() };
    for mut rig in [Rig::with(config(), open_policy()), Rig::durable_with(config())] {
        rig.set_quota(25);
        let mut delays = |client_id: String| {
            let at = rig.client(&client_id);
            rig.send(at, &Packet::Publish(publish("$delayed/60/t", AtLeastOnce, 1, "x")));
            rig.received(at) == ["PUBACK #1"]
        };
        let counts = ["paint", "weld"]
            .map(|team| (0..40).filter(|it| delays(format!("{team}.{it}"))).count());
        assert_eq!(counts, [25, 40]);
    }
    let mut rig = Rig::durable();
    rig.state.as_mut().unwrap().limits.sessions_max = 100;
    rig.set_quota(25);
    for client_id in (0..40).flat_map(|it| [format!("paint.{it}"), format!("weld.{it}")]) {
        let at = rig.open();
        rig.send(at, &Packet::Connect(returning(&client_id)));
    }
    assert_eq!(rig.store().totals().sessions, 25 + 40);
}

#[test]
fn consumers_that_read_nothing_share_one_limit_for_their_output() {
    let [mut rig, _] = rigs();
    let mut reader = |client_id: &str| {
        let at = rig.client(client_id);
        rig.subscribe(at, "video", AtMostOnce);
        at
    };
    let (stalled, backend) =
        (Vec::from_iter((0..30).map(|it| reader(&format!("tab-{it}")))), reader("backend"));
    let (camera, frame) = (rig.client("camera"), "0".repeat(2_000));
    let frame = Packet::Publish(publish("video", AtMostOnce, 0, &frame));
    for _ in 0..200 {
        rig.send(camera, &frame);
        stalled.iter().for_each(|it| rig.engine.on_output_blocked(*it));
        assert_eq!(rig.received(backend).len(), 1);
    }
    let buffered: usize = stalled.iter().map(|it| rig.engine.output(*it).len()).sum();
    assert!(buffered < TOTAL_BYTES as usize * 3 / 4, "{buffered}");
    rig.received(stalled[0]);
    rig.send(camera, &frame);
    assert_eq!(rig.received(stalled[0]).len(), 1, "it has caught up");
}

#[test]
fn engines_borrow_from_one_total_whatever_their_number() {
    for engines in [1, 2, 32] {
        let config = EngineConfig::default().with(|it| it.sessions.queued_messages_total_max = 15);
        let mut rigs =
            Vec::from_iter((0..engines).map(|_| Rig::with(config.clone(), open_policy())));
        for rig in &mut rigs {
            rig.sleeper("meter", "t");
            rig.send_numbers("t", 20, 1);
        }
        let queued = Vec::from_iter(rigs.iter().map(|it| it.engine.counters().queued_messages));
        assert_eq!((queued[0], queued.iter().sum()), (15, 15), "{engines} engines");
    }
}

#[test]
fn a_flood_of_delayed_messages_refuses_only_its_publisher() {
    let replicated = DelayLimits { messages_max: 256, bytes_max: u64::MAX };
    let delayed =
        DelayedLimits { messages_max: 256, bytes_max: usize::MAX, seconds_max: 60, replicated };
    let config = || EngineConfig { delayed, ..EngineConfig::default() };
    for mut rig in [Rig::with(config(), open_policy()), Rig::durable_with(config())] {
        assert_eq!(rig.send_numbers("$delayed/60/noise", 300, 1), 44);
        let other = rig.client("scheduler");
        rig.send(other, &Packet::Publish(publish("$delayed/60/t", AtLeastOnce, 1, "x")));
        assert_eq!(rig.received(other), ["PUBACK #1"]);
    }
}

#[test]
fn a_retained_message_is_charged_to_its_publisher_without_keeping_the_name() {
    let mut rig = Rig::durable();
    let pump = rig.client("pump");
    rig.send(pump, &Packet::Publish(Publish { retain: true, ..publish("t", AtLeastOnce, 1, "x") }));
    let kept = rig.retained.0.lock().unwrap()["t"].clone();
    assert_eq!((kept.owner(), kept.author()), (crate::budget::Owner::of("pump", None), None));
    assert_eq!(kept.as_publish().unwrap().payload, b"x");
}

/// How many of these subscriptions a new client is granted.
fn granted(rig: &mut Rig, connect: Connect<'_>, count: usize) -> usize {
    let at = rig.connect(connect);
    (0..count).for_each(|it| rig.send(at, &subscribe(1, &format!("zwave/{it}/state"), AtMostOnce)));
    rig.received(at).iter().filter(|it| *it == "SUBACK #1 0x00").count()
}

#[test]
fn by_default_a_session_may_subscribe_to_20_000_topics() {
    assert_eq!(granted(&mut Rig::new(), connect("home-assistant"), 20_000), 20_000);
    assert_eq!(granted(&mut Rig::durable(), returning("home-assistant"), 20_000), 20_000);
}

#[test]
fn a_session_with_very_many_subscriptions_leaves_a_thousand_to_every_other() {
    for mut rig in rigs() {
        let greedy = granted(&mut rig, returning("greedy"), 3_000);
        assert!((1_400..2_100).contains(&greedy), "{greedy}");
        assert_eq!(granted(&mut rig, returning("modest"), 1_001), 1_000);
    }
}

#[test]
fn a_client_that_omits_one_ack_is_disconnected_and_gets_its_backlog_on_reconnect() {
    for mut rig in [Rig::new(), Rig::durable()] {
        let (to, from) = (rig.subscriber(returning("forgetful"), "t"), rig.client("from"));
        rig.put(from, AtLeastOnce, 1, "0");
        assert_eq!(rig.numbers(to), [0]);
        let mut later = 0;
        while !rig.is_closed(to) {
            assert!(later < 65_535, "delivery has stopped silently");
            later += 1;
            rig.put(from, AtLeastOnce, 1, "1");
            rig.bytes(from);
            rig.bytes(to);
            rig.send(to, &Packet::PubAck(ack(later as u16 + 1)));
        }
        assert!(later > 65_000 && rig.received(to)[0].starts_with("DISCONNECT 0x82"));
        let to = rig.connect_returning("forgetful");
        assert_eq!(rig.consume(to)[0], 0);
    }
}

#[test]
fn uncommitted_subscriptions_count_towards_the_budget() {
    let [_, mut rig] = rigs();
    let greedy = rig.connect(returning("greedy"));
    rig.answers.sessions = false;
    (0..3_000).for_each(|it| rig.send(greedy, &subscribe(1, &format!("t/{it}"), AtMostOnce)));
    rig.resume_log();
    assert!((1_400..2_100).contains(&rig.engine.counters().subscriptions));
}
