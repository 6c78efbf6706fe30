//! Tests that every loss reaches the metrics, the log and the device registry, and ends with its cause.

mod attribution;

use std::sync::Arc;

use broker_policy::{AclType, Quotas};

use super::devices::{SETTLED, config};
use super::events::{declare_all, lines};
use super::rig::*;
use super::validation::ByPayload;
use crate::codec::ReasonCode;
use crate::codec::packet::*;
use crate::engine::{
    Counters, DelayedLimits, DriverCause, Effect, EngineConfig, ListenerMqtt, ListenerRates,
    RejectedClient, SessionsOutcome,
};
use crate::hooks::{EnabledHooks, HookCall, HookEvent, HookResult, Hooks};
use crate::loss_reason::{LossReason, Recovery};
use crate::retained::RetainedChange;
use crate::router::Message;
use crate::state::streams::{StreamOperation, StreamSpec};
use crate::state::{ClientLoss, DelayLimits, Drops, Operation};
use crate::types::{ClientId, ConnectionId, Millis, ProtocolVersion, QoS};
use crate::validation::{HookReason, Memory};

/// Rejects or discards the messages under `hook/` whose payload says so.
#[derive(Debug)]
struct Judge;

impl Hooks for Judge {
    fn interest(&self) -> EnabledHooks {
        EnabledHooks { deliver: vec!["down/hook".into()], ..EnabledHooks::default() }
    }

    fn sees(&self, topic: &str) -> bool {
        topic == "hook"
    }

    fn ask(&mut self, call: &HookCall<'_>, _: Option<&mut Memory>) -> (Option<HookResult>, u64) {
        let refuse = |code| HookResult::Refused(Box::new(HookReason::new("no".into(), code)));
        let result = match call.subject {
            HookEvent::Deliver(it) | HookEvent::Publish(it) => match it.payload {
                b"reject" => refuse(ReasonCode::ImplementationSpecificError),
                b"discard" => refuse(ReasonCode::Success),
                _ => HookResult::Pass,
            },
            _ => HookResult::Pass,
        };
        (Some(result), 1)
    }
}

/// Reads and acknowledges all that a client has been sent.
fn read_all(rig: &mut Rig, client: ConnectionId) {
    for _ in 0..4 {
        for packet in rig.received(client).iter().filter(|it| it.starts_with("PUBLISH")) {
            let id = packet.split(' ').find_map(|it| it.strip_prefix('#')?.parse().ok());
            id.into_iter().for_each(|id| rig.send(client, &Packet::PubAck(ack(id))));
        }
        rig.settle();
    }
}

/// A device that subscribes to `down/#`, and a backend that subscribes to what the device sends.
struct Fleet {
    rig: Rig,
    is_durable: bool,
    device: ConnectionId,
    backend: ConnectionId,
    packet_id: u16,
}

impl Fleet {
    fn new(is_durable: bool) -> Self {
        let client = Quotas { publishes_per_second: Some(5), ..Quotas::default() };
        let delayed = DelayedLimits {
            messages_max: 9,
            bytes_max: 999,
            seconds_max: 9,
            replicated: DelayLimits { messages_max: 9, bytes_max: 999 },
        };
        let config = EngineConfig {
            listeners: [ListenerMqtt { payload_bytes_max: 500, ..ListenerMqtt::default() }].into(),
            listener_rates: Arc::from([ListenerRates { client, ..ListenerRates::default() }]),
            delayed,
            ..config(100)
        };
        let mut rig = Rig::durable_with(config.with(|it| {
            (it.sessions.inflight_max, it.sessions.queued_messages_max) = (1, 1);
            it.sessions.subscriptions_max = Some(8);
            (it.mqtt.packet_bytes_max, it.mqtt.output_bytes_max) = (1_000, 100);
        }));
        let limits = &mut rig.state.as_mut().unwrap().limits;
        (limits.in_flight_max, limits.messages_max) = (1, 1);
        let streams = vec![StreamSpec {
            name: "s".into(),
            filters: vec!["log".into()],
            bytes_max: 1 << 26,
            ..Default::default()
        }];
        rig.commit(&Operation::Stream(StreamOperation::Declare { serial: 1, streams }));
        rig.engine.set_validator(Some(Box::new(ByPayload)));
        rig.engine.set_hooks(Some(Box::new(Judge)));
        let backend = rig.client("backend");
        ["up", "t/#", "hook", "other"].iter().for_each(|it| rig.subscribe(backend, it, AtMostOnce));
        let mut fleet = Self { rig, is_durable, device: backend, backend, packet_id: 0 };
        fleet.deny(AclType::Replay, "nothing", false);
        fleet.log_in();
        fleet
    }

