//! Tests that large numbers of claims are processed in bounded batches.

use super::*;
use crate::types::{ClientId, ConnectionId, Millis, NodeId};

const HERE: NodeId = NodeId(1);
const LEADER: NodeId = NodeId(2);
const NOW: Millis = Millis(0);
const FLEET: usize = 4 * STEP_CLAIMS_MAX + 500;

/// A node and the leader's arbiter.
struct Pair {
    node: NodeClaims<()>,
    arbiter: Arbiter,
    /// Messages sent to the leader's own registry.
    reported: Vec<FromArbiter>,
}

fn id(number: usize) -> ClientId {
    ClientId::new(&format!("{number:06}"))
}

fn empty_report(term: u64) -> ToArbiter {
    let requests_below = RequestId(u64::MAX / 2);
    ToArbiter::Report { term, first: true, last: true, requests_below, held: Vec::new() }
}

impl Pair {
    fn holding(count: usize) -> Self {
        let (node, arbiter) = (NodeClaims::new(NOW, HERE, RequestId(1)), Arbiter::new(NOW, 0, []));
        let mut pair = Self { node, arbiter, reported: Vec::new() };
        pair.node.on_link_up(LEADER);
        pair.elect(1);
        (0..count).for_each(|number| pair.claim(&id(number)));
        pair.carry();
        pair
    }

    fn elect(&mut self, term: u64) {
        self.arbiter = Arbiter::new(NOW, term, [HERE, LEADER]);
        self.arbiter.handle(NOW, LEADER, empty_report(term));
        self.carry();
    }

    fn claim(&mut self, client_id: &ClientId) {
        let place = ConnectionPlace { worker: WorkerIndex(0), connection: ConnectionId(0) };
        self.node.claim(NOW, place, client_id, true);
    }

    fn carry(&mut self) {
        loop {
            let (actions, output) = (self.node.take_actions(), self.arbiter.take_output());
            if actions.is_empty() && output.is_empty() {
                return;
            }
            for action in actions {
                if let NodeAction::ToArbiter { message, .. } = action {
                    self.arbiter.handle(NOW, HERE, message);
                }
            }
            for (node, message) in output {
                match node {
                    HERE => self.node.handle_arbiter(NOW, LEADER, message),
                    _ => self.reported.push(message),
                }
            }
        }
    }

    /// Runs all steps. Each may change at most one batch of the arbiter's table.
    fn finish(&mut self) {
        while self.node.report_recipient().is_some() || self.arbiter.has_pending_work() {
            let before = self.arbiter.len();
            self.node.step();
            self.arbiter.step(NOW);
            self.carry();
            assert!(self.arbiter.len().abs_diff(before) <= STEP_CLAIMS_MAX);
        }
    }

    /// The nodes that must release the client ID when the client connects to the leader.
    fn previous(&mut self, number: usize) -> Vec<NodeId> {
        let (term, request, client_id) = (self.arbiter.term(), RequestId(u64::MAX), id(number));
        self.arbiter.handle(NOW, LEADER, ToArbiter::Request { term, request, client_id });
        self.carry();
        match self.reported.pop() {
            Some(FromArbiter::Granted { previous, .. }) => previous,
            other => panic!("not granted: {other:?}"),
        }
    }
}

#[test]
fn a_part_of_a_report_waits_until_the_last_one_is_entered() {
    let mut pair = Pair::holding(FLEET);
    pair.elect(2);
    assert_eq!(pair.arbiter.len(), REPORT_PART_MAX);
    (0..3).for_each(|_| pair.node.step());
    pair.carry();
    assert_eq!(pair.arbiter.len(), 2 * REPORT_PART_MAX);
    pair.finish();
    assert_eq!(pair.arbiter.len(), FLEET);
}

#[test]
fn long_client_ids_reduce_the_entries_per_report_part() {
    let mut pair = Pair::holding(0);
    (0..10).for_each(|number| pair.claim(&ClientId::new(&format!("{number:060000}"))));
    pair.carry();
    pair.elect(2);
    assert_eq!(pair.arbiter.len(), 3);
}

