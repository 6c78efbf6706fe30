//! Tests of the Raft group in situations that need the exact timing of virtual time.

use std::sync::Arc;
use std::time::Duration;

use broker_cluster::WallClock;
use broker_cluster::raft::{ProposeError, RaftPhase, RaftRole};
use broker_core::cluster_state::Command;
use broker_core::engine::CommitLevel;
use broker_core::types::Millis;
use bytes::Bytes;
use openraft::AsyncRuntime;

use crate::cluster::Cluster;
use crate::counters::Tally;
use crate::environment::{elapsed, sleep, spawn};
use crate::history::History;
use crate::liveness::within;
use crate::membership;
use crate::network::Network;
use crate::node::{Node, crash, start};
use crate::random::Random;
use crate::runtime::SimRuntime;

const TIME: Duration = Duration::from_secs(30);

async fn brokers(count: usize) -> (Cluster, Vec<Arc<Node>>) {
    let network = Network::new(Random::new(1, "network"), Tally::default());
    let history = History::new(Vec::new(), Tally::default());
    let cluster =
        Cluster::new(network, history, count, Default::default(), &mut Random::new(1, "places"));
    for place in 0..count {
        start(&cluster, place).await;
    }
    let nodes = cluster.nodes();
    (cluster, nodes)
}

async fn eventually(what: &str, is_met: impl Fn() -> bool) {
    let missing = within(TIME, || (!is_met()).then(|| what.to_owned())).await;
    assert_eq!(missing, None);
}

async fn found(node: &Node) {
    node.raft.bootstrap().await.unwrap();
    eventually("a leader", || node.raft.status().role == RaftRole::Leader).await;
}

fn command() -> Command {
    Command::ExpireRetained { now: Millis(0), messages_max: 1 }
}

#[test]
fn a_proposal_queued_behind_an_abandoned_one_does_not_take_effect_later() {
    SimRuntime::with_seed(1).block_on(async {
        let (_cluster, nodes) = brokers(1).await;
        let raft = &nodes[0].raft;
        let first = raft.propose(&command());
        sleep(Duration::from_secs(3)).await;
        let second = raft.propose(&command());
        assert_eq!(first.await, Err(ProposeError::Unavailable));
        found(&nodes[0]).await;
        assert_eq!(second.await, Err(ProposeError::Unavailable));
        assert!(raft.propose(&command()).await.is_ok());
    });
}

#[test]
fn an_interrupted_voter_change_is_completed() {
    SimRuntime::with_seed(1).block_on(async {
        let (_cluster, nodes) = brokers(2).await;
        let (leader, other) = (&nodes[0], &nodes[1]);
        found(leader).await;
        eventually("a link", || leader.raft.status().leader == Some(leader.id)).await;
        let mut added = None;
        for _ in 0..100 {
            added = leader.raft.add_learner(other.id, &other.name, None).await.ok();
            if added.is_some() {
                break;
            }
            sleep(Duration::from_millis(50)).await;
        }
        assert!(added.is_some(), "{:?}", leader.raft.status());
        let is_settled = || leader.raft.status().is_membership_settled;
        eventually("the learner", is_settled).await;
        for is_voter in [true, false] {
            let change = async {
                match is_voter {
                    true => leader.raft.promote(other.id, None).await,
                    false => leader.raft.demote(other.id, None).await,
                }
            };
            // The caller drops the request as soon as the change has started.
            let mut change = Box::pin(change);
            while is_settled() {
                tokio::select! {
                    biased;
                    done = change.as_mut() => panic!("done before both sets were seen: {done:?}"),
                    () = sleep(Duration::from_micros(100)) => {}
                }
            }
            drop(change);
            eventually("the new set of voters", is_settled).await;
            let status = leader.raft.status();
            assert_eq!(status.member(other.id).map(|it| it.is_voter), Some(is_voter), "{status:?}");
        }
    });
}

#[test]
fn a_leader_that_restarts_immediately_leads_in_a_later_term() {
    SimRuntime::with_seed(1).block_on(async {
        let (cluster, nodes) = brokers(2).await;
        found(&nodes[0]).await;
        spawn(membership::keep(cluster.clone()));
        eventually("two voters", || membership::is_settled(&cluster)).await;
        let before = nodes[0].raft.status();
        assert_eq!(before.role, RaftRole::Leader);
        crash(&cluster, 0, true, "the test ends it", Duration::ZERO);
        start(&cluster, 0).await;
        eventually("a leader", || membership::leader(&cluster).is_some()).await;
        let (_, after) = membership::leader(&cluster).unwrap();
        assert!(after.term > before.term, "{after:?}");
    });
}

