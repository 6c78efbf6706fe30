//! Tests that an older connection's requests, delayed by a partition, do not affect the session of
//! a newer connection.

use std::time::Duration;

use openraft::AsyncRuntime;

use crate::client::{Numbers, RacingClient};
use crate::cluster::Cluster;
use crate::counters::Tally;
use crate::environment::{sleep, spawn};
use crate::history::History;
use crate::network::Network;
use crate::node::start;
use crate::random::Random;
use crate::runtime::SimRuntime;
use crate::{liveness, membership, policy};

/// Milliseconds from CONNECT to the partition. The range starts before the claim request and ends
/// after the old session's removal.
const CUTS: std::ops::Range<u64> = 2..40;

/// The delay from the partition to the new session, and from then until it heals. Short enough that
/// earlier proposals don't time out.
const PART: Duration = Duration::from_millis(1500);

#[test]
fn a_discard_delayed_by_a_partition_does_not_end_a_newer_session() {
    SimRuntime::with_seed(1).block_on(async {
        let network = Network::new(Random::new(1, "network"), Tally::default());
        let history = History::new(Vec::new(), Tally::default());
        let random = &mut Random::new(1, "places");
        let cluster = Cluster::new(network, history, 3, Default::default(), random);
        for place in 0..3 {
            start(&cluster, place).await;
        }
        spawn(membership::keep(cluster.clone()));
        assert_eq!(liveness::serving(&cluster).await, None);
        policy::establish(&cluster).await;
        let (hasty, numbers) = (RacingClient::default(), Numbers::default());
        hasty.visit(&cluster, random, &numbers).await;
        for cut in CUTS {
            let (leader, _) = membership::leader(&cluster).unwrap();
            let node = cluster.nodes().into_iter().find(|node| node.id != leader.id).unwrap();
            let others: Vec<_> =
                cluster.nodes().iter().map(|node| node.id).filter(|id| *id != node.id).collect();
            let (network, id) = (cluster.network.clone(), node.id);
            spawn(async move {
                sleep(Duration::from_millis(cut)).await;
                for other in others {
                    network.block(id, other);
                    network.block(other, id);
                }
            });
            hasty.give_up(&cluster, &node, Duration::from_millis(100), random, &numbers).await;
            sleep(PART).await;
            hasty.visit(&cluster, random, &numbers).await;
            sleep(PART).await;
            cluster.network.heal();
            assert_eq!(liveness::serving(&cluster).await, None);
            sleep(Duration::from_secs(3)).await;
            assert!(hasty.visit(&cluster, random, &numbers).await, "cut after {cut} ms");
        }
    });
}
