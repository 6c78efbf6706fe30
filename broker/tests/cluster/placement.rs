//! Three voters among three to seven brokers: learners replicate all state, and one replaces a
//! voter under acknowledged traffic.

use broker_admin_api::{
    BrokerState, BrokerStatus, DemoteRequest, NodeId, PromoteRequest, Role as Part,
    TransferRequest, path,
};

use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::load::Load;

/// Brokers, and clients that publish to each other through them.
struct World {
    brokers: Vec<Broker>,
    load: Load,
}

impl World {
    fn start(size: usize) -> Self {
        let brokers = Broker::cluster_with_voters(size, 3);
        // The clients start at different brokers, including the last, which is a learner.
        let places = [size - 1, 0, size - 1].map(|first| {
            let place = |at: usize| brokers[(first + at) % size].process.listener("plain");
            (0..size).map(place).collect()
        });
        let load = Load::start(places);
        Self { brokers, load }
    }

    fn leader(&self) -> BrokerStatus {
        eventually("one broker leads", || {
            let statuses = self.brokers.iter().map(Broker::status);
            statuses.filter(|status| status.raft.role == Part::Leader).max_by_key(|s| s.raft.term)
        })
    }

    /// Sends a request to the leader. If `follower` was elected, it first transfers leadership.
    fn step(&self, path: &str, body: &impl serde::Serialize, follower: Option<usize>) {
        let body = serde_json::to_string(body).unwrap();
        eventually(&format!("{path} {body}"), || {
            let leader = self.leader().name;
            let at = self.brokers.iter().position(|broker| broker.status().name == leader)?;
            if follower == Some(at) {
                self.brokers[at].call("POST", path::TRANSFER, "{}");
                return None;
            }
            (self.brokers[at].call("POST", path, &body).0 == 200).then_some(())
        });
        self.load.flows();
    }

    fn promote(&self, ordinal: usize) {
        let (node_id, expected_membership_log_index) = (self.node_id(ordinal), None);
        self.step(path::VOTERS, &PromoteRequest { node_id, expected_membership_log_index }, None);
    }

    fn demote(&self, ordinal: usize) {
        let (node_id, expected_membership_log_index) = (self.node_id(ordinal), None);
        let request = DemoteRequest { node_id, expected_membership_log_index };
        self.step(path::DEMOTE, &request, Some(ordinal));
    }

    fn node_id(&self, ordinal: usize) -> NodeId {
        self.brokers[ordinal].status().node_id
    }

    fn voters(&self) -> Vec<String> {
        let members = self.leader().raft.members;
        let mut voters: Vec<String> =
            members.into_iter().filter(|member| member.voter).map(|member| member.name).collect();
        voters.sort();
        voters
    }

    fn kill(&mut self, ordinal: usize) {
        let mut killed = self.brokers.remove(ordinal);
        killed.process.kill();
        self.load.flows();
    }
}

/// Moves the votes of the second broker and the leader, then kills a voter. The quorum survives
/// only if the moved votes count.
fn votes_move(size: usize) {
    let mut world = World::start(size);
    world.load.flows();
    assert_eq!(world.voters(), ["fleet-0", "fleet-1", "fleet-2"]);
    eventually("all serve, with a vote or without", || {
        let serves = |broker: &Broker| broker.status().state == BrokerState::Serving;
        world.brokers.iter().all(serves)
    });
    let last = size - 1;
    world.promote(last);
    world.demote(1);
    let plays = |ordinal: usize, part| world.brokers[ordinal].status().raft.role == part;
    eventually("it follows on", || plays(1, Part::Learner));
    let to = Some(world.node_id(last));
    eventually("the last broker leads", || {
        world.step(path::TRANSFER, &TransferRequest { to }, None);
        plays(last, Part::Leader).then_some(())
    });
    if size > 4 {
        world.promote(3);
        world.demote(0);
        assert_eq!(world.voters(), ["fleet-2", "fleet-3", &*format!("fleet-{last}")]);
    }
    world.kill(2);
    world.load.finish();
}

#[test]
fn a_vote_moves_between_four_brokers_while_messages_are_acknowledged() {
    votes_move(4);
}

#[test]
fn votes_move_between_five_brokers_while_messages_are_acknowledged() {
    votes_move(5);
}

#[test]
fn votes_move_between_seven_brokers_while_messages_are_acknowledged() {
    votes_move(7);
}

#[test]
fn a_vote_leaves_one_of_three_brokers_and_comes_back_while_messages_are_acknowledged() {
    let mut world = World::start(3);
    world.load.flows();
    let leader = world.leader().name;
    let other = world.brokers.iter().rposition(|broker| broker.status().name != leader).unwrap();
    world.demote(other);
    assert_eq!(world.voters().len(), 2);
    world.promote(other);
    assert_eq!(world.voters().len(), 3);
    world.kill((other + 1) % 3);
    world.load.finish();
}
