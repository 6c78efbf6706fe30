//! Limits validation work per event-loop iteration, and shares it fairly among publishers.
//!
//! Once the budget is spent, a PUBLISH stays in the input buffer and pauses its connection.
//! Connections resume in FIFO order. Topics without validation never wait.

use super::ValidationState;
use crate::connection::{ConnectionSlot, PauseReason};
use crate::engine::Engine;
use crate::engine::receive::{Handled, Interrupt};
use crate::types::Millis;

/// The validation budget per iteration, in metered steps. A started message always finishes.
pub(in crate::engine) const PASS_STEPS_MAX: u64 = 500_000;

impl ValidationState {
    pub(in crate::engine) const fn is_budget_exhausted(&self) -> bool {
        self.steps >= PASS_STEPS_MAX
    }
}

impl Engine {
    /// When to reset the budget, if needed: immediately, in a new iteration. While it is spent,
    /// hooks run on other threads instead of waiting. Otherwise, when the next delivery is retried.
    pub(in crate::engine) fn next_budget_reset(&self) -> Option<Millis> {
        let hooked = self.connections.hook_state.as_ref();
        let is_wanted =
            hooked.is_some_and(|it| it.has_ready() || self.validation.is_budget_exhausted());
        (is_wanted || !self.validation.waiting.is_empty())
            .then_some(self.validation.since)
            .or_else(|| Some(hooked?.retries.first()?.0))
    }

    /// Blocks the current PUBLISH and queues its connection if the validation budget is used up.
    pub(super) fn check_validation_budget(&mut self, now: Millis, slot: ConnectionSlot) -> Handled {
        let gating = &mut self.validation;
        if !gating.is_budget_exhausted() || gating.has_waited {
            return Ok(());
        }
        let Some(connection) = self.connections.at(slot) else { return Ok(()) };
        if gating.waiting.is_empty() {
            // A timer set for the current millisecond might not fire until the next.
            gating.since = Millis(now.0.saturating_sub(1));
        }
        gating.waiting.push_back(connection.id);
        Err(Interrupt::Blocked(PauseReason::ValidationBudget))
    }

    /// Resets the budget and resumes the waiting connections.
    pub(in crate::engine) fn reset_validation_budget(&mut self, now: Millis) {
        (self.validation.steps, self.validation.since) = (0, now);
        if let Some(hooked) = &mut self.connections.hook_state {
            (hooked.steps, hooked.now) = (0, now);
            while hooked.retries.first().is_some_and(|(due, _)| *due <= now) {
                hooked.ready.extend(hooked.retries.pop_first().map(|(_, id)| id));
            }
        }
        while !self.validation.is_budget_exhausted()
            && let Some(id) = self.validation.waiting.pop_front()
        {
            self.resume_input(now, id, PauseReason::ValidationBudget);
        }
    }
}
