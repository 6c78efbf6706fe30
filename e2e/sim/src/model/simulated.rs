//! Connects a script's clients to three simulated brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use openraft::AsyncRuntime;
use tokio::sync::mpsc::{self, error::TryRecvError};

use super::clients::Network;
use super::script::Script;
use crate::cluster::{Cluster, VOTERS};
use crate::counters::Tally;
use crate::environment::{sleep, spawn};
use crate::features::Features;
use crate::history::History;
use crate::random::Random;
use crate::runtime::SimRuntime;
use crate::worker::FromClient;
use crate::{liveness, membership, node, policy};

/// The capacity of a client's receive queue, in chunks.
const QUEUE_MAX: usize = 4_096;

struct Simulated {
    workers: Vec<mpsc::Sender<FromClient>>,
    connections: BTreeMap<usize, (usize, mpsc::Receiver<Bytes>)>,
}

impl Network for Simulated {
    // Simulated workers stall for up to half a second.
    const QUIET_TICKS: u64 = 1_000;
    const IS_MOSQUITTO: bool = false;

    fn open(&mut self, connection: usize, worker: usize) {
        let (bytes, receiver) = mpsc::channel(QUEUE_MAX);
        self.connections.insert(connection, (worker, receiver));
        let _ = self.workers[worker]
            .try_send(FromClient::Open { connection: connection as u64, bytes });
    }

    fn send(&mut self, connection: usize, bytes: Vec<u8>) {
        let (worker, connection) = (self.connections[&connection].0, connection as u64);
        let _ = self.workers[worker].try_send(match bytes.is_empty() {
            true => FromClient::Close { connection },
            false => FromClient::Bytes { connection, bytes: bytes.into() },
        });
    }

    fn receive(&mut self, connection: usize) -> Option<Vec<u8>> {
        match self.connections.get_mut(&connection)?.1.try_recv() {
            Err(TryRecvError::Disconnected) => None,
            received => Some(received.unwrap_or_default().into()),
        }
    }

    async fn tick(&mut self) {
        sleep(Duration::from_millis(2)).await;
    }
}

/// `seed` determines the timing.
pub(super) fn check(script: &Script, seed: u64) -> Result<(), String> {
    SimRuntime::with_seed(seed).block_on(async {
        let network = crate::network::Network::new(Random::new(seed, "network"), Tally::default());
        let history = History::new(Vec::new(), Tally::default());
        let cluster = Cluster::new(
            network,
            history,
            VOTERS,
            Features::default(),
            &mut Random::new(seed, "world"),
        );
        spawn(node::keep_running(cluster.clone()));
        spawn(membership::keep(cluster.clone()));
        liveness::serving(&cluster).await.map_or(Ok(()), Err)?;
        policy::establish(&cluster).await;
        let nodes = cluster.nodes();
        let workers = nodes.iter().flat_map(|node| node.workers.clone()).collect();
        super::compare(Simulated { workers, connections: BTreeMap::new() }, script, seed).await
    })
}
