//! Handling of a grant, from the arbiter's response until the connection is live. Pure.

use super::NodeClaims;
use super::action::ClaimResponse;
use super::entry::{Entry, HeldClaim, Pending, Phase, Recipient};
use crate::client_id_claims::message::{Denial, RequestId, ToArbiter, ToPeer};
use crate::client_id_claims::takeover::Takeover;
use crate::client_id_claims::{Claim, TAKE_OVER_MILLIS_MAX};
use crate::types::{ClientId, Millis, NodeId};

impl<S> NodeClaims<S> {
    pub(super) fn on_granted(
        &mut self,
        now: Millis,
        request: RequestId,
        client_id: ClientId,
        claim: Claim,
        previous: Vec<NodeId>,
    ) {
        let asked = |entry: &&mut Entry<S>| match entry.pending.as_deref() {
            Some(Pending { phase: Phase::Asked { request: asked, .. }, .. }) => *asked == request,
            _ => false,
        };
        let is_valid = request >= self.report.requests_below;
        let Some(entry) = self.entries.get_mut(&client_id).filter(|it| is_valid && asked(it))
        else {
            // The connection has closed or has already received another result.
            self.send_to_arbiter(ToArbiter::Release { client_id, claim });
            return;
        };
        if entry.pending.as_ref().is_some_and(|pending| claim < pending.fence) {
            let place = entry.pending.take().map(|pending| pending.place);
            self.remove_if_empty(&client_id);
            if let Some(place) = place {
                self.respond(place, client_id.clone(), ClaimResponse::Superseded);
            }
            self.send_to_arbiter(ToArbiter::Release { client_id, claim });
            return;
        }
        self.start_takeover(now, &client_id, claim, previous);
    }

    /// Asks all possible holders to release the client ID.
    pub(super) fn start_takeover(
        &mut self,
        now: Millis,
        client_id: &ClientId,
        claim: Claim,
        mut previous: Vec<NodeId>,
    ) {
        let Some(entry) = self.entries.get_mut(client_id) else { return };
        let clean_start = entry.pending.as_ref().is_some_and(|pending| pending.clean_start);
        let held_here = entry.held.take();
        let mut cleared = Vec::new();
        previous.retain(|node| *node != self.node && self.linked.contains(node));
        for &node in &previous {
            let client_id = client_id.clone();
            self.send(node, ToPeer::TakeOver { client_id, claim, clean_start });
        }
        match held_here {
            Some(held) => {
                self.extract(held.worker, client_id, claim, clean_start, Recipient::Here);
                previous.push(self.node);
            }
            None => cleared.push(self.node),
        }
        let deadline = now.plus(TAKE_OVER_MILLIS_MAX);
        let taking = Takeover::new(claim, previous, cleared);
        let complete = taking.is_complete();
        if let Some(pending) =
            self.entries.get_mut(client_id).and_then(|entry| entry.pending.as_mut())
        {
            pending.phase = Phase::Taking(taking);
        }
        if complete {
            self.finish_takeover(client_id);
        } else {
            self.takeover_deadlines.push_back((deadline, client_id.clone(), claim));
        }
    }

    /// Completes the takeover and makes the connection live.
    pub(super) fn finish_takeover(&mut self, client_id: &ClientId) {
        let Some(entry) = self.entries.get_mut(client_id) else { return };
        let pending = entry.pending.take().map(|pending| *pending);
        let Some(Pending { place, phase: Phase::Taking(taking), clean_start, .. }) = pending else {
            return;
        };
        let claim = taking.claim;
        let (cleared, session) = taking.finish();
        let session = session.filter(|_| !clean_start);
        entry.held = Some(HeldClaim::new(place.worker, claim));
        self.respond(place, client_id.clone(), ClaimResponse::Granted { claim, session });
        self.send_to_arbiter(ToArbiter::Settled { client_id: client_id.clone(), claim, cleared });
        self.pop_obsolete_deadlines();
    }

    pub(super) fn on_denied(
        &mut self,
        node: NodeId,
        term: u64,
        request: RequestId,
        client_id: &ClientId,
        denial: Denial,
    ) {
        if self.leader != Some((node, term)) || request < self.report.requests_below {
            return;
        }
        let Some(entry) = self.entries.get_mut(client_id) else { return };
        let asked = |pending: &mut Box<Pending<S>>| matches!(pending.phase, Phase::Asked { request: asked, .. } if asked == request);
        match denial {
            Denial::NotReported => {
                if entry.pending.as_mut().is_some_and(asked) {
                    self.on_report_missing();
                }
            }
            Denial::Overloaded => {
                let Some(pending) = entry.pending.take_if(asked) else { return };
                self.remove_if_empty(client_id);
                self.respond(pending.place, client_id.clone(), ClaimResponse::Unavailable);
            }
        }
    }

    pub(super) fn abandon_request(&mut self, now: Millis, client_id: &ClientId) {
        let is_alone = self.is_isolated();
        let Some(entry) = self.entries.get_mut(client_id) else { return };
        let due = |pending: &mut Box<Pending<S>>| match pending.phase {
            Phase::Asked { deadline, .. } => deadline <= now,
            Phase::Taking(_) => false,
        };
        if is_alone && entry.pending.as_mut().is_some_and(due) {
            return self.grant_locally(now, client_id);
        }
        let Some(pending) = entry.pending.take_if(due) else { return };
        self.remove_if_empty(client_id);
        self.respond(pending.place, client_id.clone(), ClaimResponse::Unavailable);
    }
}
