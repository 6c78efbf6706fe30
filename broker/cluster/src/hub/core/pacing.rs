//! Sends this node's filters to a peer as the link has room, and sweeps out stale ones, a slice at a time.

use broker_core::types::Millis;

use super::Core;
use crate::Environment;

/// The pause between two slices, in which the thread does its other work.
const STEP_PAUSE_MILLIS: u64 = 1;

impl<E: Environment> Core<E> {
    /// Takes the next step, if one is planned.
    pub(super) fn step_interest(&mut self) {
        if self.step_due.take().is_some() {
            self.interest.step(|node| self.carrier.has_room(node));
        }
    }

    /// Sets the time of the next step, if there is one.
    pub(super) fn plan_step(&mut self, now: Millis) {
        if self.step_due.is_none() && self.interest.has_steps() {
            self.step_due = Some(now.plus(STEP_PAUSE_MILLIS));
        }
    }
}
