//! Tests of faults that leave all brokers running: broken or slow links, and hung disks.

use std::time::Duration;

use broker_cluster::raft::RaftRole;
use broker_core::types::NodeId;
use openraft::AsyncRuntime;

use crate::client::{Numbers, Script};
use crate::cluster::Cluster;
use crate::environment::sleep;
use crate::node::crash;
use crate::raft_test::three_voters;
use crate::random::Random;
use crate::runtime::SimRuntime;
use crate::{liveness, membership, policy};

/// The time from a fault until clients are served.
const RECOVERY: Duration = Duration::from_secs(15);

/// The (dialler, acceptor) pairs among the leader, which is 0, and two followers.
const LINKS: [(usize, usize); 6] = [(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)];

/// Waits until all brokers serve, and returns their slots, the leader's first.
async fn leader_first(cluster: &Cluster) -> [usize; 3] {
    assert_eq!(liveness::serving(cluster).await, None);
    let (leader, _) = membership::leader(cluster).unwrap();
    let first = (0..3).find(|place| node_id(cluster, *place) == leader.id).unwrap();
    [first, (first + 1) % 3, (first + 2) % 3]
}

fn node_id(cluster: &Cluster, place: usize) -> NodeId {
    cluster.place(place, |host| host.id)
}

/// Whether a broker commits a retained message of this size.
async fn serves(cluster: &Cluster, place: usize, bytes: usize, numbers: &Numbers) -> bool {
    let random = &mut Random::new(1, "client");
    let publish = async {
        let mut client = Script::connect(cluster, place, "canary", false, random, numbers).await?;
        client.store("canary", 1, bytes, true).await
    };
    SimRuntime::timeout(Duration::from_secs(2), publish).await.is_ok_and(|it| it.is_ok())
}

#[test]
fn two_brokers_that_can_dial_each_other_serve_with_any_combination_of_one_way_links() {
    SimRuntime::with_seed(1).block_on(async {
        let ((cluster, _), numbers) = (three_voters().await, Numbers::default());
        policy::establish(&cluster).await;
        for mask in (1..64).filter(|mask| (0..3).any(|pair| mask >> (2 * pair) & 3 == 0)) {
            let places = leader_first(&cluster).await;
            let blocked = (0..6).filter(|bit| mask >> bit & 1 == 1).map(|bit| LINKS[bit]);
            let blocked = Vec::from_iter(blocked);
            let id = |index: usize| node_id(&cluster, places[index]);
            blocked.iter().for_each(|(from, to)| cluster.network.block_dial(id(*from), id(*to)));
            sleep(RECOVERY).await;
            let mut serving = 0;
            for place in places {
                let is_ready = cluster.node(place).unwrap().is_ready();
                assert_eq!(serves(&cluster, place, 0, &numbers).await, is_ready, "{blocked:?}");
                serving += usize::from(is_ready);
            }
            assert_eq!(serving, 2, "{blocked:?}");
            assert!(cluster.nodes().iter().all(|node| node.hub.is_alive()), "{blocked:?}");
            cluster.network.heal();
        }
    });
}

#[test]
fn brokers_with_round_trips_of_250_ms_stay_ready_commit_and_replace_their_leader() {
    SimRuntime::with_seed(1).block_on(async {
        let ((cluster, _), numbers) = (three_voters().await, Numbers::default());
        policy::establish(&cluster).await;
        let (places, random) = (leader_first(&cluster).await, &mut Random::new(1, "client"));
        let mut commit = async |place: usize| {
            let client = Script::connect(&cluster, place, "far", true, random, &numbers).await;
            client.unwrap().store("far", 1, 0, true).await.unwrap();
        };
        cluster.network.move_apart(119);
        for _ in 0..100 {
            sleep(Duration::from_millis(200)).await;
            assert!(cluster.nodes().iter().all(|node| node.is_ready()));
        }
        for place in places {
            commit(place).await;
        }
        assert_eq!(membership::leader(&cluster).unwrap().0.id, node_id(&cluster, places[0]));

        crash(&cluster, places[0], true, "the test ends it", Duration::ZERO);
        sleep(RECOVERY).await;
        for place in &places[1..] {
            commit(*place).await;
        }
    });
}

