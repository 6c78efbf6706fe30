//! Tests the device registry and presence.

use std::sync::Arc;

use broker_admin_api::{Device, DeviceQuery, PersonRequest, RefusalKind};
use broker_config::Devices;
use broker_policy::AclType;
use proptest::prelude::*;

use super::events::{declare, declare_all, events, lines};
use super::rig::*;
use crate::codec::packet::*;
use crate::engine::{EngineConfig, RejectedClient, SessionsOutcome};
use crate::state::{DeviceOperation, Operation};
use crate::types::{ConnectionId, NodeId};

/// Longer than a batch waits, and than the interval between checks.
pub(super) const SETTLED: u64 = 2_500;
const HOUR: u64 = 3_600_000;

pub(super) fn config(entries_max: u64) -> EngineConfig {
    let devices =
        Devices { enabled: Some(true), entries_max, age_max_seconds: 86_400, ..Devices::default() };
    EngineConfig { devices, ..EngineConfig::default() }
}

fn registry() -> Rig {
    Rig::durable_with(config(100))
}

impl Rig {
    pub(super) fn device(&mut self, client_id: &str) -> Device {
        self.wait(SETTLED);
        self.store().device(client_id).unwrap()
    }

    fn found(&mut self, query: &DeviceQuery) -> Vec<String> {
        self.wait(SETTLED);
        let found = self
            .store()
            .find_devices(
                self.now,
                (query, &Default::default()),
                None,
                (100, crate::state::DevicePaging::List),
            )
            .0;
        found.into_iter().map(|it| it.client_id).collect()
    }

    fn visit(&mut self, client_id: &str) {
        let id = self.client(client_id);
        self.wait(1);
        self.lose(id);
    }

    pub(super) fn lose_node(&mut self, node: u64) {
        self.commit(&Operation::NodeGone { node: NodeId(node), start: 1 });
        self.expire();
    }

    /// The topic's last level and the `online` field of each received presence message.
    fn presence(&mut self, at: ConnectionId) -> Vec<String> {
        self.wait(SETTLED);
        let received = self.received(at);
        let state = |line: &String| {
            let level = line.split("$events/presence/").nth(1)?.split(' ').next()?;
            Some(format!("{level} {}", line.contains("true")))
        };
        received.iter().filter_map(state).filter(|it| !it.starts_with("watcher")).collect()
    }
}

#[test]
fn a_clean_session_is_remembered_with_its_last_packet_and_survives_a_snapshot() {
    let mut rig = registry();
    let pump = rig.client("pump");
    assert!(rig.device("pump").online);
    rig.send(pump, &Packet::PingReq);
    let seen = rig.now.0;
    rig.wait(700);
    rig.lose(pump);
    let device = rig.device("pump");
    let found = (device.online, device.last_seen_ms, device.since_ms);
    assert_eq!(found, (false, seen, seen + 700));
    assert_eq!(device.disconnect_reason.as_deref(), Some("tcp_closed"));
    rig.reload_state();
    assert_eq!(rig.device("pump"), device);
}

#[test]
fn no_client_waits_for_the_registry_and_messages_propose_nothing() {
    let mut rig = registry();
    rig.answers.sessions = false;
    let (pump, backend) = (rig.client("pump"), rig.client("backend"));
    rig.subscribe(backend, "t", AtMostOnce);
    rig.wait(SETTLED);
    rig.commit_held();
    rig.send(pump, &Packet::Publish(publish("t", AtMostOnce, 0, "1")));
    rig.wait(SETTLED);
    assert_eq!((rig.received(backend).len(), rig.has_held()), (1, false));
}

#[test]
fn last_seen_lags_by_at_most_sixteen_minutes_with_any_keep_alive() {
    for keep_alive_seconds in [0, 600, u16::MAX] {
        let mut rig = registry();
        let pump = rig.connect(Connect { keep_alive_seconds, ..connect("pump") });
        for _ in 0..12 {
            rig.wait(HOUR / 12);
            rig.send(pump, &Packet::PingReq);
            let lag = rig.now.0 - rig.device("pump").last_seen_ms.min(rig.now.0);
            assert!(lag <= 16 * 60_000 + SETTLED, "{keep_alive_seconds}: {lag}");
        }
    }
}

#[test]
fn a_failed_brokers_devices_go_offline_and_a_partitioned_broker_reports_them_again() {
    let mut leader = registry();
    declare(&mut leader, 1, "$events/#");
    let mut other = leader.peer_with(2, config(100));
    other.client("pump");
    leader.lose_node(2);
    assert!(!leader.device("pump").online);
    assert!(other.device("pump").online);
    let events = lines(&leader, &["event", "reason"]);
    let expected = ["client.connected", "client.disconnected broker_down", "client.connected"];
    assert_eq!(events[1..], expected);
}

