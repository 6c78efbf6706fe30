//! Runs the planners on a cluster's observed state. Pure, except for cache reads.

use jiff::Timestamp;
use kube::runtime::reflector::ObjectRef;
use operator_api::{Condition, MqttClusterStatus};
use operator_core::capacity::queues_fit_in_pod;
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::ca_retention::gate_bootstrap;
use operator_core::cluster::pvc_ownership::{BlockingVolumes, oversize_note};
use operator_core::cluster::status::{self, PolicyState, StatusInput, kubernetes_endpoints};
use operator_core::cluster::storage_class::{Replacement, next_replacement};
use operator_core::cluster::transient_conditions::StatusTransition;
use operator_core::condition::{Finding, set_conditions};
use operator_core::membership::{self, Desired};
use operator_core::rollout::{
    Decision, NextStep, Observed, RolloutInput, RolloutTarget, WaitReason,
};

use super::super::scope::{ClusterKey, Scope};
use super::observe::wanted_template;
use super::volumes;

/// The observed state and the planners' decisions.
pub(super) struct Plan {
    pub(super) brokers: Vec<Observed>,
    pub(super) wanted: RolloutTarget,
    pub(super) membership: membership::Step,
    pub(super) rollout: Decision,
    policy: PolicyState,
    /// Volumes that keep brokers from starting.
    pub(super) blocking_volumes: Option<BlockingVolumes>,
    /// The message for volumes that are larger than the spec requests.
    pub(super) larger_volumes: Option<String>,
    /// The next volume that must move to another StorageClass.
    pub(super) replacement: Option<Replacement>,
    /// Whether queues fit into a memory limit that only the pods have.
    queues_fit: Option<Finding>,
}

impl Plan {
    /// Runs the planners. Returns `None` if the rollout history changed: the next reconcile must
    /// store it first. `is_applied` means that the cached StatefulSet matches this spec.
    pub(super) fn make(
        scope: &Scope,
        key: &ClusterKey,
        cluster: &ValidatedCluster,
        before: &MqttClusterStatus,
        brokers: Vec<Observed>,
        is_applied: bool,
    ) -> Option<Self> {
        let now = scope.now();
        let asked: Vec<_> = brokers.iter().map(|broker| broker.for_membership(now)).collect();
        let blocking_volumes = volumes::blocking_volumes(scope, key, cluster, &brokers);
        let (known, claims) =
            (volumes::volume_ownership(scope, cluster, &brokers), volumes::claims(scope, key));
        let step = membership::next_step(&desired_members(cluster, before), &asked);
        let mut membership = gate_bootstrap(step, cluster, &known, &claims);
        if cluster.is_hibernated {
            let (reason, message) = (membership::WaitReason::Hibernated, String::new());
            membership = membership::Step::Wait { reason, message };
        }
        let policy = scope.access_control.policy_state(key);
        let template = wanted_template(scope, cluster).filter(|_| is_applied);
        let wanted = RolloutTarget {
            brokers: usize::from(cluster.replicas),
            version: cluster.version.clone(),
            template: template.clone().unwrap_or_default(),
            policy_revision: policy.wanted_revision.clone(),
            is_membership_aligned: membership == membership::Step::Aligned,
        };
        // Just after startup the policy is not compiled, so its enforcement cannot be checked.
        let can_roll = template.is_some() && policy.is_known() && !cluster.is_hibernated;
        let mut rollout = scope.settings.rollout_limiter.update_history(
            key,
            &cluster.uid,
            |history, others| {
                let (wanted, observed, is_blocked) =
                    (&wanted, &*brokers, blocking_volumes.is_some());
                let situation =
                    RolloutInput { cluster, before, wanted, observed, others, is_blocked, now };
                if !can_roll {
                    let message = "the StatefulSet or the policy is being updated".into();
                    let wait = NextStep::Wait { reason: WaitReason::BrokerNotSettled, message };
                    return Some(situation.suspend(history.clone(), wait));
                }
                let decision = situation.decide(history.clone());
                if decision.history == *history {
                    return Some(decision);
                }
                *history = decision.history;
                None
            },
        )?;
        if let Some(blocking_volumes) = &blocking_volumes {
            membership = blocking_volumes.explain_membership(membership);
            rollout.step = blocking_volumes.explain_rollout(rollout.step);
        }
        let is_settled = wanted.is_membership_aligned && rollout.step == NextStep::Done;
        let replacement = next_replacement(cluster, &claims, &brokers, is_settled, now)
            .filter(|_| rollout.history.replaces_volumes);
        let larger_volumes = oversize_note(&claims, &cluster.storage);
        let queues_fit = brokers.iter().find_map(|broker| {
            let pod =
                scope.caches.pods.get(&ObjectRef::new(&broker.name).within(&key.namespace))?;
            queues_fit_in_pod(cluster, &pod)
        });
        Some(Self {
            brokers,
            wanted,
            membership,
            rollout,
            policy,
            blocking_volumes,
            larger_volumes,
            replacement,
            queues_fit,
        })
    }

    /// Whether no broker operation is in progress.
    pub(super) fn is_settled(&self) -> bool {
        self.membership == membership::Step::Aligned && self.rollout.step == NextStep::Done
    }

    /// Whether only hibernation or a long wait of the rollout keeps the cluster from being ready.
    pub(super) fn is_held(&self) -> bool {
        match self.membership {
            membership::Step::Wait { reason: membership::WaitReason::Hibernated, .. } => true,
            membership::Step::Aligned => self.rollout.is_held(),
            _ => false,
        }
    }

    /// Whether `after` only says that a restarted operator has yet to compile the policy.
    pub(super) fn is_provisional(
        &self,
        before: &MqttClusterStatus,
        after: &MqttClusterStatus,
    ) -> bool {
        let waits = |it: &Condition| {
            it.type_ == "Ready" && it.reason == WaitReason::BrokerNotSettled.as_str()
        };
        !self.policy.is_known()
            && before.founded
            && before.observed_generation == after.observed_generation
            && after.conditions.iter().any(waits)
    }

    /// The condition types that are False only while an operation is in progress.
    pub(super) fn transient_types(
        &self,
        before: &MqttClusterStatus,
        after: &MqttClusterStatus,
    ) -> Vec<String> {
        let Self { brokers, membership, rollout, policy, .. } = self;
        StatusTransition { before, after, brokers, membership, rollout, policy }.transient_types()
    }

    /// Builds the status from this plan.
    pub(super) fn status(
        &self,
        cluster: &ValidatedCluster,
        before: &MqttClusterStatus,
        certificate_problems: &[String],
        now: Timestamp,
    ) -> MqttClusterStatus {
        let mut status = status::build(&StatusInput {
            cluster,
            before,
            brokers: &self.brokers,
            wanted: &self.wanted,
            membership: &self.membership,
            rollout: &self.rollout.step,
            is_unproven: self.rollout.is_unproven,
            plan: &self.rollout.plan,
            policy: &self.policy,
            certificate_problems,
            endpoints: &kubernetes_endpoints(cluster),
            now,
        });
        set_conditions(&mut status.conditions, self.queues_fit.as_slice(), cluster.generation, now);
        self.rollout.report_rollback(&mut status, now);
        status
    }
}

fn desired_members(cluster: &ValidatedCluster, before: &MqttClusterStatus) -> Desired {
    Desired {
        cluster_id: cluster.cluster_id.clone(),
        brokers: (0..cluster.replicas).map(|ordinal| cluster.names.broker(ordinal)).collect(),
        voters: cluster.voters,
        is_bootstrapped: before.founded,
        awaits_backup: cluster.awaits_backup,
    }
}
