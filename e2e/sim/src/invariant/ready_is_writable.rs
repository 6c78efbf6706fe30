//! Invariant: a broker that stays ready accepts a durable publish, also during faults.

use std::time::Duration;

use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;

use crate::client::{Numbers, Script};
use crate::cluster::Cluster;
use crate::counters::Count;
use crate::environment::sleep;
use crate::liveness::within;
use crate::random::Random;

/// How long readiness may lag. A broker stays ready for five seconds without a leader.
const LAG: Duration = Duration::from_secs(15);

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
        let claim = || node.is_ready().then(|| format!("{} accepts nothing for {LAG:?}", node.id));
        tokio::select! {
            biased;
            claim = within(LAG, claim) => if let Some(what) = claim {
                cluster.history.violate(format!("ready_is_writable: {what}"));
            },
            () = publish => cluster.history.count(Count::ReadyProbed),
        }
    }
}
