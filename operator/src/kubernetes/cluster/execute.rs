//! Executes the planners' next step: an admin API request or a pod replacement. IO.

use k8s_openapi::api::core::v1::Pod;
use kube::Resource as _;
use kube::runtime::reflector::ObjectRef;
use operator_api::MqttCluster;
use operator_core::balance::BalanceInput;
use operator_core::cluster::storage_class::STORAGE_CLASS_CHANGING;
use operator_core::membership::Step;
use operator_core::rollout::NextStep;

use super::super::apply::delete;
use super::super::events;
use super::super::scope::Scope;
use super::admin_client_registry::{PreparedCluster, endpoint};
use super::plan::Plan;
use crate::broker_admin::BrokerEndpoint;
use crate::reconcile::balance;
use crate::reconcile::membership_change::{self, Changed};

/// Consecutive failures tolerated without an Event, as after a leader change or before a link is
/// up.
const FAILURES_EXCUSED: u32 = 3;

/// The result of executing a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StepResult {
    /// No step was due.
    Nothing,
    /// A step was executed. The next reconcile observes its effect.
    Step,
    /// A step failed.
    Failed,
}

/// Executes at most one step.
pub(super) async fn execute_step(
    scope: &Scope,
    cluster: &MqttCluster,
    prepared: &PreparedCluster,
    plan: &Plan,
) -> StepResult {
    let step = match &plan.membership {
        step if step.is_action() => {
            Some((step.as_str(), change_membership(scope, prepared, step).await))
        }
        _ if plan.is_settled() => replace_volume(scope, prepared, plan).await,
        _ => replace_pod(scope, prepared, plan).await,
    };
    let Some((name, outcome)) = step else { return StepResult::Nothing };
    let pod =
        affected_broker(plan).map(|pod| events::reference::<Pod>(&prepared.cluster.namespace, pod));
    match outcome {
        Ok(note) => {
            if is_disruption(plan) {
                scope.metrics.disruptions.with_label_values(&[name]).inc();
            }
            events::publish_normal(scope, cluster, pod, name, &note).await;
            tracing::info!(
                namespace = prepared.cluster.namespace,
                name = prepared.cluster.name,
                step = name,
                "{note}"
            );
            StepResult::Step
        }
        Err(problem) => {
            let key = format!("{}/{}", prepared.cluster.namespace, prepared.cluster.name);
            if scope.backoff.failures(&key) >= FAILURES_EXCUSED {
                events::publish_warning(scope, cluster, pod, name, &problem).await;
            }
            tracing::warn!(
                namespace = prepared.cluster.namespace,
                name = prepared.cluster.name,
                step = name,
                "{problem}"
            );
            StepResult::Failed
        }
    }
}

/// Executes a rebalancing step. Returns whether more steps follow.
pub(super) async fn rebalance(
    scope: &Scope,
    cluster: &MqttCluster,
    prepared: &PreparedCluster,
    plan: &Plan,
) -> bool {
    let situation = BalanceInput {
        rollout: &prepared.cluster.rollout,
        observed: &plan.brokers,
        is_settled: plan.is_settled(),
        now: scope.now(),
    };
    let at = |broker: &str| broker_endpoint(scope, prepared, broker);
    let decision = balance::rebalance(&*prepared.admin, at, situation).await;
    if let Some(event) = &decision.event {
        let (namespace, name) = (&prepared.cluster.namespace, &prepared.cluster.name);
        tracing::info!(namespace, name, step = event.reason, "{}", event.note);
        events::publish_status_event(scope, &cluster.object_ref(&()), event).await;
    }
    decision.is_in_progress
}

/// The broker that the step is about.
fn affected_broker(plan: &Plan) -> Option<&str> {
    match &plan.membership {
        Step::Bootstrap { broker, .. }
        | Step::AddLearner { broker, .. }
        | Step::Promote { broker, .. }
        | Step::Demote { broker, .. }
        | Step::Drain { broker }
        | Step::Remove { broker, .. }
        | Step::TransferLeadership { leader: broker, .. } => return Some(broker),
        Step::RecordFounded | Step::Wait { .. } | Step::Aligned | Step::Refuse { .. } => {}
    }
    match &plan.rollout.step {
        NextStep::TransferLeadership { broker, .. }
        | NextStep::Drain { broker }
        | NextStep::EndDrain { broker }
        | NextStep::Restart { broker, .. } => Some(broker),
        NextStep::Done | NextStep::Wait { .. } | NextStep::Halt { .. } => None,
    }
}

