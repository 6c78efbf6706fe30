//! Seeded fault injection.

mod links;
mod storage;

use std::time::Duration;

use broker_core::types::NodeId;

use crate::cluster::Cluster;
use crate::counters::Count;
use crate::disk::LARGE_BYTES;
use crate::environment::{elapsed, sleep, spawn};
use crate::event::Event;
use crate::membership;
use crate::node::crash;
use crate::random::Random;

pub(crate) use links::break_links;
pub(crate) use storage::damage;

/// The faults, each named by one of its counters, with its weight.
const FAULTS: [(Count, usize); 25] = [
    (Count::Killed, 4),
    (Count::KilledInWrite, 3),
    (Count::AllKilled, 1),
    (Count::CutOff, 4),
    (Count::PairCut, 2),
    (Count::LinksSlow, 1),
    (Count::HandedOver, 1),
    (Count::VoteMoved, 2),
    (Count::TakenOut, 1),
    (Count::ClockAhead, 4),
    (Count::DefinitionRemoved, 1),
    (Count::DialsBlocked, 1),
    (Count::DiskSlow, 1),
    (Count::DiskHung, 1),
    (Count::DiskFull, 2),
    (Count::DiskLost, 2),
    (Count::DamageDuringJoin, 2),
    (Count::WriteFailed, 2),
    (Count::SyncFailed, 2),
    (Count::BitFlipped, 2),
    (Count::FileTruncated, 2),
    (Count::FileMissing, 2),
    (Count::FileStale, 2),
    (Count::DirectoryStale, 1),
    (Count::SectorUnreadable, 2),
];

/// Injects a random subset of the faults until `until`, then ends those that remain. Damage is left
/// for the cluster to repair, and a wrong clock stays wrong.
pub(crate) async fn harm(cluster: &Cluster, random: &mut Random, until: Duration) {
    let share = 15 + random.below(70);
    // Faults would lose in-memory sessions, so those runs rely on client churn.
    let is_chosen = |_: &(Count, usize)| !cluster.features.in_memory && random.percent(share);
    let chosen: Vec<_> = FAULTS.into_iter().filter(is_chosen).collect();
    cluster.history.note(Event::Chosen(format!("Faults {chosen:?}")));
    let chosen: Vec<_> = chosen.into_iter().flat_map(|(kind, weight)| vec![kind; weight]).collect();
    let wrong_clock = random.place(cluster.size());
    while elapsed() < until {
        sleep(random.millis(100, 2200)).await;
        let place = random.place(cluster.size());
        let Some(&kind) = chosen.get(random.place(chosen.len())) else { continue };
        match kind {
            Count::Killed => kill(cluster, random, place),
            Count::KilledInWrite => storage::crash_in_write(cluster, random, place),
            Count::AllKilled => kill_all(cluster, random),
            Count::CutOff => isolate(cluster, random, place),
            Count::PairCut => split_pair(cluster, random, place),
            Count::LinksSlow => slow_links(cluster, random, place),
            Count::HandedOver => transfer(cluster),
            Count::VoteMoved => move_vote(cluster, random),
            Count::TakenOut => take_out(cluster, random),
            Count::ClockAhead => set_clock(cluster, random, wrong_clock),
            Count::DefinitionRemoved => crate::archive::remove_definition(cluster, random),
            Count::DiskSlow => storage::slow_disk(cluster, random, place),
            Count::DiskHung => storage::hang_disk(cluster, random, place),
            Count::DialsBlocked => links::block_dials(cluster, random),
            Count::DiskFull => storage::fill_disk(cluster, random, place),
            _ => {
                let random = Random::new(random.number(), "damage");
                spawn(storage::destroy(cluster.clone(), random, place, kind));
            }
        }
    }
    cluster.network.heal();
    cluster.take_all_in();
    for disk in (0..cluster.size()).map(|place| cluster.disk(place)) {
        let mut volume = disk.volume();
        (volume.is_slow, volume.is_hung) = (false, false);
        (volume.failure, volume.capacity) = (None, LARGE_BYTES);
    }
    cluster.history.note(Event::Healed);
}

/// Corrects a system clock, or sets it wrong by seconds to twelve days, possibly across a restart.
fn set_clock(cluster: &Cluster, random: &mut Random, place: usize) {
    let scale = 1000 << (4 + random.below(17));
    let error = random.below(scale) as i64 * [-1, -1, 0, 1, 1][random.place(5)];
    let before = cluster.place(place, |host| host.clock.set_error(error));
    let kind = if error > before { Count::ClockAhead } else { Count::ClockBack };
    note(cluster, kind, format!("the clock of place {place} is off by {error} ms"));
    if random.percent(30) {
        kill(cluster, random, place);
    }
}

fn note(cluster: &Cluster, kind: Count, what: String) {
    cluster.history.note(Event::Fault { kind, what });
}

