//! Stream reader tests. The stream `s` stores `t/#`, `out/#` and `m/#`; payloads are numbers.

mod acl;
mod groups;
mod http_authorizer;
mod load;
mod replay;

use std::ops::Range;
use std::sync::Arc;

use broker_policy::AclType;

use super::rig::*;
use crate::cluster_state::FEATURE_LEVEL_MAX;
use crate::codec::packet::{Connect, Packet};
use crate::codec::{DecodeLimits, Decoded, Sender, decode};
use crate::engine::{Engine, EngineConfig};
use crate::feed::FeedSpec;
use crate::message_store::{FileRange, Sink, Source};
use crate::state::feeds::FeedOperation;
use crate::state::streams::{StreamOperation, StreamSpec};
use crate::state::{Operation, ReplicatedSnapshot};
use crate::types::{ConnectionId, QoS};

const FIRST: &str = "$stream/s/@first/#";
const NOTHING: [u32; 0] = [];

fn spec() -> StreamSpec {
    let filters = ["t/#", "out/#", "m/#"].map(String::from).into();
    StreamSpec { name: "s".into(), filters, bytes_max: 1 << 26, ..StreamSpec::default() }
}

/// A broker with the stream, where `ann` may replay everything.
fn broker() -> Rig {
    broker_with(EngineConfig::default(), spec())
}

fn broker_with(config: EngineConfig, spec: StreamSpec) -> Rig {
    let mut rig = Rig::durable_with(config);
    rig.grant_replay(&[]);
    rig.declare_streams(vec![spec]);
    let (name, filters) = (
        "events".into(),
        ["overtaken", "given_up"].map(|it| format!("$events/stream_{it}")).into(),
    );
    let feed =
        FeedSpec { name, filters, messages_max: 99, bytes_max: 1 << 20, ..Default::default() };
    rig.commit(&Operation::Feed(FeedOperation::Declare { serial: 1, feeds: vec![feed] }));
    rig
}

fn ann(connect: Connect<'_>) -> Connect<'_> {
    Connect { user_name: Some("ann"), ..connect }
}

pub(super) fn with_window(mut connect: Connect<'_>, window: u16) -> Connect<'_> {
    connect.properties.receive_maximum = Some(window);
    connect
}

/// A message received by an MQTT 5 client.
#[derive(Debug, Clone)]
pub(super) struct Got {
    pub(super) number: u32,
    qos: QoS,
    pub(super) packet_id: u16,
    properties: Vec<(String, String)>,
}

impl Got {
    fn property(&self, name: &str) -> Option<u64> {
        self.properties.iter().find(|(own, _)| own == name).map(|(_, it)| it.parse().unwrap())
    }
}

fn numbers(got: &[Got]) -> Vec<u32> {
    got.iter().map(|one| one.number).collect()
}

impl Rig {
    fn declare_streams(&mut self, streams: Vec<StreamSpec>) {
        self.commit(&Operation::Stream(StreamOperation::Declare { serial: 1, streams }));
    }

    /// Gives `ann` these rules, followed by the replay permission.
    fn grant_replay(&mut self, rules: &[(AclType, &str, bool)]) {
        self.set_rules(&[rules, &[(AclType::Replay, "#", true)]].concat());
    }

    fn set_rules(&mut self, rules: &[(AclType, &str, bool)]) {
        self.engine.set_policy(self.now, Arc::new(policy(&["ann"], rules)));
        self.settle();
    }

    fn second_broker(&self) -> Self {
        let mut other = self.peer(2);
        other.grant_replay(&[]);
        other
    }

    fn with_sessions_in_memory(mut self) -> Self {
        let (config, policy) = (self.engine.config.clone(), Arc::clone(self.engine.policy()));
        let store = Arc::clone(&self.state.as_ref().unwrap().store);
        self.engine = Engine::new(config, policy, self.retained.clone()).with_feeds_only(store);
        self
    }

    /// Publishes with QoS 0.
    fn append(&mut self, topic: &str, numbers: Range<u32>) {
        let pump = self.client("pump");
        for number in numbers {
            self.send(pump, &Packet::Publish(publish(topic, AtMostOnce, 0, &number.to_string())));
        }
        self.lose(pump);
    }

    /// Connects as `ann` and subscribes, leaving all responses unread.
    fn reader(&mut self, connect: Connect<'_>, filter: &str, qos: QoS) -> ConnectionId {
        let id = self.come(connect);
        self.send(id, &subscribe(1, filter, qos));
        id
    }

    fn come(&mut self, connect: Connect<'_>) -> ConnectionId {
        let id = self.open();
        self.send(id, &Packet::Connect(ann(connect)));
        id
    }

    /// The messages in a connection's output.
    pub(super) fn take(&mut self, at: ConnectionId) -> Vec<Got> {
        self.settle();

        let (bytes, mut got) = (self.bytes(at), Vec::new());
        let limits = DecodeLimits { sender: Sender::Server, ..DecodeLimits::default() };
        let mut rest = &bytes[..];
        while let Decoded::Packet { packet, consumed } = decode(rest, Some(V5), &limits).unwrap() {
            rest = &rest[consumed..];
            let Packet::Publish(it) = packet else { continue };
            let properties = it.properties.user_properties.iter();
            got.push(Got {
                number: str::from_utf8(it.payload).unwrap().parse().unwrap(),
                qos: it.qos,
                packet_id: it.packet_id.map_or(0, |id| id.get()),
                properties: properties.map(|(name, value)| (name.into(), value.into())).collect(),
            });
        }
        got
    }

    pub(super) fn finish(&mut self, at: ConnectionId, got: &[Got]) {
        for one in got {
            match one.qos {
                AtMostOnce => {}
                AtLeastOnce => self.send(at, &Packet::PubAck(ack(one.packet_id))),
                ExactlyOnce => {
                    self.send(at, &Packet::PubRec(ack(one.packet_id)));
                    self.send(at, &Packet::PubComp(ack(one.packet_id)));
                }
            }
        }
    }

    /// Receives and acknowledges messages until no more arrive.
    pub(super) fn consume(&mut self, at: ConnectionId) -> Vec<u32> {
        let mut all = Vec::new();
        loop {
            let got = self.take(at);
            if got.is_empty() {
                return all;
            }
            self.finish(at, &got);
            all.extend(numbers(&got));
        }
    }

    fn stream_events(&self) -> Vec<serde_json::Value> {
        let queued = self.store().feeds().peek("events", 0, 99).unwrap();
        let payloads = queued.iter().map(|one| one.message.as_publish().unwrap().payload);
        payloads.map(|payload| serde_json::from_slice(payload).unwrap()).collect()
    }

    /// Writes the state as a snapshot, and reads it back.
    pub(super) fn reload_state(&mut self) {
        let mut bytes = Vec::new();
        self.store().snapshot().write(&mut Sink::new(&mut bytes)).unwrap();
        let count = bytes.len() as u64;
        let file = FileRange::new(Arc::new(bytes::Bytes::from(bytes)), 0, count);
        let read =
            ReplicatedSnapshot::read(&mut file.reader(), &mut Source::default(), FEATURE_LEVEL_MAX);
        self.store().install(read.unwrap());
        self.settle();
    }
}