#[test]
fn a_client_that_connects_during_a_report_is_granted_and_the_reporter_releases_it() {
    let mut pair = Pair::holding(FLEET);
    pair.elect(2);
    assert_eq!(pair.previous(FLEET - 1), [HERE]);
    pair.finish();
    assert_eq!(pair.previous(FLEET), []);
}

#[test]
fn a_second_report_keeps_held_claims_and_claims_granted_meanwhile() {
    let mut pair = Pair::holding(FLEET);
    pair.node.on_link_down(LEADER);
    pair.node.release(&id(3_000), Claim { term: 1, seq: 3_001 });
    pair.node.on_link_up(LEADER);
    pair.claim(&ClientId::new("0"));
    pair.finish();
    assert_eq!(pair.arbiter.len(), FLEET);
    assert_eq!([3_000, 3_001].map(|number| pair.previous(number)), [vec![], vec![HERE]]);
}

#[test]
fn the_claims_of_a_node_that_restarts_or_leaves_end_at_once_and_are_freed_in_slices() {
    for restarts in [true, false] {
        let mut pair = Pair::holding(FLEET);
        match restarts {
            true => pair.arbiter.handle(NOW, HERE, empty_report(1)),
            false => pair.arbiter.on_node_removed(NOW, HERE),
        }
        assert_eq!(pair.arbiter.len(), FLEET - STEP_CLAIMS_MAX);
        assert_eq!(pair.previous(FLEET - 1), []);
        pair.finish();
        assert_eq!(pair.arbiter.len(), 1);
    }
}

#[test]
fn a_former_leader_frees_its_table_in_slices() {
    let mut table = Pair::holding(FLEET).arbiter.retire();
    assert_eq!((0..9).take_while(|_| table.free_batch()).count(), FLEET / STEP_CLAIMS_MAX);
}

#[test]
fn pending_claims_are_requested_again_in_slices_and_ignore_grants_of_the_old_leader() {
    let mut pair = Pair::holding(0);
    (0..FLEET).for_each(|number| pair.claim(&id(number)));
    pair.node.take_actions();
    pair.elect(2);
    let (request, claim) = (RequestId(FLEET as u64), Claim { term: 1, seq: 1 });
    let late = FromArbiter::Granted { request, client_id: id(FLEET - 1), claim, previous: vec![] };
    pair.node.handle_arbiter(NOW, LEADER, late);
    assert_eq!(pair.node.held_claims().count(), STEP_CLAIMS_MAX);
    pair.finish();
    assert_eq!(pair.node.held_claims().count(), FLEET);
}

#[test]
fn requests_that_waited_for_the_recovery_are_granted_in_slices() {
    let mut pair = Pair::holding(0);
    pair.arbiter = Arbiter::new(NOW, 2, [HERE, LEADER]);
    pair.carry();
    (0..FLEET).for_each(|number| pair.claim(&id(number)));
    pair.carry();
    pair.arbiter.handle(NOW, LEADER, empty_report(2));
    assert_eq!(pair.arbiter.len(), STEP_CLAIMS_MAX);
    pair.finish();
    assert_eq!(pair.node.held_claims().count(), FLEET);
}

#[test]
fn claims_without_a_response_are_rejected_in_slices() {
    let mut pair = Pair::holding(0);
    (0..FLEET).for_each(|number| pair.claim(&id(number)));
    pair.node.handle_timeout(Millis(GRANT_MILLIS_MAX));
    assert_eq!(pair.node.len(), FLEET - STEP_CLAIMS_MAX);
    assert_eq!(pair.node.next_timeout(), Some(Millis(GRANT_MILLIS_MAX)));
}

#[test]
fn a_claim_denied_during_a_report_is_requested_again_after_the_report() {
    let mut pair = Pair::holding(FLEET);
    pair.elect(2);
    pair.claim(&id(FLEET));
    pair.node.take_actions();
    let (request, denial) = (RequestId(FLEET as u64 + 1), Denial::NotReported);
    let denied = FromArbiter::Denied { term: 2, request, client_id: id(FLEET), denial };
    pair.node.handle_arbiter(NOW, LEADER, denied);
    pair.claim(&id(FLEET + 1));
    assert_eq!(pair.node.take_actions(), []);
    pair.finish();
    assert_eq!(pair.node.held_claims().count(), FLEET + 2);
}
