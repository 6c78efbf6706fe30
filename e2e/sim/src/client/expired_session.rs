//! A client that reconnects after its session should have expired, unless a fault intervened.

use std::sync::Arc;
use std::time::Duration;

use super::connection::{Connection, Identity, Numbers};
use crate::cluster::Cluster;
use crate::environment::{elapsed, sleep};
use crate::event::{Event, ExpectedSession};
use crate::random::Random;

/// Its Session Expiry Interval in seconds.
const EXPIRY_SECONDS: u32 = 2;

/// The longest time for the cluster to notice a disconnect: four seconds half-open, plus a stall.
const NOTICED_WITHIN: Duration = Duration::from_secs(6);

/// Leaves a session offline, and checks it once it has expired on every clock.
pub(crate) async fn leave(cluster: &Cluster, random: &mut Random, numbers: &Numbers) {
    let client = Arc::from("leaver");
    let expiry_seconds = Some(EXPIRY_SECONDS);
    let identity = Identity { client: Arc::clone(&client), expiry_seconds };
    drop(Connection::open(cluster, &identity, random, numbers).await);
    let left = elapsed();
    let expiry = Duration::from_secs(EXPIRY_SECONDS.into());
    sleep(expiry + cluster.clocks_apart() + NOTICED_WITHIN).await;
    let connection = Connection::open(cluster, &identity, random, numbers).await;
    let (away, session_present) = (elapsed() - left, connection.session_present);
    cluster.history.note(Event::Returned {
        client,
        away,
        due: ExpectedSession::Over,
        session_present,
    });
}
