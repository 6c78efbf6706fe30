//! Limits validation work per event-loop iteration, and shares it fairly among publishers.
//!
//! Once the budget is spent, a PUBLISH stays in the input buffer and pauses its connection.
//! Connections resume in FIFO order. Topics without validation never wait.

use super::ValidationState;
use crate::connection::{ConnectionSlot, Connections, PauseReason};
use crate::engine::receive::{Handled, Interrupt};
use crate::engine::split_borrows::Validation;
use crate::types::{ConnectionId, Millis};

/// The validation budget per iteration, in metered steps. A started message always finishes.
pub(in crate::engine) const PASS_STEPS_MAX: u64 = 500_000;

impl ValidationState {
    pub(in crate::engine) const fn is_budget_exhausted(&self) -> bool {
        self.steps >= PASS_STEPS_MAX
    }

    /// When to reset the budget, if needed: immediately, in a new iteration. While it is spent,
    /// hooks run on other threads instead of waiting. Otherwise, when the next delivery is retried.
    pub(in crate::engine) fn next_budget_reset(&self, connections: &Connections) -> Option<Millis> {
        let hooked = connections.hook_state.as_ref();
        let is_wanted = hooked.is_some_and(|it| it.has_ready() || self.is_budget_exhausted());
        (is_wanted || !self.waiting.is_empty())
            .then_some(self.since)
            .or_else(|| Some(hooked?.retries.first()?.0))
    }

    pub(in crate::engine) fn reset_budget(&mut self, now: Millis, connections: &mut Connections) {
        (self.steps, self.since) = (0, now);
        if let Some(hooked) = &mut connections.hook_state {
            (hooked.steps, hooked.now) = (0, now);
            while hooked.retries.first().is_some_and(|(due, _)| *due <= now) {
                hooked.ready.extend(hooked.retries.pop_first().map(|(_, id)| id));
            }
        }
    }

    /// The next connection to resume, while the budget lasts.
    pub(in crate::engine) fn next_waiting(&mut self) -> Option<ConnectionId> {
        if self.is_budget_exhausted() { None } else { self.waiting.pop_front() }
    }

    pub(in crate::engine) const fn charge(&mut self, steps: u64) {
        self.steps += steps;
    }
}

impl Validation<'_> {
    /// Blocks the current PUBLISH and queues its connection if the validation budget is used up.
    pub(super) fn check_validation_budget(&mut self, now: Millis, slot: ConnectionSlot) -> Handled {
        let state = &mut *self.validation;
        if !state.is_budget_exhausted() || state.has_waited {
            return Ok(());
        }
        let Some(connection) = self.connections.at(slot) else { return Ok(()) };
        if state.waiting.is_empty() {
            // A timer set for the current millisecond might not fire until the next.
            state.since = Millis(now.0.saturating_sub(1));
        }
        state.waiting.push_back(connection.id);
        Err(Interrupt::Blocked(PauseReason::ValidationBudget))
    }
}
