//! Reporting of a node's claims to the arbiter. Pure.

use std::collections::VecDeque;
use std::ops::Bound;

use super::NodeClaims;
use super::action::NodeAction;
use super::entry::{Entry, Phase};
use crate::client_id_claims::message::{ReportedClaim, RequestId, ToArbiter};
use crate::client_id_claims::{REPORT_PART_MAX, STEP_CLAIMS_MAX};
use crate::types::{ClientId, NodeId};

/// Soft limit on client ID bytes per part. One client ID may have 65,535 bytes.
const PART_BYTES: usize = 128 << 10;

/// The progress of a report to the leader.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// Where the next part begins; `None` after the last one.
    next: Option<Bound<ClientId>>,
    /// Responses to requests below this number are stale.
    pub(super) requests_below: RequestId,
    /// The leader has not acknowledged the latest part yet.
    pub(super) awaits_ack: bool,
    /// Requests wait for the last part: the leader has denied one for lack of a report.
    defers_requests: bool,
    /// Client IDs whose requests must be resent.
    to_resend: VecDeque<ClientId>,
}

impl<S> NodeClaims<S> {
    /// Starts reporting all held claims and resending all pending requests.
    pub(super) fn start_report(&mut self) {
        if self.reachable_leader().is_some() {
            self.report = Report { next: Some(Bound::Unbounded), ..Report::default() };
            self.invalidate_requests();
            self.step();
        }
    }

    /// The leader, while [`Self::step`] has messages for it.
    #[must_use]
    pub fn report_recipient(&self) -> Option<NodeId> {
        let has_steps = self.report.next.is_some() || !self.report.to_resend.is_empty();
        has_steps.then(|| self.reachable_leader()).flatten().map(|(leader, _)| leader)
    }

    /// Sends the next report part and a batch of requests. Each part waits for the
    /// leader to acknowledge the previous one.
    pub fn step(&mut self) {
        let Some((_, term)) = self.reachable_leader() else { return };
        // Otherwise the arbiter would revoke the claims that replaced them.
        if !self.report_releases() {
            return;
        }
        if !self.report.awaits_ack {
            self.send_report_part(term);
        }
        for _ in 0..STEP_CLAIMS_MAX {
            let Some(client_id) = self.report.to_resend.pop_front() else { break };
            let pending = self.entries.get_mut(&client_id).and_then(|it| it.pending.as_mut());
            if let Some(Phase::Asked { request, .. }) = pending.map(|pending| &mut pending.phase)
                && *request < self.report.requests_below
            {
                let again = RequestId(self.next_request);
                (*request, self.next_request) = (again, again.0 + 1);
                self.send_request(again, client_id);
            }
        }
    }

    /// Handles a request that the leader denied because it has no report.
    pub(super) fn on_report_missing(&mut self) {
        match self.report.next {
            Some(_) => self.report.defers_requests = true,
            None => self.start_report(),
        }
    }

    fn invalidate_requests(&mut self) {
        self.report.requests_below = RequestId(self.next_request);
        self.report.to_resend = self.deadlines.iter().map(|(_, id)| id.clone()).collect();
    }

    fn send_report_part(&mut self, term: u64) {
        let Some(from) = self.report.next.take() else { return };
        let first = from == Bound::Unbounded;
        let mut rest = self.entries.range((from, Bound::Unbounded));
        let mut held = build_report_part(&mut rest);
        let next = rest.next().map(|(client_id, _)| client_id);
        if let Some(next) = next.filter(|_| first) {
            // Grants start after the first part, so it must list the takeovers in progress.
            let taking = self.takeover_deadlines.iter().take(REPORT_PART_MAX);
            let later = taking.filter(|(_, client_id, _)| client_id >= next);
            held.extend(build_report_part(
                later.filter_map(|(_, id, _)| self.entries.get_key_value(id)),
            ));
        }
        let (last, requests_below) = (next.is_none(), self.report.requests_below);
        (self.report.next, self.report.awaits_ack) = (next.cloned().map(Bound::Included), true);
        self.send_to_arbiter(ToArbiter::Report { term, first, last, requests_below, held });
        if last && std::mem::take(&mut self.report.defers_requests) {
            self.invalidate_requests();
        }
    }

    pub(super) fn send_request(&mut self, request: RequestId, client_id: ClientId) {
        if let Some((_, term)) = self.leader.filter(|_| !self.report.defers_requests) {
            self.send_to_arbiter(ToArbiter::Request { term, request, client_id });
        }
    }

    fn reachable_leader(&self) -> Option<(NodeId, u64)> {
        self.leader.filter(|(node, _)| self.linked.contains(node))
    }

    /// Drops the message if the leader is unknown or unreachable: the next report covers it.
    pub(super) fn send_to_arbiter(&mut self, message: ToArbiter) {
        if let Some((leader, _)) = self.reachable_leader() {
            self.actions.push(NodeAction::ToArbiter { leader, message });
        }
    }
}

/// The claims of as many entries as fit into a part.
fn build_report_part<'a, S: 'a>(
    entries: impl Iterator<Item = (&'a ClientId, &'a Entry<S>)>,
) -> Vec<ReportedClaim> {
    let (mut held, mut bytes) = (Vec::new(), 0);
    for (client_id, entry) in entries.take(REPORT_PART_MAX) {
        let holding =
            |claim, settled| ReportedClaim { client_id: client_id.clone(), claim, settled };
        held.extend(entry.held.map(|held| holding(held.claim, true)));
        held.extend(entry.takeover().map(|taking| holding(taking.claim, false)));
        bytes += client_id.as_str().len();
        if bytes >= PART_BYTES {
            break;
        }
    }
    held
}
