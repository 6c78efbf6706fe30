//! A node's registry of held and pending client ID claims. Pure.

mod action;
mod entry;
mod grant;
mod isolated;
mod release;
mod report;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use self::entry::{Entry, Extraction, Pending, Phase, Recipient};
use self::isolated::Isolated;
use self::report::Report;
use super::message::{FromArbiter, RequestId, ToArbiter, ToPeer};
use super::{Claim, GRANT_MILLIS_MAX, STEP_CLAIMS_MAX, pop_obsolete};
use crate::types::{ClientId, Millis, NodeId};

pub use self::action::{ClaimResponse, ConnectionPlace, NodeAction, Ticket, WorkerIndex};

/// The claim registry. `S` is opaque session state.
#[derive(Debug)]
pub struct NodeClaims<S> {
    node: NodeId,
    leader: Option<(NodeId, u64)>,
    leaderless_since: Millis,
    linked: BTreeSet<NodeId>,
    next_request: u64,
    next_ticket: u64,
    entries: BTreeMap<ClientId, Entry<S>>,
    extracting: BTreeMap<Ticket, Extraction>,
    /// Deadlines, in order. Obsolete entries are skipped.
    deadlines: VecDeque<(Millis, ClientId)>,
    takeover_deadlines: VecDeque<(Millis, ClientId, Claim)>,
    actions: Vec<NodeAction<S>>,
    isolated: Isolated,
    report: Report,
    /// Take-overs that may still wait for a node whose link is down.
    unlinked: VecDeque<ClientId>,
}

impl<S> NodeClaims<S> {
    /// An empty registry. `first_request` must be above all numbers that an earlier process of
    /// this node has used (Unix time in nanoseconds will do).
    #[must_use]
    pub fn new(now: Millis, node: NodeId, first_request: RequestId) -> Self {
        Self {
            node,
            leader: None,
            leaderless_since: now,
            linked: BTreeSet::from([node]),
            next_request: first_request.0,
            next_ticket: 0,
            entries: BTreeMap::new(),
            extracting: BTreeMap::new(),
            deadlines: VecDeque::new(),
            takeover_deadlines: VecDeque::new(),
            actions: Vec::new(),
            isolated: Isolated::default(),
            report: Report::default(),
            unlinked: VecDeque::new(),
        }
    }

    /// Drains the pending actions, in order.
    pub fn take_actions(&mut self) -> Vec<NodeAction<S>> {
        std::mem::take(&mut self.actions)
    }

    /// The client IDs held on this node, each with its claim and worker.
    pub fn held_claims(&self) -> impl Iterator<Item = (&ClientId, Claim, WorkerIndex)> {
        let held = |(id, entry): (_, &Entry<S>)| entry.held.map(|h| (id, h.claim, h.worker));
        self.entries.iter().filter_map(held)
    }

    /// Number of held or pending client IDs.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether no client ID is held or pending.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether claiming this client ID would exceed `max` entries.
    #[must_use]
    pub fn would_exceed(&self, client_id: &ClientId, max: u32) -> bool {
        self.len() >= max as usize && !self.entries.contains_key(client_id)
    }

    /// Connections that wait for their claim.
    #[cfg(test)]
    pub(super) fn pending_count(&self) -> usize {
        self.entries.values().filter(|entry| entry.pending.is_some()).count()
    }

    /// Requests a client ID for a connection, superseding any pending request for it.
    pub fn claim(
        &mut self,
        now: Millis,
        place: ConnectionPlace,
        client_id: &ClientId,
        clean_start: bool,
    ) {
        let is_leaderless =
            self.leader.is_none() && now.since(self.leaderless_since) >= GRANT_MILLIS_MAX;
        if is_leaderless && !self.is_isolated() {
            self.respond(place, client_id.clone(), ClaimResponse::Unavailable);
            return;
        }
        let entry = self.entries.entry(client_id.clone()).or_insert_with(Entry::empty);
        if let Some(pending) = &mut entry.pending {
            let earlier = std::mem::replace(&mut pending.place, place);
            pending.clean_start = clean_start;
            self.respond(earlier, client_id.clone(), ClaimResponse::Superseded);
            return;
        }
        let request = RequestId(self.next_request);
        self.next_request += 1;
        let deadline = now.plus(GRANT_MILLIS_MAX);
        let phase = Phase::Asked { request, deadline };
        entry.pending =
            Some(Box::new(Pending { place, clean_start, phase, fence: Claim::default() }));
        if is_leaderless {
            return self.grant_locally(now, client_id);
        }
        self.deadlines.push_back((deadline, client_id.clone()));
        self.send_request(request, client_id.clone());
    }

