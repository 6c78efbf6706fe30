//! Tests that a message's predicted route matches its actual delivery.

use std::collections::BTreeMap;

use broker_admin_api::WayOutcome;
use broker_policy::{AclType, Policy};

use super::rig::*;
use crate::admin_scan::{STEP_WORK, SubscriptionInfo, SubscriptionVisitor};
use crate::codec::packet::*;
use crate::engine::*;
use crate::router::{Author, Message};
use crate::routing_dry_run::{DeliveryOutcome, Probe, RouteReceiver};
use crate::state::{DelayLimits, Operation, SessionLimits};
use crate::topic::{Rewrite, RewriteAction};
use crate::types::{ConnectionId, Millis, NodeId, QoS};

fn permissions() -> Policy {
    let acls = [
        (AclType::PublishClientReceive, "t", false),
        (AclType::PublishClientSend, "new/secret", false),
    ];
    policy(&["limited"], &acls)
}

fn limits() -> SessionLimits {
    SessionLimits { messages_max: 2, in_flight_max: 1, ..SessionLimits::default() }
}

fn rig(config: EngineConfig, is_durable: bool) -> Rig {
    let mut rig = Rig::with(EngineConfig { node: NodeId(1), ..config }, permissions());
    if is_durable {
        rig.join(NodeId(1), Default::default(), Default::default());
        let state = rig.state.as_mut().unwrap();
        (state.limits, state.policy) = (limits(), permissions());
    }
    rig
}

/// The client's name selects its options.
fn login(name: &str) -> Connect<'_> {
    let mut connect = returning(name);
    connect.user_name = name.starts_with("denied").then_some("limited");
    connect.properties.receive_maximum = (name == "stalled").then_some(1);
    connect.properties.packet_bytes_max = (name == "small").then_some(100);
    connect
}

fn fates(rig: &mut Rig, publish: &Publish<'_>) -> BTreeMap<String, DeliveryOutcome> {
    let message = Message::new(publish, Millis::NEVER).unwrap();
    let probe = Probe { message, publisher: "own".into(), limits: limits(), is_state_full: false };
    let (mut fates, before) = (BTreeMap::new(), format!("{:?}", rig.engine.counters()));
    let mut visit = |one: RouteReceiver<'_>| {
        assert_eq!(fates.insert(one.session.client_id.to_owned(), one.outcome), None);
    };
    assert_eq!(rig.engine.inspect().visit_receivers(rig.now, &probe, 0, &mut visit), None);
    if let Some(state) = &rig.state {
        state.store.visit_offline_receivers(rig.now, &probe, &permissions(), &mut visit);
    }
    assert_eq!(format!("{:?}", rig.engine.counters()), before);
    fates
}

/// The Packet Identifiers of the received messages.
fn arrivals(rig: &mut Rig, at: ConnectionId) -> Vec<Option<u16>> {
    let messages = rig.received(at).into_iter().filter(|line| line.starts_with("PUBLISH"));
    messages.map(|line| line.split_once('#')?.1.split(' ').next()?.parse().ok()).collect()
}

/// Acknowledges messages until no more arrive, and returns their count.
fn drain(rig: &mut Rig, at: ConnectionId) -> usize {
    let ids = arrivals(rig, at);
    ids.iter().flatten().for_each(|id| rig.send(at, &Packet::PubAck(ack(*id))));
    if ids.is_empty() { 0 } else { ids.len() + drain(rig, at) }
}

