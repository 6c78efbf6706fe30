//! A minimal driver for the fuzzed engine.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};

use broker_core::codec::packet::connect_version;
use broker_core::codec::packet::{
    Connect, ConnectProperties, Packet, SubscriptionOptions, Will, WillProperties,
};
use broker_core::codec::{DecodeLimits, Decoded, ReasonCode, Sender, decode, encode};
use broker_core::engine::{
    AuthMethod, AuthOutcome, AutoSubscription, ClaimOutcome, CommitOutcome, ConnectionOrigin,
    DelayedLimits, Effect, Engine, EngineConfig, ExchangeOutcome, ListenerRates,
};
use broker_core::interest::Destination;
use broker_core::memory_budget::Pressure;
use broker_core::retained::{RetainedMessage, RetainedSearch, RetainedSource};
use broker_core::topic::{Rewrite, RewriteAction, matches};
use broker_core::types::{Claim, ConnectionId, Millis, ProtocolVersion, QoS};
use broker_policy::{
    Acl, AclType, Client, DefaultAccess, Group, Policy, Quotas, Record, Role, RoleAssignment,
    Settings,
};

#[derive(Default)]
struct Retained(Mutex<BTreeMap<String, RetainedMessage>>);

impl RetainedSource for Retained {
    fn for_each_match(
        &self,
        filter: &str,
        after: Option<&str>,
        now: Millis,
        budget: &mut usize,
        visit: &mut dyn FnMut(&RetainedMessage) -> ControlFlow<()>,
    ) -> RetainedSearch {
        let Ok(messages) = self.0.lock() else { return RetainedSearch::Done };
        let mut last: Option<Box<str>> = after.map(Box::from);
        for (topic, message) in &*messages {
            if after.is_some_and(|after| topic.as_str() <= after) {
                continue;
            }
            let Some(left) = budget.checked_sub(1) else {
                return RetainedSearch::Stopped { after: last };
            };
            *budget = left;
            let is_match = message.expires_at() > now && matches(filter, topic);
            if is_match && visit(message).is_break() {
                return RetainedSearch::Stopped { after: last };
            }
            last = Some(topic.as_str().into());
        }
        RetainedSearch::Done
    }
}

/// Limits that a script can reach.
fn config() -> EngineConfig {
    let quotas = |publishes, bytes| Quotas {
        connections: None,
        publishes_per_second: Some(publishes),
        bytes_per_second: Some(bytes),
    };
    let limited = ListenerRates { client: quotas(2, 100), all: quotas(5, 300) };
    EngineConfig::default().with(|it| {
        it.listener_rates = [ListenerRates::default(), limited].into();
        it.mqtt.topic_levels_max = 4;
        it.retained.expiry_max_seconds = 500;
        it.mqtt.packet_bytes_max = 4096;
        it.mqtt.receive_maximum = 3;
        it.sessions.inflight_max = 3;
        it.mqtt.topic_alias_maximum = 2;
        it.mqtt.topic_alias_maximum_outbound = 2;
        it.sessions.expiry_max_seconds = 1000;
        it.sessions.queued_messages_max = 8;
        it.sessions.queued_bytes_max = 2048;
        it.sessions.queued_bytes_total_max = 4096;
        it.sessions.subscriptions_max = Some(8);
        it.mqtt.output_bytes_max = 1024;
        it.delayed = DelayedLimits {
            messages_max: 4,
            bytes_max: 2048,
            seconds_max: 60,
            ..DelayedLimits::NONE
        };
        it.rewrites = [Rewrite::new(RewriteAction::All, "b/+/#", "a/$2/$1")].into();
        it.auto_subscriptions = [AutoSubscription {
            filter: "a/%c".into(),
            options: SubscriptionOptions { qos: QoS::AtLeastOnce, ..Default::default() },
        }]
        .into();
    })
}

