//! The arbiter, which runs on the Raft leader and grants client ID ownership. Pure.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Claim;
use super::holders::{Holder, Holders, ReportStart, RetiredClaims, upsert_holder};
use super::message::{Denial, FromArbiter, ReportedClaim, RequestId, ToArbiter};
use super::{
    RECOVERY_MILLIS_MAX, RECOVERY_REQUESTS_MAX, SETTLE_MILLIS_MAX, STEP_CLAIMS_MAX, pop_obsolete,
};
use crate::types::{ClientId, Millis, NodeId};

/// Grant numbers reserved per process: enough for days at 10,000 grants per second.
const GRANTS_OF_PROCESS: u64 = 1 << 32;

/// Grants claims while this node is the leader. Recreated each time it wins an election.
#[derive(Debug)]
pub struct Arbiter {
    term: u64,
    last_seq: u64,
    holders: Holders,
    /// Incremented when a report starts.
    round: u32,
    /// Nodes that have started a report in this term and have stayed connected since.
    reported: BTreeSet<NodeId>,
    /// Nodes that have started a report in this term. A later report supersedes it.
    ever_reported: BTreeSet<NodeId>,
    /// Reports in progress. A node's first report supersedes nothing.
    reporting: BTreeMap<NodeId, Option<ReportStart>>,
    recovery: Option<Recovery>,
    /// Requests that arrived during recovery, and the requests queued after them.
    waiting: VecDeque<(NodeId, RequestId, ClientId)>,
    /// Client IDs whose latest grant is unsettled, which blocks the next grant.
    contended: BTreeMap<ClientId, Contended>,
    /// Deadlines for grants to settle, in order. Settled grants are skipped.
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
    /// Creates an arbiter for `term` and requests reports from `live`, which includes this node.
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
            ever_reported: BTreeSet::new(),
            reporting: BTreeMap::new(),
            recovery: Some(Recovery { expected, deadline }),
            waiting: VecDeque::new(),
            contended: BTreeMap::new(),
            settle_deadlines: VecDeque::new(),
            output,
        }
    }

    /// Continues grant numbers after `seq`, since a node may lead twice in one term.
    #[must_use]
    pub const fn starting_after(mut self, seq: u64) -> Self {
        self.last_seq = seq;
        self
    }

    /// Number of the last grant.
    #[must_use]
    pub const fn last_seq(&self) -> u64 {
        self.last_seq
    }

    /// The base of a process's grant numbers, above those of earlier processes: a single broker
    /// restarts as leader in the same term. `start` counts process starts.
    #[must_use]
    pub const fn first_seq(start: u64) -> u64 {
        start.saturating_mul(GRANTS_OF_PROCESS)
    }

    /// The arbiter's Raft term.
    #[must_use]
    pub const fn term(&self) -> u64 {
        self.term
    }

    /// Number of client IDs with a known holder.
    #[must_use]
    pub fn len(&self) -> usize {
        self.holders.len()
    }

    /// Whether no client ID has a known holder.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Drains the outgoing messages, in order.
    pub fn take_output(&mut self) -> Vec<(NodeId, FromArbiter)> {
        std::mem::take(&mut self.output)
    }

    /// Handles a message from `node`.
    pub fn handle(&mut self, now: Millis, node: NodeId, message: ToArbiter) {
        match message {
            ToArbiter::Report { term, first, last, requests_below, held } => {
                if term == self.term {
                    if first {
                        self.begin_report(node, requests_below);
                    }
                    self.apply_part(now, node, last, held);
                }
            }
            ToArbiter::Request { term, request, client_id } => {
                if term == self.term {
                    self.handle_request(now, node, request, client_id);
                }
            }
            ToArbiter::Release { client_id, claim } => {
                self.release(node, &client_id, claim);
                self.grant_next(now, &client_id, claim);
            }
            ToArbiter::Settled { client_id, claim, cleared } => {
                self.on_settled(node, &client_id, claim, &cleared);
                self.grant_next(now, &client_id, claim);
            }
        }
    }

    /// Handles a new link to `node`, which must report before it requests claims.
    pub fn on_node_up(&mut self, node: NodeId) {
        if let Some(recovery) = &mut self.recovery {
            recovery.expected.insert(node);
        }
        self.output.push((node, FromArbiter::AskReport { term: self.term }));
    }

    /// Handles a lost link to `node`. Its claims remain, since it may still be alive.
    pub fn on_node_down(&mut self, now: Millis, node: NodeId) {
        self.reported.remove(&node);
        self.reporting.remove(&node);
        if let Some(recovery) = &mut self.recovery {
            recovery.expected.remove(&node);
        }
        self.waiting.retain(|(waiting, ..)| *waiting != node);
        self.end_recovery_when_complete(now);
    }

    /// Drops the claims of a node that has permanently left the cluster.
    pub fn on_node_removed(&mut self, now: Millis, node: NodeId) {
        self.on_node_down(now, node);
        let cut = self.start_round(RequestId(u64::MAX));
        self.holders.invalidate_before(node, cut);
    }

    /// When to call [`Self::handle_timeout`]. Any call may change it.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Millis> {
        let recovery = self.recovery.as_ref().map(|recovery| recovery.deadline);
        let settle = self.settle_deadlines.front().map(|(due, ..)| *due);
        recovery.into_iter().chain(settle).min()
    }

    /// Times out the recovery and overdue unsettled grants.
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
    pub fn has_pending_work(&self) -> bool {
        self.holders.is_sweeping() || self.recovery.is_none() && !self.waiting.is_empty()
    }

    /// Grants a batch of queued requests, and removes a batch of stale claims.
    pub fn step(&mut self, now: Millis) {
        self.grant_waiting(now);
        self.holders.sweep();
    }

    /// Stops the arbiter when this node loses leadership.
    #[must_use]
    pub fn retire(self) -> RetiredClaims {
        self.holders.retire()
    }

    fn start_round(&mut self, requests_below: RequestId) -> ReportStart {
        self.round = self.round.saturating_add(1);
        ReportStart { round: self.round, requests_below }
    }

    fn begin_report(&mut self, node: NodeId, requests_below: RequestId) {
        let cut = (!self.ever_reported.insert(node)).then(|| self.start_round(requests_below));
        self.reporting.insert(node, cut);
        self.reported.insert(node);
    }

    fn apply_part(&mut self, now: Millis, node: NodeId, last: bool, held: Vec<ReportedClaim>) {
        // If a link failure lost the start of the report, a later part cannot invalidate claims,
        // but the claims that it lists are still valid.
        for holding in held {
            self.record_reported_claim(now, node, holding);
        }
        if !last {
            self.output.push((node, FromArbiter::Entered { term: self.term }));
        } else if let Some(Some(cut)) = self.reporting.remove(&node) {
            self.holders.invalidate_before(node, cut);
        }
        self.end_recovery_when_complete(now);
    }

    const fn new_holder(&self, node: NodeId, claim: Claim, settled: bool) -> Holder {
        Holder { node, claim, request: RequestId(0), round: self.round, settled }
    }

    /// Records a reported claim, or revokes it if a newer one is live.
    fn record_reported_claim(&mut self, now: Millis, node: NodeId, holding: ReportedClaim) {
        let ReportedClaim { client_id, claim, settled } = holding;
        if !settled {
            self.await_settled(now, &client_id, claim);
        }
        let holder = self.new_holder(node, claim, settled);
        let holders = self.holders.change(&client_id, |holders| upsert_holder(holders, holder));
        revoke_below_live(holders, &client_id, &mut self.output);
    }

    fn handle_request(
        &mut self,
        now: Millis,
        node: NodeId,
        request: RequestId,
        client_id: ClientId,
    ) {
        let denial = if !self.reported.contains(&node) {
            Denial::NotReported
        } else if self.recovery.is_none() && self.waiting.is_empty() {
            return self.grant_or_enqueue(now, node, request, client_id);
        } else if self.waiting.len() < RECOVERY_REQUESTS_MAX {
            return self.waiting.push_back((node, request, client_id));
        } else {
            Denial::Overloaded
        };
        let denied = FromArbiter::Denied { term: self.term, request, client_id, denial };
        self.output.push((node, denied));
    }

    /// Grants a claim unless an earlier grant is unsettled. Serialising takeovers ensures that a
    /// session is never requested in two directions.
    fn grant_or_enqueue(
        &mut self,
        now: Millis,
        node: NodeId,
        request: RequestId,
        client: ClientId,
    ) {
        if let Some(contended) = self.contended.get_mut(&client) {
            contended.waiting.retain(|(waiting, _)| *waiting != node);
            contended.waiting.push_back((node, request));
        } else {
            self.grant(now, node, request, client);
        }
    }

    /// Grants the next request after `claim` has settled or timed out.
    fn grant_next(&mut self, now: Millis, client_id: &ClientId, claim: Claim) {
        if self.contended.get(client_id).is_none_or(|contended| contended.claim != claim) {
            return;
        }
        let Some(contended) = self.contended.remove(client_id) else { return };
        pop_obsolete(&mut self.settle_deadlines, |(_, client_id, claim)| {
            self.contended.get(client_id).is_none_or(|contended| contended.claim != *claim)
        });
        for (node, request) in contended.waiting {
            self.grant_or_enqueue(now, node, request, client_id.clone());
        }
    }

    /// Blocks further grants until this one settles or times out.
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
        let holder = Holder { request, ..self.new_holder(node, claim, false) };
        // A node that is still reporting may hold the client ID, so it is asked to release it.
        let mut previous: Vec<NodeId> = self.reporting.keys().copied().collect();
        self.holders.change(&client_id, |holders| {
            previous.extend(holders.iter().map(|holder| holder.node));
            upsert_holder(holders, holder);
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

    fn on_settled(&mut self, node: NodeId, client_id: &ClientId, claim: Claim, cleared: &[NodeId]) {
        let holder = self.new_holder(node, claim, true);
        let holders = self.holders.change(client_id, |holders| {
            // A new arbiter lacks this claim if the node's report has not arrived yet.
            upsert_holder(holders, holder);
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
            self.grant_or_enqueue(now, node, request, client_id);
        }
    }
}

/// Revokes all claims older than the newest live one.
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
