//! A simulated operator: bootstraps the cluster, adds and promotes brokers, and removes those that
//! lost their disk. It derives one step at a time from the leader's status.

use std::sync::Arc;
use std::time::Duration;

use broker_cluster::raft::{GroupStatus, RaftRole};
use broker_core::types::NodeId;

use crate::cluster::Cluster;
use crate::environment::sleep;
use crate::event::Event;
use crate::node::Node;

/// The interval between membership changes.
const PAUSE: Duration = Duration::from_millis(250);

/// Reconciles the Raft membership until cancelled.
pub(crate) async fn keep(cluster: Cluster) {
    found(&cluster).await;
    loop {
        sleep(PAUSE).await;
        if let Some((leader, status)) = leader(&cluster) {
            step(&cluster, &leader, &status).await;
        }
    }
}

/// The leader and its status.
pub(crate) fn leader(cluster: &Cluster) -> Option<(Arc<Node>, GroupStatus)> {
    let nodes = cluster.nodes().into_iter().map(|node| {
        let status = node.raft.status();
        (node, status)
    });
    let leads = |(_, status): &(Arc<Node>, GroupStatus)| status.role == RaftRole::Leader;
    nodes.filter(leads).max_by_key(|(_, status)| status.term)
}

/// Whether the voters and learners match the desired membership.
pub(crate) fn is_settled(cluster: &Cluster) -> bool {
    leader(cluster).is_some_and(|(_, status)| {
        let wanted = cluster.wanted();
        status.is_membership_settled
            && status.members.len() == wanted.len()
            && status.members.iter().all(|m| wanted.contains(&(m.node, m.is_voter)))
    })
}

async fn found(cluster: &Cluster) {
    loop {
        if leader(cluster).is_some() {
            return;
        }
        if let Some(node) = cluster.node(0)
            && node.raft.bootstrap().await.is_ok()
        {
            return cluster.history.note(Event::Membership(format!("{} founds it", node.id)));
        }
        sleep(PAUSE).await;
    }
}

enum Step {
    Add(NodeId, String),
    Promote(NodeId),
    Demote(NodeId),
    Remove(NodeId),
    /// Transfers leadership before the leader is removed or demoted.
    HandOver(NodeId),
}

async fn step(cluster: &Cluster, leader: &Node, status: &GroupStatus) {
    let Some(step) = next_step(cluster, leader, status) else { return };
    let expected = status.membership_log_index;
    let (what, taken) = match &step {
        Step::Add(node, name) => {
            (Event::Joins { node: *node }, leader.raft.add_learner(*node, name, expected).await)
        }
        Step::Promote(node) => {
            let what = format!("{node} is given a vote");
            (Event::Membership(what), leader.raft.promote(*node, expected).await)
        }
        Step::Demote(node) => {
            let what = format!("{node} loses its vote");
            (Event::Membership(what), leader.raft.demote(*node, expected).await)
        }
        Step::Remove(node) => {
            (Event::Leaves { node: *node }, leader.raft.remove(*node, expected).await)
        }
        Step::HandOver(to) => {
            let asked = leader.raft.transfer_leader(Some(*to)).await;
            (Event::Membership(format!("{to} is to lead")), asked.map(|_| status.clone()))
        }
    };
    if taken.is_ok() {
        cluster.history.note(what);
    }
}

/// Removes lost nodes first, since they count as voters. Promotes before it demotes.
fn next_step(cluster: &Cluster, leader: &Node, status: &GroupStatus) -> Option<Step> {
    if !status.is_membership_settled {
        return None;
    }
    let wanted = cluster.wanted();
    let is_wanted = |node: NodeId| wanted.iter().any(|(id, _)| *id == node);
    let is_to_vote = |node: NodeId| wanted.contains(&(node, true));
    if let Some(learner) = status.members.iter().find(|m| !m.is_voter && is_to_vote(m.node)) {
        return Some(Step::Promote(learner.node));
    }
    let hand_over = |step, node| match node == leader.id {
        true => status
            .members
            .iter()
            .find(|m| m.is_voter && is_to_vote(m.node))
            .map(|successor| Step::HandOver(successor.node)),
        false => Some(step),
    };
    if let Some(gone) = status.members.iter().find(|m| !is_wanted(m.node)) {
        return hand_over(Step::Remove(gone.node), gone.node);
    }
    let nodes = cluster.nodes();
    let is_new = |node: &&Arc<Node>| is_wanted(node.id) && status.member(node.id).is_none();
    // Wait for a new voter before demoting another.
    if let Some(new) = nodes.iter().find(is_new) {
        return Some(Step::Add(new.id, new.name.clone()));
    }
    let voters = status.members.iter().filter(|m| m.is_voter).count();
    let surplus = status.members.iter().find(|m| m.is_voter && !is_to_vote(m.node));
    let surplus = surplus.filter(|_| voters > wanted.iter().filter(|(_, votes)| *votes).count())?;
    hand_over(Step::Demote(surplus.node), surplus.node)
}