    fn log_in(&mut self) {
        let mut login = if self.is_durable { returning("pump") } else { connect("pump") };
        login.properties.packet_bytes_max = Some(200);
        self.device = self.rig.open();
        let will = Some(will("last", 0));
        self.rig
            .send(self.device, &Packet::Connect(Connect { user_name: Some("ann"), will, ..login }));
        self.rig.send(self.device, &subscribe(1, "down/#", AtLeastOnce));
        self.read();
    }

    fn reconnect(&mut self) {
        self.rig.lose(self.device);
        self.rig.wait(SETTLED);
        self.log_in();
    }

    fn use_wrong_password(&mut self) {
        let who = RejectedClient { client_id: Some("pump"), username: Some("ann"), address: None };
        self.rig.engine.record_rejection(self.rig.now, who, "wrong password".into());
    }

    fn deny(&mut self, kind: AclType, topic: &str, is_denied: bool) {
        let rules = [(kind, topic, !is_denied), (AclType::Replay, "#", true)];
        self.rig.commit_policy(policy(&["ann"], &rules[usize::from(!is_denied)..]));
    }

    fn up(&mut self, topic: &str, payload: &str) {
        self.packet_id += 1;
        let message = publish(topic, AtLeastOnce, self.packet_id, payload);
        self.rig.send(self.device, &Packet::Publish(message));
        self.rig.bytes(self.backend);
    }

    fn down(&mut self, topic: &str, qos: QoS, payload: &str) {
        self.packet_id += 1;
        self.rig.send(self.backend, &Packet::Publish(publish(topic, qos, self.packet_id, payload)));
        self.rig.bytes(self.backend);
    }

    fn read(&mut self) {
        read_all(&mut self.rig, self.device);
    }

    /// The name of the device's current refusal.
    fn refusal(&mut self) -> Option<String> {
        self.rig.wait(2 * SETTLED);
        let device = self.rig.device("pump");
        device.refusal_reason.filter(|_| device.is_refusal_current)
    }

    /// Does what can fail for a reason. With `fails`, it fails.
    fn act_as_publisher(&mut self, reason: LossReason, fails: bool) {
        let payload = |bad| if fails { bad } else { "1" };
        match reason {
            LossReason::PublishDenied => {
                self.deny(AclType::PublishClientSend, "up", fails);
                self.up("up", "1");
            }
            LossReason::SchemaRejected => self.up("t/1", payload("bad")),
            LossReason::ExtensionRejected => self.up("hook", payload("reject")),
            LossReason::ExtensionDiscarded => self.up("hook", payload("discard")),
            LossReason::PayloadTooLarge => self.up("up", &"x".repeat(if fails { 600 } else { 1 })),
            LossReason::DelayedRejected => self.up(&format!("$delayed/{}/up", payload("99")), "1"),
            LossReason::NoSubscribers => {
                let change =
                    if fails { unsubscribe(2, "up") } else { subscribe(2, "up", AtMostOnce) };
                self.rig.send(self.backend, &change);
                self.up("up", "1");
            }
            LossReason::LimitReached => {
                self.rig.state.as_mut().unwrap().is_retained_full = fails;
                let sleeper = self.rig.connect_returning("sleeper");
                self.rig.send(sleeper, &subscribe(1, "up", AtLeastOnce));
                self.packet_id += 1;
                let message = publish("up", AtLeastOnce, self.packet_id, "1");
                self.rig.send(self.device, &Packet::Publish(Publish { retain: true, ..message }));
            }
            _ => self.act_as_subscriber(reason, fails),
        }
    }

