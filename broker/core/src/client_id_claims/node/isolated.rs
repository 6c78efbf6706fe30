//! Local claim grants, for a node that keeps serving while partitioned from the cluster. Pure.
//!
//! A local claim ranks below all arbiter claims. If the cluster admitted the same client ID during
//! the partition, the local connection is closed when the node rejoins. Local claims are ordered by
//! time.

use super::NodeClaims;
use crate::client_id_claims::message::ToArbiter;
use crate::client_id_claims::{Claim, STEP_CLAIMS_MAX};
use crate::types::{ClientId, Millis};

/// No arbiter has this term.
const TERM: u64 = 0;

/// Maximum arbiter claims replaced during a partition that are released on rejoining. Beyond this,
/// a client may be disconnected when the node rejoins.
const LET_GO_MAX: usize = 100_000;

/// The claim state of a partitioned node.
#[derive(Debug, Default)]
pub(super) struct Isolated {
    is_alone: bool,
    /// Arbiter claims whose release has not been reported yet.
    let_go: Vec<(ClientId, Claim)>,
}

impl<S> NodeClaims<S> {
    /// Enables local grants, for a node that must serve without reaching the arbiter.
    pub fn set_alone(&mut self, is_alone: bool) {
        self.alone.is_alone = is_alone;
    }

    pub(super) const fn is_alone(&self) -> bool {
        self.alone.is_alone
    }

    /// Grants a pending claim locally, once the reachable holders have released it.
    pub(super) fn grant_alone(&mut self, now: Millis, client_id: &ClientId) {
        let claim = Claim { term: TERM, seq: self.next_request };
        self.next_request += 1;
        if let Some(entry) = self.entries.get(client_id)
            && let Some(held) = entry.held
            && held.claim.term != TERM
            && self.alone.let_go.len() < LET_GO_MAX
        {
            self.alone.let_go.push((client_id.clone(), held.claim));
        }
        let reachable = self.linked.iter().copied().collect();
        self.start_taking(now, client_id, claim, reachable);
    }

    /// Releases a batch of the claims replaced during the partition. Returns true when done.
    pub(super) fn tell_let_go(&mut self) -> bool {
        let left = self.alone.let_go.len().saturating_sub(STEP_CLAIMS_MAX);
        for (client_id, claim) in self.alone.let_go.split_off(left) {
            self.tell_arbiter(ToArbiter::Release { client_id, claim });
        }
        left == 0
    }
}
