//! A client that repeatedly subscribes to retained topics while their values change.

use std::sync::Arc;

use broker_core::types::QoS;

use super::connection::{Connection, Identity, Numbers};
use super::live_subscriber::stay;
use crate::cluster::Cluster;
use crate::environment::{elapsed, sleep};
use crate::event::{Client, Event};
use crate::random::Random;
use crate::scenario::RETAINED_PREFIX;

/// Connects and disconnects repeatedly until cancelled.
pub(crate) async fn watch(cluster: Cluster, client: Client, mut random: Random, numbers: Numbers) {
    let identity = Identity { client, expiry_seconds: None };
    loop {
        let connection = Connection::open(&cluster, &identity, &mut random, &numbers).await;
        look(&cluster, &identity.client, connection, &mut random).await;
        sleep(random.millis(10, 300)).await;
    }
}

async fn look(cluster: &Cluster, client: &Client, mut connection: Connection, random: &mut Random) {
    let node = connection.node;
    cluster.history.note(Event::Watches { client: Arc::clone(client), node });
    let qos = if random.percent(50) { QoS::AtMostOnce } else { QoS::AtLeastOnce };
    connection.subscribe(&[RETAINED_PREFIX], qos);
    let until = elapsed() + random.millis(500, 6000);
    stay(cluster, client, connection, until, None).await;
}