    fn act_as_subscriber(&mut self, reason: LossReason, fails: bool) {
        let (device, count) = (self.device, if fails { 4 } else { 1 });
        let payload = |bad| if fails { bad } else { "1" };
        match reason {
            LossReason::SubscribeDenied => {
                self.rig.send(device, &unsubscribe(2, "news"));
                self.deny(AclType::SubscribePattern, "news", fails);
                self.rig.send(device, &subscribe(3, "news", AtMostOnce));
            }
            LossReason::ReplayDenied => {
                self.rig.send(device, &unsubscribe(2, "$stream/s/@first/log"));
                self.deny(AclType::Replay, "log", fails);
                self.rig.send(device, &subscribe(3, "$stream/s/@first/log", AtMostOnce));
                self.down("log", AtMostOnce, "1");
            }
            LossReason::SubscribeRejected => self.read_late_stream(fails),
            LossReason::SubscriptionLimit => {
                self.rig.send(device, &unsubscribe(2, "news"));
                for filter in (0..7).map(|it| it.to_string()) {
                    let change = if fails {
                        subscribe(2, &filter, AtMostOnce)
                    } else {
                        unsubscribe(2, &filter)
                    };
                    self.rig.send(device, &change);
                    self.read();
                }
                self.rig.send(device, &subscribe(3, "news", AtMostOnce));
            }
            LossReason::ReceiveDenied => {
                self.deny(AclType::PublishClientReceive, "down/a", fails);
                self.down("down/a", AtMostOnce, "1");
            }
            LossReason::ExtensionWithheld => self.down("down/hook", AtMostOnce, payload("reject")),
            LossReason::DeliveryDiscarded => self.down("down/hook", AtMostOnce, payload("discard")),
            LossReason::DeliveryTooLarge => {
                self.down("down/a", AtMostOnce, &"x".repeat(if fails { 300 } else { 1 }))
            }
            LossReason::QueueFull => {
                self.read();
                return (0..count).for_each(|_| self.down("down/a", AtLeastOnce, "1"));
            }
            LossReason::SlowConsumer => {
                (0..count).for_each(|_| self.down("down/a", AtMostOnce, &"x".repeat(90)))
            }
            LossReason::Expired => {
                self.down("down/a", AtLeastOnce, "1");
                let mut message = publish("down/a", AtLeastOnce, 999, "1");
                message.properties.message_expiry_seconds = Some(if fails { 1 } else { 99 });
                self.rig.send(self.backend, &Packet::Publish(message));
                self.rig.wait(1_500);
            }
            _ => return self.act_as_client(reason, fails),
        }
        self.read();
    }

    /// Subscribes to a stream. With `fails`, it does not exist.
    fn read_late_stream(&mut self, fails: bool) {
        let streams = vec![StreamSpec {
            name: "late".into(),
            filters: vec!["late".into()],
            bytes_max: 1 << 26,
            ..Default::default()
        }];
        let (filter, serial) = ("$stream/late/@first/late", u64::from(self.packet_id) + 2);
        self.rig.send(self.device, &unsubscribe(2, filter));
        let streams = if fails {
            vec![StreamSpec { name: "other".into(), ..streams[0].clone() }]
        } else {
            streams
        };
        self.rig.commit(&Operation::Stream(StreamOperation::Declare { serial, streams }));
        self.rig.send(self.device, &subscribe(3, filter, AtMostOnce));
        self.down("late", AtMostOnce, "1");
    }

    fn act_as_client(&mut self, reason: LossReason, fails: bool) {
        let retained = if reason == LossReason::RetainedSkipped { 9_000 } else { 0 };
        for topic in (0..retained).map(|it| format!("r/{it}")) {
            let message = Message::new(&publish(&topic, AtLeastOnce, 1, "1"), Millis::NEVER);
            let message = message.ok().filter(|_| fails);
            self.rig.retained.commit(RetainedChange { topic: topic.into(), message });
        }
        match reason {
            LossReason::RateLimited => {
                // Enough for ten seconds.
                (0..if fails { 55 } else { 1 }).for_each(|_| {
                    let message = Packet::Publish(publish("up", AtMostOnce, 0, ""));
                    self.rig.send(self.device, &message);
                });
                self.rig.wait(if fails { 0 } else { 5_000 });
            }
            LossReason::WillDenied => {
                self.deny(AclType::PublishClientSend, "last", fails);
                if fails { self.rig.lose(self.device) } else { self.reconnect() }
            }
            LossReason::WillRejected if fails => {
                let (client_id, username) = (ClientId::new("pump"), Some("ann".into()));
                let clients = vec![ClientLoss { client_id, username, reason, topic: None }];
                self.rig.engine.record_drops(self.rig.now, &Drops { clients, ..Drops::default() });
            }
            LossReason::AccessRevoked if fails => {
                self.rig.engine.disconnect_for(self.rig.now, self.device, DriverCause::Revoked);
            }
            _ if !fails => {
                self.reconnect();
                self.rig.wait(60_000);
                self.rig.send(self.device, &Packet::PingReq);
                self.rig.lose(self.device);
                self.log_in();
            }
            LossReason::ConnectRejected => {
                self.rig.lose(self.device);
                self.rig.wait(SETTLED);
                self.use_wrong_password();
            }
            LossReason::RetainedSkipped => {
                self.rig.state.as_mut().unwrap().limits.messages_max = 10_000;
                self.rig.send(self.device, &subscribe(2, "r/#", AtLeastOnce));
                self.rig.lose(self.device);
            }
            LossReason::TakenOver => self.log_in(),
            LossReason::PacketTooLarge => self.up("up", &"x".repeat(2_000)),
            LossReason::Closed => self.rig.send_bytes(self.device, &[0, 0]),
            _ => panic!("{reason:?} has no case"),
        }
    }
}

