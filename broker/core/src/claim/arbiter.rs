//! The arbiter: the leader's memory of who may hold which Client Identifier. Pure.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Claim;
use super::holders::{Cut, Holder, Holders, RetiredClaims, enter};
use super::message::{Denial, FromArbiter, Holding, RequestId, ToArbiter};
use super::{
    RECOVERY_MILLIS_MAX, RECOVERY_REQUESTS_MAX, SETTLE_MILLIS_MAX, STEP_CLAIMS_MAX, skip_over,
};
use crate::types::{ClientId, Millis, NodeId};

/// Numbers for the grants of one process: one that grants ten thousand a second has enough for days.
const GRANTS_OF_PROCESS: u64 = 1 << 32;

/// Grants claims while this node leads. Made anew at each election that the node wins.
#[derive(Debug)]
pub struct Arbiter {
    term: u64,
    last_seq: u64,
    holders: Holders,
    /// Rises with each report that begins.
    round: u32,
    /// Nodes that have begun a report to this term and have stayed linked since.
    reported: BTreeSet<NodeId>,
    /// Nodes that have begun a report in this term: a later one outdates what they said.
    has_spoken: BTreeSet<NodeId>,
    /// Reports that are under way. A node's first one has nothing to outdate.
    reporting: BTreeMap<NodeId, Option<Cut>>,
    recovery: Option<Recovery>,
    /// Requests that came during the recovery, or behind such ones.
    waiting: VecDeque<(NodeId, RequestId, ClientId)>,
    /// Identifiers whose newest grant is not settled: the next one waits.
    contended: BTreeMap<ClientId, Contended>,
    /// When a grant is no longer waited for, in order; one that has settled is skipped.
    settle_deadlines: VecDeque<(Millis, ClientId, Claim)>,
    output: Vec<(NodeId, FromArbiter)>,
}

#[derive(Debug)]
struct Contended {
    claim: Claim,
    /// At most one request of each node, oldest first.
    waiting: VecDeque<(NodeId, RequestId)>,
}

#[derive(Debug)]
struct Recovery {
    expected: BTreeSet<NodeId>,
    deadline: Millis,
}

impl Arbiter {
    /// An arbiter for `term` that first asks `live` nodes, this one among them, for what they
    /// hold.
    #[must_use]
    pub fn new(now: Millis, term: u64, live: impl IntoIterator<Item = NodeId>) -> Self {
        let expected: BTreeSet<NodeId> = live.into_iter().collect();
        let output = expected.iter().map(|&node| (node, FromArbiter::AskReport { term })).collect();
        let deadline = now.plus(RECOVERY_MILLIS_MAX);
        Self {
            term,
            last_seq: 0,
            holders: Holders::default(),
            round: 0,
            reported: BTreeSet::new(),
            has_spoken: BTreeSet::new(),
            reporting: BTreeMap::new(),
            recovery: Some(Recovery { expected, deadline }),
            waiting: VecDeque::new(),
            contended: BTreeMap::new(),
            settle_deadlines: VecDeque::new(),
            output,
        }
    }

    /// Numbers its grants behind this one: a node may lead twice in one term.
    #[must_use]
    pub const fn behind(mut self, seq: u64) -> Self {
        self.last_seq = seq;
        self
    }

    /// Number of the last grant.
    #[must_use]
    pub const fn last_seq(&self) -> u64 {
        self.last_seq
    }

    /// What all grants of a process stand behind, and those of earlier ones before: a broker on its own
    /// starts again as the leader that it was, in the same term. `start` counts the processes.
    #[must_use]
    pub const fn first_seq(start: u64) -> u64 {
        start.saturating_mul(GRANTS_OF_PROCESS)
    }

    /// The term it grants for.
    #[must_use]
    pub const fn term(&self) -> u64 {
        self.term
    }

    /// Identifiers it knows a holder of.
    #[must_use]
    pub fn len(&self) -> usize {
        self.holders.len()
    }

    /// Whether nobody holds anything.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Takes what is to be sent, in order.
    pub fn take_output(&mut self) -> Vec<(NodeId, FromArbiter)> {
        std::mem::take(&mut self.output)
    }

    /// Takes a message of `node` in.
    pub fn handle(&mut self, now: Millis, node: NodeId, message: ToArbiter) {
        match message {
            ToArbiter::Report { term, first, last, requests_below, held } => {
                if term == self.term {
                    if first {
                        self.begin_report(node, requests_below);
                    }
                    self.enter_part(now, node, last, held);
                }
            }
            ToArbiter::Request { term, request, client_id } => {
                if term == self.term {
                    self.request(now, node, request, client_id);
                }
            }
            ToArbiter::Release { client_id, claim } => {
                self.release(node, &client_id, claim);
                self.grant_next(now, &client_id, claim);
            }
            ToArbiter::Settled { client_id, claim, cleared } => {
                self.settled(node, &client_id, claim, &cleared);
                self.grant_next(now, &client_id, claim);
            }
        }
    }

