//! A client that publishes and tracks its unacknowledged messages.

use std::sync::Arc;
use std::time::Duration;

use broker_core::types::{PacketId, QoS};
use mqtt_client::{InFlightMessages, Outcome};

use super::connection::{Connection, FOREVER_SECONDS, Identity, Numbers, Outgoing};
use super::packet::Incoming;
use crate::cluster::Cluster;
use crate::environment::{elapsed, sleep};
use crate::event::{Client, Event, MessageId};
use crate::random::Random;

/// The client reconnects after this long without a response to unacknowledged messages.
const SILENCE_MAX: Duration = Duration::from_secs(12);

/// The number of Packet Identifiers, kept small to force reuse.
const PACKET_IDS: u16 = 40;

/// The longest offline period.
const AWAY_MILLIS_MAX: u64 = 4_000;

/// A topic of one publisher.
#[derive(Debug, Clone)]
pub(crate) struct Topic {
    pub(crate) name: Arc<str>,
    pub(crate) qos: QoS,
    pub(crate) is_retained: bool,
}

/// A publisher's workload.
#[derive(Debug, Clone)]
pub(crate) struct PublisherPlan {
    pub(crate) client: Client,
    pub(crate) topics: Vec<Topic>,
    /// Maximum in-flight messages.
    pub(crate) window: usize,
    /// Milliseconds between two messages, at most.
    pub(crate) pause: u64,
    /// The chance of disconnecting right after a publish, and reconnecting later.
    pub(crate) leaves_percent: u64,
}

/// An in-flight message.
#[derive(Clone)]
struct Unacknowledged {
    message: MessageId,
    qos: QoS,
    is_retained: bool,
}

struct Publisher {
    cluster: Cluster,
    plan: PublisherPlan,
    random: Random,
    under_way: InFlightMessages<Unacknowledged>,
    /// Messages so far, by topic.
    counts: Vec<u64>,
    had_session: bool,
}

/// Publishes until the run ends and all messages are acknowledged.
pub(crate) async fn publish(
    cluster: Cluster,
    plan: PublisherPlan,
    random: Random,
    numbers: Numbers,
) {
    let expiry_seconds = Some(FOREVER_SECONDS);
    let identity = Identity { client: Arc::clone(&plan.client), expiry_seconds };
    let mut publisher = Publisher {
        cluster,
        counts: vec![0; plan.topics.len()],
        plan,
        random,
        under_way: InFlightMessages::with_packet_ids(PACKET_IDS),
        had_session: false,
    };
    publisher.cluster.publisher_begins();
    while !publisher.is_done() {
        let cluster = publisher.cluster.clone();
        let connection =
            Connection::open(&cluster, &identity, &mut publisher.random, &numbers).await;
        publisher.run(connection).await;
    }
    publisher.cluster.publisher_ends();
}

impl Publisher {
    fn is_done(&self) -> bool {
        self.cluster.is_ending() && self.under_way.is_empty()
    }

    /// Publishes for the lifetime of one connection.
    async fn run(&mut self, mut connection: Connection) {
        if self.had_session && !connection.session_present {
            let client = Arc::clone(&self.plan.client);
            self.cluster.history.note(Event::SessionLost { client });
        }
        self.had_session = true;
        self.send_again(&mut connection);
        let mut heard = elapsed();
        while !self.is_done() {
            let pause = self.random.millis(1, self.plan.pause);
            tokio::select! {
                biased;
                packet = connection.receive() => match packet {
                    Some(packet) => {
                        heard = elapsed();
                        self.take(&mut connection, &packet);
                    }
                    None => return,
                },
                () = sleep(pause) => {
                    if self.under_way.is_empty() {
                        heard = elapsed();
                    }
                    if connection.is_to_break() || elapsed() - heard > SILENCE_MAX {
                        return;
                    }
                    if !self.cluster.is_ending() && self.under_way.len() < self.plan.window {
                        self.publish_next(&mut connection);
                        if self.random.percent(self.plan.leaves_percent) {
                            drop(connection);
                            return sleep(self.random.millis(0, AWAY_MILLIS_MAX)).await;
                        }
                    }
                }
            }
        }
    }

    /// Resends unacknowledged messages in order. [MQTT-4.4.0-1]
    fn send_again(&self, connection: &mut Connection) {
        for sent in self.under_way.iter() {
            if let release @ Some(_) = sent.release() {
                connection.acknowledge(release);
            } else {
                let client = Arc::clone(&self.plan.client);
                let message = sent.message.message.clone();
                self.cluster.history.note(Event::SentAgain { client, message });
                connection.publish(&sent.message.packet(sent.packet_id, true));
            }
        }
    }

    fn publish_next(&mut self, connection: &mut Connection) {
        let at = self.random.place(self.plan.topics.len());
        let topic = self.plan.topics[at].clone();
        self.counts[at] += 1;
        let message = MessageId { topic: topic.name, seq: self.counts[at] };
        let unacknowledged = Unacknowledged {
            message: message.clone(),
            qos: topic.qos,
            is_retained: topic.is_retained,
        };
        let client = Arc::clone(&self.plan.client);
        self.cluster.history.note(Event::Sent { client, message, qos: topic.qos });
        match self.under_way.push(topic.qos, unacknowledged.clone()) {
            Ok(packet_id) => connection.publish(&unacknowledged.packet(packet_id, false)),
            Err(error) => self.cluster.history.violate(format!("{}: {error}", self.plan.client)),
        }
    }

    fn take(&mut self, connection: &mut Connection, packet: &Incoming) {
        let Incoming::Ack(ack) = *packet else { return };
        let (client, history) = (Arc::clone(&self.plan.client), &self.cluster.history);
        match self.under_way.acknowledge(ack) {
            Outcome::Accepted(Unacknowledged { message, .. }) => {
                history.note(Event::Acknowledged { client, message });
            }
            Outcome::Refused(Unacknowledged { message, .. }) => {
                history.note(Event::Refused { client, message, reason: ack.reason.as_u8() });
            }
            Outcome::Completed(_) | Outcome::Stale | Outcome::Mismatched => {}
        }
        connection.acknowledge(ack.reply());
    }
}

impl Unacknowledged {
    fn packet(&self, packet_id: PacketId, dup: bool) -> Outgoing<'_> {
        Outgoing {
            topic: &self.message.topic,
            seq: self.message.seq,
            qos: self.qos,
            is_retained: self.is_retained,
            dup,
            packet_id,
        }
    }
}
