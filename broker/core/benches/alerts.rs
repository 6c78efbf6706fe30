//! Measures what alerts cost while every device publishes once a minute.
//! Run `cargo bench --workspace --bench alerts -- DEVICES SECONDS`, where `SECONDS` is the delay of both
//! alerts, or 0 for none. Under `valgrind --tool=callgrind --instr-atstart=no`, only the minutes count.

#![expect(clippy::unwrap_used, reason = "a benchmark may panic if its setup fails")]
#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

mod fleet;

use std::sync::Arc;

use broker_config::Devices;
use broker_core::cluster_state::FEATURE_LEVEL_MAX;
use broker_core::codec::packet::{Publish, PublishProperties};
use broker_core::codec::{Packet, encode};
use broker_core::engine::{Effect, Engine, EngineConfig, SessionsOutcome};
use broker_core::state::{ApplyContext, BatchOrigin, ReplicatedState, SessionBatch, SessionLimits};
use broker_core::types::{ConnectionId, Millis, ProtocolVersion, QoS};
use broker_policy::{Client, DefaultAccess, Policy, Record, Settings};
use fleet::{NOW, NothingRetained, connect, settle};

const MINUTES: u64 = 2;

/// Commits an engine's proposals at once.
struct Log {
    state: Arc<ReplicatedState>,
    policy: Arc<Policy>,
    now: Millis,
    entries: u64,
    bytes: usize,
}

impl Log {
    fn commit(&mut self, engine: &mut Engine, effect: Effect) {
        let (proposal, operations) = match effect {
            Effect::ProposeSessions { proposal, operations, .. } => (proposal, operations),
            Effect::Barrier(barrier) => return engine.on_barrier_passed(self.now, barrier),
            _ => return,
        };
        (self.entries, self.bytes) = (self.entries + 1, self.bytes + operations.len());
        let (now, seq, limits) = (self.now, self.entries, SessionLimits::default());
        let origin =
            BatchOrigin { node: EngineConfig::default().node, start: 1, seq, settled: seq };
        let (teams, operations) = (self.state.team_uses(), operations.into());
        let retain = &mut |_| true;
        let context =
            ApplyContext { log_index: seq, policy: &self.policy, retain, is_retained: None };
        let applied =
            self.state.apply(&SessionBatch { origin, now, limits, teams, operations }, context);
        engine.on_batch_committed(now, proposal, SessionsOutcome::Applied(applied.outcomes));
    }

    /// Each device sends one message, which a backend receives.
    fn pass_minute(&mut self, engine: &mut Engine, devices: &[ConnectionId], message: &[u8]) {
        let start = self.now;
        for (number, device) in (1..).zip(&devices[1..]) {
            self.now = start.plus(60_000 * number / (devices.len() as u64 - 1));
            if engine.next_timeout().is_some_and(|at| at <= self.now) {
                engine.handle_timeout(self.now);
            }
            let _ = engine.receive(self.now, *device, message);
            engine.on_output_written(self.now, devices[0], engine.output(devices[0]).len());
            settle(engine, &mut |engine, effect| self.commit(engine, effect));
        }
    }
}

fn main() {
    let mut numbers = std::env::args().filter_map(|it| it.parse().ok());
    let (count, seconds) = (numbers.next().unwrap_or(20_000), numbers.next().unwrap_or(300));
    let default_access = DefaultAccess {
        publish_client_send: true,
        publish_client_receive: true,
        subscribe: true,
        unsubscribe: true,
    };
    let user = |it| Record::Client(Client { username: format!("pump-{it}"), ..Client::default() });
    let settings = Record::Settings(Settings { default_access, ..Settings::default() });
    let policy = Arc::new(Policy::from_records((0..=count).map(user).chain([settings])).unwrap());
    let devices = Devices {
        enabled: Some(true),
        entries_max: u64::from(count) + 1,
        offline_alert_seconds: seconds,
        silent_alert_seconds: seconds,
        ..Devices::default()
    };
    let state = Arc::new(ReplicatedState::default());
    state.set_feature_level(FEATURE_LEVEL_MAX);
    let config = EngineConfig { devices, ..EngineConfig::default() };
    let engine = Engine::new(config, Arc::clone(&policy), Arc::new(NothingRetained));
    let engine = &mut engine.with_durable_sessions(Arc::clone(&state));
    let mut log = Log { state, policy, now: NOW, entries: 0, bytes: 0 };
    let mut add = |it| connect(engine, it, &mut |engine, effect| log.commit(engine, effect));
    let devices = Vec::from_iter((0..=count as usize).map(&mut add));
    let (qos, properties, payload) = (QoS::AtMostOnce, PublishProperties::default(), &[0; 64]);
    let (topic, mut message) = ("fleet/pump-0/state", Vec::new());
    let publish =
        Publish { dup: false, qos, retain: false, topic, packet_id: None, properties, payload };
    encode(&Packet::Publish(publish), ProtocolVersion::V5, &mut message).unwrap();
    (0..2).for_each(|_| log.pass_minute(engine, &devices, &message));

    let (entries, bytes, pid) = (log.entries, log.bytes, std::process::id().to_string());
    let count_instructions = |switch| {
        std::process::Command::new("callgrind_control").args(["-i", switch, &pid]).output().ok()
    };
    count_instructions("on");
    (0..MINUTES).for_each(|_| log.pass_minute(engine, &devices, &message));
    count_instructions("off");
    assert_eq!(log.state.devices().count(), u64::from(count) + 1);
    assert_eq!(engine.counters().publishes_sent[0], u64::from(count) * (MINUTES + 2));
    let (entries, bytes) = (log.entries - entries, log.bytes - bytes);
    println!("{} messages: {entries} log entries, {bytes} bytes", u64::from(count) * MINUTES);
}
