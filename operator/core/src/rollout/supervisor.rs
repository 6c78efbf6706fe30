//! Supervises a rollout: runs the planner, checks the new release and rolls back on failure. Pure.

use jiff::Timestamp;
use operator_api::MqttClusterStatus;
use operator_api::cluster::{OnFailure, PlannedStep};

use super::health_check::{FailedCheck, Failure};
use super::input::{Observed, RolloutTarget, Settings};
use super::other_clusters::OtherClusters;
use super::persisted_state::{Attempt, History, Proven, Release, Reverted};
use super::planner::{HaltReason, NextStep, Roll, WaitReason, next_step};
use crate::cluster::ValidatedCluster;
use crate::condition::{Finding, mark_stalled, set_conditions};

const REVERTED: &str = "Reverted";

/// The inputs of one reconcile.
#[derive(Clone, Copy, Debug)]
pub struct RolloutInput<'a> {
    /// The active spec. After a rollback it has the old release.
    pub cluster: &'a ValidatedCluster,
    /// The published status.
    pub before: &'a MqttClusterStatus,
    /// The desired state of every broker.
    pub wanted: &'a RolloutTarget,
    /// Every broker, by ordinal.
    pub observed: &'a [Observed],
    /// The operator's other clusters.
    pub others: &'a OtherClusters<'a>,
    /// Whether a volume keeps a broker from starting. The release is not to blame then.
    pub is_blocked: bool,
    /// The time.
    pub now: Timestamp,
}

/// The result of one reconcile.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision {
    /// The next step. If the history has changed, store it and decide again instead.
    pub step: NextStep,
    /// `status.plan`.
    pub plan: Vec<PlannedStep>,
    /// The updated history.
    pub history: History,
    /// Whether the active release has yet to become the rollback target.
    pub is_unproven: bool,
    /// Why a failed release cannot be rolled back.
    rollback_blocker: Option<String>,
}

