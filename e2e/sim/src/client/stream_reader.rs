//! A client that reads a stream, individually or in a group, and moves between brokers.

use broker_core::types::QoS;
use mqtt_client::{Ack, AckKind, Inbox, ReasonCode};
use openraft::AsyncRuntime;
use test_kit::stream_checker::Role;

use super::connection::{Connection, FOREVER_SECONDS, Identity, Numbers};
use super::packet::Incoming;
use crate::cluster::Cluster;
use crate::environment::{sleep, spawn};
use crate::event::{Client, Event};
use crate::random::Random;
use crate::runtime::SimRuntime;

/// The percentage of messages that a group member fails: it rejects half and ignores half.
const UNDONE_PERCENT: u64 = 4;

pub(crate) struct Replayer {
    cluster: Cluster,
    role: Role,
    identity: Identity,
    /// Its name in the history. A visitor has a new one for each connection.
    reader: Client,
    random: Random,
    last_id: Option<u64>,
    inbox: Inbox,
}

impl Replayer {
    pub(crate) fn new(cluster: &Cluster, role: Role, number: usize, seed: u64) -> Self {
        let reader = Client::from(role.name(number));
        let expiry_seconds = role.is_durable(number).then_some(FOREVER_SECONDS);
        let identity = Identity { client: reader.clone(), expiry_seconds };
        let (cluster, random) = (cluster.clone(), Random::new(seed, &reader));
        Self { cluster, role, identity, reader, random, last_id: None, inbox: Inbox::default() }
    }

    /// Starts reading from the broker in slot `only`, or from any broker.
    pub(crate) fn start(self, only: Option<usize>, numbers: &Numbers) {
        self.cluster.history.note(Event::Reads { reader: self.reader.clone() });
        spawn(self.run(only, numbers.clone()));
    }

    async fn run(mut self, only: Option<usize>, numbers: Numbers) {
        for visit in 0..usize::MAX {
            sleep(self.random.millis(1, 300)).await;
            let Self { cluster, identity, random, .. } = &mut self;
            let place = only.unwrap_or(random.place(cluster.size()));
            let Some(node) = cluster.node(place) else { continue };
            let opening = Connection::open_at(cluster, &node, identity, random, &numbers);
            let Some(connection) = opening.await else { continue };
            if self.role == Role::Visitor {
                self.reader = self.role.name(visit).into();
            }
            let stay = self.random.millis(20, 6_000);
            let _ = SimRuntime::timeout(stay, self.read(connection)).await;
            if self.role == Role::Overtaken && !self.cluster.is_ending() {
                sleep(self.random.millis(1_000, 8_000)).await;
            }
        }
    }

    /// Returns when the connection is gone, or the subscription is refused.
    async fn read(&mut self, mut connection: Connection) -> Option<()> {
        connection.subscribe(&[&self.role.prefix(self.last_id)], QoS::from_u8(self.role.qos())?);
        loop {
            let ack = match connection.receive().await? {
                Incoming::Streamed { qos, packet_id, .. } if self.leaves_undone() => {
                    let ack = Ack::for_publish(qos, packet_id).filter(|_| self.random.percent(50));
                    ack.map(|ack| Ack { reason: ReasonCode::UnspecifiedError, ..ack })
                }
                Incoming::Streamed { message, place, qos, packet_id } => {
                    if self.inbox.receive(qos, packet_id) {
                        self.last_id = Some(place.id);
                        let reader = self.reader.clone();
                        self.cluster.history.note(Event::Read { reader, place, message });
                    }
                    Ack::for_publish(qos, packet_id)
                }
                Incoming::Ack(Ack { kind: AckKind::PubRel, packet_id, .. }) => {
                    Some(self.inbox.release(packet_id))
                }
                Incoming::SubAck { is_granted: false } => return None,
                _ => None,
            };
            connection.acknowledge(ack);
        }
    }

    fn leaves_undone(&mut self) -> bool {
        self.role == Role::Member && self.random.percent(UNDONE_PERCENT)
    }
}
