//! Pushes the compiled policy to the brokers, and tracks its enforcement. IO.

use std::sync::Arc;
use std::time::Duration;

use broker_policy::Revision;
use k8s_openapi::api::core::v1::Pod;
use kube::runtime::reflector::ObjectRef;
use operator_core::access_control::{BrokerStatuses, SyncState};
use operator_core::cluster::names::REPLICAS_MAX;
use tokio::time::Instant;

use super::super::cluster::admin_client_registry::{PreparedCluster, endpoint};
use super::super::scope::Scope;
use super::worker::Worker;
use crate::broker_admin::BrokerEndpoint;
use crate::policy_sync::{Pushed, fetch_access_records, now, poll_statuses, wait_until_enforced};

/// How long to wait for enforcement before reporting a change as pending.
const ENFORCE_WITHIN: Duration = Duration::from_secs(2);

/// The enforcement state of the policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EnforceResult {
    /// Every serving broker enforces the desired policy.
    Enforced,
    /// Enforcement is pending.
    OnItsWay,
    /// The push failed.
    NotPushed,
    /// A newer change must be handled first.
    Interrupted,
}

impl Worker {
    /// Pushes the records that differ, and waits a short time for the brokers.
    pub(super) async fn push_policy(&mut self, prepared: &PreparedCluster) -> EnforceResult {
        if self.driver.compiled().is_none() {
            return EnforceResult::OnItsWay;
        }
        let (scope, admin) = (Arc::clone(&self.scope), &*prepared.admin);
        let endpoints = endpoints(&scope, prepared);
        let may_have_clients = |name: &str| is_ready(&scope, prepared, name);
        let before = poll_statuses(admin, &endpoints, may_have_clients).await;
        self.sync.sync_ownership(&mut self.driver, admin, &endpoints, &before).await;
        match self.observe(&before) {
            SyncState::Enforced { .. } => return EnforceResult::Enforced,
            SyncState::Unknown => return EnforceResult::OnItsWay,
            SyncState::Behind if self.restored.is_held || self.driver.delays_first_push(now()) => {
                return EnforceResult::OnItsWay;
            }
            SyncState::Behind => {}
        }
        if self.driver.needs_access_records() {
            if fetch_access_records(&mut self.driver, admin, &endpoints, &before).await {
                return self.request_reconcile();
            }
            self.log_failure();
            return EnforceResult::NotPushed;
        }
        let pushed = {
            let _permit = self.acquire_permit().await;
            self.sync.push_if_pending(&mut self.driver, admin, &endpoints, &before).await
        };
        let Some(pushed) = pushed else {
            self.log_failure();
            return EnforceResult::NotPushed;
        };
        let Some(revision) = self.driver.revision() else { return EnforceResult::OnItsWay };
        self.log_push(pushed, revision);
        let deadline = Instant::now() + ENFORCE_WITHIN;
        let after = tokio::select! {
            after = wait_until_enforced(admin, &endpoints, revision, deadline, may_have_clients) => after,
            // The next change may revoke a permission, so it must not wait for this one.
            () = self.wake.notified() => return self.request_reconcile(),
        };
        match self.observe(&after) {
            SyncState::Enforced { .. } => EnforceResult::Enforced,
            SyncState::Behind | SyncState::Unknown => EnforceResult::OnItsWay,
        }
    }

    /// Requests an immediate reconcile.
    fn request_reconcile(&self) -> EnforceResult {
        self.wake.notify_one();
        EnforceResult::Interrupted
    }

    fn observe(&mut self, survey: &BrokerStatuses) -> SyncState {
        let standing = self.driver.observe(survey, now());
        if let SyncState::Enforced { took: Some(took) } = standing {
            self.scope.metrics.policy_push_seconds.observe(took.as_secs_f64());
            self.scope.access_control.requeue_cluster(&self.key);
        }
        standing
    }

    fn log_push(&self, pushed: Pushed, revision: Revision) {
        if pushed.records() == 0 {
            return;
        }
        self.scope.metrics.count_records_sent(pushed.upserts, pushed.removals);
        tracing::info!(
            namespace = self.key.namespace,
            name = self.key.name,
            revision = revision.short(),
            upserts = pushed.upserts,
            removals = pushed.removals,
            "pushed the policy"
        );
    }

    fn log_failure(&self) {
        let Some(failure) = self.driver.failure() else { return };
        let reason = "PolicyNotApplied";
        self.scope.metrics.reconcile_errors.with_label_values(&["rights", reason]).inc();
        tracing::warn!(
            namespace = self.key.namespace,
            name = self.key.name,
            reason = failure.reason,
            error = failure.detail,
            "cannot push the policy"
        );
    }
}

/// Whether a broker's pod is ready, so that it may have clients even if the operator cannot reach
/// it. Kubernetes marks the pod unready soon after the broker or its node fails.
fn is_ready(scope: &Scope, prepared: &PreparedCluster, name: &str) -> bool {
    let at = ObjectRef::<Pod>::new(name).within(&prepared.cluster.namespace);
    let pod = scope.caches.pods.get(&at);
    let conditions = pod.as_ref().and_then(|pod| pod.status.as_ref()?.conditions.as_ref());
    conditions.is_some_and(|all| all.iter().any(|c| c.type_ == "Ready" && c.status == "True"))
}

/// A broker whose pod is ready.
pub(super) fn find_ready_broker(
    scope: &Scope,
    prepared: &PreparedCluster,
) -> Option<BrokerEndpoint> {
    endpoints(scope, prepared).into_iter().find(|broker| is_ready(scope, prepared, &broker.name))
}

/// The admin API endpoints of a cluster's brokers.
fn endpoints(scope: &Scope, prepared: &PreparedCluster) -> Vec<BrokerEndpoint> {
    (0..REPLICAS_MAX).filter_map(|ordinal| endpoint(scope, &prepared.cluster, ordinal)).collect()
}