impl RolloutInput<'_> {
    /// Decides the next step of the rollout.
    #[must_use]
    pub fn decide(&self, mut history: History) -> Decision {
        let settings = Settings::of(self.cluster);
        let roll = Roll::new(self.wanted, self.observed, &settings, self.now);
        history.record_levels(self.observed);
        if self.incompatible_data_message(&history).is_some() {
            // The last updated broker raised the feature level just before the rollback reached it.
            history.reverted = None;
        }
        let mut step = next_step(self.wanted, self.observed, &settings, self.now);
        self.record_good_release(&roll, &mut history, &step);
        let mut rollback_blocker = None;
        let trouble = self.check_new_release(&roll, &mut history);
        if let Some(trouble) = &trouble {
            step = hold_while_rejecting(&roll, trouble).unwrap_or(step);
        }
        if history.is_mixed && !self.is_new_release(&history) {
            step = replace_failed(&roll, &history, &step).unwrap_or(step);
        } else {
            step = self.precheck(&roll, &mut history, step);
        }
        step = replace_unsettled(&roll, &mut history, &step).unwrap_or(step);
        if let Some(trouble) = trouble.filter(|trouble| trouble.is_final) {
            rollback_blocker = self.handle_failure(&roll, &mut history, &trouble);
            if let NextStep::Wait { reason: WaitReason::BrokerNotSettled, .. } = step {
                let Failure { broker, reason, message } = trouble.failure;
                let message = format!("{message}; set spec.version to one that works");
                step = NextStep::Halt { broker, reason, message };
            }
        }
        self.update_slot(&roll, &mut history, &step);
        history.is_resting = self.is_idle_between_slots(&roll, &history, &step);
        Decision { rollback_blocker, ..self.suspend(history, step) }
    }

    /// The decision while the platform cannot roll out: the given step, and the plan.
    #[must_use]
    pub fn suspend(&self, history: History, step: NextStep) -> Decision {
        let settings = Settings::of(self.cluster);
        let roll = Roll::new(self.wanted, self.observed, &settings, self.now);
        let mut plan = roll.plan(&step, &history);
        if let Some(finish) = plan.pop() {
            plan.extend(history.level_rise_warning(&self.wanted.version, self.cluster.level_cap()));
            plan.push(finish);
        }
        Decision {
            plan,
            step,
            is_unproven: self.is_new_release(&history),
            history,
            rollback_blocker: None,
        }
    }

    fn release(&self) -> &Release {
        &self.cluster.rollout.release
    }

    pub(super) fn is_new_release(&self, history: &History) -> bool {
        history.proven.as_ref().is_some_and(|proven| proven.release != *self.release())
    }

    fn is_new_image(&self, history: &History) -> bool {
        history.proven.as_ref().is_some_and(|proven| proven.release.image() != self.cluster.image)
    }

    /// Records a release that is healthy on all brokers. The first release only has to serve.
    fn record_good_release(&self, roll: &Roll<'_>, history: &mut History, step: &NextStep) {
        let serves = |broker: &Observed| {
            let version = broker.instance.as_ref().map(|instance| &instance.version);
            broker.is_serving() && version == Some(&self.wanted.version)
        };
        let is_first = history.proven.is_none() && roll.observed.iter().all(serves);
        if *step != NextStep::Done && !is_first {
            return;
        }
        let answers = roll.observed.iter().filter_map(|broker| broker.status.as_ref().ok());
        let Some(level) = answers.map(|status| status.feature_level).min() else { return };
        history.proven = Some(Proven { release: self.release().clone(), level });
        history.is_mixed = false;
        history.failed.take_if(|failed| failed.image == self.cluster.image);
    }

    /// A held rollout rests from when all brokers are settled until it gets its next slot.
    fn is_idle_between_slots(&self, roll: &Roll<'_>, history: &History, step: &NextStep) -> bool {
        use WaitReason::{Paused, WindowClosed};
        let is_held = matches!(step, NextStep::Wait { reason: Paused | WindowClosed, .. });
        let begins =
            is_held && roll.updated_brokers().next().is_some() && roll.first_unsettled().is_none();
        // A new pod may be missing for a moment, but after another edit all brokers are outdated.
        let continues = history.is_resting && roll.outdated_brokers().count() < roll.observed.len();
        self.is_new_release(history) && history.turn.is_none() && (begins || continues)
    }

    fn check_new_release(&self, roll: &Roll<'_>, history: &mut History) -> Option<FailedCheck> {
        let is_on_trial = self.is_new_release(history) && roll.updated_brokers().next().is_some();
        history.is_mixed |= is_on_trial;
        if !is_on_trial || self.is_blocked {
            history.baseline.clear();
            history.suspect = None;
            return None;
        }
        let is_new_image = self.is_new_image(history);
        roll.check_health(history, is_new_image)
    }

    /// Warns other clusters, and rolls back if configured. Returns why a rollback is impossible.
    fn handle_failure(
        &self,
        roll: &Roll<'_>,
        history: &mut History,
        trouble: &FailedCheck,
    ) -> Option<String> {
        let attempt = self.cluster.rollout.attempt;
        history.turn = None;
        if trouble.blames_image {
            history.failed = Some(Attempt { image: self.cluster.image.clone(), number: attempt });
        }
        if self.cluster.rollout.on_failure == OnFailure::Stop {
            return None;
        }
        let failure = trouble.failure.clone();
        if let Some(why) = self.incompatible_data_message(history) {
            return Some(format!("{}; {why}", failure.message));
        }
        if self.is_new_image(history) && !roll.is_level_known() {
            return Some(format!(
                "{}; no broker can report whether the new version has raised the feature level: \
                 read its log, then set spec.version back or to a newer one",
                failure.message
            ));
        }
        history.reverted = Some(Reverted { release: self.release().clone(), attempt, failure });
        None
    }

    /// A message if the old release can no longer read the cluster's data.
    fn incompatible_data_message(&self, history: &History) -> Option<String> {
        let proven = history.incompatible_last_good()?;
        Some(format!(
            "{} has written feature level {}, which {} can't read: set spec.version to a newer one",
            self.cluster.name, history.level, proven.release.version
        ))
    }
}

/// Stops draining the old brokers while an updated broker rejects clients.
fn hold_while_rejecting(roll: &Roll<'_>, trouble: &FailedCheck) -> Option<NextStep> {
    let failure = &trouble.failure;
    if failure.reason != HaltReason::ClientsRefused {
        return None;
    }
    if let Some(drained) = roll.observed.iter().find(|broker| broker.is_drained_by_operator()) {
        return Some(NextStep::EndDrain { broker: drained.name.clone() });
    }
    Some(NextStep::Wait { reason: WaitReason::BrokerNotSettled, message: failure.message.clone() })
}

