//! Preconditions for a non-urgent restart: a published plan, an open maintenance window and a
//! rollout slot. Pure.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::input::{Observed, Settings};
use super::persisted_state::{History, RolloutSlot};
use super::planner::{NextStep, Roll, WaitReason};
use super::supervisor::RolloutInput;

/// A slot's margin per broker, on top of its drain time, deadline and stable time.
const TURN_MARGIN: SignedDuration = SignedDuration::from_mins(2);
/// The longest that a cluster can keep its slot without progress, whatever its settings.
const TURN_MAX: SignedDuration = SignedDuration::from_hours(1);
/// After its slot expires, a cluster yields long enough for the waiting ones to reconcile.
const STAND_BACK: SignedDuration = SignedDuration::from_secs(30);
/// A certificate expires soon in the last tenth of its lifetime, capped at this duration.
const EXPIRES_SOON: Duration = Duration::from_hours(24);

impl RolloutInput<'_> {
    /// Returns the step and acquires a rollout slot, or returns the reason to wait.
    pub(super) fn precheck(
        &self,
        roll: &Roll<'_>,
        history: &mut History,
        step: NextStep,
    ) -> NextStep {
        let (NextStep::Drain { broker }
        | NextStep::TransferLeadership { broker, .. }
        | NextStep::Restart { broker, .. }) = &step
        else {
            return step;
        };
        let is_begun = |one: &Observed| one.name == *broker && one.is_drained_by_operator();
        if roll.replace_broken().is_some() || self.observed.iter().any(is_begun) {
            return step;
        }
        let is_urgent = roll.outdated_brokers().any(|(broker, _)| self.has_missed_renewal(broker));
        if !is_urgent && let Some((reason, message)) = self.wait_reason(history) {
            return NextStep::Wait { reason, message };
        }
        history.turn = history.turn.or_else(|| Some(self.new_slot(roll, history)));
        let is_published = self.before.observed_generation >= self.cluster.generation
            && self.before.plan.iter().any(|planned| planned.broker.as_ref() == Some(broker));
        if is_published {
            return step;
        }
        NextStep::Wait {
            reason: WaitReason::Planned,
            message: "the rollout is starting".to_owned(),
        }
    }

    fn wait_reason(&self, history: &mut History) -> Option<(WaitReason, String)> {
        let rollout = &self.cluster.rollout;
        if let Some(message) = self.others.warning(history, &self.cluster.image, rollout.attempt) {
            return Some((WaitReason::ImageFailedElsewhere, message));
        }
        if let Some(opens) = rollout.windows.closed_until(self.now) {
            let message = format!("the next maintenance window opens at {opens}");
            return Some((WaitReason::WindowClosed, message));
        }
        history.turn.take_if(|turn| self.now.duration_since(turn.until) >= STAND_BACK);
        let message = match history.turn {
            Some(turn) if turn.until > self.now => return None,
            Some(_) => {
                "its rollout slot expired without progress, so other clusters go first".to_owned()
            }
            None => self.others.slot_wait_reason(self.now)?,
        };
        Some((WaitReason::OtherClustersFirst, message))
    }

    /// Extends the slot after each replaced broker, and releases it when it is not needed.
    pub(super) fn update_slot(&self, roll: &Roll<'_>, history: &mut History, step: &NextStep) {
        use WaitReason::{ImageFailedElsewhere, Paused, WindowClosed};
        history.turn = match step {
            NextStep::Done
            | NextStep::Wait { reason: Paused | WindowClosed | ImageFailedElsewhere, .. } => None,
            _ => history.turn.map(|turn| {
                let continues =
                    turn.until > self.now && turn.outdated != roll.outdated_brokers().count();
                if continues { self.new_slot(roll, history) } else { turn }
            }),
        };
    }

    fn new_slot(&self, roll: &Roll<'_>, history: &History) -> RolloutSlot {
        let clients = self.observed.iter().map(Observed::clients).fold(0, u64::saturating_add);
        let end = |settings: &Settings| {
            let parts =
                [settings.drain_time(clients), settings.ready_within, settings.minimum_stable];
            let length = parts.into_iter().fold(TURN_MARGIN, SignedDuration::saturating_add);
            self.now.checked_add(length.min(TURN_MAX)).unwrap_or(Timestamp::MAX)
        };
        // Other tenants wait according to the default settings, and not for a user-chosen release.
        // An operator-caused restart may fail everywhere, so they also wait for its deadline.
        let mut usual = Settings::default();
        if self.is_new_release(history) {
            usual.ready_within = SignedDuration::ZERO;
        }
        let until = end(roll.settings);
        RolloutSlot {
            outdated: roll.outdated_brokers().count(),
            until,
            for_others: Some(until.min(end(&usual))),
        }
    }

    /// Whether a broker has missed the renewal of a certificate.
    fn has_missed_renewal(&self, broker: &Observed) -> bool {
        let Ok(status) = &broker.status else { return false };
        let margin = (self.cluster.leaf_lifetime / 10).min(EXPIRES_SOON);
        let soon = self.now.as_second().saturating_add_unsigned(margin.as_secs());
        let certificates = &status.certificates;
        certificates.server.iter().chain(&certificates.peer).any(|served| served.not_after < soon)
    }
}