#[test]
fn a_broker_with_a_hung_disk_is_fenced_and_named_and_gets_no_entries_until_it_recovers() {
    const MESSAGE_BYTES: usize = 50_000;
    SimRuntime::with_seed(1).block_on(async {
        let ((cluster, _), numbers) = (three_voters().await, Numbers::default());
        policy::establish(&cluster).await;
        for role in [RaftRole::Follower, RaftRole::Leader] {
            let mut places = leader_first(&cluster).await;
            places.rotate_left(usize::from(role == RaftRole::Follower));
            let hung = cluster.node(places[0]).unwrap();
            hung.disk.volume().is_hung = true;
            assert!(serves(&cluster, places[1], MESSAGE_BYTES, &numbers).await);
            sleep(RECOVERY).await;
            for place in places {
                let (node, is_hung) = (cluster.node(place).unwrap(), place == places[0]);
                assert_eq!(node.raft.health_report().disk_hung, is_hung, "{role:?}");
                assert_eq!(node.is_ready(), !is_hung, "{role:?}");
                assert_eq!(serves(&cluster, place, 0, &numbers).await, !is_hung, "{role:?}");
            }
            let before = cluster.network.received_bytes(hung.id);
            sleep(RECOVERY).await;
            let bytes = cluster.network.received_bytes(hung.id) - before;
            assert!(bytes < 2 * MESSAGE_BYTES, "the {role:?} has received {bytes} bytes");
            hung.disk.volume().is_hung = false;
            assert_eq!(liveness::serving(&cluster).await, None);
            assert!(!hung.life.is_over() && !hung.raft.health_report().disk_hung);
        }
    });
}

#[test]
fn brokers_stay_ready_while_their_quorum_depends_on_a_hung_disk() {
    SimRuntime::with_seed(1).block_on(async {
        let ((cluster, _), numbers) = (three_voters().await, Numbers::default());
        policy::establish(&cluster).await;
        let [leader, follower, stopped] = leader_first(&cluster).await;
        crash(&cluster, stopped, true, "the test ends it", Duration::ZERO);
        for hung in [follower, leader] {
            cluster.disk(hung).volume().is_hung = true;
            assert!(!serves(&cluster, leader, 0, &numbers).await);
            sleep(2 * RECOVERY).await;
            assert!(cluster.node(hung).unwrap().raft.health_report().disk_hung);
            assert!(cluster.nodes().iter().all(|node| node.is_ready()), "place {hung}");
            cluster.disk(hung).volume().is_hung = false;
            sleep(RECOVERY).await;
            assert!(serves(&cluster, leader, 0, &numbers).await);
        }
    });
}

#[test]
fn a_leader_with_a_hung_disk_keeps_leading_while_no_successor_could_be_elected() {
    SimRuntime::with_seed(1).block_on(async {
        let ((cluster, _), numbers) = (three_voters().await, Numbers::default());
        policy::establish(&cluster).await;
        // The pauses shift the stall against the brokers' timers.
        for (count, millis) in
            [2, 3].into_iter().flat_map(|it| [0, 250, 500, 750].map(|ms| (it, ms)))
        {
            let places = leader_first(&cluster).await;
            sleep(Duration::from_millis(millis)).await;
            let hang = |is_hung| {
                places[..count].iter().for_each(|it| cluster.disk(*it).volume().is_hung = is_hung);
            };
            hang(true);
            assert!(!serves(&cluster, places[0], 0, &numbers).await);
            sleep(2 * RECOVERY).await;
            assert!(cluster.nodes().iter().all(|it| it.is_ready() && it.hub.is_alive()), "{count}");
            hang(false);
            sleep(RECOVERY).await;
            assert!(serves(&cluster, places[0], 0, &numbers).await);
        }
    });
}

/// Connects a publisher and a subscriber to the two followers, whose link then fails for a while.
async fn clients_across_an_outage(outage: Duration) -> (Script, Script) {
    let ((cluster, _), numbers) = (three_voters().await, Numbers::default());
    policy::establish(&cluster).await;
    let ([_, here, there], random) = (leader_first(&cluster).await, &mut Random::new(1, "clients"));
    let publisher = Script::connect(&cluster, here, "publisher", false, random, &numbers).await;
    let subscriber = Script::connect(&cluster, there, "subscriber", false, random, &numbers).await;
    let (here, there) = (node_id(&cluster, here), node_id(&cluster, there));
    cluster.network.block(here, there);
    cluster.network.reset(here, there);
    SimRuntime::spawn(async move {
        sleep(outage).await;
        cluster.network.heal();
        sleep(2 * RECOVERY).await;
    });
    sleep(Duration::from_secs(1)).await;
    (publisher.unwrap(), subscriber.unwrap())
}

