//! The Raft group on three nodes.

use std::time::Duration;

use broker_cluster::FrameKind;
use broker_cluster::raft::{
    GroupStatus, MembershipError, ProposeError, Proposed, RaftPhase, RaftRole,
};
use broker_cluster::storage_health::Part;
use broker_core::cluster_state::{Command, Outcome};
use broker_policy::{Client, PolicyChange, Record, RecordKey, Revision};
use test_kit::soon;
use test_kit::within;

use super::node::DEADLINE;
use super::node::{CLUSTER_ID, Cluster, Node, steady};

/// The frame kind with which a follower checks that its state is up to date.
const CONFIRM: u8 = FrameKind::CONSENSUS_FIRST + 7;

/// Retries until a leader accepts the proposal.
pub(crate) async fn propose(node: &Node, command: Command) -> Proposed {
    for _ in 0..10 {
        match node.raft.propose(&command).await {
            Ok(proposed) => return proposed,
            Err(ProposeError::Unavailable | ProposeError::TimedOut) => {}
            Err(error) => panic!("{error}"),
        }
    }
    panic!("no leader: {:?}", node.raft.status())
}

fn user(name: &str) -> Record {
    Record::Client(Client { username: name.into(), ..Client::default() })
}

fn change_on(node: &Node, record: Record) -> PolicyChange {
    let applied = node.raft.policy().borrow().clone();
    applied.policy.change(vec![record], Vec::new()).unwrap()
}

/// Adds a user through `node`, and waits until all nodes have it.
pub(crate) async fn add_user(name: &str, node: &Node, all: &[&Node]) -> Revision {
    let change = change_on(node, user(name));
    let to = change.to;
    let proposed = propose(node, Command::ApplyPolicy(change)).await;
    assert_eq!(proposed.outcome, Outcome::PolicyApplied { revision: to });
    wait_revision(to, all).await;
    to
}

async fn wait_revision(revision: Revision, nodes: &[&Node]) {
    for node in nodes {
        let policy = node.raft.policy();
        soon("policy", || policy.borrow().policy.revision() == revision).await;
    }
}

fn has_user(node: &Node, name: &str) -> bool {
    node.raft.policy().borrow().policy.client(name).is_some()
}

/// Briefly false between each commit and its apply: wait for it, rather than assert it.
fn is_serving(status: &GroupStatus) -> bool {
    status.phase == RaftPhase::Serving
}

pub(crate) fn leads(status: &GroupStatus) -> bool {
    status.role == RaftRole::Leader && is_serving(status)
}

pub(crate) async fn found(first: &Node) {
    first.raft.bootstrap().await.unwrap();
    first.wait_for("leader of one", leads).await;
}

/// Adds and promotes a node through the leader.
pub(crate) async fn join(leader: &Node, node: &Node) {
    leader.wait_linked(&[node]).await;
    step(leader, async || leader.raft.add_learner(node.id, node.links.name(), None).await).await;
    node.wait_for("learner", |s| s.role == RaftRole::Learner && is_serving(s)).await;
    step(leader, async || leader.raft.promote(node.id, None).await).await;
    node.wait_for("voter", |s| s.role == RaftRole::Follower && is_serving(s)).await;
}

/// Changes membership once the previous change has settled and the log has caught up.
async fn step(
    leader: &Node,
    take: impl AsyncFn() -> Result<GroupStatus, MembershipError>,
) -> GroupStatus {
    let taken = within(DEADLINE).until_async("the step is taken", async || match take().await {
        Err(MembershipError::Unsettled | MembershipError::NotCaughtUp { .. }) => {
            Err(anyhow::anyhow!("{:?}", leader.raft.status()))
        }
        // On a busy machine, a leader briefly loses its lease.
        Err(MembershipError::NotLeader { leader: Some(it) }) if it.node == leader.id => {
            Err(anyhow::anyhow!("the leader has no lease"))
        }
        outcome => Ok(outcome.unwrap()),
    });
    taken.await.unwrap()
}

pub(crate) async fn three(cluster: &Cluster) -> [Node; 3] {
    let nodes = [cluster.start(0).await, cluster.start(1).await, cluster.start(2).await];
    found(&nodes[0]).await;
    join(&nodes[0], &nodes[1]).await;
    join(&nodes[0], &nodes[2]).await;
    nodes
}