#[test]
fn actual_deliveries_match_the_predicted_route_for_each_receiver() {
    for is_durable in [false, true] {
        let config = EngineConfig::default().with(|it| it.sessions.queued_messages_max = 2);
        let mut rig = rig(config, is_durable);
        let names = ["ready", "stalled", "small", "own", "denied", "denied-away", "away", "0-away"];
        let clients = names.map(|name| {
            let at = rig.connect(login(name));
            let qos = if name == "0-away" { AtMostOnce } else { AtLeastOnce };
            let options = SubscriptionOptions { qos, no_local: true, ..Default::default() };
            rig.send(at, &subscribe_with(1, "+", options, None));
            rig.send(at, &subscribe(2, "other", AtLeastOnce));
            if name.ends_with("away") {
                rig.lose(at);
            }
            (name, at)
        });
        let (payload, mut seen) = ("x".repeat(200), Vec::new());
        let mut queued = BTreeMap::<&str, usize>::new();
        for qos in [AtLeastOnce, AtMostOnce, AtLeastOnce, AtLeastOnce, AtLeastOnce] {
            let message = publish("t", qos, qos.as_u8().into(), &payload);
            let fates = fates(&mut rig, &message);
            rig.send(clients[3].1, &Packet::Publish(message));
            for (name, at) in clients {
                let came = match name {
                    "stalled" => arrivals(&mut rig, at).len(),
                    _ if name.ends_with("away") => 0,
                    _ => drain(&mut rig, at),
                };
                let outcome = fates[name].to_api_outcome();
                assert_eq!(came == 1, outcome == WayOutcome::Delivered, "{name}: {fates:?}");
                *queued.entry(name).or_default() += usize::from(outcome == WayOutcome::Queued);
            }
            seen.extend(fates.into_values());
        }
        rig.send(clients[1].1, &Packet::PubAck(ack(1)));
        for (name, mut at) in clients {
            if name.ends_with("away") {
                at = rig.open();
                rig.send(at, &Packet::Connect(login(name)));
            }
            assert_eq!(drain(&mut rig, at), queued[name], "{name}, durable: {is_durable}");
        }
        use DeliveryOutcome::*;
        for fate in [Sent, Away, Behind, NoLocal, AwayAtQoS0, QueueFull, TooLarge] {
            assert!(seen.contains(&fate), "{fate:?}, durable: {is_durable}");
        }
    }
}

