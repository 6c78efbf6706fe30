//! A client that requests a new durable session on one broker, and starts again on another without
//! waiting for the response.

use std::sync::Arc;
use std::time::Duration;

use openraft::AsyncRuntime;

use super::connection::{Connection, FOREVER_SECONDS, Identity, Numbers};
use crate::cluster::Cluster;
use crate::environment::sleep;
use crate::event::{Client, Event};
use crate::node::Node;
use crate::random::Random;
use crate::runtime::SimRuntime;

/// The client ID. Its broker sees each disconnect immediately, so its requests are ordered even
/// across brokers.
pub(crate) const HASTY: &str = "hasty";

/// The longest wait before abandoning a CONNECT. The response is usually in flight by then.
const PATIENCE_MILLIS_MAX: u64 = 60;

/// The time for even a stalled broker to close the connection.
const LEFT_WITHIN: Duration = Duration::from_millis(1200);

/// Much longer than the proposal timeout.
const SETTLED_MILLIS_MAX: u64 = 7_000;

/// A client that connects with either a clean or a durable session.
pub(crate) struct RacingClient {
    clean: Identity,
    durable: Identity,
}

impl Default for RacingClient {
    fn default() -> Self {
        let client: Client = Arc::from(HASTY);
        Self {
            clean: Identity { client: Arc::clone(&client), expiry_seconds: None },
            durable: Identity { client, expiry_seconds: Some(FOREVER_SECONDS) },
        }
    }
}

impl RacingClient {
    /// Requests a clean session, and abandons the connection.
    pub(crate) async fn give_up(
        &self,
        cluster: &Cluster,
        node: &Node,
        patience: Duration,
        random: &mut Random,
        numbers: &Numbers,
    ) {
        let asked = Connection::open_at(cluster, node, &self.clean, random, numbers);
        drop(SimRuntime::timeout(patience, asked).await);
    }

    /// Briefly resumes the durable session. Returns false if it was missing.
    pub(crate) async fn visit(
        &self,
        cluster: &Cluster,
        random: &mut Random,
        numbers: &Numbers,
    ) -> bool {
        Connection::open(cluster, &self.durable, random, numbers).await.session_present
    }
}

/// Connects and disconnects repeatedly until cancelled.
pub(crate) async fn hurry(cluster: Cluster, mut random: Random, numbers: Numbers) {
    let hasty = RacingClient::default();
    loop {
        if let Some(node) = cluster.node(random.place(cluster.size())) {
            let patience = random.millis(1, PATIENCE_MILLIS_MAX);
            hasty.give_up(&cluster, &node, patience, &mut random, &numbers).await;
            sleep(LEFT_WITHIN).await;
        }
        hasty.visit(&cluster, &mut random, &numbers).await;
        sleep(random.millis(100, SETTLED_MILLIS_MAX)).await;
        if !hasty.visit(&cluster, &mut random, &numbers).await {
            cluster.history.note(Event::SessionLost { client: Arc::from(HASTY) });
        }
    }
}