#[tokio::test]
async fn a_cluster_is_bootstrapped_on_one_node_and_grows_to_three() {
    let cluster = Cluster::with_timing(3, steady());
    let nodes = [cluster.start(0).await, cluster.start(1).await, cluster.start(2).await];
    for node in &nodes {
        assert_eq!(node.raft.status().phase, RaftPhase::Uninitialised);
    }
    found(&nodes[0]).await;
    assert_eq!(nodes[0].raft.bootstrap().await, Err(MembershipError::AlreadyInitialised));
    join(&nodes[0], &nodes[1]).await;
    join(&nodes[0], &nodes[2]).await;
    assert_eq!(nodes[1].raft.bootstrap().await, Err(MembershipError::AlreadyInitialised));

    let all: Vec<&Node> = nodes.iter().collect();
    // Through the leader, then through a follower.
    add_user("pump", &nodes[0], &all).await;
    add_user("valve", &nodes[2], &all).await;
    let status = nodes[0].raft.status();
    assert_eq!(status.members.len(), 3);
    assert!(status.members.iter().all(|member| member.is_voter));
    let names: Vec<_> = status.members.iter().map(|m| m.name.as_str()).collect();
    for name in ["fleet-0", "fleet-1", "fleet-2"] {
        assert!(names.contains(&name), "{names:?}");
    }
}

#[tokio::test]
async fn changes_commit_without_one_node_which_later_catches_up_from_its_disk() {
    let cluster = Cluster::new(3);
    let [a, b, c] = three(&cluster).await;
    add_user("before", &a, &[&a, &b, &c]).await;
    let id = a.id;
    a.kill().await;
    // The leader is gone: the two that are left elect another.
    add_user("while-away", &b, &[&b, &c]).await;
    let a = cluster.start(0).await;
    assert_eq!(a.id, id);
    a.wait_for("caught up", is_serving).await;
    soon("policy", || has_user(&a, "while-away")).await;
    assert!(has_user(&a, "before"));
    add_user("after", &a, &[&a, &b, &c]).await;
}

#[tokio::test]
async fn all_nodes_keep_their_state_across_a_restart() {
    let cluster = Cluster::new(3);
    let nodes = three(&cluster).await;
    let all: Vec<&Node> = nodes.iter().collect();
    let revision = add_user("pump", &nodes[1], &all).await;
    for node in nodes {
        node.kill().await;
    }
    let nodes = [cluster.start(0).await, cluster.start(1).await, cluster.start(2).await];
    let all: Vec<&Node> = nodes.iter().collect();
    wait_revision(revision, &all).await;
    add_user("valve", &nodes[2], &all).await;
}

#[tokio::test]
async fn a_node_with_a_lost_disk_joins_anew_and_its_old_id_is_removed() {
    let cluster = Cluster::with_timing(3, steady());
    let [a, b, c] = three(&cluster).await;
    add_user("pump", &a, &[&a, &b, &c]).await;
    let old = c.id;
    c.kill().await;
    std::fs::remove_dir_all(cluster.path(2)).unwrap();
    let c = cluster.start(2).await;
    assert_ne!(c.id, old);
    assert_eq!(c.raft.status().phase, RaftPhase::Uninitialised);

    let leader = if a.raft.status().role == RaftRole::Leader { &a } else { &b };
    step(leader, async || leader.raft.remove(old, None).await).await;
    join(leader, &c).await;
    let status = leader.raft.status();
    assert!(status.member(old).is_none(), "{status:?}");
    assert_eq!(status.members.len(), 3);
    soon("policy", || has_user(&c, "pump")).await;
    add_user("valve", &c, &[&a, &b, &c]).await;
}

#[tokio::test]
async fn leadership_is_never_transferred_to_a_voter_that_is_repairing_its_data() {
    for damaged in 0..2 {
        let cluster = Cluster::with_timing(3, steady());
        let [a, b, c] = three(&cluster).await;
        a.wait_linked(&[&b, &c]).await;
        let (damaged, healthy) = ([&b, &c][damaged], [&c, &b][damaged]);
        damaged.raft.rebuild(Part::Log, "a test");
        let refused = a.raft.transfer_leader(Some(damaged.id)).await;
        assert_eq!(refused, Err(MembershipError::CannotLead { node: damaged.id }));
        assert_eq!(a.raft.transfer_leader(None).await, Ok(healthy.id));
        healthy.wait_for("leader", leads).await;
    }
}

#[tokio::test]
async fn no_proposal_fails_while_leadership_is_transferred() {
    let cluster = Cluster::with_timing(3, steady());
    let [a, b, c] = three(&cluster).await;
    let keep_proposing = async |node: &Node| {
        loop {
            if let Err(error) = node.raft.propose(&Command::DeleteRetained("t".into())).await {
                return error;
            }
        }
    };
    let transfers = async {
        for (from, to) in [(&a, &b), (&b, &c), (&c, &a)].repeat(12) {
            from.wait_linked(&[to]).await;
            assert_eq!(from.raft.transfer_leader(Some(to.id)).await, Ok(to.id));
            to.wait_for("leader", leads).await;
            propose(from, Command::DeleteRetained("t".into())).await;
        }
    };
    let proposers = [&a, &b, &c].map(|node| Box::pin(keep_proposing(node)));
    tokio::select! {
        (error, ..) = futures::future::select_all(proposers) => panic!("{error}"),
        () = transfers => {}
    }
}

