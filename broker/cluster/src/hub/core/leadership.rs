//! Tracks Raft leadership, and routes client ID claims to the leader's arbiter.

use broker_core::client_id_claims::{Arbiter, RECOVERY_REQUESTS_MAX, STEP_CLAIMS_MAX, ToArbiter};
use broker_core::types::{Millis, NodeId};

use super::HubState;
use crate::raft::Leadership;
use crate::{Environment, WallClock};

impl<E: Environment> HubState<E> {
    /// Handles a change of leader, or of this leader's contact with a quorum.
    pub(in crate::hub) fn set_leadership(&mut self, leadership: Leadership, is_quorum_fresh: bool) {
        if self.leadership == leadership && self.is_quorum_fresh == is_quorum_fresh {
            return;
        }
        let now = self.clock.now();
        self.leadership = leadership;
        self.is_quorum_fresh = is_quorum_fresh;
        let term = leadership.term;
        self.last_grant = self.arbiter.as_ref().map_or(self.last_grant, Arbiter::last_seq);
        let leads = leadership.leader == Some(self.this);
        if let Some(former) = self.arbiter.take_if(|arbiter| !leads || arbiter.term() != term) {
            self.retired.push(former.retire());
            self.waiting_requests.clear();
        }
        if leads && self.arbiter.is_none() {
            let live = self.linked.iter().copied().chain([self.this]);
            self.arbiter = Some(Arbiter::new(now, term, live).starting_after(self.last_grant));
        }
        self.process_waiting_requests(now);
        self.on_leader_changed(now);
        self.execute_actions(now);
    }

    /// Selects the arbiter for claims: a reachable leader, or this node while a quorum acknowledges
    /// it.
    pub(super) fn on_leader_changed(&mut self, now: Millis) {
        let Leadership { term, leader } = self.leadership;
        let usable = |leader: &NodeId| {
            if *leader == self.this { self.is_quorum_fresh } else { self.linked.contains(leader) }
        };
        self.claims.on_leader_changed(now, leader.filter(usable).map(|leader| (leader, term)));
    }

    /// A leader without a recent quorum may have been deposed, so it grants nothing. Requests are
    /// queued, because a new leader has no acknowledgements yet and they are not resent.
    pub(super) fn handle_to_arbiter(&mut self, now: Millis, from: NodeId, message: ToArbiter) {
        let Some(arbiter) = &mut self.arbiter else { return };
        let is_next = self.is_quorum_fresh && self.waiting_requests.is_empty();
        if is_next || !matches!(message, ToArbiter::Request { .. }) {
            arbiter.handle(now, from, message);
        } else if self.waiting_requests.len() < RECOVERY_REQUESTS_MAX {
            self.waiting_requests.push_back((from, message));
        }
    }

    /// Processes the requests queued without a quorum. The requesting node releases any grant that
    /// it no longer needs.
    pub(super) fn process_waiting_requests(&mut self, now: Millis) {
        if !self.is_quorum_fresh {
            return;
        }
        let Some(arbiter) = &mut self.arbiter else { return };
        let count = self.waiting_requests.len().min(STEP_CLAIMS_MAX);
        for (from, message) in self.waiting_requests.drain(..count) {
            arbiter.handle(now, from, message);
        }
    }
}