#[test]
fn the_scrub_reads_the_log_no_faster_than_its_rate_limit() {
    SimRuntime::with_seed(1).block_on(async {
        let (_cluster, nodes) = brokers(1).await;
        found(&nodes[0]).await;
        let started = elapsed();
        nodes[0].raft.scrub_files(crate::disk::SIZES.log_segment_bytes / 8).await;
        assert!(elapsed() - started >= Duration::from_secs(8));
    });
}

/// Starts three voters, each with confirmed state.
pub(crate) async fn three_voters() -> (Cluster, Vec<Arc<Node>>) {
    let (cluster, nodes) = brokers(3).await;
    found(&nodes[0]).await;
    spawn(membership::keep(cluster.clone()));
    eventually("three voters", || membership::is_settled(&cluster)).await;
    eventually("copies that count", || (0..3).all(|place| counts(&cluster, place))).await;
    (cluster, nodes)
}

/// Whether the broker in this slot has confirmed state, and so knows of every subscriber.
fn counts(cluster: &Cluster, place: usize) -> bool {
    let now = cluster.place(place, |place| place.clock).now();
    cluster.node(place).is_some_and(|node| node.raft.state().is_confirmed_at(now))
}

/// Measures how long the first broker waits for a committed entry to be applied everywhere.
async fn applied_everywhere(cluster: &Cluster, nodes: &[Arc<Node>]) -> Duration {
    let now = cluster.place(0, |place| place.clock).now();
    let proposed = nodes[0].raft.propose_sessions(now, Bytes::new()).await.unwrap();
    let since = elapsed();
    nodes[0].raft.wait_applied_everywhere(proposed.log_index).await;
    elapsed() - since
}

#[test]
fn a_suback_waits_until_a_partitioned_brokers_state_copy_is_stale() {
    SimRuntime::with_seed(1).block_on(async {
        let (cluster, nodes) = three_voters().await;
        for other in [0, 1] {
            cluster.network.block(nodes[2].id, nodes[other].id);
            cluster.network.block(nodes[other].id, nodes[2].id);
        }
        assert!(counts(&cluster, 2));
        applied_everywhere(&cluster, &nodes).await;
        assert!(!counts(&cluster, 2));
        cluster.network.heal();
        eventually("a copy that counts again", || counts(&cluster, 2)).await;
    });
}

#[test]
fn a_suback_waits_for_the_state_copy_on_a_broker_that_only_the_leader_reaches() {
    SimRuntime::with_seed(1).block_on(async {
        let (cluster, nodes) = three_voters().await;
        let (leader, _) = membership::leader(&cluster).unwrap();
        assert_eq!(leader.id, nodes[0].id);
        // The second broker has no link to the third one, which lags behind.
        cluster.network.block(nodes[1].id, nodes[2].id);
        cluster.network.block(nodes[2].id, nodes[1].id);
        sleep(Duration::from_secs(4)).await;
        cluster.network.slow(nodes[0].id, nodes[2].id, 600);
        let now = cluster.place(1, |place| place.clock).now();
        for _ in 0..5 {
            let proposed = nodes[1].raft.propose_sessions(now, Bytes::new()).await.unwrap();
            nodes[1].raft.wait_applied_everywhere(proposed.log_index).await;
            let applied = nodes[2].raft.status().last_applied_index;
            assert!(applied >= Some(proposed.log_index) || !counts(&cluster, 2), "{applied:?}");
        }
    });
}

#[test]
fn a_departed_broker_delays_no_suback() {
    SimRuntime::with_seed(1).block_on(async {
        let (cluster, nodes) = three_voters().await;
        crash(&cluster, 2, true, "the test ends it", TIME);
        sleep(Duration::from_secs(2)).await;
        let time = applied_everywhere(&cluster, &nodes).await;
        assert!(time < Duration::from_millis(200), "{time:?}");
    });
}