fn kill(cluster: &Cluster, random: &mut Random, place: usize) {
    let pause = random.millis(50, 5000);
    cluster.history.count(Count::Killed);
    crash(cluster, place, random.percent(70), "it is killed", pause);
}

fn kill_all(cluster: &Cluster, random: &mut Random) {
    cluster.history.count(Count::AllKilled);
    for place in 0..cluster.size() {
        let pause = random.millis(50, 3000);
        crash(cluster, place, true, "all are killed", pause);
    }
}

/// Restores these link directions after a delay.
fn repair_later(cluster: &Cluster, pause: Duration, directions: Vec<(NodeId, NodeId)>) {
    let network = cluster.network.clone();
    spawn(async move {
        sleep(pause).await;
        network.repair(&directions);
    });
}

/// Partitions a broker from its peers, in one or both directions.
fn isolate(cluster: &Cluster, random: &mut Random, place: usize) {
    let Some(node) = cluster.node(place) else { return };
    let (hears, speaks) = match random.below(4) {
        0 => (true, false),
        1 => (false, true),
        _ => (false, false),
    };
    let mut directions = Vec::new();
    for other in cluster.nodes().iter().filter(|other| other.id != node.id) {
        if !speaks {
            directions.push((node.id, other.id));
        }
        if !hears {
            directions.push((other.id, node.id));
        }
    }
    let pause = random.millis(300, 9000);
    let (kind, how) = match (hears, speaks) {
        (true, _) => (Count::NotHeard, "is not heard"),
        (_, true) => (Count::HearsNobody, "hears nobody"),
        _ => (Count::CutOff, "is cut off"),
    };
    note(cluster, kind, format!("{} {how} for {} ms", node.id, pause.as_millis()));
    block(cluster, pause, directions);
}

/// Partitions two brokers from each other, in one or both directions.
fn split_pair(cluster: &Cluster, random: &mut Random, place: usize) {
    let other = (place + 1) % cluster.size();
    let (Some(one), Some(other)) = (cluster.node(place), cluster.node(other)) else { return };
    let mut directions = vec![(one.id, other.id)];
    if random.percent(60) {
        directions.push((other.id, one.id));
    }
    let pause = random.millis(300, 8000);
    let ways = directions.len();
    let kind = if ways == 2 { Count::PairCut } else { Count::PairCutOneWay };
    let millis = pause.as_millis();
    let what = format!("{} to {} is cut ({ways}) for {millis} ms", one.id, other.id);
    note(cluster, kind, what);
    block(cluster, pause, directions);
}

fn block(cluster: &Cluster, pause: Duration, directions: Vec<(NodeId, NodeId)>) {
    for (from, to) in &directions {
        cluster.network.block(*from, *to);
    }
    repair_later(cluster, pause, directions);
}

fn slow_links(cluster: &Cluster, random: &mut Random, place: usize) {
    let Some(node) = cluster.node(place) else { return };
    let (millis, pause) = (50 + random.below(700), random.millis(500, 6000));
    let mut directions = Vec::new();
    for other in cluster.nodes().iter().filter(|other| other.id != node.id) {
        directions.extend([(node.id, other.id), (other.id, node.id)]);
    }
    for (from, to) in &directions {
        cluster.network.slow(*from, *to, millis);
    }
    note(cluster, Count::LinksSlow, format!("links of {} are slow by {millis} ms", node.id));
    repair_later(cluster, pause, directions);
}

fn transfer(cluster: &Cluster) {
    if let Some((leader, _)) = membership::leader(cluster) {
        let what = format!("{} is to hand leadership over", leader.id);
        note(cluster, Count::HandedOver, what);
        spawn(async move { drop(leader.raft.transfer_leader(None).await) });
    }
}

/// The slots of the desired voters, and those of the other brokers.
fn by_vote(cluster: &Cluster) -> (Vec<usize>, Vec<usize>) {
    (0..cluster.size()).partition(|place| cluster.is_to_vote(*place))
}

/// Replaces a voter with another broker.
fn move_vote(cluster: &Cluster, random: &mut Random) {
    let (voting, others) = by_vote(cluster);
    if others.is_empty() {
        return;
    }
    let (from, to) = (voting[random.place(voting.len())], others[random.place(others.len())]);
    if cluster.move_vote(from, to) {
        note(cluster, Count::VoteMoved, format!("the vote of place {from} goes to place {to}"));
    }
}

/// Temporarily removes a learner from the cluster.
fn take_out(cluster: &Cluster, random: &mut Random) {
    let (_, others) = by_vote(cluster);
    let Some(place) = others.get(random.place(others.len())).copied() else { return };
    if !cluster.take_out(place) {
        return;
    }
    note(cluster, Count::TakenOut, format!("place {place} is no member for a while"));
    let (cluster, pause) = (cluster.clone(), random.millis(500, 8000));
    spawn(async move {
        sleep(pause).await;
        cluster.take_all_in();
    });
}
