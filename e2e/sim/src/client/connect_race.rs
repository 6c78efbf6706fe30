//! A client that requests a new durable session on one broker, and starts again on another without
//! waiting for the response.

use std::sync::Arc;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;

use super::connection::{Connection, FOREVER_SECONDS, Identity, Numbers};
use crate::cluster::Cluster;
use crate::environment::sleep;
use crate::event::{Client, Event};
use crate::node::Node;
use crate::random::Random;

/// Who it is. Its server knows at once when it has left: what it asked for before is then older than
/// what it asks for next, wherever that is.
pub(crate) const HASTY: &str = "hasty";

/// Longest wait for the answer to what it gives up, in milliseconds: mostly the answer is under way
/// by then.
const PATIENCE_MILLIS_MAX: u64 = 60;

/// By then the server has closed the connection, also one that was held up.
const LEFT_WITHIN: Duration = Duration::from_millis(1200);

/// Far longer than a proposal may take.
const SETTLED_MILLIS_MAX: u64 = 7_000;

/// Its two ways to connect.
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
    /// Asks a broker for a session that ends with the connection, and leaves.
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

    /// Goes on with its durable session for a moment; false when there was none.
    pub(crate) async fn visit(
        &self,
        cluster: &Cluster,
        random: &mut Random,
        numbers: &Numbers,
    ) -> bool {
        Connection::open(cluster, &self.durable, random, numbers).await.session_present
    }
}

/// Comes and goes for as long as it is polled.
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