/// Allows everything except the actions that `variant` denies.
fn policy(variant: usize) -> Option<Policy> {
    let default_access = DefaultAccess {
        publish_client_send: variant & 1 == 0,
        publish_client_receive: variant & 2 == 0,
        subscribe: variant & 4 == 0,
        unsubscribe: variant & 8 == 0,
    };
    let mut role = Role::new("role");
    let acl = |acl_type| Acl {
        acl_type,
        topic: "a/#".to_owned(),
        priority: 0,
        allow: true,
        conditions: None,
    };
    role.acls = vec![acl(AclType::PublishClientSend), acl(AclType::SubscribePattern)];
    let anyone = Group { name: "anyone".to_owned(), ..Group::default() };
    let anonymous_group = Some("anyone".to_owned());
    let mut records = vec![
        Record::Settings(Settings { default_access, anonymous_group, ..Settings::default() }),
        Record::Group(anyone),
        Record::Role(role),
    ];
    if variant & 16 == 0 {
        let roles = vec![RoleAssignment::new("role")];
        records.push(Record::Client(Client {
            username: "u".to_owned(),
            roles,
            ..Client::default()
        }));
    }
    Policy::from_records(records).ok()
}

pub(super) struct Driver {
    engine: Engine,
    now: Millis,
    retained: Arc<Retained>,
    clients: [Option<ConnectionId>; super::CLIENTS],
    /// Each connection's input until its CONNECT is complete, and its protocol version.
    versions: HashMap<ConnectionId, (Vec<u8>, Option<ProtocolVersion>)>,
    effects: Vec<Effect>,
    claims: u64,
    pub(super) answers_at_once: bool,
}

impl Driver {
    pub(super) fn new() -> Self {
        let retained = Arc::new(Retained::default());
        let source: Arc<dyn RetainedSource> = retained.clone();
        let policy = Arc::new(policy(0).unwrap_or_default());
        Self {
            engine: Engine::new(config(), policy, source),
            now: Millis(1_000_000),
            retained,
            clients: [None; super::CLIENTS],
            versions: HashMap::new(),
            effects: Vec::new(),
            claims: 0,
            answers_at_once: true,
        }
    }

    pub(super) fn connection(&self, client: usize) -> Option<ConnectionId> {
        self.clients[client]
    }

    /// A connection of this client, at the listener with quotas or not, to be refused or not.
    pub(super) fn open(&mut self, client: usize, variant: usize) {
        if let Some(id) = self.clients[client] {
            self.lose(id);
        }
        let listener = u8::from(variant & 16 != 0);
        let refusal = (variant & 96 == 96).then_some(ReasonCode::QuotaExceeded);
        let origin = ConnectionOrigin { listener, refusal, ..ConnectionOrigin::default() };
        let id = self.engine.on_connection_opened(self.now, origin);
        self.clients[client] = Some(id);
        self.versions.insert(id, (Vec::new(), None));
    }

    pub(super) fn send(&mut self, id: ConnectionId, bytes: &[u8]) {
        if let Some((sent, version)) = self.versions.get_mut(&id)
            && version.is_none()
            && sent.len() < 64
        {
            sent.extend_from_slice(bytes);
            *version = connect_version(sent);
        }
        let _ = self.engine.receive(self.now, id, bytes);
        self.settle();
    }

    /// A CONNECT: protocol level, Client Identifier, flags (clean, expiry, will).
    pub(super) fn connect(&mut self, id: ConnectionId, bytes: &[u8]) {
        let [level, who, flags, ..] = bytes else { return };
        let version = match level {
            5 => ProtocolVersion::V5,
            3 => ProtocolVersion::V31,
            _ => ProtocolVersion::V311,
        };
        let is_v5 = version.is_v5();
        let properties = ConnectProperties {
            session_expiry_seconds: (is_v5 && flags & 1 != 0).then_some(100),
            receive_maximum: (is_v5 && flags & 4 != 0).then_some(1),
            topic_alias_maximum: (is_v5 && flags & 8 != 0).then_some(2),
            packet_bytes_max: (is_v5 && flags & 16 != 0).then_some(40),
            ..ConnectProperties::default()
        };
        let will = Will {
            topic: "a",
            payload: b"gone",
            qos: QoS::AtLeastOnce,
            retain: flags & 64 != 0,
            properties: WillProperties::default(),
        };
        let connect = Connect {
            version,
            is_bridge: false,
            clean_start: flags & 2 != 0,
            keep_alive_seconds: u16::from(flags & 32),
            properties,
            client_id: ["a", "b", "c"][usize::from(who % 3)],
            will: (flags & 128 != 0).then_some(will),
            user_name: (who & 4 != 0).then_some("u"),
            password: None,
        };
        let mut wire = Vec::new();
        if encode(&Packet::Connect(connect), version, &mut wire).is_ok() {
            self.send(id, &wire);
        }
    }

