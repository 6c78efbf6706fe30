//! A subscriber with a durable session that tracks the QoS 2 messages it has received.

use std::sync::Arc;
use std::time::Duration;

use broker_core::types::QoS;
use mqtt_client::{Ack, AckKind, Inbox};

use super::connection::{Connection, FOREVER_SECONDS, Identity, Numbers};
use super::offline_time::OfflineTime;
use super::packet::Incoming;
use crate::cluster::Cluster;
use crate::environment::{elapsed, sleep};
use crate::event::{Client, Event, ExpectedSession};
use crate::random::Random;

/// The polling interval during a long offline period.
const LOOK: Duration = Duration::from_millis(200);

/// A client with an expiring session disconnects once in this many polls.
const LEAVE_LOOKS: u64 = 30;

/// The percentage of long offline periods, for a client with an expiring session.
const LONG_PERCENT: u64 = 30;

/// A subscriber's workload.
#[derive(Debug, Clone)]
pub(crate) struct SubscriberPlan {
    pub(crate) client: Client,
    /// The subscribed topic prefixes.
    pub(crate) prefixes: &'static [&'static str],
    pub(crate) qos: QoS,
    /// The Session Expiry Interval. Clients with expiring sessions disconnect often, for periods
    /// both shorter and longer than this.
    pub(crate) expiry_seconds: u32,
}

struct Subscriber {
    cluster: Cluster,
    plan: SubscriberPlan,
    random: Random,
    is_subscribed: bool,
    had_session: bool,
    absence: Option<OfflineTime>,
    inbox: Inbox,
}

/// Receives messages until cancelled.
pub(crate) async fn subscribe(
    cluster: Cluster,
    plan: SubscriberPlan,
    random: Random,
    numbers: Numbers,
) {
    let expiry_seconds = Some(plan.expiry_seconds);
    let identity = Identity { client: Arc::clone(&plan.client), expiry_seconds };
    let mut subscriber = Subscriber {
        cluster,
        plan,
        random,
        is_subscribed: false,
        had_session: false,
        absence: None,
        inbox: Inbox::default(),
    };
    loop {
        let cluster = subscriber.cluster.clone();
        let connection =
            Connection::open(&cluster, &identity, &mut subscriber.random, &numbers).await;
        subscriber.run(connection).await;
        // Some messages must arrive while the client is offline.
        subscriber.stay_away().await;
    }
}

impl Subscriber {
    async fn run(&mut self, mut connection: Connection) {
        self.come_back(connection.session_present);
        if !connection.session_present {
            if self.had_session && !self.expires() {
                let client = Arc::clone(&self.plan.client);
                self.cluster.history.note(Event::SessionLost { client });
            }
            self.inbox.clear();
        }
        self.had_session = true;
        if !self.is_subscribed {
            connection.subscribe(self.plan.prefixes, self.plan.qos);
        }
        self.serve(&mut connection).await;
        self.absence = Some(OfflineTime::begin(&self.cluster, connection.node));
    }

    async fn serve(&mut self, connection: &mut Connection) {
        loop {
            let look = self.random.millis(10, 200);
            tokio::select! {
                biased;
                packet = connection.receive() => match packet {
                    Some(packet) => self.take(connection, packet),
                    None => return,
                },
                () = sleep(look) => {
                    let leaves = self.expires() && self.random.below(LEAVE_LOOKS) == 0;
                    if (leaves || connection.is_to_break()) && !self.cluster.is_ending() {
                        return;
                    }
                }
            }
        }
    }

    const fn expires(&self) -> bool {
        self.plan.expiry_seconds < FOREVER_SECONDS
    }

    /// Resubscribes if the session is uncertain: an earlier connection whose CONNACK was lost may
    /// have started a new one.
    fn come_back(&mut self, session_present: bool) {
        let Some(absence) = self.absence.take().filter(|_| self.expires()) else { return };
        let (client, expiry) = (&self.plan.client, self.plan.expiry_seconds);
        let due = absence.end(&self.cluster, client, expiry, session_present);
        self.is_subscribed &= due == ExpectedSession::Kept;
    }

    async fn stay_away(&mut self) {
        if !self.expires() || !self.random.percent(LONG_PERCENT) {
            return sleep(self.random.millis(1, 1500)).await;
        }
        let until =
            elapsed() + self.random.millis(1500, 1500 * u64::from(self.plan.expiry_seconds));
        while elapsed() < until && !self.cluster.is_ending() {
            sleep(LOOK).await;
        }
    }

    fn take(&mut self, connection: &mut Connection, packet: Incoming) {
        match packet {
            Incoming::SubAck { is_granted: true } => {
                self.is_subscribed = true;
                for prefix in self.plan.prefixes {
                    let client = Arc::clone(&self.plan.client);
                    self.cluster.history.note(Event::Subscribed { client, prefix });
                }
            }
            Incoming::Publish { message, qos, is_retained, packet_id } => {
                if self.inbox.receive(qos, packet_id) {
                    let client = Arc::clone(&self.plan.client);
                    let event = Event::Received { client, message, qos, is_retained };
                    self.cluster.history.note(event);
                }
                connection.acknowledge(Ack::for_publish(qos, packet_id));
            }
            Incoming::Ack(Ack { kind: AckKind::PubRel, packet_id, .. }) => {
                connection.acknowledge(Some(self.inbox.release(packet_id)));
            }
            _ => {}
        }
    }
}
