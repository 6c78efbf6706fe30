//! Simulated nodes, workers and links for the interest property tests.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::*;
use crate::client_id_claims::WorkerIndex;
use crate::interest::{Destination, InterestChange, InterestSeq, RemoteInterest, SharedMembers};
use crate::types::{Millis, NodeId};

pub(super) const NODES: u64 = 3;
pub(super) const WORKERS: u8 = 2;
pub(super) const FILTERS: usize = 4;
const FIRST_PEER: u8 = 32;

/// The level of interest in a filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wanted {
    QoS0,
    Everything,
}

impl Wanted {
    pub(super) fn change(this: Option<Self>, filter: Arc<str>) -> InterestChange {
        match this {
            None => InterestChange::Removed(filter),
            Some(Self::QoS0) => InterestChange::AddedQoS0(filter),
            Some(Self::Everything) => InterestChange::Added(filter),
        }
    }
}

/// Filters, and groups with their members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Wants {
    pub(super) filters: BTreeMap<Arc<str>, Wanted>,
    pub(super) groups: BTreeMap<Arc<str>, SharedMembers>,
}

impl Wants {
    pub(super) fn set_group(&mut self, group: &Arc<str>, members: SharedMembers) {
        if members == SharedMembers::NONE {
            self.groups.remove(group);
        } else {
            self.groups.insert(Arc::clone(group), members);
        }
    }

    /// Whether `other` covers all of this interest.
    pub(super) fn is_covered_by(&self, other: &Self) -> bool {
        self.filters.iter().all(|(filter, wanted)| other.filters.get(filter) >= Some(wanted))
            && self.groups.keys().all(|group| other.groups.contains_key(group))
    }
}

#[derive(Default)]
pub(super) struct Worker {
    inbox: VecDeque<(u64, Arc<[RemoteInterest]>)>,
    /// The worker's cached routes, invalidated only by updates.
    pub(super) table: BTreeMap<Destination, Wants>,
    /// Destinations that receive every message.
    pub(super) unknown: BTreeSet<Destination>,
    /// The interest of its own sessions.
    pub(super) own: Wants,
    pub(super) seq: u64,
    pub(super) confirmed: u64,
}

impl Worker {
    /// Looks a filter up in the node's table again.
    fn refresh_filter(&mut self, table: &FilterTable, filter: &str) {
        let wanting = table.interested_in(0, filter);
        for destination in
            (0..WORKERS).chain(FIRST_PEER..FIRST_PEER + 8).filter_map(Destination::new)
        {
            let filters = &mut self.table.entry(destination).or_default().filters;
            match (wanting.all & destination.bit(), wanting.above_qos0 & destination.bit()) {
                (0, _) => filters.remove(filter),
                (_, 0) => filters.insert(filter.into(), Wanted::QoS0),
                _ => filters.insert(filter.into(), Wanted::Everything),
            };
        }
    }

    fn apply_change(&mut self, table: &FilterTable, change: &RemoteInterest) {
        match change {
            RemoteInterest::Added(_, filter)
            | RemoteInterest::AddedQoS0(_, filter)
            | RemoteInterest::Removed(_, filter) => return self.refresh_filter(table, filter),
            RemoteInterest::Shared { destination, filter, members, .. } => {
                return self.table.entry(*destination).or_default().set_group(filter, *members);
            }
            RemoteInterest::SharedCleared(destination) => {
                self.table.entry(*destination).or_default().groups.clear();
            }
            RemoteInterest::Cleared(destination) => {
                self.table.remove(destination);
                self.unknown.remove(destination);
            }
            RemoteInterest::Unknown(destination, true) => drop(self.unknown.insert(*destination)),
            RemoteInterest::Unknown(destination, false) => drop(self.unknown.remove(destination)),
            RemoteInterest::Peers { .. } | RemoteInterest::Many => {}
        }
        (0..FILTERS).for_each(|filter| self.refresh_filter(table, &format!("f/{filter}")));
    }
}

pub(super) struct Node {
    pub(super) gossip: InterestGossip,
    pub(super) workers: Vec<Worker>,
}

pub(super) struct World {
    now: Millis,
    pub(super) nodes: BTreeMap<NodeId, Node>,
    wires: BTreeMap<(NodeId, NodeId), VecDeque<InterestMessage>>,
    broken: BTreeSet<(NodeId, NodeId)>,
    /// Whether a change may be confirmed without all acknowledgements.
    pub(super) may_give_up: bool,
}

