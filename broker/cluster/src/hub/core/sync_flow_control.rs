//! Sends local filters and claims with flow control, and removes stale ones, in batches.

use broker_core::client_id_claims::{Arbiter, RetiredClaims};
use broker_core::types::Millis;

use super::HubState;
use crate::Environment;

/// Delay between batches, which lets the thread do other work.
const STEP_PAUSE_MILLIS: u64 = 1;

impl<E: Environment> HubState<E> {
    /// Processes the next batch, if one is scheduled.
    pub(super) fn run_sync_step(&mut self, now: Millis) {
        if self.step_due.take().is_none() {
            return;
        }
        self.interest.step(|node| self.transport.has_space(node));
        if let Some(leader) = self.claims.report_recipient()
            && (leader == self.this || self.transport.has_space(leader))
        {
            self.claims.step();
        }
        if let Some(arbiter) = &mut self.arbiter {
            arbiter.step(now);
        }
        self.process_waiting_requests(now);
        self.retired.retain_mut(RetiredClaims::free_batch);
    }

    /// Schedules the next batch, if there is one.
    pub(super) fn schedule_sync_step(&mut self, now: Millis) {
        if self.step_due.is_none() && self.has_sync_steps() {
            self.step_due = Some(now.plus(STEP_PAUSE_MILLIS));
        }
    }

    fn has_sync_steps(&self) -> bool {
        self.interest.has_pending_work()
            || self.claims.report_recipient().is_some()
            || self.arbiter.as_ref().is_some_and(Arbiter::has_pending_work)
            || self.is_quorum_fresh && !self.waiting_requests.is_empty()
            || !self.retired.is_empty()
    }
}
