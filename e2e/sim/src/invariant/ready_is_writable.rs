//! Invariant: a broker that stays ready accepts a durable publish, also during faults.

use std::time::Duration;

use openraft::AsyncRuntime;

use crate::client::{Numbers, Script};
use crate::cluster::Cluster;
use crate::counters::Count;
use crate::environment::{elapsed, sleep};
use crate::node::Node;
use crate::random::Random;
use crate::runtime::SimRuntime;

/// How long readiness may lag, including one [`LEADERLESS`] period.
const LAG: Duration = Duration::from_secs(15);

/// How long a broker stays ready each time that it loses the leader.
const LEADERLESS: Duration = Duration::from_secs(5);

/// Whether the broker stays ready for longer than readiness may lag.
async fn stays_ready(node: &Node) -> bool {
    let (since, mut had_leader, mut losses) = (elapsed(), true, 0_u32);
    while node.is_ready() {
        let has_leader = node.raft.status().has_leader_contact;
        losses += u32::from(std::mem::replace(&mut had_leader, has_leader) && !has_leader);
        if elapsed() >= since + LAG + LEADERLESS * losses.saturating_sub(1).min(2) {
            return true;
        }
        sleep(Duration::from_millis(200)).await;
    }
    false
}

/// Publishes retained messages, which always need a quorum, through one broker after another.
pub(crate) async fn probe_ready_brokers(cluster: Cluster, mut random: Random, numbers: Numbers) {
    for seq in 0.. {
        sleep(random.millis(200, 2000)).await;
        let place = random.place(cluster.size());
        let Some(node) = cluster.node(place) else { continue };
        let publish = async {
            loop {
                let attempt = async {
                    let client =
                        Script::connect(&cluster, place, "canary", false, &mut random, &numbers);
                    client.await?.store("canary", seq, 0, true).await
                };
                if let Ok(Ok(())) = SimRuntime::timeout(LAG / 3, attempt).await {
                    return;
                }
                sleep(Duration::from_millis(200)).await;
            }
        };
        tokio::select! {
            biased;
            is_ready = stays_ready(&node) => if is_ready {
                let what = format!("{} accepts nothing for {LAG:?}", node.id);
                cluster.history.violate(format!("ready_is_writable: {what}"));
            },
            () = publish => cluster.history.count(Count::ReadyProbed),
        }
    }
}