fn link(a: NodeId, b: NodeId) -> (NodeId, NodeId) {
    (a.min(b), a.max(b))
}

impl World {
    pub(super) fn new(slice: usize) -> Self {
        let node = |id| Node {
            gossip: InterestGossip::new(WORKERS, FIRST_PEER, id * 1_000, 1).with_batch_size(slice),
            workers: (0..WORKERS).map(|_| Worker::default()).collect(),
        };
        let mut world = Self {
            now: Millis(0),
            nodes: (0..NODES).map(|id| (NodeId(id), node(id))).collect(),
            wires: BTreeMap::new(),
            broken: BTreeSet::new(),
            may_give_up: false,
        };
        for a in world.ids() {
            for b in world.ids() {
                world.broken.insert(link(a, b));
            }
        }
        world.repair_all();
        world
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    pub(super) fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    pub(super) fn collect_actions(&mut self, id: NodeId) {
        for action in self.node(id).gossip.take_actions() {
            match action {
                InterestAction::ToPeer { node, message } => {
                    if !self.broken.contains(&link(id, node)) {
                        self.wires.entry((id, node)).or_default().push_back(message);
                    }
                }
                InterestAction::ToWorkers { update, except, changes } => {
                    for (number, worker) in self.node(id).workers.iter_mut().enumerate() {
                        if except.is_none_or(|except| usize::from(except.0) != number) {
                            worker.inbox.push_back((update, Arc::clone(&changes)));
                        }
                    }
                }
                InterestAction::Confirm { worker, seq } => {
                    self.check_confirmation(id, worker, seq);
                    self.node(id).workers[usize::from(worker.0)].confirmed = seq.0;
                }
                InterestAction::GivenUp { .. } => {}
            }
        }
    }

    /// Checks that, once a worker's last change is confirmed, all other workers on reachable nodes
    /// route by its interest.
    pub(super) fn check_confirmation(&self, id: NodeId, worker: WorkerIndex, seq: InterestSeq) {
        let confirmed = &self.nodes[&id].workers[usize::from(worker.0)];
        assert!(seq.0 > confirmed.confirmed, "confirmed twice or out of order");
        if seq.0 != confirmed.seq || self.may_give_up {
            return;
        }
        for (other_id, other) in &self.nodes {
            if *other_id != id && self.broken.contains(&link(id, *other_id)) {
                continue;
            }
            let destination = if *other_id == id {
                Destination::new(worker.0).unwrap()
            } else {
                self.destination(*other_id, id).unwrap()
            };
            for (number, routing) in other.workers.iter().enumerate() {
                if *other_id == id && number == usize::from(worker.0) {
                    continue;
                }
                let mut known = routing.table.get(&destination).cloned().unwrap_or_default();
                if routing.unknown.contains(&destination) {
                    known.filters.clone_from(&confirmed.own.filters);
                }
                assert!(
                    confirmed.own.is_covered_by(&known),
                    "{other_id}/{number} does not route {:?} of {id}/{}, but {known:?}",
                    confirmed.own,
                    worker.0
                );
            }
        }
    }

    pub(super) fn destination(&self, at: NodeId, of: NodeId) -> Option<Destination> {
        let numbers = (FIRST_PEER..64).filter_map(Destination::new);
        let exchange = &self.nodes[&at].gossip;
        numbers.into_iter().find(|number| exchange.node(*number) == Some(of))
    }

    pub(super) fn set_interest(
        &mut self,
        id: NodeId,
        number: u8,
        filter: usize,
        wanted: Option<Wanted>,
    ) {
        let filter: Arc<str> = Arc::from(format!("f/{filter}"));
        let own = &mut self.node(id).workers[usize::from(number)].own;
        let earlier = match wanted {
            Some(wanted) => own.filters.insert(Arc::clone(&filter), wanted),
            None => own.filters.remove(&filter),
        };
        if earlier != wanted {
            self.change(id, number, Wanted::change(wanted, filter));
        }
    }

    pub(super) fn set_group(
        &mut self,
        id: NodeId,
        number: u8,
        group: usize,
        members: SharedMembers,
    ) {
        let filter: Arc<str> = Arc::from(format!("$share/g/{group}"));
        self.node(id).workers[usize::from(number)].own.set_group(&filter, members);
        self.change(id, number, InterestChange::Shared { filter, members });
    }

    pub(super) fn change(&mut self, id: NodeId, number: u8, change: InterestChange) {
        let now = self.now;
        let node = self.node(id);
        let worker = &mut node.workers[usize::from(number)];
        worker.seq += 1;
        let seq = InterestSeq(worker.seq);
        node.gossip.on_changed(now, WorkerIndex(number), seq, &[change]);
        self.collect_actions(id);
    }

    pub(super) fn deliver(&mut self, from: NodeId, to: NodeId) -> bool {
        let Some(message) = self.wires.get_mut(&(from, to)).and_then(VecDeque::pop_front) else {
            return false;
        };
        self.node(to).gossip.handle(from, message);
        self.collect_actions(to);
        true
    }

    pub(super) fn step_worker(&mut self, id: NodeId, number: u8) -> bool {
        let node = self.node(id);
        let worker = &mut node.workers[usize::from(number)];
        let Some((update, changes)) = worker.inbox.pop_front() else { return false };
        for change in changes.iter() {
            worker.apply_change(node.gossip.table(), change);
        }
        node.gossip.on_applied(WorkerIndex(number), update);
        self.collect_actions(id);
        true
    }

    pub(super) fn step(&mut self, id: NodeId) -> bool {
        let has_steps = self.node(id).gossip.has_pending_work();
        self.node(id).gossip.step(|_| true);
        self.collect_actions(id);
        has_steps
    }

    pub(super) fn break_link(&mut self, a: NodeId, b: NodeId) {
        if a == b || !self.broken.insert(link(a, b)) {
            return;
        }
        let now = self.now;
        for (a, b) in [(a, b), (b, a)] {
            self.wires.remove(&(a, b));
            self.node(a).gossip.on_link_down(b);
            self.node(a).gossip.on_inbound_lost(now, b);
            self.collect_actions(a);
        }
    }

    pub(super) fn repair_link(&mut self, a: NodeId, b: NodeId) {
        if a == b || !self.broken.remove(&link(a, b)) {
            return;
        }
        for (a, b) in [(a, b), (b, a)] {
            assert!(self.node(a).gossip.on_link_up(b));
            self.collect_actions(a);
        }
    }

    pub(super) fn repair_all(&mut self) {
        for a in self.ids() {
            for b in self.ids() {
                self.repair_link(a, b);
            }
        }
    }

    pub(super) fn advance(&mut self, millis: u64) {
        self.now = self.now.plus(millis);
        let now = self.now;
        for id in self.ids() {
            self.may_give_up = true;
            self.node(id).gossip.handle_timeout(now);
            self.collect_actions(id);
            self.may_give_up = false;
        }
    }

    pub(super) fn run_until_idle(&mut self) {
        loop {
            let mut moved = false;
            for a in self.ids() {
                for b in self.ids() {
                    while self.deliver(a, b) {
                        moved = true;
                    }
                }
                moved |= self.step(a);
                for worker in 0..WORKERS {
                    while self.step_worker(a, worker) {
                        moved = true;
                    }
                }
            }
            if !moved {
                break;
            }
        }
    }

    /// A node's interest: the union of its workers' filters, and their summed member counts.
    pub(super) fn actual_interest(&self, id: NodeId) -> Wants {
        let mut wanted = Wants::default();
        for worker in &self.nodes[&id].workers {
            for (filter, kind) in &worker.own.filters {
                let known = wanted.filters.entry(Arc::clone(filter)).or_insert(*kind);
                *known = (*known).max(*kind);
            }
            for (group, members) in &worker.own.groups {
                let sum = wanted.groups.entry(Arc::clone(group)).or_default();
                *sum = sum.plus(*members);
            }
        }
        wanted
    }

    /// One node's view of another's interest.
    pub(super) fn known_interest(&self, at: NodeId, of: NodeId) -> Wants {
        let exchange = &self.nodes[&at].gossip;
        let groups = exchange.groups(of).map(|(group, members)| (Arc::clone(group), members));
        let filters = exchange.filters(of).map(|(filter, is_qos0)| {
            let kind = if is_qos0 { Wanted::QoS0 } else { Wanted::Everything };
            (Arc::clone(filter), kind)
        });
        Wants { filters: filters.collect(), groups: groups.collect() }
    }
}
