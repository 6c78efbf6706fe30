//! The liveness check. After the last fault, the cluster must settle in bounded virtual time: all
//! brokers serve, every message has a response, and every acknowledged message is delivered. A
//! response may be a rejection, so each broker must then acknowledge one more message.

use std::time::Duration;

use broker_cluster::raft::RaftPhase;
use broker_core::types::QoS;

use crate::client::{Numbers, probe};
use crate::cluster::Cluster;
use crate::counters::Count;
use crate::environment::{elapsed, sleep};
use crate::event::MessageId;
use crate::membership;
use crate::random::Random;

/// The time limit from the last fault to quiescence.
const REST: Duration = Duration::from_secs(60);

/// The delivery deadline for an acknowledged message in a quiescent cluster.
const ARRIVAL: Duration = Duration::from_secs(5);

/// One of the clients that must receive the probe.
const RECEIVER: &str = "some";

/// The polling interval.
const LOOK: Duration = Duration::from_millis(200);

/// Polls until no condition is unmet. On timeout, returns the unmet condition.
pub(crate) async fn within(
    time: Duration,
    mut missing: impl FnMut() -> Option<String>,
) -> Option<String> {
    let until = elapsed() + time;
    loop {
        let what = missing();
        if what.is_none() || elapsed() >= until {
            return what;
        }
        sleep(LOOK).await;
    }
}

/// Waits until every broker serves. On timeout, returns the unmet condition.
pub(crate) async fn serving(cluster: &Cluster) -> Option<String> {
    within(REST, || not_serving(cluster)).await
}

/// Waits until the cluster is quiescent. On timeout, returns the unmet condition.
pub(crate) async fn rest(cluster: &Cluster) -> Option<String> {
    within(REST, || {
        let missing = not_serving(cluster).or_else(|| not_repaired(cluster));
        missing.or_else(|| unanswered(cluster)).or_else(|| not_arrived(cluster))
    })
    .await
}

/// Publishes a probe to each broker of a quiescent cluster, and reports any failure.
pub(crate) async fn working(
    cluster: &Cluster,
    random: &mut Random,
    numbers: &Numbers,
) -> Option<String> {
    for (seq, node) in (1..).zip(cluster.nodes()) {
        let message = match probe(cluster, &node, seq, random, numbers).await {
            Ok(message) => message,
            Err(missing) => return Some(missing),
        };
        let missing = within(ARRIVAL, || not_received(cluster, &message)).await;
        if missing.is_some() {
            return missing;
        }
        cluster.history.count(Count::Probed);
    }
    within(ARRIVAL, || not_arrived(cluster)).await
}

fn not_received(cluster: &Cluster, message: &MessageId) -> Option<String> {
    let has_come = cluster.history.oracle(|oracle| oracle.has_received(RECEIVER, message));
    (!has_come).then(|| format!("{message} has not reached {RECEIVER}"))
}

pub(crate) fn not_serving(cluster: &Cluster) -> Option<String> {
    let nodes = cluster.nodes();
    if let Some(place) = (0..cluster.size()).find(|place| cluster.node(*place).is_none()) {
        let error = cluster.place(place, |host| host.last_error.clone());
        return Some(format!("place {place} does not run: {error}"));
    }
    if !membership::is_settled(cluster) {
        let statuses: Vec<_> = nodes.iter().map(|node| (node.id, node.raft.status())).collect();
        return Some(format!("the membership is not what it is to be: {statuses:?}"));
    }
    let closed = nodes
        .iter()
        .find(|node| node.raft.status().phase != RaftPhase::Serving || !node.gate.is_open());
    closed.map(|node| {
        let (gate, status) = (node.gate.state(), node.raft.status());
        format!("{} does not serve: {gate:?}, {status:?}", node.id)
    })
}

fn not_repaired(cluster: &Cluster) -> Option<String> {
    let nodes = cluster.nodes();
    nodes.iter().find_map(|node| node.loss()).or_else(|| {
        let open = nodes.iter().find_map(|node| node.repair());
        open.or(cluster.damaging.try_lock().err().map(|_| "damage is not repaired".to_owned()))
    })
}

fn unanswered(cluster: &Cluster) -> Option<String> {
    let publishers = cluster.publishers();
    (publishers > 0).then(|| format!("{publishers} publishers wait for acknowledgements"))
}

fn not_arrived(cluster: &Cluster) -> Option<String> {
    let missing = cluster.history.oracle(|oracle| {
        let mut missing = oracle.missing(QoS::AtLeastOnce);
        missing.extend(oracle.missing(QoS::ExactlyOnce));
        missing
    });
    let (client, message) = missing.first()?;
    Some(format!("{message} has not reached {client} ({} such messages)", missing.len()))
}
