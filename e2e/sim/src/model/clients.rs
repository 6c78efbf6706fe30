//! Runs a script against any broker, and records what its clients observe.

use std::collections::{BTreeMap, BTreeSet};

use broker_core::codec::packet::{Publish, Will};
use mqtt_client::{Ack, Input, Options, Packet, PacketId, ProtocolVersion, QoS, request};

use super::script::{Action, CLIENTS, Filter, JOBS, Message, Script, Step, Wait};

/// How many ticks a client waits for a response.
const TIMEOUT_TICKS: u64 = 20_000;
/// Limits the pings that end a round, in case the broker never stops sending.
const PINGS_MAX: usize = 1_000;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The connections to a broker, each numbered by its Connect step.
pub(super) trait Network {
    /// The ticks without a packet after which nothing more is in transit.
    const QUIET_TICKS: u64;
    /// Mosquitto forwards QoS 2 only at PUBREL, and has no work queues.
    const IS_MOSQUITTO: bool;

    fn open(&mut self, connection: usize, worker: usize);
    /// Without bytes, closes the sending direction.
    fn send(&mut self, connection: usize, bytes: Vec<u8>);
    /// The bytes received so far; `None` once the broker has closed the connection.
    fn receive(&mut self, connection: usize) -> Option<Vec<u8>>;
    async fn tick(&mut self);
}

/// A message for a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Delivery {
    /// The step that sent it.
    pub(super) step: usize,
    pub(super) message: Message,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Received {
    pub(super) round: usize,
    pub(super) connection: usize,
    pub(super) delivery: Delivery,
}

#[derive(Debug, Default)]
pub(super) struct Observations {
    /// By client, without the retransmissions that MQTT requires.
    pub(super) received: [Vec<Received>; CLIENTS],
    /// For each step that is known to have taken effect, the first step sent after that.
    pub(super) confirmed: BTreeMap<usize, usize>,
    /// Likewise for the publication of each message, including wills.
    pub(super) published: BTreeMap<usize, usize>,
    pub(super) session_present: BTreeMap<usize, bool>,
}

#[derive(Default)]
struct Client {
    connection: Option<usize>,
    /// The Packet Identifiers and payloads that the broker may retransmit.
    known: BTreeSet<(PacketId, usize)>,
    awaits_ping: bool,
    /// The acknowledgements that the client is withholding, unless it sends them at once.
    withheld: Option<Vec<u8>>,
}

struct Run<'a, N> {
    network: N,
    script: &'a Script,
    /// Prefixes topics and client IDs.
    prefix: u64,
    inputs: BTreeMap<usize, Input>,
    clients: [Client; CLIENTS],
    round: usize,
    next_step: usize,
    quiet_ticks: u64,
    /// The pings since a client last acknowledged a packet.
    quiet_pings: usize,
    last_completed: Option<usize>,
    seen: Observations,
}

pub(super) async fn run<N: Network>(
    network: N,
    script: &Script,
    prefix: u64,
) -> Result<Observations> {
    let (inputs, clients, round, next_step, quiet_ticks, last_completed, seen) = Default::default();
    let mut run = Run {
        network,
        script,
        prefix,
        inputs,
        clients,
        round,
        next_step,
        quiet_ticks,
        quiet_pings: 0,
        last_completed,
        seen,
    };
    for round in script.rounds() {
        for client in &mut run.clients {
            client.withheld =
                client.connection.filter(|it| script.is_slow(*it)).map(|_| Vec::new());
        }
        for index in round {
            run.step(index).await?;
        }
        run.send_withheld().await?;
        run.settle().await?;
        run.round += 1;
    }
    Ok(run.seen)
}