#[test]
fn a_subscriber_gets_the_current_state_and_then_the_changes_that_its_acls_allow() {
    for (watcher, qos) in [(connect("watcher"), AtMostOnce), (returning("watcher"), AtLeastOnce)] {
        let mut rig = registry();
        let rules = [(AclType::PublishClientReceive, "$events/presence/secret", false)];
        rig.engine.set_policy(rig.now, Arc::new(policy(&["ann"], &rules)));
        let ann = |connect| Connect { user_name: Some("ann"), ..connect };
        let [first, _, secret] = ["a/+", "b", "secret"].map(|id| rig.connect(ann(connect(id))));
        rig.lose(first);
        rig.wait(SETTLED);
        let watcher = rig.connect(ann(watcher));
        rig.send(watcher, &subscribe(1, "$events/presence/+", qos));
        assert_eq!(rig.presence(watcher), ["a%2F%2B false", "b true"]);
        rig.lose(secret);
        let forger = rig.connect(ann(connect("a/+")));
        rig.send(forger, &Packet::Publish(publish("$events/presence/b", AtMostOnce, 0, "false")));
        assert_eq!(rig.presence(watcher), ["a%2F%2B true"]);
        // A snapshot may skip changes.
        rig.reload_state();
        assert_eq!(rig.presence(watcher), ["a%2F%2B true", "b true"]);
        rig.send(watcher, &subscribe(2, "$events/presence/a%2F%2B", qos));
        assert_eq!(rig.presence(watcher), ["a%2F%2B true"]);
    }
}

#[test]
fn random_client_ids_and_failed_logins_evict_no_regular_device() {
    let mut rig = Rig::durable_with(config(3));
    ["meter", "meter", "once"].into_iter().for_each(|id| rig.visit(id));
    for number in 0..10 {
        let client_id = format!("random-{number}");
        let who = RejectedClient { client_id: Some("stranger"), ..RejectedClient::default() };
        rig.engine.record_rejection(rig.now, who, "wrong password".into());
        rig.visit(&client_id);
    }
    let all = DeviceQuery::default();
    assert_eq!(rig.found(&all), ["meter", "random-8", "random-9"]);
    // Returning IDs fill the table, but then displace nothing.
    (0..20).for_each(|number| rig.visit(&format!("twice-{}", number / 2)));
    assert_eq!(rig.found(&all), ["meter", "twice-0", "twice-1"]);
    rig.wait(25 * HOUR);
    assert!(rig.store().next_due() <= Some(rig.now));
    rig.expire();
    assert_eq!((rig.store().devices().count(), rig.store().next_due()), (0, None));
}

#[test]
fn devices_are_found_by_silence_state_and_text_in_any_case() {
    let mut rig = registry();
    rig.visit("pump-leeds-1");
    rig.wait(HOUR);
    rig.visit("pump-leeds-2");
    rig.client("valve");
    let mut found = |change: fn(&mut DeviceQuery)| {
        let mut query = DeviceQuery::default();
        change(&mut query);
        rig.found(&query)
    };
    assert_eq!(found(|it| it.not_seen_for_seconds = 3_000), ["pump-leeds-1"]);
    assert_eq!(found(|it| it.online = Some(true)), ["valve"]);
    assert_eq!(found(|it| it.search = "Pump-Leeds".into()), ["pump-leeds-1", "pump-leeds-2"]);
}

#[test]
fn a_stream_of_refusals_is_reported_once_a_minute() {
    let mut rig = registry();
    let pump = rig.client("pump");
    let mut refuse = |topic, wait| {
        rig.send(pump, &Packet::Publish(publish(topic, AtMostOnce, 0, "1")));
        let refusal = rig.device("pump").refusal.unwrap();
        rig.wait(wait);
        (refusal.kind, refusal.topic.unwrap())
    };
    let refusals = [refuse("a", 0), refuse("b", 60_000), refuse("c", 0)];
    assert_eq!(refusals, ["a", "a", "c"].map(|it| (RefusalKind::NoSubscribers, it.to_owned())));
}

#[test]
fn an_erased_device_does_not_return_when_its_connection_closes() {
    let mut rig = registry();
    rig.wait(1);
    rig.visit("earlier");
    rig.wait(1);
    let pump = rig.client("pump");
    rig.wait(SETTLED);
    rig.commit(&Operation::Devices(DeviceOperation::Forget(vec![crate::types::ClientId::new(
        "pump",
    )])));
    rig.lose(pump);
    assert_eq!(rig.found(&DeviceQuery::default()), ["earlier"]);
}

#[test]
fn a_full_disk_stores_no_connects_and_the_registry_catches_up_afterwards() {
    let mut rig = registry();
    let earlier = rig.client("earlier");
    rig.wait(SETTLED);
    rig.store().set_disk_low(true);
    rig.visit("visitor");
    rig.client("pump");
    rig.lose(earlier);
    assert_eq!(rig.found(&DeviceQuery::default()), ["earlier"]);
    rig.store().set_disk_low(false);
    assert_eq!(["earlier", "pump"].map(|it| rig.device(it).online), [false, true]);
}