#[tokio::test]
async fn leadership_is_transferred_on_request_and_on_shutdown() {
    let cluster = Cluster::with_timing(3, steady());
    let [a, b, c] = three(&cluster).await;
    a.wait_linked(&[&b, &c]).await;
    assert!(matches!(
        b.raft.transfer_leader(None).await,
        Err(MembershipError::NotLeader { leader: Some(leader) }) if leader.node == a.id
    ));
    assert_eq!(a.raft.transfer_leader(Some(b.id)).await, Ok(b.id));
    b.wait_for("leader", leads).await;
    a.wait_for("follower", |s| s.leader == Some(b.id) && is_serving(s)).await;
    assert!(matches!(b.raft.remove(b.id, None).await, Err(MembershipError::IsLeader { .. })));

    b.wait_linked(&[&a, &c]).await;
    b.stop().await;
    // Immediately, without an election timeout.
    let is_leader = |node: &Node| node.raft.status().role == RaftRole::Leader;
    assert!(is_leader(&a) || is_leader(&c), "{:?}", a.raft.status());
    let other_leads = || leads(&a.raft.status()) || leads(&c.raft.status());
    soon("another leader", other_leads).await;
    add_user("pump", &a, &[&a, &c]).await;
}

#[tokio::test]
async fn a_removed_node_serves_no_more_also_after_a_restart() {
    let cluster = Cluster::with_timing(3, steady());
    let [a, b, c] = three(&cluster).await;
    add_user("pump", &a, &[&a, &b, &c]).await;
    step(&a, async || a.raft.remove(c.id, None).await).await;
    add_user("valve", &a, &[&a, &b]).await;
    c.wait_for("out", |s| s.phase == RaftPhase::Joining).await;
    c.kill().await;
    let c = cluster.start(2).await;
    c.wait_linked(&[&a, &b]).await;
    assert_ne!(c.raft.status().phase, RaftPhase::Serving);
    // The leader reports why this node's state is no longer valid.
    let refused = c.links.request(a.id, CONFIRM, &[]).await.unwrap_err();
    assert!(refused.to_string().contains("is not a member of this cluster"), "{refused}");
    // It has no vote, and does not disrupt the others.
    add_user("tap", &b, &[&a, &b]).await;
    assert_ne!(c.raft.status().phase, RaftPhase::Serving);
    assert_eq!(a.raft.status().role, RaftRole::Leader);
}

#[tokio::test]
async fn without_a_quorum_nothing_is_committed_and_the_proposal_fails() {
    let cluster = Cluster::new(3);
    let [a, b, c] = three(&cluster).await;
    let revision = add_user("pump", &a, &[&a, &b, &c]).await;
    a.kill().await;
    b.kill().await;
    let change = change_on(&c, user("valve"));
    let error = c.raft.propose(&Command::ApplyPolicy(change)).await.unwrap_err();
    assert!(matches!(error, ProposeError::Unavailable | ProposeError::TimedOut), "{error}");
    assert_eq!(c.raft.policy().borrow().policy.revision(), revision);
    c.wait_for("no leader", |s| !s.is_caught_up && s.phase == RaftPhase::Joining).await;
}

#[tokio::test]
async fn a_leader_without_followers_stops_serving() {
    let cluster = Cluster::new(3);
    let [a, b, c] = three(&cluster).await;
    b.kill().await;
    c.kill().await;
    a.wait_for("no quorum", |s| s.phase == RaftPhase::Joining).await;
    let b = cluster.start(1).await;
    b.wait_for("quorum again", is_serving).await;
    add_user("pump", &b, &[&a, &b]).await;
}

#[tokio::test]
async fn an_idle_single_voter_keeps_its_quorum() {
    let cluster = Cluster::new(1);
    let a = cluster.start(0).await;
    found(&a).await;
    // Longer than a leader may go without being acknowledged.
    let is_lost = a.raft.wait_for(Duration::from_secs(4), |s| !s.has_leader_contact).await;
    assert!(!is_lost, "{:?}", a.raft.status());
}

#[tokio::test]
async fn a_step_planned_on_another_membership_is_refused() {
    let cluster = Cluster::new(2);
    let (a, b) = (cluster.start(0).await, cluster.start(1).await);
    found(&a).await;
    a.wait_linked(&[&b]).await;
    let planned = a.raft.status().membership_log_index.unwrap();
    step(&a, async || a.raft.add_learner(b.id, "fleet-1", Some(planned)).await).await;
    let error = a.raft.remove(b.id, Some(planned)).await.unwrap_err();
    assert!(matches!(error, MembershipError::Changed { .. }), "{error}");
    let stranger = broker_cluster::NodeId(7);
    let error = a.raft.promote(stranger, None).await.unwrap_err();
    assert!(matches!(error, MembershipError::NotMember { .. }), "{error}");
    let error = a.raft.add_learner(stranger, "fleet-9", None).await.unwrap_err();
    assert!(matches!(error, MembershipError::NotLinked { .. }), "{error}");
}

