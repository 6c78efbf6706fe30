//! A client without a durable session that keeps reconnecting with another client's ID.

use broker_core::types::QoS;

use super::connection::{Connection, Identity, Numbers};
use super::live_subscriber::stay;
use crate::cluster::Cluster;
use crate::environment::{elapsed, sleep};
use crate::event::Client;
use crate::random::Random;

/// Connects and disconnects repeatedly until cancelled.
pub(crate) async fn wander(cluster: Cluster, client: Client, mut random: Random, numbers: Numbers) {
    let identity = Identity { client, expiry_seconds: None };
    loop {
        let mut connection = Connection::open(&cluster, &identity, &mut random, &numbers).await;
        let until = elapsed() + random.millis(100, 4000);
        connection.subscribe(&[""], QoS::AtLeastOnce);
        stay(&cluster, &identity.client, connection, until, None).await;
        sleep(random.millis(10, 1500)).await;
    }
}
