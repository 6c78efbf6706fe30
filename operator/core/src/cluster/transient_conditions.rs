//! Identifies False conditions that are transient, so that they cause no Warning Events. Pure.

use operator_api::{Condition, MqttClusterStatus};

use super::ProblemReason;
use super::conditions::BROKER_SILENT;
use super::status::PolicyState;
use crate::membership::Step;
use crate::rollout::{Decision, NextStep, Observed};

/// A transition between two statuses of a cluster.
#[derive(Clone, Copy, Debug)]
pub struct StatusTransition<'a> {
    /// The published status.
    pub before: &'a MqttClusterStatus,
    /// The new status.
    pub after: &'a MqttClusterStatus,
    /// Every broker that runs or should run.
    pub brokers: &'a [Observed],
    /// The membership planner's step.
    pub membership: &'a Step,
    /// The rollout's decision.
    pub rollout: &'a Decision,
    /// The policy.
    pub policy: &'a PolicyState,
}

fn is_true(status: &MqttClusterStatus, type_: &str) -> bool {
    status.conditions.iter().any(|one| one.type_ == type_ && one.status == "True")
}

impl StatusTransition<'_> {
    /// The condition types that are False only while an operation is in progress.
    #[must_use]
    pub fn transient_types(&self) -> Vec<String> {
        let unmet = self.after.conditions.iter().filter(|one| one.status == "False");
        unmet.filter(|one| self.is_transient(one)).map(|one| one.type_.clone()).collect()
    }

    fn is_transient(&self, condition: &Condition) -> bool {
        // A missing broker causes a warning only if it degrades the cluster unexpectedly.
        let is_edited = self.before.observed_generation != self.after.observed_generation;
        let is_expected =
            !is_true(self.before, &condition.type_) || is_edited || self.is_changing();
        match (&*condition.type_, &*condition.reason) {
            (_, "QuorumLost") => false,
            (_, super::HIBERNATED | super::storage_class::STORAGE_CLASS_CHANGING) => true,
            ("Available" | "QuorumHealthy", _) | ("Ready", "BrokersNotServing") => is_expected,
            ("MembersAligned", _) => match self.membership {
                Step::Refuse { .. } => false,
                Step::Wait { .. } => is_expected,
                _ => true,
            },
            ("PolicyInSync", _) if self.policy.problem.is_some() => self.is_changing(),
            ("PolicyInSync", BROKER_SILENT | "NoBrokerServes") => is_expected,
            ("PolicyInSync", _) | ("Ready", "BrokerNotSettled") => true,
            ("Upgrading", _) => !matches!(self.rollout.step, NextStep::Halt { .. }),
            ("Ready", reason) if reason == ProblemReason::CertificatePending.as_str() => true,
            // `Ready` repeats the first condition that has its reason.
            ("Ready", reason) => {
                let mut others = self.after.conditions.iter().filter(|one| one.type_ != "Ready");
                others
                    .find(|one| one.reason == reason)
                    .is_some_and(|cause| self.is_transient(cause))
            }
            _ => false,
        }
    }

    /// Whether a rollout or membership change is in progress, with at most one broker down.
    fn is_changing(&self) -> bool {
        let is_upgrading = is_true(self.before, "Upgrading") || is_true(self.after, "Upgrading");
        let is_at_work =
            is_upgrading && !self.rollout.is_held() || !is_true(self.before, "MembersAligned");
        is_at_work && self.brokers.iter().filter(|broker| broker.status.is_err()).count() <= 1
    }
}
