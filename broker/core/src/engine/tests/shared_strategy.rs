//! The strategies of Shared Subscriptions, on one engine and over several.

use std::collections::BTreeSet;

use super::bus::*;
use super::rig::*;
use crate::codec::packet::*;
use crate::engine::SharedSubscriptionStrategy as Strategy;
use crate::types::ConnectionId;

const FILTER: &str = "$share/g/#";

/// Three nodes with two members each.
fn cluster(strategy: Strategy) -> (Bus, Vec<(usize, ConnectionId)>) {
    with_members(Bus::new(3, strategy))
}

fn with_members(mut bus: Bus) -> (Bus, Vec<(usize, ConnectionId)>) {
    let mut members = Vec::new();
    for engine in 0..3 {
        for number in 0..2 {
            let at = bus.rigs[engine].client(&format!("member-{engine}-{number}"));
            bus.subscribe(engine, at, FILTER, AtLeastOnce);
            members.push((engine, at));
        }
    }
    (bus, members)
}

/// Publishes on an engine, and returns the indices of the receiving members.
fn publish_on(
    bus: &mut Bus,
    members: &[(usize, ConnectionId)],
    from: (usize, ConnectionId),
    topic: &str,
) -> Vec<usize> {
    bus.rigs[from.0].send(from.1, &Packet::Publish(publish(topic, AtMostOnce, 0, "x")));
    bus.carry();
    let count =
        |bus: &mut Bus, (engine, at): (usize, ConnectionId)| bus.rigs[engine].received(at).len();
    let hits =
        |(number, member): (usize, &(usize, ConnectionId))| vec![number; count(bus, *member)];
    members.iter().enumerate().flat_map(hits).collect()
}

#[test]
fn round_robin_gives_each_of_six_cluster_members_every_sixth_message() {
    let (mut bus, members) = cluster(Strategy::RoundRobin);
    let publisher = (1, bus.rigs[1].client("publisher"));
    for _ in 0..2 {
        let mut hit = BTreeSet::new();
        for _ in 0..6 {
            hit.extend(publish_on(&mut bus, &members, publisher, "t"));
        }
        assert_eq!(hit.len(), 6);
    }
}

/// The nodes of three brokers, and of three workers of one broker.
const LAYOUTS: [fn(usize) -> u64; 2] = [|engine| engine as u64, |_| 0];

/// Publishes one message every `gap` milliseconds, on the engines of `pattern` in turn. Returns how
/// many each member has received, and how many were forwarded.
fn shares(node: fn(usize) -> u64, pattern: &[usize], gap: u64, count: usize) -> ([usize; 6], u64) {
    let (mut bus, members) = with_members(Bus::with_nodes(3, Strategy::RoundRobin, node));
    let publishers = [0, 1, 2].map(|it| (it, bus.rigs[it].client(&format!("publisher-{it}"))));
    let mut counts = [0; 6];
    for &engine in pattern.iter().cycle().take(count) {
        let [member] = publish_on(&mut bus, &members, publishers[engine], "t")[..] else {
            panic!("not exactly one recipient")
        };
        counts[member] += 1;
        bus.rigs.iter_mut().for_each(|rig| rig.wait(gap));
    }
    (counts, bus.rigs.iter().map(|rig| rig.engine.counters().forwards_sent).sum())
}

#[test]
fn busy_engines_exchange_turns_instead_of_messages_and_every_member_keeps_its_share() {
    for (pattern, forwards_max) in
        [(&[0, 1, 2][..], 1_000), (&[0, 1], 2_500), (&[0, 0, 0, 0, 1, 1, 2], 2_500)]
    {
        for (counts, forwards) in LAYOUTS.map(|node| shares(node, pattern, 1, 6_000)) {
            assert!(counts.iter().all(|it| it.abs_diff(1_000) <= 30), "{pattern:?}: {counts:?}");
            assert!(forwards <= forwards_max, "{pattern:?}: {forwards}");
        }
    }
}

#[test]
fn shares_stay_equal_when_forwards_arrive_late_and_in_bursts() {
    for (node, burst) in LAYOUTS.into_iter().flat_map(|it| [7, 61, 233].map(|burst| (it, burst))) {
        let (mut bus, members) = with_members(Bus::with_nodes(3, Strategy::RoundRobin, node));
        let publishers = [0, 1, 2].map(|it| bus.rigs[it].client(&format!("publisher-{it}")));
        let mut counts = [0; 6];
        for (number, &engine) in [0, 0, 0, 1, 1, 2].iter().cycle().take(12_000).enumerate() {
            let message = Packet::Publish(publish("t", AtMostOnce, 0, "x"));
            bus.rigs[engine].send(publishers[engine], &message);
            // Engine 0 is the busy one, and reads its inbox rarely.
            bus.carry_messages_to(if number % burst == 0 { 0..3 } else { 1..3 });
            for (count, &(engine, member)) in counts.iter_mut().zip(&members) {
                *count += bus.rigs[engine].received(member).len();
            }
        }
        assert!(counts.iter().all(|it| it.abs_diff(2_000) <= 60), "{burst}: {counts:?}");
    }
}

