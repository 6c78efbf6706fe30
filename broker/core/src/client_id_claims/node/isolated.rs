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
    is_isolated: bool,
    /// Arbiter claims whose release has not been reported yet.
    unreported_releases: Vec<(ClientId, Claim)>,
}

impl<S> NodeClaims<S> {
    /// Enables local grants, for a node that must serve without reaching the arbiter.
    pub fn set_isolated(&mut self, is_alone: bool) {
        self.isolated.is_isolated = is_alone;
    }

    pub(super) const fn is_isolated(&self) -> bool {
        self.isolated.is_isolated
    }

    /// Grants a pending claim locally, once the reachable holders have released it.
    pub(super) fn grant_locally(&mut self, now: Millis, client_id: &ClientId) {
        let claim = Claim { term: TERM, seq: self.next_request };
        self.next_request += 1;
        if let Some(entry) = self.entries.get(client_id)
            && let Some(held) = entry.held
            && held.claim.term != TERM
            && self.isolated.unreported_releases.len() < LET_GO_MAX
        {
            self.isolated.unreported_releases.push((client_id.clone(), held.claim));
        }
        let reachable = self.linked.iter().copied().collect();
        self.start_takeover(now, client_id, claim, reachable);
    }

    /// Releases a batch of the claims replaced during the partition. Returns true when done.
    pub(super) fn report_releases(&mut self) -> bool {
        let left = self.isolated.unreported_releases.len().saturating_sub(STEP_CLAIMS_MAX);
        for (client_id, claim) in self.isolated.unreported_releases.split_off(left) {
            self.send_to_arbiter(ToArbiter::Release { client_id, claim });
        }
        left == 0
    }
}