    /// Checks that a client's output consists of complete server packets of its protocol version.
    pub(super) fn read(&mut self, id: ConnectionId) {
        let output = self.engine.output(id).to_vec();
        self.engine.on_output_written(self.now, id, output.len());
        let version = self.versions.get(&id).and_then(|(_, version)| *version);
        let limits = DecodeLimits {
            sender: Sender::Server,
            packet_bytes_max: DecodeLimits::PACKET_BYTES_MAX,
            ..DecodeLimits::default()
        };
        let mut rest = &output[..];
        while !rest.is_empty() {
            // An unsupported version is rejected in a version that the client may understand.
            let versions = match version {
                Some(version) => [version, version],
                None => [ProtocolVersion::V311, ProtocolVersion::V5],
            };
            let packet =
                versions.into_iter().find_map(|version| decode(rest, Some(version), &limits).ok());
            match packet {
                Some(Decoded::Packet { consumed, .. }) => rest = &rest[consumed..],
                other => panic!("{version:?}: the engine wrote {other:?}: {rest:02x?}"),
            }
        }
        self.settle();
    }

    pub(super) fn lose(&mut self, id: ConnectionId) {
        self.engine.on_connection_closed(self.now, id);
        self.clients.iter_mut().filter(|client| **client == Some(id)).for_each(|c| *c = None);
        self.versions.remove(&id);
        self.settle();
    }

    pub(super) fn wait(&mut self, millis: u64) {
        /// The limit of wake-ups per wait, to detect busy loops.
        const STEPS_MAX: u32 = 100_000;
        let end = self.now.plus(millis);
        let mut steps = 0;
        while let Some(at) = self.engine.next_timeout().filter(|&at| at <= end) {
            self.now = self.now.max(at);
            self.engine.handle_timeout(self.now);
            self.settle();
            steps += 1;
            assert!(steps < STEPS_MAX, "the engine wants to be woken for nothing");
        }
        self.now = end;
    }

    pub(super) fn forwarded(&mut self, batch: &[u8]) {
        self.engine.deliver_forwarded(self.now, batch);
        self.settle();
    }

    pub(super) fn drain(&mut self, count: usize) {
        self.engine.drain_batch(self.now, count);
        self.settle();
    }

    pub(super) fn change_policy(&mut self, variant: usize) {
        if let Some(policy) = policy(variant) {
            self.engine.set_policy(self.now, Arc::new(policy));
        }
        self.settle();
    }

    pub(super) fn press(&mut self, variant: usize) {
        let levels = [Pressure::None, Pressure::Slow, Pressure::Refuse];
        self.engine.set_pressure(self.now, levels[variant % 3]);
        self.settle();
    }

    fn settle(&mut self) {
        self.engine.take_effects(&mut self.effects);
        while self.answers_at_once && !self.effects.is_empty() {
            self.answer_oldest(true);
        }
        let mut touched = Vec::new();
        self.engine.take_pending_writers(&mut touched);
        // There are no peers, so discard forwarded messages.
        while let Some(number) = Some(self.engine.pending_forwards()).filter(|&all| all != 0) {
            let number = number.trailing_zeros() as u8;
            let Some(destination) = Destination::new(number) else { break };
            let batch = self.engine.take_forward(destination);
            self.engine.recycle_forward(batch);
        }
    }