/// Whether the step restarts or removes a broker.
fn is_disruption(plan: &Plan) -> bool {
    match &plan.membership {
        Step::Remove { .. } => true,
        step if step.is_action() => false,
        _ => matches!(plan.rollout.step, NextStep::Restart { .. }),
    }
}

type Outcome = Result<String, String>;

/// Changes the Raft membership.
async fn change_membership(scope: &Scope, prepared: &PreparedCluster, step: &Step) -> Outcome {
    let at = |broker: &str| broker_endpoint(scope, prepared, broker);
    let changed =
        membership_change::change_membership(&*prepared.admin, at, &prepared.cluster, step).await?;
    Ok(changed.map_or_else(String::new, |changed| event_message(&changed)))
}

fn event_message(changed: &Changed) -> String {
    format!("{} {}", changed.broker, changed.description)
}

/// Replaces the next pod, or first drains it and transfers its leadership. Cancels the drain of a
/// pod that no longer needs replacing.
async fn replace_pod(
    scope: &Scope,
    prepared: &PreparedCluster,
    plan: &Plan,
) -> Option<(&'static str, Outcome)> {
    let name = plan.rollout.step.as_str();
    match &plan.rollout.step {
        NextStep::TransferLeadership { .. }
        | NextStep::Drain { .. }
        | NextStep::EndDrain { .. } => {}
        NextStep::Restart { broker, .. } => {
            let at = ObjectRef::<Pod>::new(broker).within(&prepared.cluster.namespace);
            let pod = scope.caches.pods.get(&at)?;
            let outcome = delete(scope, &*pod).await;
            let outcome = outcome.map(|()| format!("{broker} is replaced: {name}"));
            return Some((name, outcome.map_err(|error| error.causes())));
        }
        NextStep::Done | NextStep::Wait { .. } | NextStep::Halt { .. } => return None,
    }
    let at = |broker: &str| broker_endpoint(scope, prepared, broker);
    let (admin, cluster) = (&*prepared.admin, &prepared.cluster);
    let made = membership_change::prepare_restart(admin, at, cluster, &plan.rollout.step).await;
    Some((
        name,
        made.map(|changed| changed.map_or_else(String::new, |changed| event_message(&changed))),
    ))
}

/// Deletes the next volume of another StorageClass, and its pod. The StatefulSet recreates both.
async fn replace_volume(
    scope: &Scope,
    prepared: &PreparedCluster,
    plan: &Plan,
) -> Option<(&'static str, Outcome)> {
    let next = plan.replacement.as_ref().filter(|it| it.obstacle.is_none())?;
    let (namespace, broker) =
        (&prepared.cluster.namespace, prepared.cluster.names.broker(next.claim.ordinal));
    let claim = scope.caches.volume_claims.get(&ObjectRef::new(&next.claim.name).within(namespace));
    let claim = claim.filter(|it| it.metadata.uid.as_ref() == Some(&next.claim.uid))?;
    let pod = scope.caches.pods.get(&ObjectRef::new(&broker).within(namespace))?;
    let deleted = async {
        delete(scope, &*claim).await?;
        delete(scope, &*pod).await
    };
    let outcome = deleted.await.map(|()| next.message()).map_err(|error| error.causes());
    Some((STORAGE_CLASS_CHANGING, outcome))
}

fn broker_endpoint(
    scope: &Scope,
    prepared: &PreparedCluster,
    broker: &str,
) -> Result<BrokerEndpoint, String> {
    let ordinal = prepared.cluster.names.ordinal(broker);
    let found = ordinal.and_then(|ordinal| endpoint(scope, &prepared.cluster, ordinal));
    found.ok_or_else(|| format!("{broker} has no address"))
}
