//! A simulated client's network connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_core::codec::packet::{Publish, PublishProperties, Will};
use broker_core::types::{NodeId, PacketId, QoS};
use bytes::Bytes;
use mqtt_client::ProtocolVersion::V5;
use mqtt_client::{Ack, Error, Input, Options, Session, request};
use openraft::AsyncRuntime;
use tokio::sync::mpsc;

use super::connect_race::HASTY;
use super::packet::Incoming;
use crate::cluster::Cluster;
use crate::environment::{now, sleep, sleep_until, spawn};
use crate::event::{Client, Event};
use crate::features::LIFETIME_SECONDS;
use crate::node::Node;
use crate::random::Random;
use crate::runtime::{SimInstant, SimRuntime};
use crate::worker::FromClient;

/// The capacity of a client's receive queue, in chunks.
const QUEUE_MAX: usize = 4096;

/// How long a client waits for its CONNACK.
const CONNACK_TIMEOUT: Duration = Duration::from_secs(10);

/// A Session Expiry Interval longer than any simulation, in seconds.
pub(crate) const FOREVER_SECONDS: u32 = 100_000;

/// A client disconnects spontaneously once in this many polls.
const BREAK_LOOKS: u64 = 150;

/// The percentage of connections that stay half-open at the broker after the client leaves.
const LINGER_PERCENT: u64 = 30;

/// The longest time that a connection stays half-open.
const LINGER_MILLIS_MAX: u64 = 4_000;

/// Numbers the connections of one simulation.
pub(crate) type Numbers = Arc<AtomicU64>;

/// A client's connection options.
#[derive(Debug, Clone)]
pub(super) struct Identity {
    pub(super) client: Client,
    /// The Session Expiry Interval; `None` for a clean session.
    pub(super) expiry_seconds: Option<u32>,
}

/// An open connection, CONNACK received.
pub(super) struct Connection {
    cluster: Cluster,
    client: Client,
    number: u64,
    to_worker: mpsc::Sender<FromClient>,
    bytes: mpsc::Receiver<Bytes>,
    input: Input,
    /// The arrival time of the last bytes in flight.
    last: Option<SimInstant>,
    random: Random,
    is_open: bool,
    /// The connected node.
    pub(super) node: NodeId,
    pub(super) session_present: bool,
}

pub(super) struct Outgoing<'a> {
    pub(super) topic: &'a str,
    pub(super) seq: u64,
    pub(super) qos: QoS,
    pub(super) is_retained: bool,
    pub(super) dup: bool,
    pub(super) packet_id: PacketId,
}

impl Connection {
    /// Connects to any serving node, retrying until accepted.
    pub(super) async fn open(
        cluster: &Cluster,
        identity: &Identity,
        random: &mut Random,
        numbers: &Numbers,
    ) -> Self {
        loop {
            let place = random.place(cluster.size());
            if let Some(node) = cluster.node(place)
                && let Some(connection) =
                    Self::open_at(cluster, &node, identity, random, numbers).await
            {
                return connection;
            }
            sleep(random.millis(50, 400)).await;
        }
    }

    /// Connects to this node; `None` if it does not accept the client.
    pub(super) async fn open_at(
        cluster: &Cluster,
        node: &Node,
        identity: &Identity,
        random: &mut Random,
        numbers: &Numbers,
    ) -> Option<Self> {
        Self::open_with(cluster, node, identity, None, random, numbers).await
    }

    /// Connects to this node with a will.
    pub(super) async fn open_with(
        cluster: &Cluster,
        node: &Node,
        identity: &Identity,
        will: Option<Will<'_>>,
        random: &mut Random,
        numbers: &Numbers,
    ) -> Option<Self> {
        if !node.gate.is_open() {
            return None;
        }
        let number = numbers.fetch_add(1, Ordering::Relaxed);
        let (sender, bytes) = mpsc::channel(QUEUE_MAX);
        let mut connection = Self {
            cluster: cluster.clone(),
            client: Arc::clone(&identity.client),
            number,
            to_worker: node.workers[random.place(node.workers.len())].clone(),
            bytes,
            input: Input::new(V5),
            last: None,
            random: Random::new(random.number(), "connection"),
            is_open: false,
            node: node.id,
            session_present: false,
        };
        connection.post(FromClient::Open { connection: number, bytes: sender });
        connection.connect(identity, will);
        let answer = SimRuntime::timeout(CONNACK_TIMEOUT, connection.receive()).await;
        match answer {
            Ok(Some(Incoming::ConnAck { reason: 0, session_present })) => {
                let client = Arc::clone(&identity.client);
                cluster.history.note(Event::Connected { client, node: node.id, session_present });
                connection.is_open = true;
                connection.session_present = session_present;
                Some(connection)
            }
            _ => None,
        }
    }

