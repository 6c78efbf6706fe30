//! Tests the events that live traces capture.

use broker_admin_api::TraceEvent;
use broker_policy::AclType;

use super::rig::*;
use crate::capture::{Captures, Subject, TapEntry, TapSpec};
use crate::codec::packet::*;
use crate::codec::{ReasonCode, Sensitive};
use crate::engine::{AuthOutcome, EngineConfig};
use crate::types::{ConnectionId, QoS};

pub(super) struct Tapped {
    pub(super) rig: Rig,
    specs: [TapSpec; 1],
}

impl Tapped {
    pub(super) fn new(mut rig: Rig, subject: Subject) -> Self {
        let specs = [TapSpec { number: 1, subject, has_payloads: true }];
        rig.engine.swap_taps(rig.now, &specs);
        Self { rig, specs }
    }

    fn harvest(&mut self) -> Captures {
        self.rig.engine.swap_taps(self.rig.now, &self.specs)
    }

    fn events(&mut self) -> Vec<TraceEvent> {
        let seen = self.harvest().by_tap.remove(0).1.entries.into_iter();
        seen.filter_map(|seen| if let TapEntry::Event(event) = seen { Some(event) } else { None })
            .collect()
    }

    /// Each event's line begins as expected.
    #[track_caller]
    pub(super) fn expect(&mut self, expected: &[&str]) {
        let line = |event: TraceEvent| {
            let TraceEvent { client_id, direction, packet, topic, verdict, why, .. } = event;
            let [client_id, topic] = [client_id, topic].map(|text| text.unwrap_or("-".into()));
            format!("{client_id} {direction:?} {packet} {topic} {verdict:?}: {why}")
        };
        let lines: Vec<String> = self.events().into_iter().map(line).collect();
        let is_same = lines.iter().zip(expected).all(|(line, start)| line.starts_with(start));
        assert!(is_same && lines.len() == expected.len(), "{lines:#?}");
    }

    fn publish(&mut self, from: ConnectionId, topic: &str, qos: QoS) {
        let id = u16::from(qos != AtMostOnce);
        self.rig.send(from, &Packet::Publish(publish(topic, qos, id, "x")));
    }
}

fn guarded() -> Rig {
    let kinds =
        [AclType::PublishClientSend, AclType::SubscribePattern, AclType::PublishClientReceive];
    let acls = [(kinds[0], "no/#", false), (kinds[1], "no/#", false), (kinds[2], "t/hid", false)];
    let config = EngineConfig::default().with(|it| it.sessions.queued_messages_max = 1);
    Rig::with(config, policy(&["u"], &acls))
}

#[test]
fn a_clients_trace_has_each_of_its_packets_with_the_deciding_rule_and_none_of_others() {
    let mut tapped = Tapped::new(guarded(), Subject::Client("a".into()));
    let a = tapped.rig.connect(Connect { user_name: Some("u"), ..connect("a") });
    let b = tapped.rig.client("b");
    tapped.rig.subscribe(a, "t/#", AtLeastOnce);
    tapped.rig.send(a, &subscribe(2, "no/1", AtMostOnce));
    tapped.publish(a, "no/1", AtLeastOnce);
    tapped.publish(a, "nobody", AtMostOnce);
    tapped.publish(b, "t/1", AtLeastOnce);
    tapped.rig.send(a, &Packet::PubAck(ack(1)));
    tapped.publish(b, "t/hid", AtMostOnce);
    tapped.rig.client("a");
    tapped.expect(&[
        "a In CONNECT - None: MQTT 5.0, clean start",
        "a Out CONNACK - Allowed: a new session",
        "a In SUBSCRIBE t/# Allowed: allowed by default:",
        "a Out SUBACK - None: granted QoS 1",
        "a In SUBSCRIBE no/1 Refused: denied by role role: deny",
        "a Out SUBACK - Refused: NotAuthorized (0x87)",
        "a In PUBLISH no/1 Refused: denied by role role: deny",
        "a Out PUBACK - Refused: NotAuthorized (0x87)",
        "a In PUBLISH nobody Allowed",
        "a In PUBLISH nobody Dropped: no subscriber",
        "a Out PUBLISH t/1 Allowed",
        "a In PUBACK - None",
        "a Out PUBLISH t/hid Refused: denied by role role: deny",
        "a In CONNECT",
        "a Out DISCONNECT - None: SessionTakenOver",
        "a Out CLOSE - None: SessionTakenOver (0x8e): another connection uses",
        "a Out CONNACK - Allowed",
    ]);
}