#[tokio::test]
async fn an_offline_learner_is_not_promoted_and_the_cluster_keeps_working() {
    let cluster = Cluster::new(2);
    let (a, b) = (cluster.start(0).await, cluster.start(1).await);
    found(&a).await;
    a.wait_linked(&[&b]).await;
    step(&a, async || a.raft.add_learner(b.id, "fleet-1", None).await).await;
    add_user("pump", &a, &[&a, &b]).await;
    let id = b.id;
    b.kill().await;
    soon("the link is gone", || !a.links.is_live(id)).await;
    // Its log is known to be as long as the leader's: with its vote the quorum would be two.
    assert_eq!(a.raft.promote(id, None).await, Err(MembershipError::NotLinked { node: id }));
    add_user("valve", &a, &[&a]).await;
}

#[tokio::test]
async fn no_learner_is_promoted_while_too_few_voters_are_linked_to_commit_the_change() {
    let cluster = Cluster::with_timing(3, steady());
    let nodes = [cluster.start(0).await, cluster.start(1).await, cluster.start(2).await];
    let [a, b, c] = nodes;
    found(&a).await;
    join(&a, &b).await;
    a.wait_linked(&[&c]).await;
    step(&a, async || a.raft.add_learner(c.id, "fleet-2", None).await).await;
    add_user("pump", &a, &[&a, &b, &c]).await;
    let id = b.id;
    b.kill().await;
    soon("the link is gone", || !a.links.is_live(id)).await;
    assert_eq!(a.raft.promote(c.id, None).await, Err(MembershipError::NoQuorum));
    let b = cluster.start(1).await;
    // Either of the two may lead now.
    let is_promoted = async || {
        a.raft.promote(c.id, None).await.is_ok() || b.raft.promote(c.id, None).await.is_ok()
    };
    let given = within(DEADLINE).until_async("a vote is given", is_promoted).await;
    assert!(given.is_ok(), "no vote is given: {:?} {:?}", a.raft.status(), b.raft.status());
}

#[tokio::test]
async fn a_policy_change_from_an_old_revision_conflicts() {
    let cluster = Cluster::new(1);
    let a = cluster.start(0).await;
    found(&a).await;
    let late = change_on(&a, user("late"));
    let current = add_user("first", &a, &[&a]).await;
    let proposed = propose(&a, Command::ApplyPolicy(late)).await;
    assert_eq!(proposed.outcome, Outcome::PolicyConflict { current });
    let key = RecordKey::client("first");
    let removal = a.raft.policy().borrow().policy.change(Vec::new(), vec![key]).unwrap();
    let to = removal.to;
    let proposed = propose(&a, Command::ApplyPolicy(removal)).await;
    assert_eq!(proposed.outcome, Outcome::PolicyApplied { revision: to });
}

#[tokio::test]
async fn peers_of_another_cluster_or_authority_are_refused_by_name() {
    let cluster = Cluster::new(4);
    let a = cluster.start(0).await;
    // Another cluster, with a CA that both trust.
    let tls = cluster.ca.tls("02KOTHER", "stray-1");
    let b = cluster.start_as(1, "02KOTHER", "stray-1", tls).await;
    // This cluster, with an unknown CA.
    let tls = super::certificates::PeerCa::new().tls(CLUSTER_ID, "stray-2");
    let c = cluster.start_as(2, CLUSTER_ID, "stray-2", tls).await;
    // A name that does not match the certificate.
    let tls = cluster.ca.tls(CLUSTER_ID, "stray-3");
    let d = cluster.start_as(3, CLUSTER_ID, "fleet-3", tls).await;

    let refused = |name: &'static str, reason: &'static str| {
        let links = a.links.clone();
        move || {
            links.status().refusals.iter().any(|refusal| {
                refusal.common_name.as_deref() == Some(name)
                    && refusal.cluster_id.is_some()
                    && refusal.reason.contains(reason)
            })
        }
    };
    // The stray's certificate is valid here, so its HELLO is rejected. In the other direction, the
    // server name is wrong.
    soon("foreign cluster", refused("stray-1", "certificate refused")).await;
    soon("foreign authority", refused("stray-2", "certificate refused")).await;
    soon("foreign name", refused("stray-3", "is named fleet-3")).await;
    assert_eq!(a.links.status().live, []);
    for node in [b, c, d] {
        assert_eq!(node.links.status().live, []);
    }
}
