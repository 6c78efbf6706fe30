//! A client without a durable session that subscribes, receives for a while, and disconnects.

use std::sync::Arc;
use std::time::Duration;

use broker_core::types::QoS;
use mqtt_client::Ack;

use super::connection::{Connection, Identity, Numbers};
use super::packet::Incoming;
use crate::cluster::Cluster;
use crate::environment::{elapsed, sleep, spawn};
use crate::event::{Client, Event};
use crate::random::Random;

/// The subscribed topic prefix.
const PREFIX: &str = "t/";

/// Connects repeatedly until cancelled, each time for up to `millis_max`.
pub(crate) async fn listen(
    cluster: Cluster,
    client: Client,
    millis_max: u64,
    mut random: Random,
    numbers: Numbers,
) {
    let identity = Identity { client, expiry_seconds: None };
    loop {
        let mut connection = Connection::open(&cluster, &identity, &mut random, &numbers).await;
        let until = elapsed() + random.millis(1000, millis_max);
        connection.subscribe(&[PREFIX], QoS::AtLeastOnce);
        stay(&cluster, &identity.client, connection, until, Some(PREFIX)).await;
        sleep(random.millis(10, 1000)).await;
    }
}

/// Subscribes to a prefix, and stays until the broker disconnects it. A client named `GROUP.NUMBER`
/// joins a shared subscription.
pub(crate) async fn listen_once(
    cluster: &Cluster,
    client: &str,
    prefix: &'static str,
    random: &mut Random,
    numbers: &Numbers,
) {
    let identity = Identity { client: client.into(), expiry_seconds: None };
    let mut connection = Connection::open(cluster, &identity, random, numbers).await;
    let share = client.split_once('.').map(|(group, _)| format!("$share/{group}/"));
    connection.subscribe(&[&(share.unwrap_or_default() + prefix)], QoS::AtLeastOnce);
    let (cluster, until) = (cluster.clone(), elapsed() + Duration::from_secs(3600));
    spawn(async move { stay(&cluster, &identity.client, connection, until, Some(prefix)).await });
}

/// Records and acknowledges messages until the deadline. With a `promised` prefix, also records the
/// granted subscription, so that the invariants expect its messages.
pub(super) async fn stay(
    cluster: &Cluster,
    client: &Client,
    mut connection: Connection,
    until: Duration,
    promised: Option<&'static str>,
) {
    loop {
        let left = until.saturating_sub(elapsed());
        let packet = tokio::select! {
            biased;
            packet = connection.receive() => packet,
            () = sleep(left) => return,
        };
        match packet {
            None => return,
            Some(Incoming::SubAck { is_granted: true }) => {
                let Some(prefix) = promised else { continue };
                let (client, node) = (Arc::clone(client), connection.node);
                cluster.history.note(Event::Listens { client, node, prefix });
            }
            Some(Incoming::Publish { message, qos, is_retained, packet_id }) => {
                let client = Arc::clone(client);
                cluster.history.note(Event::Received { client, message, qos, is_retained });
                connection.acknowledge(Ack::for_publish(qos, packet_id));
            }
            Some(_) => {}
        }
    }
}