    /// Cancels the request of a closed connection. A grant that arrives later is released, so that
    /// it does not displace a live connection.
    pub fn cancel_request(&mut self, place: ConnectionPlace, client_id: &ClientId) {
        let Some(entry) = self.entries.get_mut(client_id) else { return };
        let waits = |pending: &mut Box<Pending<S>>| {
            pending.place == place && matches!(pending.phase, Phase::Asked { .. })
        };
        if entry.pending.take_if(waits).is_some() {
            self.remove_if_empty(client_id);
            self.respond(place, client_id.clone(), ClaimResponse::Withdrawn);
        }
    }

    /// Releases the claim of an ended session. Ignored unless `claim` matches exactly.
    pub fn release(&mut self, client_id: &ClientId, claim: Claim) {
        let Some(entry) = self.entries.get_mut(client_id) else { return };
        if entry.held.is_none_or(|held| held.claim != claim) {
            return;
        }
        entry.held = None;
        self.remove_if_empty(client_id);
        self.send_to_arbiter(ToArbiter::Release { client_id: client_id.clone(), claim });
    }

    /// Handles a worker's response to [`NodeAction::TakeOver`].
    pub fn on_extracted(&mut self, ticket: Ticket, session: Option<S>) {
        let Some(Extraction { client_id, claim, recipient }) = self.extracting.remove(&ticket)
        else {
            return;
        };
        match recipient {
            Recipient::Here => self.on_takeover_response(self.node, &client_id, claim, session),
            Recipient::Peer(node) => {
                self.send(node, ToPeer::TakenOver { client_id, claim, session });
            }
            Recipient::Nobody { held } => {
                self.send_to_arbiter(ToArbiter::Release { client_id, claim: held });
            }
        }
    }

    /// Updates the leader and its term (`None` if unknown). Older terms are ignored.
    pub fn on_leader_changed(&mut self, now: Millis, leader: Option<(NodeId, u64)>) {
        let is_older = |(known, new): ((NodeId, u64), (NodeId, u64))| new.1 < known.1;
        if self.leader == leader || self.leader.zip(leader).is_some_and(is_older) {
            return;
        }
        if self.leader.is_some() && leader.is_none() {
            self.leaderless_since = now;
        }
        self.leader = leader;
        self.start_report();
    }

    /// Whether there is an arbiter to ask.
    #[must_use]
    pub const fn has_arbiter(&self) -> bool {
        self.leader.is_some()
    }

    /// The link to `node` is up.
    pub fn on_link_up(&mut self, node: NodeId) {
        self.linked.insert(node);
        if self.leader.is_some_and(|(leader, _)| leader == node) {
            self.start_report();
        }
    }

    /// Handles a lost link: takeovers stop waiting for `node`.
    pub fn on_link_down(&mut self, node: NodeId) {
        self.linked.remove(&node);
        // A delay is harmless, so these are checked in batches with the timeouts.
        self.unlinked = self.takeover_deadlines.iter().map(|(_, id, _)| id.clone()).collect();
        self.stop_awaiting_unlinked();
    }

    fn stop_awaiting_unlinked(&mut self) {
        for _ in 0..STEP_CLAIMS_MAX {
            let Some(client_id) = self.unlinked.pop_front() else { break };
            if let Some(taking) = self.entries.get_mut(&client_id).and_then(Entry::takeover_mut) {
                taking.stop_awaiting(|node| !self.linked.contains(&node));
                if taking.is_complete() {
                    self.finish_takeover(&client_id);
                }
            }
        }
    }

