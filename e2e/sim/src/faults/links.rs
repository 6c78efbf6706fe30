//! Faults of the links between two brokers that both keep running.

use std::time::Duration;

use super::{block, note, repair_later};
use crate::cluster::Cluster;
use crate::counters::Count;
use crate::environment::{elapsed, sleep};
use crate::membership;
use crate::random::Random;

/// Resets, interrupts and cuts links until `until`, independently of the other faults.
pub(crate) async fn break_links(cluster: Cluster, mut random: Random, until: Duration) {
    if cluster.features.in_memory || random.percent(40) {
        return;
    }
    loop {
        sleep(random.millis(200, 3000)).await;
        let (kind, rounds, outage) = match random.below(8) {
            0..3 => (Count::LinkReset, 1, Duration::ZERO),
            3..6 => (Count::LinkOutage, 1, random.millis(100, 4000)),
            6 => (Count::LinkFlapping, 5, random.millis(100, 1500)),
            _ => (Count::FollowersCut, 1, random.millis(8000, 16_000)),
        };
        let mut nodes = Vec::from_iter(cluster.nodes().iter().map(|node| node.id));
        if kind == Count::FollowersCut {
            let leader = membership::leader(&cluster).map(|(leader, _)| leader.id);
            nodes.retain(|node| Some(*node) != leader);
        }
        if nodes.len() < 2 {
            continue;
        }
        let [one, other] = [(); 2].map(|()| nodes.swap_remove(random.place(nodes.len())));
        for _ in 0..rounds {
            if elapsed() >= until {
                return;
            }
            let millis = outage.as_millis();
            note(&cluster, kind, format!("{one} and {other} lose their links for {millis} ms"));
            block(&cluster, outage, vec![(one, other), (other, one)]);
            if outage.is_zero() || random.percent(50) {
                cluster.network.reset(one, other);
            }
            sleep(outage + random.millis(50, 800)).await;
        }
    }
}

/// A firewall drops a random subset of the connections, each in the direction in which it is opened.
pub(super) fn block_dials(cluster: &Cluster, random: &mut Random) {
    let nodes = Vec::from_iter(cluster.nodes().iter().map(|node| node.id));
    let pairs = nodes.iter().flat_map(|from| nodes.iter().map(|to| (*from, *to)));
    let pairs = Vec::from_iter(pairs.filter(|(from, to)| from != to && random.percent(30)));
    let pause = random.millis(1000, 12_000);
    pairs.iter().for_each(|(from, to)| cluster.network.block_dial(*from, *to));
    note(cluster, Count::DialsBlocked, format!("{pairs:?} cannot dial for {pause:.1?}"));
    repair_later(cluster, pause, pairs);
}
