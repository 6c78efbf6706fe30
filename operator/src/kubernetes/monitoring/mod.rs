//! Reconciles the monitoring objects of all clusters in a scope. IO.
//!
//! It runs independently of the cluster controller and writes no status, so a missing CRD or
//! permission, or a slow webhook, cannot delay a cluster or make it unready.

mod object_sync;
mod prometheus_crds;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use operator_api::MqttCluster;
use operator_core::cluster::ValidatedCluster;
use operator_core::monitoring::{Installed, MonitoringInput, build, dashboard_owner};
use tokio::time::Instant;

use super::backoff::Backoff;
use super::cache::Watches;
use super::error::{Error, format_error};
use super::events;
use super::scope::{ClusterKey, Scope};
use crate::metrics::ClusterSample;
use object_sync::{Corrected, Live};
use prometheus_crds::MonitoringCaches;

/// How often the caches are compared with the last reconcile. This needs no request.
const COMPARE_EVERY: Duration = Duration::from_secs(1);
/// The CRD discovery interval while a CRD is missing or an object is rejected.
const DISCOVER_EVERY: Duration = Duration::from_secs(30);
/// The discovery interval otherwise, and the maximum backoff for a rejected object.
const RARELY: Duration = Duration::from_mins(10);
/// The label of this controller in metrics.
const CONTROLLER: &str = "monitoring";

/// All inputs of a reconcile.
#[derive(PartialEq)]
struct Inputs {
    cluster: Arc<ValidatedCluster>,
    situation: MonitoringInput,
    live: Live,
}

/// The last reconcile of a cluster.
struct LastReconcile {
    inputs: Inputs,
    /// When it is repeated although nothing has changed.
    repeat_at: Option<Instant>,
    backoff: Backoff,
    /// The error messages; empty if there are none.
    problem: String,
}

struct Monitors {
    scope: Arc<Scope>,
    namespace: Option<String>,
    /// `None` until the API server has answered once.
    kinds: Option<MonitoringCaches>,
    last_reconciles: HashMap<ClusterKey, LastReconcile>,
}

/// Runs for ever, for one namespace or for all.
pub(super) async fn run(scope: Arc<Scope>, namespace: Option<String>) {
    report_clusters(&scope);
    let mut monitors = Monitors { scope, namespace, kinds: None, last_reconciles: HashMap::new() };
    loop {
        monitors.discover().await;
        let discovered = Instant::now();
        while discovered.elapsed() < monitors.discovery_interval() {
            monitors.reconcile_all().await;
            tokio::time::sleep(COMPARE_EVERY).await;
        }
    }
}

fn report_clusters(scope: &Arc<Scope>) {
    // The scope of a deleted namespace must stop reporting.
    let weak = Arc::downgrade(scope);
    scope.metrics.add_cluster_source(move || {
        let Some(scope) = weak.upgrade() else { return Vec::new() };
        let sample = |cluster: Arc<MqttCluster>| {
            let prepared = ClusterKey::of(&cluster).and_then(|key| scope.brokers.get(&key));
            let authority_not_after = prepared.map(|prepared| prepared.authority.not_after());
            ClusterSample { cluster, authority_not_after }
        };
        scope.caches.clusters.state().into_iter().map(sample).collect()
    });
}

impl Monitors {
    fn installed(&self) -> Option<Installed> {
        self.kinds.as_ref().map(|kinds| kinds.installed)
    }

    fn discovery_interval(&self) -> Duration {
        let is_complete = self.installed().is_some_and(|kinds| kinds.pod_monitors && kinds.rules);
        let is_refused = self.last_reconciles.values().any(|pass| !pass.problem.is_empty());
        if is_complete && !is_refused { RARELY } else { DISCOVER_EVERY }
    }

    async fn discover(&mut self) {
        let client = &self.scope.kube_client;
        match prometheus_crds::discover(client).await {
            Ok(installed) if Some(installed) == self.installed() => {}
            Ok(installed) => {
                let Installed { pod_monitors, rules } = installed;
                tracing::info!(pod_monitors, rules, "checked for the Prometheus operator's CRDs");
                let watches = Watches::new(client.clone(), self.namespace.clone());
                self.kinds = Some(MonitoringCaches::watch(watches, installed));
            }
            Err(error) => {
                let error = format_error(&error);
                tracing::warn!(error, "cannot check for the Prometheus operator's CRDs");
            }
        }
    }

    async fn reconcile_all(&mut self) {
        let (scope, Some(kinds)) = (&*self.scope, &self.kinds) else { return };
        let clusters = scope.caches.clusters.state();
        let mut clusters =
            Vec::from_iter(clusters.iter().filter_map(|it| scope.with_readable_spec(it)));
        clusters.retain(|cluster| cluster.metadata.deletion_timestamp.is_none());
        let owner = dashboard_owner(clusters.iter().map(Arc::as_ref)).and_then(ClusterKey::of);
        let mut before = std::mem::take(&mut self.last_reconciles);
        for cluster in &clusters {
            let Some(key) = ClusterKey::of(cluster) else { continue };
            let Some(prepared) = scope.brokers.get(&key) else { continue };
            let situation = MonitoringInput {
                spec: cluster.spec.monitoring.clone(),
                installed: kinds.installed,
                is_bootstrapped: cluster.status.as_ref().is_some_and(|status| status.founded),
                owns_dashboards: owner.as_ref() == Some(&key),
                is_namespaced: self.namespace.is_some(),
            };
            let live = Live::of(scope, kinds, &key);
            let inputs = Inputs { cluster: prepared.cluster, situation, live };
            let pass = match before.remove(&key) {
                Some(last) if last.is_current(&inputs) => last,
                last => LastReconcile::run(scope, cluster, inputs, last).await,
            };
            self.last_reconciles.insert(key, pass);
        }
    }
}

impl LastReconcile {
    fn is_current(&self, inputs: &Inputs) -> bool {
        self.inputs == *inputs && self.repeat_at.is_none_or(|at| Instant::now() < at)
    }

    async fn run(scope: &Scope, cluster: &MqttCluster, inputs: Inputs, last: Option<Self>) -> Self {
        let (backoff, reported) = last.map(|last| (last.backoff, last.problem)).unwrap_or_default();
        let timer = scope.metrics.reconcile_seconds.with_label_values(&[CONTROLLER]).start_timer();
        let wanted = build(&inputs.cluster, &inputs.situation, &scope.settings.monitoring);
        let outcomes = inputs.live.reconcile(scope, &inputs.cluster.uid, wanted).await;
        timer.observe_duration();
        let errors: Vec<&Error> = outcomes.iter().filter_map(|one| one.as_ref().err()).collect();
        let problem = errors.iter().map(|error| error.causes()).collect::<Vec<_>>().join("; ");
        if let Some(first) = errors.first() {
            scope.metrics.reconcile_errors.with_label_values(&[CONTROLLER, first.as_str()]).inc();
            tracing::warn!(error = problem, "cannot apply the monitoring objects");
            if problem != reported {
                let note = format!("{problem}. Correct this, or set Never in spec.monitoring");
                events::publish_warning(scope, cluster, None, "MonitoringNotApplied", &note).await;
            }
        }
        if outcomes.iter().all(|outcome| matches!(outcome, Ok(Corrected::Watched))) {
            return Self { inputs, repeat_at: None, backoff: Backoff::default(), problem };
        }
        let repeat_at = Some(Instant::now() + backoff.next_delay_capped(CONTROLLER, RARELY));
        Self { inputs, repeat_at, backoff, problem }
    }
}