    /// A link to `node` is up: it must report before it may ask.
    pub fn node_up(&mut self, node: NodeId) {
        if let Some(recovery) = &mut self.recovery {
            recovery.expected.insert(node);
        }
        self.output.push((node, FromArbiter::AskReport { term: self.term }));
    }

    /// The link to `node` is down. What it holds is kept: it may well be alive.
    pub fn node_down(&mut self, now: Millis, node: NodeId) {
        self.reported.remove(&node);
        self.reporting.remove(&node);
        if let Some(recovery) = &mut self.recovery {
            recovery.expected.remove(&node);
        }
        self.waiting.retain(|(waiting, ..)| *waiting != node);
        self.end_recovery_when_complete(now);
    }

    /// `node` has left the cluster for good: what it held is forgotten.
    pub fn node_removed(&mut self, now: Millis, node: NodeId) {
        self.node_down(now, node);
        let cut = self.cut(RequestId(u64::MAX));
        self.holders.outdate(node, cut);
    }

    /// When [`Self::handle_timeout`] wants to be called; ask again after every call.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Millis> {
        let recovery = self.recovery.as_ref().map(|recovery| recovery.deadline);
        let settle = self.settle_deadlines.front().map(|(due, ..)| *due);
        recovery.into_iter().chain(settle).min()
    }

    /// Ends a recovery whose time is over, and goes on without what has not settled in time.
    pub fn handle_timeout(&mut self, now: Millis) {
        if self.recovery.as_ref().is_some_and(|recovery| recovery.deadline <= now) {
            self.end_recovery(now);
        }
        for _ in 0..STEP_CLAIMS_MAX {
            let due = self.settle_deadlines.pop_front_if(|(due, ..)| *due <= now);
            let Some((_, client_id, claim)) = due else { break };
            self.grant_next(now, &client_id, claim);
        }
    }

    /// Whether [`Self::step`] has work.
    #[must_use]
    pub fn has_steps(&self) -> bool {
        self.holders.is_sweeping() || self.recovery.is_none() && !self.waiting.is_empty()
    }

    /// Grants a slice of the requests that have waited, and sweeps out a slice of outdated claims.
    pub fn step(&mut self, now: Millis) {
        self.grant_waiting(now);
        self.holders.sweep();
    }

    /// This node leads no longer.
    #[must_use]
    pub fn retire(self) -> RetiredClaims {
        self.holders.retire()
    }

    fn cut(&mut self, requests_below: RequestId) -> Cut {
        self.round = self.round.saturating_add(1);
        Cut { round: self.round, requests_below }
    }

    fn begin_report(&mut self, node: NodeId, requests_below: RequestId) {
        let cut = (!self.has_spoken.insert(node)).then(|| self.cut(requests_below));
        self.reporting.insert(node, cut);
        self.reported.insert(node);
    }

    fn enter_part(&mut self, now: Millis, node: NodeId, last: bool, held: Vec<Holding>) {
        // A later part of a report whose beginning was lost with its link says nothing on what
        // is gone, but what it names is held nevertheless.
        for holding in held {
            self.hold(now, node, holding);
        }
        if !last {
            self.output.push((node, FromArbiter::Entered { term: self.term }));
        } else if let Some(Some(cut)) = self.reporting.remove(&node) {
            self.holders.outdate(node, cut);
        }
        self.end_recovery_when_complete(now);
    }

    const fn holder(&self, node: NodeId, claim: Claim, settled: bool) -> Holder {
        Holder { node, claim, request: RequestId(0), round: self.round, settled }
    }

    /// Takes one reported holding in; where a newer one is live, the reporter is told.
    fn hold(&mut self, now: Millis, node: NodeId, holding: Holding) {
        let Holding { client_id, claim, settled } = holding;
        if !settled {
            self.await_settled(now, &client_id, claim);
        }
        let holder = self.holder(node, claim, settled);
        let holders = self.holders.change(&client_id, |holders| enter(holders, holder));
        revoke_below_live(holders, &client_id, &mut self.output);
    }

    fn request(&mut self, now: Millis, node: NodeId, request: RequestId, client_id: ClientId) {
        let denial = if !self.reported.contains(&node) {
            Denial::NotReported
        } else if self.recovery.is_none() && self.waiting.is_empty() {
            return self.grant_in_turn(now, node, request, client_id);
        } else if self.waiting.len() < RECOVERY_REQUESTS_MAX {
            return self.waiting.push_back((node, request, client_id));
        } else {
            Denial::Overloaded
        };
        let denied = FromArbiter::Denied { term: self.term, request, client_id, denial };
        self.output.push((node, denied));
    }

    /// Grants, unless an earlier grant is not settled: one take-over at a time, so that a session
    /// is never asked for in two directions.
    fn grant_in_turn(&mut self, now: Millis, node: NodeId, request: RequestId, client: ClientId) {
        if let Some(contended) = self.contended.get_mut(&client) {
            contended.waiting.retain(|(waiting, _)| *waiting != node);
            contended.waiting.push_back((node, request));
        } else {
            self.grant(now, node, request, client);
        }
    }

    /// The grant under `claim` is settled, or not waited for any more.
    fn grant_next(&mut self, now: Millis, client_id: &ClientId, claim: Claim) {
        if self.contended.get(client_id).is_none_or(|contended| contended.claim != claim) {
            return;
        }
        let Some(contended) = self.contended.remove(client_id) else { return };
        skip_over(&mut self.settle_deadlines, |(_, client_id, claim)| {
            self.contended.get(client_id).is_none_or(|contended| contended.claim != *claim)
        });
        for (node, request) in contended.waiting {
            self.grant_in_turn(now, node, request, client_id.clone());
        }
    }

    /// Holds further grants back until this one is settled or its time is over.
    fn await_settled(&mut self, now: Millis, client_id: &ClientId, claim: Claim) {
        let contended = self
            .contended
            .entry(client_id.clone())
            .or_insert_with(|| Contended { claim, waiting: VecDeque::new() });
        contended.claim = contended.claim.max(claim);
        let claim = contended.claim;
        self.settle_deadlines.push_back((now.plus(SETTLE_MILLIS_MAX), client_id.clone(), claim));
    }

    fn grant(&mut self, now: Millis, node: NodeId, request: RequestId, client_id: ClientId) {
        self.last_seq += 1;
        let claim = Claim { term: self.term, seq: self.last_seq };
        let holder = Holder { request, ..self.holder(node, claim, false) };
        // A node may hold what it has not reported yet, so it is asked to let go in any case.
        let mut previous: Vec<NodeId> = self.reporting.keys().copied().collect();
        self.holders.change(&client_id, |holders| {
            previous.extend(holders.iter().map(|holder| holder.node));
            enter(holders, holder);
        });
        previous.sort_unstable();
        previous.dedup();
        self.await_settled(now, &client_id, claim);
        self.output.push((node, FromArbiter::Granted { request, client_id, claim, previous }));
    }

    fn release(&mut self, node: NodeId, client_id: &ClientId, claim: Claim) {
        let stays = |holder: &Holder| holder.node != node || holder.claim != claim;
        self.holders.change(client_id, |holders| holders.retain(stays));
    }

    fn settled(&mut self, node: NodeId, client_id: &ClientId, claim: Claim, cleared: &[NodeId]) {
        let holder = self.holder(node, claim, true);
        let holders = self.holders.change(client_id, |holders| {
            // Unknown to a new arbiter when it comes before the node's report.
            enter(holders, holder);
            holders.retain(|holder| holder.claim >= claim || !cleared.contains(&holder.node));
        });
        revoke_below_live(holders, client_id, &mut self.output);
    }

    fn end_recovery_when_complete(&mut self, now: Millis) {
        let complete = |recovery: &Recovery| recovery.expected.is_subset(&self.reported);
        if self.recovery.as_ref().is_some_and(complete) {
            self.end_recovery(now);
        }
    }

    fn end_recovery(&mut self, now: Millis) {
        self.recovery = None;
        self.grant_waiting(now);
    }

    fn grant_waiting(&mut self, now: Millis) {
        for _ in 0..STEP_CLAIMS_MAX {
            let next = self.waiting.pop_front_if(|_| self.recovery.is_none());
            let Some((node, request, client_id)) = next else { break };
            self.grant_in_turn(now, node, request, client_id);
        }
    }
}

/// Tells every holder below the newest live one to let go.
fn revoke_below_live(
    holders: &[Holder],
    client_id: &ClientId,
    output: &mut Vec<(NodeId, FromArbiter)>,
) {
    let live = holders.iter().filter(|holder| holder.settled).map(|holder| holder.claim).max();
    let Some(claim) = live else { return };
    for holder in holders.iter().filter(|holder| holder.claim < claim) {
        output.push((holder.node, FromArbiter::Revoke { client_id: client_id.clone(), claim }));
    }
}
