//! Tests for filter sets that span many batches.

use super::*;
use crate::client_id_claims::WorkerIndex;
use crate::types::{Millis, NodeId};

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const SLICE: usize = 10;
const COUNT: usize = 200;

fn exchange(first_epoch: u64) -> InterestGossip {
    InterestGossip::new(1, 32, first_epoch, 1).with_batch_size(SLICE)
}

fn peer() -> Destination {
    Destination::new(32).unwrap()
}

fn added(number: usize) -> InterestChange {
    InterestChange::Added(format!("fleet/{number:04}/commands/+").into())
}

/// Node A advertises its filters to node B.
struct Pair {
    a: InterestGossip,
    b: InterestGossip,
    /// The updates that B's worker received.
    updates: Vec<RemoteInterest>,
    /// The latest change that A's worker may acknowledge to its clients.
    confirmed: u64,
}

impl Pair {
    fn new() -> Self {
        let mut pair = Self { a: exchange(0), b: exchange(0), updates: Vec::new(), confirmed: 0 };
        pair.change(1, &(0..COUNT).map(added).collect::<Vec<_>>());
        pair.a.on_link_up(B);
        pair.b.on_link_up(A);
        pair
    }

    fn change(&mut self, seq: u64, changes: &[InterestChange]) {
        self.a.on_changed(Millis(0), WorkerIndex(0), InterestSeq(seq), changes);
    }

    fn sent(&mut self) -> Vec<InterestMessage> {
        let mut messages = Vec::new();
        for action in self.a.take_actions() {
            match action {
                InterestAction::ToPeer { message, .. } => messages.push(message),
                InterestAction::Confirm { seq, .. } => self.confirmed = seq.0,
                _ => {}
            }
        }
        messages
    }

    fn answer(&mut self) {
        while let actions = self.b.take_actions()
            && !actions.is_empty()
        {
            for action in actions {
                match action {
                    InterestAction::ToPeer { message, .. } => self.a.handle(B, message),
                    InterestAction::ToWorkers { update, changes, .. } => {
                        self.updates.extend(changes.iter().cloned());
                        self.b.on_applied(WorkerIndex(0), update);
                    }
                    _ => {}
                }
            }
        }
    }

    /// Delivers messages and steps both sides. Checks that each change to B's table stays within
    /// the batch limit.
    fn round(&mut self) {
        let before = self.b.table().filter_count();
        self.sent().into_iter().for_each(|message| self.b.handle(A, message));
        assert!(self.b.table().filter_count().abs_diff(before) <= SLICE);
        let before = self.b.table().filter_count();
        self.b.step(|_| true);
        assert!(self.b.table().filter_count().abs_diff(before) <= SLICE);
        self.answer();
        self.a.step(|_| true);
    }

    fn settle(&mut self) {
        (0..COUNT).for_each(|_| self.round());
        assert!(!self.a.has_pending_work() && !self.b.has_pending_work());
    }

    /// Whether B's worker forwards a command for this device.
    fn forwards(&self, number: usize) -> bool {
        self.updates.last() == Some(&RemoteInterest::Unknown(peer(), true))
            || self.b.table().interested_in(0, &format!("fleet/{number:04}/commands/x")).all != 0
    }
}

#[test]
fn only_a_few_parts_are_in_flight_before_the_peer_acknowledges() {
    let mut pair = Pair::new();
    (0..COUNT).for_each(|_| pair.a.step(|_| true));
    assert_eq!(pair.sent().len() as u64, PARTS_IN_FLIGHT_MAX);
    assert!(!pair.a.has_pending_work());
    pair.a.handle(B, InterestMessage::Taken { epoch: 1, parts: 1 });
    pair.a.step(|_| false);
    assert_eq!(pair.sent(), [], "the link has no room");
    (0..COUNT).for_each(|_| pair.a.step(|_| true));
    assert_eq!(pair.sent().len(), 1);
}

#[test]
fn a_snapshot_continues_when_the_acknowledgement_link_comes_up_late() {
    let mut pair = Pair::new();
    pair.b.on_link_down(A);
    pair.settle();
    assert!(!pair.b.has_all_filters(A));
    pair.b.on_link_up(A);
    pair.settle();
    assert!(pair.b.has_all_filters(A));
}