#[test]
fn one_publisher_or_a_slow_group_keeps_a_strict_round_robin() {
    for node in LAYOUTS {
        assert_eq!(shares(node, &[1], 1, 900), ([150; 6], 600));
        assert_eq!(shares(node, &[0, 1, 2], 1_000, 900), ([150; 6], 600));
    }
}

#[test]
fn the_random_strategy_uses_every_member_and_delivers_each_message_once() {
    let (mut bus, members) = cluster(Strategy::Random);
    let publisher = (0, bus.rigs[0].client("publisher"));
    let mut counts = [0; 6];
    for _ in 0..300 {
        let hit = publish_on(&mut bus, &members, publisher, "t");
        assert_eq!(hit.len(), 1);
        counts[hit[0]] += 1;
    }
    assert!(counts.iter().all(|count| *count > 20), "{counts:?}");
}

#[test]
fn local_members_come_first_and_others_when_there_are_none() {
    let (mut bus, members) = cluster(Strategy::LocalFirst);
    let publisher = (1, bus.rigs[1].client("publisher"));
    let hit: Vec<_> = (0..4).flat_map(|_| publish_on(&mut bus, &members, publisher, "t")).collect();
    assert_eq!(hit.iter().filter(|number| **number == 2).count(), 2, "{hit:?}");
    assert_eq!(hit.iter().filter(|number| **number == 3).count(), 2, "{hit:?}");
    for number in [2, 3] {
        bus.lose(1, members[number].1);
    }
    let left = [members[0], members[1], members[4], members[5]];
    let hit: BTreeSet<_> =
        (0..4).flat_map(|_| publish_on(&mut bus, &left, publisher, "t")).collect();
    assert_eq!(hit.len(), 4);
}

#[test]
fn a_sticky_group_changes_its_member_only_when_that_leaves() {
    let (mut bus, mut members) = cluster(Strategy::Sticky);
    let publishers: Vec<_> = (0..3).map(|n| (n, bus.rigs[n].client("publisher"))).collect();
    let hits = |bus: &mut Bus, members: &[(usize, ConnectionId)]| -> BTreeSet<usize> {
        let all = publishers.iter().flat_map(|from| publish_on(bus, members, *from, "t"));
        all.collect()
    };
    let hit = hits(&mut bus, &members);
    assert_eq!(hit.len(), 1, "all nodes mean the same one");
    let stuck = *hit.first().unwrap();
    for engine in 0..3 {
        let at = bus.rigs[engine].client("late");
        bus.subscribe(engine, at, FILTER, AtLeastOnce);
        members.push((engine, at));
    }
    assert_eq!(hits(&mut bus, &members), hit);
    let (engine, at) = members.remove(stuck);
    bus.lose(engine, at);
    assert_eq!(publish_on(&mut bus, &members, publishers[0], "t").len(), 1);
}

#[test]
fn topic_hashing_selects_the_same_member_on_every_engine() {
    let (mut bus, members) = cluster(Strategy::HashTopic);
    let publishers: Vec<_> = (0..3).map(|n| (n, bus.rigs[n].client("publisher"))).collect();
    let mut seen = BTreeSet::new();
    for number in 0..40 {
        let topic = format!("device/{number}");
        let all = publishers.iter().flat_map(|at| publish_on(&mut bus, &members, *at, &topic));
        let hit: BTreeSet<_> = all.collect();
        assert_eq!(hit.len(), 1, "{topic}");
        seen.extend(hit);
    }
    assert_eq!(seen.len(), 6, "topics spread over the members");
}

#[test]
fn client_hashing_selects_the_same_member_for_every_topic() {
    let (mut bus, members) = cluster(Strategy::HashClient);
    let mut seen = BTreeSet::new();
    for number in 0..40 {
        let client_id = format!("publisher-{number}");
        let mut hit = BTreeSet::new();
        for engine in 0..2 {
            let from = (engine, bus.rigs[engine].client(&client_id));
            for topic in ["a", "b/c"] {
                hit.extend(publish_on(&mut bus, &members, from, topic));
            }
        }
        assert_eq!(hit.len(), 1, "{client_id}");
        seen.extend(hit);
    }
    assert_eq!(seen.len(), 6, "publishers spread over the members");
}