#[test]
fn a_late_report_corrects_the_reason_of_an_apparent_takeover() {
    let mut first = registry();
    let mut second = first.peer_with(2, config(100));
    let old = first.client("pump");
    first.wait(1);
    first.lose(old);
    second.client("pump");
    assert_eq!(second.device("pump").disconnect_reason.as_deref(), Some("takenover"));
    let device = first.device("pump");
    assert_eq!((device.online, device.disconnect_reason.as_deref()), (true, Some("tcp_closed")));
}

#[test]
fn erasure_removes_a_users_topics_from_the_refusals_of_others() {
    let mut rig = registry();
    let pump = rig.client("pump");
    rig.send(pump, &Packet::Publish(publish("ann/state", AtMostOnce, 0, "1")));
    assert!(rig.device("pump").refusal.is_some());
    let topics = ["ann/#".to_owned()].into();
    let person = PersonRequest { username: "ann".into(), topics, ..PersonRequest::default() };
    for operation in rig.store().device_erasures(&person) {
        rig.apply_sessions(operation);
    }
    assert_eq!(rig.device("pump").refusal, None);
}

#[test]
fn assigned_client_ids_and_the_plugin_are_not_devices_but_each_users_last_one_is_kept() {
    let mut rig = registry();
    let watcher = rig.client("watcher");
    rig.subscribe(watcher, "$events/presence/+", AtMostOnce);
    rig.engine.set_policy(rig.now, Arc::new(policy(&["cron"], &[])));
    for client_id in ["", "", "pump-kubectl-mqtt-0a1b2c3d", "pump"] {
        let id = rig.connect(Connect { user_name: Some("cron"), ..connect(client_id) });
        rig.wait(SETTLED);
        rig.lose(id);
    }
    assert_eq!(rig.presence(watcher), ["pump true", "pump false"]);
    let mut query = DeviceQuery::default();
    assert_eq!(rig.found(&query), ["pump", "watcher"]);
    query.username = Some("cron".into());
    assert_eq!(rig.found(&query), ["(assigned to cron)", "pump"]);
    assert_eq!(rig.store().devices().count(), 3);
}

#[test]
fn the_last_message_is_remembered_beside_the_last_packet() {
    let mut rig = registry();
    let (pump, published) = (rig.client("pump"), rig.now.0);
    rig.send(pump, &Packet::Publish(Publish { retain: true, ..publish("t", AtMostOnce, 0, "1") }));
    rig.wait(HOUR);
    rig.send(pump, &Packet::PingReq);
    rig.lose(pump);
    rig.visit("pump");
    rig.wait(SETTLED);
    rig.reload_state();
    let device = rig.device("pump");
    assert_eq!(
        (device.last_published_ms, device.last_seen_ms),
        (Some(published), published + HOUR)
    );
    assert_eq!(device.refusal, None, "a stored message is not a refusal");
    let query = DeviceQuery { not_published_for_seconds: 3_000, ..DeviceQuery::default() };
    assert_eq!(rig.found(&query), ["pump"]);
}

proptest! {
    #[test]
    fn events_alternate_and_end_with_the_true_state(
        steps in prop::collection::vec((0..7_u8, 0..2_usize), 1..30),
    ) {
        let mut first = registry();
        declare_all(&mut first, 1, &["$events/client_connected", "$events/client_disconnected"]);
        let mut rigs = [first.peer_with(2, config(100)), first];
        // Older connections stay open for a while, as after a partition.
        let mut open: [Option<ConnectionId>; 2] = [None; 2];
        for (step, at) in steps {
            let rig = &mut rigs[at];
            match step {
                0 | 1 => open[at] = Some(rig.client("pump")),
                2 => open[at].take().into_iter().for_each(|id| rig.lose(id)),
                3 => rig.answers.sessions = false,
                4 => rig.answer_held(&SessionsOutcome::Unavailable),
                5 => rig.commit_held(),
                _ if rig.has_held() => {}
                _ => rig.lose_node(2 - at as u64),
            }
            rigs.iter_mut().for_each(|rig| rig.wait(300));
        }
        open[0].into_iter().for_each(|id| rigs[0].lose(id));
        for rig in &mut rigs {
            rig.commit_held();
            rig.answers.sessions = true;
        }
        (0..4).for_each(|turn| rigs[turn % 2].wait(60_000));
        let events = events(&rigs[0]);
        prop_assert!(events.is_sorted_by(|a, b| a["sequence"].as_u64() < b["sequence"].as_u64()));
        for (number, event) in events.iter().enumerate() {
            prop_assert_eq!(event["event"] == "client.connected", number % 2 == 0);
        }
        prop_assert_eq!(events.len() % 2 == 1, open[1].is_some());
    }
}