#[test]
fn no_message_is_lost_during_a_filter_snapshot_even_for_a_concurrent_subscription() {
    let mut pair = Pair::new();
    pair.change(2, &[InterestChange::Removed(added(0).filter().into())]);
    pair.round();
    // The snapshot is past this filter, and the SUBACK does not wait for B.
    pair.change(3, &[added(0)]);
    pair.a.handle_timeout(Millis(ACKNOWLEDGE_MILLIS_MAX));
    for seq in 4..4 + 2 * SLICE {
        pair.change(seq as u64, &[InterestChange::Added(format!("a/{seq}").into())]);
    }
    pair.change(30, &[InterestChange::Added("+/9999/#".into())]);
    for _ in 0..COUNT {
        pair.round();
        assert_eq!(pair.confirmed, 30);
        assert!([0, COUNT - 1, 9_999].iter().all(|number| pair.forwards(*number)));
    }
    assert!(!pair.forwards(COUNT));
    let unknown = |is| RemoteInterest::Unknown(peer(), is);
    let named = |update: &&RemoteInterest| **update != RemoteInterest::Many;
    assert!(pair.updates.iter().filter(named).eq(&[unknown(true), unknown(false)]));
}

#[test]
fn a_peer_that_stops_forwarding_everything_is_waited_for_again() {
    let mut pair = Pair::new();
    pair.change(2, &[added(COUNT)]);
    pair.a.handle_timeout(Millis(ACKNOWLEDGE_MILLIS_MAX));
    while pair.a.has_pending_work() {
        pair.round();
    }
    pair.change(3, &[added(COUNT + 1)]);
    pair.sent();
    assert_eq!(pair.confirmed, 2);
}

#[test]
fn a_snapshot_begins_again_when_too_many_changes_wait_behind_it() {
    let mut pair = Pair::new();
    pair.round();
    let long: std::sync::Arc<str> = "x".repeat(60_000).into();
    let churn = [InterestChange::Added(long.clone()), InterestChange::Removed(long)];
    (2..600).for_each(|seq| pair.change(seq, &churn));
    let begins = |it: &InterestMessage| matches!(it, InterestMessage::Snapshot { first: true, .. });
    assert!(pair.sent().iter().any(begins));
}

#[test]
fn a_dead_peers_filters_are_removed_in_slices_and_clear_the_caches_twice() {
    let mut pair = Pair::new();
    pair.settle();
    pair.updates.clear();
    pair.b.on_inbound_lost(Millis(0), A);
    pair.b.handle_timeout(Millis(GRACE_MILLIS));
    assert_eq!(pair.b.table().filter_count(), COUNT - SLICE);
    assert_eq!(pair.b.node(peer()), Some(A), "the table still names the number");
    pair.settle();
    assert_eq!((pair.b.table().filter_count(), pair.b.filter_counts().1), (0, 0));
    assert_eq!(pair.updates, vec![RemoteInterest::Cleared(peer()); 2]);
    assert_eq!(pair.b.node(peer()), None);
}

#[test]
fn a_peer_that_returns_during_the_sweep_keeps_only_the_filters_it_advertises_again() {
    let mut pair = Pair::new();
    pair.settle();
    pair.b.on_inbound_lost(Millis(0), A);
    pair.b.handle_timeout(Millis(GRACE_MILLIS));
    pair.a = exchange(100);
    pair.change(1, &[added(0), added(COUNT - 1)]);
    pair.a.on_link_up(B);
    pair.settle();
    assert_eq!(pair.b.table().filter_count(), 2);
    assert!(pair.forwards(0) && pair.forwards(COUNT - 1));
    assert_eq!(pair.updates.last(), Some(&RemoteInterest::Many));
}

#[test]
fn a_burst_is_stored_in_the_table_once_and_costs_each_worker_one_change() {
    for (workers, filters) in [(1, 0), (2, COUNT), (16, COUNT)] {
        let mut exchange = InterestGossip::new(workers, 32, 0, 1);
        let changes: Vec<_> = (0..COUNT).map(added).collect();
        exchange.on_changed(Millis(0), WorkerIndex(0), InterestSeq(1), &changes);
        assert_eq!(exchange.table().filter_count(), filters);
        let InterestAction::ToWorkers { changes, .. } = exchange.take_actions().remove(0) else {
            panic!("no update")
        };
        assert_eq!(*changes, [RemoteInterest::Many]);
        for worker in 1..workers {
            assert_eq!(exchange.table().interested_in(worker, "fleet/0007/commands/x").all, 1);
        }
    }
}

#[test]
fn the_groups_of_a_returning_peer_reach_the_workers_in_slices_and_before_its_next_suback() {
    let mut pair = Pair::new();
    let members = SharedMembers { connected: 1, ..SharedMembers::NONE };
    let group =
        |number| InterestChange::Shared { filter: format!("$share/g/{number}").into(), members };
    pair.change(2, &Vec::from_iter((0..COUNT).map(group)));
    pair.settle();
    pair.b.on_link_down(A);
    pair.answer();
    pair.updates.clear();
    pair.b.on_link_up(A);
    pair.change(3, &[]);
    for slices in 2..=COUNT / SLICE {
        pair.round();
        assert_eq!((pair.updates.len(), pair.confirmed), (slices * SLICE, 2));
    }
    pair.settle();
    assert_eq!((pair.updates.len(), pair.confirmed), (COUNT, 3));
}