#[test]
fn a_refused_login_has_its_reason_and_no_trace_has_a_secret() {
    let mut tapped = Tapped::new(Rig::new(), Subject::Client("a".into()));
    let (user_name, password) = (Some("token"), Some(Sensitive(b"hunter2")));
    tapped.rig.answers.authenticate = false;
    let (id, now) = (tapped.rig.open(), tapped.rig.now);
    tapped.rig.send(id, &Packet::Connect(Connect { user_name, password, ..connect("a") }));
    tapped.rig.engine.trace_rejection(id, Some("(hidden)"), "wrong password");
    let reason_code = ReasonCode::BadUserNameOrPassword;
    tapped.rig.engine.on_authenticated(now, id, AuthOutcome::Refused { reason_code });
    tapped.rig.answers.authenticate = true;
    let a = tapped.rig.client("a");
    for topic in ["$CONTROL/dynamic-security/v1", "$delayed/1/$CONTROL/x", "plain"] {
        tapped.publish(a, topic, AtMostOnce);
    }
    let events = tapped.events();
    assert_eq!(events[1].why, "BadUserNameOrPassword (0x86): wrong password");
    assert!(events.iter().all(|event| event.at_ms == now.0));
    let text = format!("{events:?}");
    assert!(text.contains("$CONTROL/x") && !text.contains("hunter2") && !text.contains("token"));
    let mut shown = events.iter().filter(|event| event.payload.is_some()).peekable();
    assert!(shown.peek().is_some() && shown.all(|event| event.topic.as_deref() == Some("plain")));
}

#[test]
fn a_topics_trace_follows_messages_to_queues_groups_and_drops() {
    let mut tapped = Tapped::new(guarded(), Subject::Topic("t/+".into()));
    let away = tapped.rig.connect(returning("away"));
    tapped.rig.subscribe(away, "t/1", AtLeastOnce);
    tapped.rig.lose(away);
    let member = tapped.rig.client("m");
    tapped.rig.subscribe(member, "$share/g/t/2", AtMostOnce);
    let p = tapped.rig.connect(Connect { will: Some(will("t/2", 0)), ..connect("p") });
    for (topic, qos) in [("t/1", AtLeastOnce), ("t/1", AtLeastOnce), ("t/1", AtMostOnce)] {
        tapped.publish(p, topic, qos);
    }
    tapped.publish(p, "other", AtMostOnce);
    tapped.rig.lose(p);
    tapped.expect(&[
        "p In PUBLISH t/1 Allowed",
        "away Out PUBLISH t/1 Queued: queued until the client connects",
        "p In PUBLISH t/1 Allowed",
        "away Out PUBLISH t/1 Dropped: the session's queue is full",
        "p In PUBLISH t/1 Allowed",
        "away Out PUBLISH t/1 Dropped: the client is not connected",
        "p In PUBLISH t/2 Allowed: a will",
        "m Out PUBLISH t/2 Allowed: as a member of $share/g/t/2",
    ]);
}