#[test]
fn simulated_admission_matches_actual_admission() {
    let config = EngineConfig::default().with(|it| {
        let replicated = DelayLimits { messages_max: 1, bytes_max: 999 };
        it.delayed = DelayedLimits { messages_max: 1, bytes_max: 999, seconds_max: 9, replicated };
        it.rewrites = [Rewrite::new(RewriteAction::Publish, "old/+", "new/$1")].into();
        (it.mqtt.packet_bytes_max, it.mqtt.topic_levels_max) = (200, 5);
        let mount_point = Some("site/".to_owned());
        let strict = ListenerMqtt { qos_max: 0, payload_bytes_max: 3, ..ListenerMqtt::ALL };
        it.listeners =
            [ListenerMqtt::ALL, ListenerMqtt { mount_point, ..ListenerMqtt::ALL }, strict].into();
    });
    /// Listener, topic, QoS and payload; then the final topic, or a part of the obstacle.
    type Case<'a> = (u8, &'a str, QoS, &'a str, Result<&'a str, &'a str>);
    let long = "x".repeat(200);
    let cases: [Case<'_>; 11] = [
        (0, "old/a", AtLeastOnce, "x", Ok("new/a")),
        (0, "old/secret", AtLeastOnce, "x", Err("denied by role role")),
        (0, "$CONTROL/x", AtLeastOnce, "x", Err("$CONTROL")),
        (0, "a", AtMostOnce, &long, Err("the limit is 200")),
        (0, "a/b/c/d/e/f", AtMostOnce, "x", Err("levels")),
        (0, "$delayed/5/old/a", AtLeastOnce, "x", Ok("new/a")),
        (0, "$delayed/5/old/secret", AtMostOnce, "x", Err("denied")),
        (0, "$delayed/10/a", AtMostOnce, "x", Err("at most 9 seconds")),
        (1, "$delayed/5/a", AtMostOnce, "x", Ok("site/a")),
        (2, "a", AtLeastOnce, "x", Err("qos_max")),
        (2, "a", AtMostOnce, "xxxx", Err("payload_bytes_max")),
    ];
    for (listener, topic, qos, payload, expected) in cases {
        let mut rig = rig(config.clone(), true);
        let subscriber = rig.client("s");
        rig.subscribe(subscriber, "#", AtMostOnce);
        let from = rig.connect_by(listener, Connect { user_name: Some("limited"), ..connect("p") });
        let author = Author { client_id: "p", username: Some("limited") };
        let message = publish(topic, qos, qos.as_u8().into(), payload);
        let admission =
            rig.engine.inspect().simulate_admission(rig.now, author, listener, &message);
        rig.send(from, &Packet::Publish(message));
        if let (Some(seconds), None) = (admission.delay_seconds, &admission.error) {
            let next = rig.engine.inspect().simulate_admission(rig.now, author, listener, &message);
            assert_eq!(next.error, Some(AdmissionError::DelayedFull));
            assert!(rig.received(subscriber).is_empty());
            rig.wait(u64::from(seconds) * 1_000);
            rig.expire();
        }
        let came = rig.received(subscriber);
        match (expected, admission.error) {
            (Ok(topic), None) => {
                assert_eq!(admission.topic, topic);
                assert_eq!(came, [format!(r#"PUBLISH {topic} q0 "x""#)]);
            }
            (Err(part), Some(why)) if why.to_string().contains(part) && came.is_empty() => {}
            other => panic!("{topic}: {other:?}, and {came:?}"),
        }
    }
}

impl SubscriptionVisitor for Vec<(String, u64)> {
    const COUNTS_BACKLOG: bool = true;

    fn visit(&mut self, held: SubscriptionInfo<'_>) {
        self.push((held.session.client_id.to_owned(), held.backlog));
    }
}

#[test]
fn a_subscription_listing_takes_bounded_steps_and_shows_every_subscription_once() {
    for is_durable in [false, true] {
        let mut rig = rig(EngineConfig::default(), is_durable);
        // A long filter counts for 200 short ones, so each shard takes several steps.
        let filter = "x".repeat(51_200);
        let mut expected: Vec<_> = (0..300).map(|number| (format!("c{number}"), 0)).collect();
        for (name, _) in &expected {
            let at = rig.connect(returning(name));
            rig.subscribe(at, &filter, AtMostOnce);
        }
        let (mut shown, mut next) = (Vec::new(), Some(0));
        while let Some(from) = next {
            let before = shown.len();
            next = rig.engine.inspect().visit_subscriptions(from, &mut shown);
            assert!(shown.len() - before <= 1 + STEP_WORK / 200);
        }
        if is_durable {
            rig.store().visit_subscriptions("", &mut shown);
        }
        shown.sort();
        expected.sort();
        assert_eq!(shown, expected);
    }
}

#[test]
fn an_offline_member_whose_subscription_is_deleted_leaves_its_backlog_to_the_others() {
    const FILTER: &str = "$share/g/t";
    let mut rig = rig(EngineConfig::default(), true);
    let join = |rig: &mut Rig, name: &str| {
        let at = rig.connect(returning(name));
        rig.subscribe(at, FILTER, AtLeastOnce);
        at
    };
    let (first, publisher) = (join(&mut rig, "first"), rig.client("p"));
    let deletion = Operation::DeleteSubscription { client_id: "first", filter: FILTER };
    rig.commit(&deletion);
    assert_eq!(rig.store().is_subscriber_connected("first", FILTER), Some(true));
    rig.lose(first);
    rig.send(publisher, &Packet::Publish(publish("t", AtLeastOnce, 1, "x")));
    let mut shown = Vec::new();
    rig.store().visit_subscriptions("", &mut shown);
    assert_eq!(shown, [("first".to_owned(), 1)]);
    let second = join(&mut rig, "second");
    rig.commit(&deletion);
    assert_eq!(rig.received(second), [r#"PUBLISH t q1 #1 "x""#]);
    assert_eq!(rig.store().is_subscriber_connected("first", FILTER), None);
    let away = rig.store().totals().offline;
    assert_eq!((away.sessions, away.subscriptions, away.shared_subscriptions), (1, 0, 0));
}

#[test]
fn the_last_member_of_a_group_keeps_its_backlog_when_its_subscription_is_deleted() {
    const FILTER: &str = "$share/g/t";
    let mut rig = rig(EngineConfig::default(), true);
    let (member, publisher) = (rig.connect(returning("last")), rig.client("p"));
    rig.subscribe(member, FILTER, AtLeastOnce);
    rig.lose(member);
    rig.send(publisher, &Packet::Publish(publish("t", AtLeastOnce, 1, "x")));
    rig.commit(&Operation::DeleteSubscription { client_id: "last", filter: FILTER });
    assert_eq!(rig.store().is_subscriber_connected("last", FILTER), None);
    assert_eq!(rig.store().totals().messages, 1);
}