    pub(super) fn answer_oldest(&mut self, is_good: bool) {
        if self.effects.is_empty() {
            return;
        }
        let effect = self.effects.remove(0);
        let (now, engine) = (self.now, &mut self.engine);
        match effect {
            Effect::Authenticate { connection, request } => {
                let username = request.username;
                let outcome = match is_good {
                    true => AuthOutcome::Accepted { username, proof: AuthMethod::None },
                    false => AuthOutcome::Refused { reason_code: ReasonCode::NotAuthorized },
                };
                engine.on_authenticated(now, connection, outcome);
            }
            Effect::BeginExchange { connection, .. } if is_good => {
                let data = Box::default();
                engine.on_exchange(now, connection, ExchangeOutcome::Continue { data });
            }
            Effect::ContinueExchange { connection, .. } if is_good => {
                let outcome = proved();
                engine.on_exchange(now, connection, outcome);
            }
            Effect::BeginExchange { connection, .. }
            | Effect::ContinueExchange { connection, .. } => {
                let reason_code = ReasonCode::NotAuthorized;
                engine.on_exchange(now, connection, ExchangeOutcome::Refused { reason_code });
            }
            Effect::Claim { connection, client_id, clean_start } if is_good => {
                self.claims += 1;
                let claim = Claim { term: 1, seq: self.claims };
                let session = engine.hand_over_session(now, &client_id, claim, clean_start);
                engine.on_claim(now, connection, ClaimOutcome::Granted { claim, session });
            }
            Effect::Claim { connection, .. } => {
                engine.on_claim(now, connection, ClaimOutcome::Superseded);
            }
            Effect::Interest { seq, .. } => engine.on_interest_confirmed(now, seq),
            Effect::Propose { proposal, change } => {
                if is_good && let Ok(mut store) = self.retained.0.lock() {
                    match change.message {
                        Some(message) => drop(store.insert(change.topic.into(), message)),
                        None => drop(store.remove(&*change.topic)),
                    }
                }
                let outcome =
                    if is_good { CommitOutcome::Committed } else { CommitOutcome::Failed };
                engine.on_committed(now, proposal, outcome);
            }
            Effect::Close { connection } => {
                self.read(connection);
                return self.lose(connection);
            }
            Effect::FetchRemainder { claim } => engine.on_remainder(now, claim, None),
            // This engine has only local sessions.
            Effect::Withdraw { .. }
            | Effect::AuthorizeTopics { .. }
            | Effect::Dropping { .. }
            | Effect::Loss { .. }
            | Effect::ReaderTrouble { .. }
            | Effect::Refused { .. }
            | Effect::Control(_)
            | Effect::Denied { .. }
            | Effect::Release { .. }
            | Effect::Remainder { .. }
            | Effect::Resume { .. }
            | Effect::ProposeSessions { .. }
            | Effect::Barrier(_) => {}
        }
        self.engine.take_effects(&mut self.effects);
    }

    /// Disconnects all clients, answers all requests, expires all sessions, and checks for leaks.
    pub(super) fn end(mut self) {
        self.answers_at_once = true;
        self.press(0);
        for _ in 0..4 {
            self.settle();
            for id in self.clients.into_iter().flatten() {
                self.read(id);
                self.lose(id);
            }
            self.wait(3_000_000);
        }
        let counters = self.engine.counters();
        assert_eq!((counters.connections, counters.sessions), (0, 0), "somebody is left");
        assert_eq!(counters.subscriptions, 0, "subscriptions are left");
        assert_eq!((counters.queued_messages, counters.queued_bytes), (0, 0), "messages are left");
        let delayed = (counters.delayed_messages, counters.delayed_bytes);
        assert_eq!(delayed, (0, 0), "delayed messages are left");
        assert_eq!(counters.in_flight_bytes, 0, "bytes in flight are left");
        assert!(self.engine.local_filters().is_empty(), "interest is left");
    }
}

fn proved() -> ExchangeOutcome {
    ExchangeOutcome::Proved { is_previous: false, username: "u".into(), data: Box::default() }
}
