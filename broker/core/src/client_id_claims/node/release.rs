//! Release of a client ID to a newer claim: takeovers, their responses and revocations. Pure.

use super::NodeClaims;
use super::action::{ClaimResponse, NodeAction, Ticket, WorkerIndex};
use super::entry::{Entry, Extraction, Pending, Phase, Recipient};
use crate::client_id_claims::Claim;
use crate::client_id_claims::message::{ToArbiter, ToPeer};
use crate::types::{ClientId, NodeId};

impl<S> NodeClaims<S> {
    /// Handles a takeover request from a node with a newer claim.
    pub(super) fn on_takeover_request(
        &mut self,
        node: NodeId,
        client_id: ClientId,
        claim: Claim,
        clean_start: bool,
    ) {
        let held = match self.entries.get_mut(&client_id) {
            None => None,
            Some(entry) => {
                entry.fence_pending(claim);
                entry.held.take_if(|held| held.claim < claim)
            }
        };
        if let Some(held) = held {
            self.remove_if_empty(&client_id);
            self.extract(held.worker, &client_id, claim, clean_start, Recipient::Peer(node));
            return;
        }
        self.supersede_takeover(&client_id, claim);
        self.send(node, ToPeer::TakenOver { client_id, claim, session: None });
    }

    /// Handles a takeover response from a peer or a local worker.
    pub(super) fn on_takeover_response(
        &mut self,
        node: NodeId,
        client_id: &ClientId,
        claim: Claim,
        session: Option<S>,
    ) {
        let taking = self.entries.get_mut(client_id).and_then(Entry::takeover_mut);
        if let Some(taking) = taking.filter(|taking| taking.claim == claim) {
            taking.record_response(node, session);
            if taking.is_complete() {
                self.finish_takeover(client_id);
            }
        }
    }

    /// Releases local claims older than `claim`, which is live elsewhere.
    pub(super) fn revoke(&mut self, client_id: &ClientId, claim: Claim) {
        let Some(entry) = self.entries.get_mut(client_id) else { return };
        entry.fence_pending(claim);
        if let Some(held) = entry.held.take_if(|held| held.claim < claim) {
            self.remove_if_empty(client_id);
            self.extract(
                held.worker,
                client_id,
                claim,
                true,
                Recipient::Nobody { held: held.claim },
            );
        }
        self.supersede_takeover(client_id, claim);
    }

    /// Aborts a superseded takeover, losing any session still in transit. The arbiter serialises
    /// grants, so this happens only with an unreachable node or a new leader.
    fn supersede_takeover(&mut self, client_id: &ClientId, newer: Claim) {
        let Some(entry) = self.entries.get_mut(client_id) else { return };
        let overtaken = |pending: &mut Box<Pending<S>>| match &pending.phase {
            Phase::Taking(taking) => taking.claim < newer,
            Phase::Asked { .. } => false,
        };
        let pending = entry.pending.take_if(overtaken).map(|pending| *pending);
        let Some(Pending { place, phase: Phase::Taking(taking), .. }) = pending else { return };
        self.remove_if_empty(client_id);
        self.respond(place, client_id.clone(), ClaimResponse::Superseded);
        let client_id = client_id.clone();
        self.send_to_arbiter(ToArbiter::Release { client_id, claim: taking.claim });
    }

    pub(super) fn extract(
        &mut self,
        worker: WorkerIndex,
        client_id: &ClientId,
        claim: Claim,
        clean_start: bool,
        recipient: Recipient,
    ) {
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        let extraction = Extraction { client_id: client_id.clone(), claim, recipient };
        self.extracting.insert(ticket, extraction);
        let client_id = client_id.clone();
        self.actions.push(NodeAction::TakeOver { worker, client_id, claim, clean_start, ticket });
    }
}