impl<N: Network> Run<'_, N> {
    async fn step(&mut self, index: usize) -> Result {
        let Step { wait, client, action } = self.script.0[index];
        match wait {
            Wait::Millis(ticks) => self.poll(ticks.min(N::QUIET_TICKS), |_| false).await?,
            Wait::Effect => {
                self.poll(N::QUIET_TICKS / 5, |it| {
                    it.seen.confirmed.contains_key(&index.saturating_sub(1))
                })
                .await?
            }
            Wait::Receipt => {
                let is_request = |it: &Received| it.delivery.step + 1 == index;
                self.poll(N::QUIET_TICKS / 5, |it| it.seen.received[client].iter().any(is_request))
                    .await?
            }
            Wait::Quiet => true,
        };
        // Otherwise no broker could tell which of two connections is the newer one.
        let previous = self.script.0[..index].iter().rposition(|it| it.client == client);
        if let (Action::Connect { .. } | Action::Close, Some(previous)) = (action, previous) {
            let connection = self.script.connection_of(previous);
            self.expect("CONNACK", |it| it.seen.session_present.contains_key(&connection)).await?;
        }
        let connection = self.script.connection_of(index);
        if let Action::Connect { worker, version, .. } = action {
            self.network.open(index, worker);
            self.inputs.insert(index, Input::new(version));
            self.clients[client].withheld = self.script.is_slow(index).then(Vec::new);
        }
        self.network.send(connection, self.encode(index)?);
        self.clients[client].connection =
            (!matches!(action, Action::Disconnect | Action::Close)).then_some(connection);
        (self.next_step, self.quiet_ticks) = (index + 1, 0);
        if N::IS_MOSQUITTO && matches!(action, Action::Publish(it) if it.qos == QoS::ExactlyOnce) {
            self.expect("PUBCOMP", |it| it.last_completed == Some(index)).await?;
        }
        Ok(())
    }

    fn encode(&self, index: usize) -> Result<Vec<u8>> {
        let (Step { client, action, .. }, prefix) = (self.script.0[index], self.prefix);
        let name = |topic| format!("{prefix}/{}/{topic}", if topic == JOBS { "jobs" } else { "t" });
        let text = |filter| match filter {
            Filter::Topic(topic) => name(topic),
            Filter::Wildcard => format!("{prefix}/t/+"),
            Filter::Shared => format!("$share/workers/{}", name(JOBS)),
        };
        let id = PacketId::new(index as u16 + 1).ok_or("the script is too long")?;
        let version = match self.script.0[self.script.connection_of(index)].action {
            Action::Connect { version, .. } => version,
            _ => ProtocolVersion::V5,
        };
        let is_empty = action.message().is_some_and(|it| it.is_empty);
        let (mut out, payload) = (Vec::new(), if is_empty { &[][..] } else { &[index as u8] });
        match action {
            Action::Connect { session, will, receive_maximum, .. } => {
                let (client_id, topic) =
                    (format!("{prefix}-{client}"), &name(will.map_or(0, |it| it.topic)));
                let will = will.map(|Message { qos, retain, .. }| Will {
                    topic,
                    payload,
                    qos,
                    retain,
                    properties: Default::default(),
                });
                let options = Options::new(&client_id).login(Some("model"), None).session(session);
                let options = receive_maximum.into_iter().fold(options, Options::receive_maximum);
                will.into_iter().fold(options, Options::will).encode(version, &mut out)?;
            }
            Action::Subscribe(filter, qos) => {
                request::subscribe(version, id, &[text(filter)], qos, &mut out)?
            }
            Action::Unsubscribe(filter) => {
                request::unsubscribe(version, id, &[text(filter)], &mut out)?
            }
            Action::Publish(Message { topic, qos, retain, .. }) => {
                let message =
                    request::Message { topic: &name(topic), payload, qos, retain, dup: false };
                request::publish(version, id, message, &mut out)?;
            }
            Action::Disconnect => out.extend(request::DISCONNECT),
            Action::Close => {}
        }
        Ok(out)
    }

    /// Leaves time for messages to queue behind the full windows, and then opens them.
    async fn send_withheld(&mut self) -> Result {
        if self.clients.iter().any(|it| it.connection.is_some() && it.withheld.is_some()) {
            self.poll(N::QUIET_TICKS / 5, |_| false).await?;
        }
        for client in &mut self.clients {
            let acks = client.withheld.take().filter(|it| !it.is_empty());
            if let Some((connection, acks)) = client.connection.zip(acks) {
                self.network.send(connection, acks);
                self.quiet_ticks = 0;
            }
        }
        Ok(())
    }

    /// Waits until the broker has handled all packets, and has sent all that they cause.
    async fn settle(&mut self) -> Result {
        let open = self.clients.iter().filter_map(|it| it.connection).count();
        self.expect("end of an old connection", |it| it.inputs.len() == open).await?;
        self.quiet_pings = 0;
        for _ in 0..PINGS_MAX {
            if self.quiet_pings == 2 {
                break;
            }
            self.quiet_pings += 1;
            for client in &mut self.clients {
                client.awaits_ping = client
                    .connection
                    .inspect(|it| self.network.send(*it, request::PINGREQ.into()))
                    .is_some();
            }
            self.expect("PINGRESP", |it| it.clients.iter().all(|it| !it.awaits_ping)).await?;
        }
        self.expect("silence", |it| it.quiet_ticks >= N::QUIET_TICKS).await
    }

    async fn expect(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) -> Result {
        let is_done = self.poll(TIMEOUT_TICKS, is_done).await?;
        Ok(is_done.then_some(()).ok_or(format!("no {what} before step {}", self.next_step))?)
    }

    async fn poll(&mut self, ticks: u64, is_done: impl Fn(&Self) -> bool) -> Result<bool> {
        for _ in 0..ticks {
            if is_done(self) {
                return Ok(true);
            }
            self.network.tick().await;
            self.quiet_ticks += 1;
            for (connection, mut input) in std::mem::take(&mut self.inputs) {
                let Some(bytes) = self.network.receive(connection) else { continue };
                input.extend(&bytes);
                while let Some(frame) = input.next_frame()? {
                    self.quiet_ticks = 0;
                    self.handle(connection, &frame.packet()?)?;
                }
                self.inputs.insert(connection, input);
            }
        }
        Ok(false)
    }

    fn handle(&mut self, connection: usize, packet: &Packet<'_>) -> Result {
        let client = &mut self.clients[self.script.0[connection].client];
        let (is_current, step_of) =
            (client.connection == Some(connection), |id: PacketId| usize::from(id.get()) - 1);
        let mut reply = Ack::from_packet(packet).and_then(Ack::reply);
        match packet {
            Packet::ConnAck(ack) if !ack.reason_code.is_error() => {
                client.known.retain(|_| ack.session_present);
                self.seen.session_present.insert(connection, ack.session_present);
                self.confirm(connection);
            }
            Packet::SubAck(ack) => self.confirm(step_of(ack.packet_id)),
            Packet::UnsubAck(ack) => self.confirm(step_of(ack.packet_id)),
            Packet::PubAck(ack) | Packet::PubRec(ack) if !ack.reason_code.is_error() => {
                self.confirm(step_of(ack.packet_id))
            }
            _ if !is_current => {}
            Packet::PubComp(ack) => self.last_completed = Some(step_of(ack.packet_id)),
            Packet::PubRel(ack) => client.known.retain(|(id, _)| *id != ack.packet_id),
            Packet::PingResp => client.awaits_ping = false,
            Packet::Publish(publish) => {
                reply = Ack::for_publish(publish.qos, publish.packet_id);
                if let Some(withheld) = &mut client.withheld {
                    reply.take().inspect(|it| it.encode(withheld));
                }
                self.record(connection, publish)
                    .ok_or("a client received a message that nobody sent")?;
            }
            _ => return Err(format!("connection {connection} received {packet:?}").into()),
        }
        if let Some(reply) = reply.filter(|_| is_current) {
            let mut out = Vec::new();
            reply.encode(&mut out);
            self.network.send(connection, out);
            self.quiet_pings = 0;
        }
        Ok(())
    }

    fn record(&mut self, connection: usize, publish: &Publish<'_>) -> Option<()> {
        let topic = publish.topic.rsplit('/').next()?.parse().ok()?;
        let (client, payload) = (self.script.0[connection].client, publish.payload.first());
        let step = payload.map(|it| usize::from(*it)).or_else(|| self.script.deletion_of(topic))?;
        let is_new =
            publish.packet_id.is_none_or(|id| self.clients[client].known.insert((id, step)));
        if is_new || !publish.dup {
            let delivery = Delivery {
                step,
                message: Message {
                    topic,
                    qos: publish.qos,
                    retain: publish.retain,
                    is_empty: payload.is_none(),
                },
            };
            self.seen.received[client].push(Received { round: self.round, connection, delivery });
        }
        self.confirm(step);
        self.seen.published.entry(step).or_insert(self.next_step);
        Some(())
    }

    /// A PUBLISH also confirms the packets before it, because they take effect in order.
    fn confirm(&mut self, step: usize) {
        let connection = self.script.connection_of(step);
        let first = if matches!(self.script.0[step].action, Action::Publish(_)) {
            connection
        } else {
            step
        };
        for earlier in (first..=step).filter(|it| self.script.connection_of(*it) == connection) {
            self.seen.confirmed.entry(earlier).or_insert(self.next_step);
            // Messages on different topics at different QoS levels have no order.
            if let (Action::Publish(first), Action::Publish(second)) =
                (self.script.0[earlier].action, self.script.0[step].action)
                && (first.topic == second.topic || first.qos == second.qos)
            {
                self.seen.published.entry(earlier).or_insert(self.next_step);
            }
        }
    }
}
