//! A client with a durable session that loses its permission to subscribe. In half of the runs it
//! is offline at the time.

use std::sync::Arc;
use std::time::Duration;

use broker_core::types::QoS;
use mqtt_client::Ack;

use super::connection::{Connection, FOREVER_SECONDS, Identity, Numbers};
use super::packet::Incoming;
use crate::cluster::Cluster;
use crate::environment::sleep;
use crate::event::Event;
use crate::policy::{SLEEPER, SLEEPER_PREFIX};
use crate::random::Random;

/// Subscribes once, stays offline for a while, and then receives all deliveries.
pub(crate) async fn oversleep(cluster: Cluster, mut random: Random, numbers: Numbers) {
    let identity = Identity { client: Arc::from(SLEEPER), expiry_seconds: Some(FOREVER_SECONDS) };
    let mut away =
        Some(if random.percent(50) { random.millis(5_000, 20_000) } else { Duration::ZERO });
    loop {
        let mut connection = Connection::open(&cluster, &identity, &mut random, &numbers).await;
        if away.is_some() {
            connection.subscribe(&[SLEEPER_PREFIX], QoS::AtLeastOnce);
        }
        while let Some(packet) = connection.receive().await {
            match packet {
                Incoming::Publish { message, qos, packet_id, .. } => {
                    cluster.history.note(Event::SleeperReceived { message });
                    connection.acknowledge(Ack::for_publish(qos, packet_id));
                }
                Incoming::SubAck { .. } => {
                    drop(connection);
                    sleep(away.take().unwrap_or_default()).await;
                    break;
                }
                _ => {}
            }
        }
    }
}