/// Outages that end at different points of the brokers' reconnect backoff, before a side is fenced.
fn outages() -> impl Iterator<Item = Duration> {
    (1_200..5_500).step_by(400).map(Duration::from_millis)
}

#[test]
fn a_subscription_made_during_a_link_outage_gets_each_retained_value_once_and_in_order() {
    for outage in outages() {
        SimRuntime::with_seed(1).block_on(async {
            let (mut publisher, mut subscriber) = clients_across_an_outage(outage).await;
            for seq in 1..=3 {
                publisher.store("state/door", seq, 0, true).await.unwrap();
            }
            subscriber.subscribe("state/");
            let values = subscriber.collect(9).await;
            let is_ordered = values.is_sorted_by(|a, b| a < b) && values.ends_with(&[3]);
            assert!(is_ordered, "{values:?} with an outage of {outage:?}");
        });
    }
}

#[test]
fn a_shared_subscription_made_during_a_link_outage_gets_every_message_after_its_suback() {
    for outage in outages() {
        SimRuntime::with_seed(1).block_on(async {
            let (mut publisher, mut subscriber) = clients_across_an_outage(outage).await;
            subscriber.subscribe("$share/workers/jobs/");
            subscriber.subscribed().await;
            publisher.store("jobs/new", 1, 0, false).await.unwrap();
            assert_eq!(subscriber.collect(2).await, [1], "{outage:?}");
        });
    }
}

#[test]
fn messages_for_a_group_member_on_a_broker_that_has_lost_power_reach_the_other_member() {
    const MESSAGES: u64 = 20;
    SimRuntime::with_seed(1).block_on(async {
        let ((cluster, _), numbers) = (three_voters().await, Numbers::default());
        policy::establish(&cluster).await;
        let (places, random) = (leader_first(&cluster).await, &mut Random::new(1, "clients"));
        let mut clients = Vec::new();
        for (place, name) in places.into_iter().zip(["survivor", "publisher", "victim"]) {
            let mut client =
                Script::connect(&cluster, place, name, false, random, &numbers).await.unwrap();
            if name != "publisher" {
                client.subscribe("$share/workers/jobs/");
                client.subscribed().await;
            }
            clients.push(client);
        }
        crash(&cluster, places[2], false, "the test ends it", 10 * RECOVERY);
        for seq in 1..=MESSAGES {
            clients[1].store("jobs/new", seq, 0, false).await.unwrap();
            sleep(Duration::from_millis(250)).await;
        }
        sleep(RECOVERY).await;
        let mut received = clients[0].collect(MESSAGES).await;
        received.sort_unstable();
        assert_eq!(received, Vec::from_iter(1..=MESSAGES));
    });
}

#[test]
fn a_leader_that_reconnects_to_its_followers_before_they_reconnect_to_it_keeps_leading() {
    SimRuntime::with_seed(1).block_on(async {
        let (cluster, _) = three_voters().await;
        policy::establish(&cluster).await;
        let places = leader_first(&cluster).await;
        let links = LINKS.map(|link| <[_; 2]>::from(link).map(|it| node_id(&cluster, places[it])));
        links.iter().for_each(|[from, to]| cluster.network.block_dial(*from, *to));
        let leader = cluster.node(places[0]).unwrap();
        let term = leader.raft.status().term;
        sleep(RECOVERY).await;
        cluster.network.repair(&[links[0].into(), links[2].into()]);
        let half_backoff = broker_cluster::LinkTiming::default().backoff_max / 2;
        sleep(half_backoff).await;
        cluster.network.repair(&[links[4].into(), links[5].into()]);
        sleep(half_backoff).await;
        cluster.network.heal();
        sleep(RECOVERY).await;
        let status = leader.raft.status();
        assert_eq!((status.role, status.term), (RaftRole::Leader, term));
    });
}