    fn connect(&mut self, identity: &Identity, will: Option<Will<'_>>) {
        let session =
            identity.expiry_seconds.map_or(Session::Clean, |seconds| Session::Resumed { seconds });
        let options = Options::new(&identity.client).login(Some(&identity.client), None);
        let options = will.into_iter().fold(options, Options::will);
        self.send(|out| options.session(session).encode(V5, out));
    }

    fn post(&mut self, message: FromClient) {
        let soonest = now() + self.random.millis(1, 10);
        let at = self.last.map_or(soonest, |last| last.max(soonest));
        self.last = Some(at);
        let to_worker = self.to_worker.clone();
        spawn(async move {
            sleep_until(at).await;
            // The node may have stopped.
            drop(to_worker.try_send(message));
        });
    }

    fn send(&mut self, encode: impl FnOnce(&mut Vec<u8>) -> Result<(), Error>) {
        let mut bytes = Vec::new();
        if let Err(error) = encode(&mut bytes) {
            self.cluster.history.violate(format!("{} can't encode a packet: {error}", self.client));
        }
        self.post(FromClient::Bytes { connection: self.number, bytes: bytes.into() });
    }

    pub(super) fn publish(&mut self, publish: &Outgoing<'_>) {
        self.publish_padded(publish, 0);
    }

    /// Pads the payload with zeros to `bytes`.
    pub(super) fn publish_padded(&mut self, publish: &Outgoing<'_>, bytes: usize) {
        let Outgoing { topic, seq, qos, is_retained: retain, dup, packet_id } = *publish;
        let payload = format!("{seq:0bytes$}");
        let (payload, packet_id) =
            (payload.as_bytes(), (qos != QoS::AtMostOnce).then_some(packet_id));
        let message_expiry_seconds =
            self.cluster.features.message_expiry.then_some(LIFETIME_SECONDS);
        let properties = PublishProperties { message_expiry_seconds, ..Default::default() };
        let publish = Publish { dup, qos, retain, topic, packet_id, properties, payload };
        self.send(|out| Ok(publish.encode(V5, out)?));
    }

    /// Subscribes to all topics with these prefixes.
    pub(super) fn subscribe(&mut self, prefixes: &[&str], qos: QoS) {
        let filters: Vec<String> = prefixes.iter().map(|prefix| format!("{prefix}#")).collect();
        self.send(|out| request::subscribe(V5, PacketId::MIN, &filters, qos, out));
    }

    /// Sends the acknowledgement, if one is due.
    pub(super) fn acknowledge(&mut self, ack: Option<Ack>) {
        let Some(ack) = ack else { return };
        self.send(|out| {
            ack.encode(out);
            Ok(())
        });
    }

    /// The next packet; `None` once the connection is gone. Cancel-safe.
    pub(super) async fn receive(&mut self) -> Option<Incoming> {
        while self.input.needs_bytes() {
            self.input.extend(&self.bytes.recv().await?);
        }
        match self.input.next_frame().transpose()?.and_then(|frame| frame.packet()) {
            Ok(packet) => Some(Incoming::of(&packet)),
            Err(error) => {
                let client = &self.client;
                self.cluster.history.violate(format!("{client} can't read a packet: {error}"));
                None
            }
        }
    }

    /// Decides randomly whether to disconnect at this poll.
    pub(super) fn is_to_break(&mut self) -> bool {
        self.random.below(BREAK_LOOKS) == 0
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // The runtime is gone once the simulation has ended.
        if SimInstant::try_now().is_none() {
            return;
        }
        // After a network loss, the old broker may notice later than the other brokers.
        if &*self.client != HASTY && self.random.percent(LINGER_PERCENT) {
            self.last = Some(now() + self.random.millis(0, LINGER_MILLIS_MAX));
        }
        self.post(FromClient::Close { connection: self.number });
        if self.is_open {
            self.cluster.history.note(Event::Lost { client: Arc::clone(&self.client) });
        }
    }
}