/// A rollback replaces the failed broker without waiting for it to settle.
fn replace_failed(roll: &Roll<'_>, history: &History, step: &NextStep) -> Option<NextStep> {
    let NextStep::Wait { reason: WaitReason::BrokerNotSettled, .. } = step else { return None };
    let failed = &history.reverted.as_ref()?.failure.broker;
    let (broker, _) = roll.first_unsettled().filter(|(broker, _)| broker.name == *failed)?;
    let reason = broker.restart_reason(roll.wanted)?;
    (can_spare_broker(roll, broker) && !broker.instance.as_ref()?.is_terminating)
        .then(|| NextStep::Restart { broker: failed.clone(), reason })
}

/// An abandoned release may leave brokers that are ready and never settle. The planner would wait for
/// them for ever, so each is repaired after the deadline.
fn replace_unsettled(roll: &Roll<'_>, history: &mut History, step: &NextStep) -> Option<NextStep> {
    let before = history.straggler.take();
    let NextStep::Wait { reason: WaitReason::BrokerNotSettled, .. } = step else { return None };
    let (broker, reason) = roll.faulty_outdated_broker().filter(|_| history.is_mixed)?;
    let since = before.filter(|(name, _)| *name == broker.name).map_or(roll.now, |(_, at)| at);
    history.straggler = Some((broker.name.clone(), since));
    (roll.now.duration_since(since) >= roll.settle_timeout(broker)
        && can_spare_broker(roll, broker))
    .then(|| NextStep::Restart { broker: broker.name.clone(), reason })
}

fn can_spare_broker(roll: &Roll<'_>, broker: &Observed) -> bool {
    roll.observed.iter().any(Observed::is_leader) && roll.can_stop_safely(broker)
}

impl Decision {
    /// Whether the rollout awaits user action, a window or another cluster. This may take days.
    #[must_use]
    pub fn is_held(&self) -> bool {
        use WaitReason::{ImageFailedElsewhere, OtherClustersFirst, Paused, WindowClosed};
        match self.step {
            NextStep::Wait { reason, .. } => {
                matches!(reason, Paused | WindowClosed | OtherClustersFirst | ImageFailedElsewhere)
            }
            NextStep::Done => self.history.is_rolled_back(),
            _ => false,
        }
    }

    /// Adds the `Reverted` condition. A rolled-back cluster is not `Ready`, because its spec is not
    /// applied.
    pub fn report_rollback(&self, status: &mut MqttClusterStatus, now: Timestamp) {
        let history = &self.history;
        let reverted = history.reverted.as_ref().zip(history.proven.as_ref());
        let findings = match (reverted, &self.rollback_blocker) {
            (Some((reverted, proven)), _) => {
                let message = rollback_message(reverted, &proven.release);
                vec![
                    Finding::new("Ready", false, REVERTED, message.clone()),
                    Finding::new(REVERTED, true, reverted.failure.reason.as_str(), message),
                ]
            }
            (None, Some(why)) => vec![Finding::new(REVERTED, false, "NoWayBack", why.clone())],
            (None, None) => vec![Finding::new(REVERTED, false, "NotReverted", "")],
        };
        set_conditions(&mut status.conditions, &findings, status.observed_generation, now);
        if reverted.is_some() || matches!(self.step, NextStep::Halt { .. }) {
            mark_stalled(&mut status.conditions);
        }
    }
}

fn rollback_message(reverted: &Reverted, old: &Release) -> String {
    let new = &reverted.release;
    let (new, old) = if new.version != old.version {
        (format!("version {}", new.version), old.version.clone())
    } else if new.image() != old.image() {
        (format!("the image {}", new.image()), old.image())
    } else {
        ("the new settings".to_owned(), "the previous ones".to_owned())
    };
    format!(
        "{new} failed, so the operator rolled back to {old}: {}. Correct the spec, or set \
         spec.rollout.attempt to {} to try it again",
        reverted.failure.message,
        reverted.attempt.saturating_add(1)
    )
}
