//! Devices without durable sessions that announce themselves and leave wills, and their subscribers.
//!
//! A connection announces itself with an even number, and its will has the next one.

use std::sync::Arc;
use std::time::Duration;

use broker_core::codec::packet::{Will, WillProperties};
use broker_core::types::{PacketId, QoS};
use mqtt_client::Ack;
use openraft::AsyncRuntime;
use tokio::sync::Notify;

use super::connection::{Connection, FOREVER_SECONDS, Identity, Numbers, Outgoing};
use super::packet::Incoming;
use crate::cluster::Cluster;
use crate::environment::{sleep, spawn};
use crate::event::{Event, MessageId};
use crate::liveness::within;
use crate::node::Node;
use crate::random::Random;
use crate::runtime::SimRuntime;

const PREFIX: &str = "presence/";

/// How long the cluster may take for a SUBACK, and for the last wills.
const PATIENCE: Duration = Duration::from_secs(30);

/// The tasks of the devices.
type Devices = Vec<<SimRuntime as AsyncRuntime>::JoinHandle<()>>;

/// Starts the subscribers, and then the devices.
pub(crate) async fn start(cluster: &Cluster, mut random: Random, numbers: &Numbers) -> Devices {
    let mut next = || Random::new(random.number(), "presence");
    for (name, expiry_seconds) in [("registrar", Some(FOREVER_SECONDS)), ("bystander", None)] {
        let (identity, is_in) = (Identity { client: name.into(), expiry_seconds }, Arc::default());
        spawn(observe(cluster.clone(), identity, Arc::clone(&is_in), next(), numbers.clone()));
        if SimRuntime::timeout(PATIENCE, is_in.notified()).await.is_err() {
            cluster.history.violate(format!("liveness: {name} has no SUBACK"));
        }
    }
    let device = |number| come_and_go(cluster.clone(), number, next(), numbers.clone());
    (0..4).map(device).map(SimRuntime::spawn).collect()
}

/// Waits until the devices have left, and the replicated state has no wills. On timeout, describes
/// those that remain.
pub(crate) async fn rest(cluster: &Cluster, devices: Devices) -> Option<String> {
    let _ = SimRuntime::timeout(PATIENCE, futures::future::join_all(devices)).await;
    let has_wills = |node: &Arc<Node>| node.raft.state().wills().totals() != (0, 0);
    let left = || cluster.nodes().iter().any(has_wills).then(|| "a will is still kept".to_owned());
    let left = within(PATIENCE, left).await;
    // The last wills are still in flight to the subscriber.
    sleep(Duration::from_secs(2)).await;
    left
}

/// Even-numbered devices reconnect with the same client ID. Odd-numbered ones never do.
async fn come_and_go(cluster: Cluster, number: u64, mut random: Random, numbers: Numbers) {
    let (returns, qos) = (number.is_multiple_of(2), QoS::AtLeastOnce);
    for seq in (2..).step_by(2).take_while(|_| !cluster.is_ending()) {
        sleep(random.millis(1, 60)).await;
        let Some(node) = cluster.node(random.place(cluster.size())) else { continue };
        let client = format!("sensor-{number}-{}", if returns { 0 } else { seq });
        let (topic, payload) = (&*format!("{PREFIX}{client}"), format!("{}", seq + 1));
        let (payload, properties) = (payload.as_bytes(), WillProperties::default());
        let will = Some(Will { topic, payload, qos, retain: false, properties });
        let identity = Identity { client: client.into(), expiry_seconds: None };
        let opening =
            Connection::open_with(&cluster, &node, &identity, will, &mut random, &numbers);
        let Some(mut connection) = opening.await else { continue };
        if !returns && !cluster.features.in_memory {
            let message = MessageId { topic: topic.into(), seq: seq + 1 };
            cluster.history.note(Event::WillOwed { message });
        }
        let (is_retained, dup, packet_id) = (false, false, PacketId::MIN);
        connection.publish(&Outgoing { topic, seq, qos, is_retained, dup, packet_id });
        let closed = async { while connection.receive().await.is_some() {} };
        let _ = SimRuntime::timeout(random.millis(50, 2500), closed).await;
    }
}

async fn observe(
    cluster: Cluster,
    identity: Identity,
    is_in: Arc<Notify>,
    mut random: Random,
    numbers: Numbers,
) {
    let is_durable = identity.expiry_seconds.is_some();
    loop {
        let mut connection = Connection::open(&cluster, &identity, &mut random, &numbers).await;
        connection.subscribe(&[PREFIX], QoS::AtLeastOnce);
        while let Some(packet) = connection.receive().await {
            match packet {
                Incoming::Publish { message, qos, packet_id, .. } => {
                    let client = Arc::clone(&identity.client);
                    cluster.history.note(Event::Presence { client, is_durable, message });
                    connection.acknowledge(Ack::for_publish(qos, packet_id));
                }
                Incoming::SubAck { is_granted: true } => is_in.notify_one(),
                Incoming::SubAck { is_granted: false } => break,
                _ => {}
            }
        }
    }
}
