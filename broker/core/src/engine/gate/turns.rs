//! Publishers take turns when the gate has much to do, so that a worker's pass stays short.
//!
//! A PUBLISH that finds the pass's share used up stays at the front of its connection's input, which
//! is paused. Connections go on in the order in which they stopped. Unchecked topics never wait.

use super::Gating;
use crate::connection::{ConnectionSlot, PauseReason};
use crate::engine::Engine;
use crate::engine::receive::{Handled, Interrupt};
use crate::types::Millis;

/// The gate's work in one pass, in steps of the meter. The message that reaches it is finished.
pub(in crate::engine) const PASS_STEPS_MAX: u64 = 500_000;

impl Gating {
    pub(in crate::engine) const fn is_spent(&self) -> bool {
        self.steps >= PASS_STEPS_MAX
    }
}

impl Engine {
    /// When the next share begins, if anybody needs it: at once, in a pass of its own. Hooks that find the
    /// share used up don't wait for it, but run elsewhere until then.
    pub(in crate::engine) fn next_turn(&self) -> Option<Millis> {
        let hooked = self.connections.hooked.as_ref();
        let is_wanted = hooked.is_some_and(|it| it.has_ready() || self.gating.is_spent());
        (is_wanted || !self.gating.waiting.is_empty()).then_some(self.gating.since)
    }

    /// Blocks the current PUBLISH and queues its connection if the validation budget is used up.
    pub(super) fn check_budget(&mut self, now: Millis, slot: ConnectionSlot) -> Handled {
        let gating = &mut self.gating;
        if !gating.is_spent() || gating.has_waited {
            return Ok(());
        }
        let Some(connection) = self.connections.at(slot) else { return Ok(()) };
        if gating.waiting.is_empty() {
            // A timer of this millisecond may have to wait for the next one.
            gating.since = Millis(now.0.saturating_sub(1));
        }
        gating.waiting.push_back(connection.id);
        Err(Interrupt::Blocked(PauseReason::ValidationBudget))
    }

    /// Begins a new share of work, and gives it to those who wait.
    pub(in crate::engine) fn take_turns(&mut self, now: Millis) {
        (self.gating.steps, self.gating.since) = (0, now);
        if let Some(hooked) = &mut self.connections.hooked {
            (hooked.steps, hooked.now) = (0, now);
        }
        while !self.gating.is_spent()
            && let Some(id) = self.gating.waiting.pop_front()
        {
            self.resume(now, id, PauseReason::ValidationBudget);
        }
    }
}