#[test]
fn a_broker_has_a_snapshot_only_once_the_entries_it_covers_are_on_its_disk() {
    SimRuntime::with_seed(1).block_on(async {
        let (cluster, nodes) = three_voters().await;
        let (leader, slow) = (&nodes[0], &nodes[2]);
        assert_eq!(leader.raft.status().role, RaftRole::Leader);
        sleep(Duration::from_secs(1)).await;
        let last = slow.raft.status().last_log_index;
        // It still receives entries, and applies those that the others have committed.
        slow.disk.volume().is_hung = true;
        for _ in 0..400 {
            assert!(leader.raft.propose(&command()).await.is_ok());
            let (status, own) = (leader.raft.status(), slow.raft.status());
            let matched = status.member(slow.id).and_then(|member| member.matched_index);
            assert!(matched <= last.max(own.purged_index), "{matched:?} of {own:?}");
        }
        assert!(leader.raft.status().purged_index > last, "the log is not enough");
        crash(&cluster, 2, true, "the test ends it", Duration::ZERO);
        start(&cluster, 2).await;
        let serves = |node: Arc<Node>| node.raft.status().phase == RaftPhase::Serving;
        eventually("a broker that has caught up", || cluster.node(2).is_some_and(serves)).await;
    });
}

#[test]
fn a_broker_partitioned_together_with_its_leader_stops_serving() {
    SimRuntime::with_seed(1).block_on(async {
        let (cluster, nodes) = brokers(4).await;
        found(&nodes[0]).await;
        spawn(membership::keep(cluster.clone()));
        eventually("three voters", || membership::is_settled(&cluster)).await;
        let phase = |place: usize| nodes[place].raft.status().phase;
        eventually("all serve", || (0..4).all(|place| phase(place) == RaftPhase::Serving)).await;
        let (leader, follower) = (&nodes[0], &nodes[3]);
        assert_eq!(leader.raft.status().role, RaftRole::Leader);
        assert_eq!(follower.raft.status().role, RaftRole::Learner);
        for (here, there) in [(0, 1), (0, 2), (3, 1), (3, 2)] {
            cluster.network.block(nodes[here].id, nodes[there].id);
            cluster.network.block(nodes[there].id, nodes[here].id);
        }
        eventually("the others serve", || phase(1) == RaftPhase::Serving).await;
        sleep(Duration::from_secs(10)).await;
        assert_eq!(follower.raft.status().leader, Some(leader.id));
        assert_eq!(phase(3), RaftPhase::Joining);
        assert!(!follower.gate.is_open() && nodes[1].gate.is_open());
        cluster.network.heal();
        eventually("all serve again", || (0..4).all(|place| phase(place) == RaftPhase::Serving))
            .await;
    });
}

/// The leader's longest batching delay from the start of the previous entry, and the longest
/// simulated fsync.
const TICK: Duration = Duration::from_millis(5);

#[test]
fn a_busy_leader_batches_the_proposals_of_one_tick_into_one_entry() {
    SimRuntime::with_seed(1).block_on(async {
        let (_cluster, nodes) = brokers(1).await;
        found(&nodes[0]).await;
        let raft = &nodes[0].raft;
        let mut rounds = 0;
        for _ in 0..20 {
            sleep(Duration::from_secs(1)).await;
            let since = elapsed();
            // All proposals are queued at once.
            let burst: Vec<_> = (0..20).map(|_| raft.propose(&command())).collect();
            for proposed in burst {
                proposed.await.unwrap();
            }
            if elapsed() - since > TICK / 2 {
                continue;
            }
            rounds += 1;
            let first = raft.propose(&command());
            sleep(Duration::from_millis(1)).await;
            let second = raft.propose(&command()).await.unwrap();
            assert_eq!(first.await.unwrap().log_index, second.log_index);
        }
        assert!(rounds > 0);
    });
}

#[test]
fn an_unawaited_proposal_shares_the_log_entry_of_the_next_one() {
    SimRuntime::with_seed(1).block_on(async {
        let (cluster, nodes) = brokers(1).await;
        found(&nodes[0]).await;
        sleep(Duration::from_secs(1)).await;
        let (raft, now) = (&nodes[0].raft, cluster.place(0, |place| place.clock).now());
        for (level, millis) in [(CommitLevel::Later, 3), (CommitLevel::Eventually, 150)] {
            let later = raft.propose_operations(now, Bytes::new(), level);
            sleep(Duration::from_millis(millis)).await;
            let next = raft.propose(&command()).await.unwrap();
            assert_eq!(later.await.unwrap().log_index, next.log_index);
            // Without other proposals, it is committed on its own.
            assert!(raft.propose_operations(now, Bytes::new(), level).await.is_ok());
        }
    });
}