#[test]
fn a_trace_has_the_deliveries_and_drops_of_durable_sessions() {
    let mut tapped = Tapped::new(Rig::durable(), Subject::Topic("t".into()));
    let limits = &mut tapped.rig.state.as_mut().unwrap().limits;
    (limits.messages_max, limits.in_flight_max) = (1, 0);
    let s = tapped.rig.connect(returning("s"));
    tapped.rig.subscribe(s, "t", AtLeastOnce);
    let p = tapped.rig.client("p");
    (0..2).for_each(|_| tapped.publish(p, "t", AtLeastOnce));
    let (taken, queued) = ("p In PUBLISH t Allowed", "- Out PUBLISH t Queued: queued for");
    let full = "s Out PUBLISH t Dropped: the session's queue is full";
    tapped.expect(&[taken, queued, "s Out PUBLISH t Allowed", taken, queued, full]);
}

#[test]
fn an_unread_tap_counts_overflowed_events_and_leaves_no_state_when_it_ends() {
    let mut tapped = Tapped::new(Rig::new(), Subject::Messages("#".into()));
    let p = tapped.rig.client("p");
    (0..1010).for_each(|_| tapped.publish(p, "t", AtMostOnce));
    let catch = tapped.harvest().by_tap.remove(0).1;
    assert_eq!((catch.entries.len(), catch.dropped), (1000, 10));
    let (long, large) = ("é".repeat(30_000), "x".repeat(100_000));
    let flood = Packet::Publish(publish(&long, AtMostOnce, 0, &large));
    (0..40).for_each(|_| tapped.rig.send(p, &flood));
    let catch = tapped.rig.engine.swap_taps(tapped.rig.now, &[]).by_tap.remove(0).1;
    assert!(catch.dropped > 0 && catch.entries.iter().all(|seen| seen.bytes() < 24 * 1024));
    assert!(tapped.rig.engine.connections.taps.is_none());
}

#[test]
fn a_busy_tally_samples_and_keeps_the_share_of_each_topic() {
    let mut tapped = Tapped::new(Rig::new(), Subject::AllTopics);
    let p = tapped.rig.client("p");
    let bytes_of = |topics: &mut dyn Iterator<Item = String>| {
        let mut bytes = Vec::new();
        topics
            .for_each(|topic| publish(&topic, AtMostOnce, 0, "x").encode(V5, &mut bytes).unwrap());
        bytes
    };
    tapped.rig.send_bytes(p, &bytes_of(&mut (0..9000).map(|n| format!("many/{n}"))));
    let tally = tapped.harvest().topic_stats.unwrap();
    assert_eq!((tally.topics.len(), tally.unlisted, tally.is_sampled()), (8192, 808, false));
    assert_eq!(tally.others["many"].messages, 808);
    tapped.rig.send_bytes(p, &bytes_of(&mut (0..40_000).map(|n| format!("t/{}", n % 2))));
    let tally = tapped.harvest().topic_stats.unwrap();
    assert_eq!((tally.messages, tally.is_sampled()), (40_000, true));
    assert!(tally.topics.values().all(|(count, _)| count.messages.abs_diff(20_000) < 1000));
}

#[test]
fn a_queued_message_is_traced_as_denied_when_its_receiver_loses_permission() {
    let allowing = |acls: &[_]| std::sync::Arc::new(policy(&["u"], acls));
    let mut rig = Rig::durable();
    rig.engine.set_policy(rig.now, allowing(&[]));
    let device = || Connect { user_name: Some("u"), ..returning("s") };
    let (first, p) = (rig.connect(device()), rig.client("p"));
    rig.subscribe(first, "t", AtLeastOnce);
    rig.subscribe(first, "still/allowed", AtLeastOnce);
    rig.lose(first);
    rig.send(p, &Packet::Publish(publish("t", AtLeastOnce, 1, "x")));
    rig.engine.set_policy(rig.now, allowing(&[(AclType::SubscribePattern, "t", false)]));
    let mut tapped = Tapped::new(rig, Subject::Topic("t".into()));
    let second = tapped.rig.open();
    tapped.rig.send(second, &Packet::Connect(device()));
    tapped.expect(&["s Out PUBLISH t Refused: denied: the client may no longer subscribe"]);
}
