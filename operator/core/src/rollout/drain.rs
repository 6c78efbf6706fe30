//! Drains a broker's clients at a limited rate before its restart. Pure.

use broker_admin_api::DrainRequest;

use super::input::Observed;
use super::planner::{NextStep, Roll, WaitReason};

/// The default rate drains any number of clients within this time.
const MOVE_SECONDS: u64 = 600;

/// How many of `clients` are moved each second. `configured` is `rollout.clientsMovedPerSecond`.
#[must_use]
pub fn drain_rate(configured: u32, clients: u64) -> u32 {
    if configured > 0 {
        return configured;
    }
    let needed = u32::try_from(clients.div_ceil(MOVE_SECONDS)).unwrap_or(u32::MAX);
    needed.clamp(DrainRequest::CLIENTS_PER_SECOND_DEFAULT, DrainRequest::CLIENTS_PER_SECOND_MAX)
}

impl Roll<'_> {
    /// Cancels a drain if its broker is now up to date, or the rollout is paused or halted.
    pub(super) fn cancel_unneeded_drain(&self) -> Option<NextStep> {
        let is_held = self.settings.is_paused || self.halt_if_stuck().is_some();
        let has_no_reason = |broker: &&Observed| {
            broker.is_drained_by_operator()
                && (is_held || broker.restart_reason(self.wanted).is_none())
        };
        let broker = self.observed.iter().find(has_no_reason)?;
        Some(NextStep::EndDrain { broker: broker.name.clone() })
    }

    /// Whether the broker is unsettled because it is being drained for its restart.
    pub(super) fn is_draining_for_restart(&self, broker: &Observed) -> bool {
        broker.is_drained_by_operator() && broker.restart_reason(self.wanted).is_some()
    }

    /// The drain step before a restart; `None` if the broker has no clients, or no other broker can
    /// accept them.
    pub(super) fn drain_step(&self, broker: &Observed) -> Option<NextStep> {
        let status = broker.status.as_ref().ok()?;
        let is_refuge = |other: &Observed| other.name != broker.name && other.is_serving();
        if status.connections == 0 || !self.observed.iter().any(is_refuge) {
            return None;
        }
        let name = &broker.name;
        if !status.drain.draining {
            return Some(NextStep::Drain { broker: name.clone() });
        }
        let message = format!("{} clients are still connected to {name}", status.connections);
        Some(NextStep::Wait { reason: WaitReason::Draining, message })
    }
}

#[cfg(test)]
mod tests {
    use super::drain_rate;

    #[test]
    fn the_default_drain_rate_grows_with_the_clients_and_a_configured_one_is_kept() {
        let paces = [0, 120_000, 1_800_000, u64::MAX].map(|clients| drain_rate(0, clients));
        assert_eq!(paces, [200, 200, 3_000, 100_000]);
        assert_eq!(drain_rate(50, 1_800_000), 50);
    }
}