/// The more specific metric of a reason, if it has one.
fn count(reason: LossReason, it: &Counters) -> Option<u64> {
    Some(match reason {
        LossReason::PublishDenied | LossReason::WillDenied => it.dropped.publish_denied,
        LossReason::SubscribeDenied | LossReason::ReplayDenied => it.subscriptions_denied,
        LossReason::ReceiveDenied => it.dropped.receive_denied,
        LossReason::SchemaRejected => it.dropped.schema_refused,
        LossReason::ExtensionRejected | LossReason::ExtensionWithheld => {
            it.dropped.extension_refused
        }
        LossReason::PayloadTooLarge | LossReason::DeliveryTooLarge => it.dropped.too_large,
        LossReason::DelayedRejected => it.dropped.delayed_refused,
        LossReason::QueueFull | LossReason::RetainedSkipped => it.dropped.queue_full,
        LossReason::SlowConsumer => it.dropped.slow_consumer,
        LossReason::Expired => it.dropped.expired,
        LossReason::PacketTooLarge => it.limits.packet_bytes,
        LossReason::SubscriptionLimit => it.limits.subscriptions,
        LossReason::RateLimited => it.quota_pauses,
        _ => return None,
    })
}

/// The more specific rule event of a reason, if it has one.
const fn event(reason: LossReason) -> Option<&'static str> {
    use LossReason as R;
    Some(match reason {
        R::PublishDenied
        | R::SchemaRejected
        | R::ExtensionRejected
        | R::PayloadTooLarge
        | R::DelayedRejected
        | R::NoSubscribers => "message.dropped",
        R::QueueFull | R::SlowConsumer | R::Expired => "delivery.dropped",
        R::Closed
        | R::AccessRevoked
        | R::PacketTooLarge
        | R::TakenOver
        | R::WillDenied
        | R::RetainedSkipped => "client.disconnected",
        _ => return None,
    })
}

#[test]
fn every_reason_is_absent_while_healthy_named_while_broken_and_gone_once_fixed() {
    // A rule's dead letters are found by the admin API; `tests/console/devices.rs` has their row.
    let reasons = LossReason::ALL.iter().filter(|it| **it != LossReason::DeadLettered);
    for (&reason, is_durable) in
        reasons.flat_map(|it| [(it, *it == LossReason::RetainedSkipped), (it, true)])
    {
        let (mut fleet, case) =
            (Fleet::new(is_durable), format!("{reason:?}, durable: {is_durable}"));
        fleet.act_as_publisher(reason, false);
        assert_eq!(fleet.refusal(), None, "healthy: {case}");
        assert_eq!(count(reason, fleet.rig.engine.counters()).unwrap_or(0), 0, "{case}");

        let problems = |it: &Fleet| it.rig.engine.counters().problems[reason as usize];
        assert_eq!(problems(&fleet), 0, "{case}");
        fleet.rig.effects.clear();
        declare_all(&mut fleet.rig, 1, &["$events/#"]);

        fleet.act_as_publisher(reason, true);
        assert_eq!(fleet.refusal().as_deref(), Some(reason.name()), "broken: {case}");
        assert_ne!(problems(&fleet), 0, "{case}");
        assert_ne!(count(reason, fleet.rig.engine.counters()), Some(0), "{case}");
        let is_logged = fleet.rig.effects.iter().any(|it| {
            matches!(it, Effect::Loss { .. } | Effect::Denied { .. } | Effect::Dropping { .. })
        });
        // The driver logs a rejected connection, and a message without subscribers is no error.
        let needs_log = !matches!(reason, LossReason::ConnectRejected | LossReason::NoSubscribers);
        assert_eq!(is_logged, needs_log, "{case}");
        let events = lines(&fleet.rig, &["event", "clientid"]);
        assert!(event(reason).is_none_or(|it| events.contains(&format!("{it} pump"))), "{case}");
        let problem = format!("client.problem pump {}", reason.name());
        assert!(lines(&fleet.rig, &["event", "clientid", "reason"]).contains(&problem), "{case}");

        let connection = fleet.device;
        fleet.act_as_publisher(reason, false);
        fleet.rig.wait(if reason.recovery() == Recovery::Time { 60_000 } else { 0 });
        fleet.read();
        assert_eq!(fleet.refusal(), None, "fixed: {case}");
        assert!(reason.recovery() == Recovery::Reconnect || fleet.device == connection, "{case}");
    }
}