    /// Handles a message from the arbiter on `node`.
    pub fn handle_arbiter(&mut self, now: Millis, node: NodeId, message: FromArbiter) {
        match message {
            FromArbiter::AskReport { term } => {
                if self.leader.is_none_or(|(_, known)| known < term) {
                    self.leader = Some((node, term));
                }
                if self.leader == Some((node, term)) {
                    self.start_report();
                }
            }
            FromArbiter::Granted { request, client_id, claim, previous } => {
                self.on_granted(now, request, client_id, claim, previous);
            }
            FromArbiter::Denied { term, request, client_id, denial } => {
                self.on_denied(node, term, request, &client_id, denial);
            }
            FromArbiter::Revoke { client_id, claim } => self.revoke(&client_id, claim),
            FromArbiter::Entered { term } => {
                self.report.awaits_ack &= self.leader != Some((node, term));
            }
        }
    }

    /// Handles a message from another node's registry.
    pub fn handle_peer(&mut self, node: NodeId, message: ToPeer<S>) {
        match message {
            ToPeer::TakeOver { client_id, claim, clean_start } => {
                self.on_takeover_request(node, client_id, claim, clean_start);
            }
            ToPeer::TakenOver { client_id, claim, session } => {
                self.on_takeover_response(node, &client_id, claim, session);
            }
        }
    }

    /// When to call [`Self::handle_timeout`]; may be early. Any call may change it.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Millis> {
        let asked = self.deadlines.front().map(|(due, _)| *due);
        let taking = self.takeover_deadlines.front().map(|(due, ..)| *due);
        asked.into_iter().chain(taking).chain(self.unlinked.front().map(|_| Millis(0))).min()
    }

    /// Times out a batch of overdue requests and takeovers.
    pub fn handle_timeout(&mut self, now: Millis) {
        self.stop_awaiting_unlinked();
        for _ in 0..STEP_CLAIMS_MAX {
            let due = self.deadlines.pop_front_if(|(due, _)| *due <= now);
            let Some((_, client_id)) = due else { break };
            self.abandon_request(now, &client_id);
        }
        for _ in 0..STEP_CLAIMS_MAX {
            let due = self.takeover_deadlines.pop_front_if(|(due, ..)| *due <= now);
            let Some((_, client_id, claim)) = due else { break };
            let taking = self.entries.get_mut(&client_id).and_then(Entry::takeover_mut);
            if taking.is_some_and(|taking| taking.claim == claim) {
                self.finish_takeover(&client_id);
            }
        }
    }

    fn pop_obsolete_deadlines(&mut self) {
        let entries = &self.entries;
        let is_over = |(due, client_id): &(Millis, ClientId)| {
            let pending = entries.get(client_id).and_then(|entry| entry.pending.as_deref());
            !pending.is_some_and(|pending| match &pending.phase {
                Phase::Asked { deadline, .. } => deadline == due,
                Phase::Taking(_) => false,
            })
        };
        pop_obsolete(&mut self.deadlines, is_over);
        pop_obsolete(&mut self.takeover_deadlines, |(_, client_id, claim)| {
            entries.get(client_id).and_then(Entry::takeover).is_none_or(|it| it.claim != *claim)
        });
    }

    fn send(&mut self, node: NodeId, message: ToPeer<S>) {
        self.actions.push(NodeAction::ToPeer { node, message });
    }

    fn respond(&mut self, place: ConnectionPlace, client_id: ClientId, answer: ClaimResponse<S>) {
        self.actions.push(NodeAction::Answer { place, client_id, answer });
    }

    fn remove_if_empty(&mut self, client_id: &ClientId) {
        let is_empty = |entry: &Entry<S>| entry.held.is_none() && entry.pending.is_none();
        if self.entries.get(client_id).is_some_and(is_empty) {
            self.entries.remove(client_id);
        }
    }
}
