//! The MqttCluster controller: runs the steps of [`crate::reconcile`] with brokers as pods. IO.
//!
//! Each reconcile starts from the observed state and executes at most one disruptive step.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use kube::ResourceExt;
use kube::runtime::controller::Action;
use operator_api::{MqttCluster, MqttClusterStatus, MqttUser};
use operator_core::cluster::build::{self, BuildFacts};
use operator_core::cluster::configuration::{Placement, render};
use operator_core::cluster::{Problem, failure_status, supported_versions};
use operator_core::condition;
use operator_core::membership;

use super::access_control;
use super::apply::Applied;
use super::backup::bootstrap::RestoreState;
use super::error::{Error, catch_panic};
use super::scope::{ClusterKey, Scope};
use crate::reconcile::{Certificates, Reconcile};

pub(super) mod admin_client_registry;
mod apply;
mod backend;
mod blockers;
mod ca_retention;
pub(super) mod cert_manager;
mod cluster_id;
mod console_diagnosis;
mod effective_spec;
mod execute;
mod lookup;
mod mounts;
pub(super) mod observe;
mod orphans;
mod plan;
mod routes;
mod status_and_events;
mod volumes;

use admin_client_registry::PreparedCluster;
use backend::ApiServer;
pub(crate) use backend::{cluster_secret, data_of};
use effective_spec::EffectiveSpec;
use execute::StepResult;
pub(super) use lookup::given_secret;
use mounts::refresh_certificates;
use plan::Plan;
use status_and_events::brokers_blocking_ready;

/// The requeue delay after a step, which lets the caches catch up.
const NEXT_STEP: Duration = Duration::from_millis(100);
/// The requeue delay while a cluster is converging.
const BUSY: Duration = Duration::from_secs(1);
/// The requeue delay in steady state, which polls the brokers but not the API server.
const AT_REST: Duration = Duration::from_secs(10);
/// The requeue delay for an invalid cluster. A change triggers a reconcile sooner.
const INVALID: Duration = Duration::from_mins(5);
/// The maximum backoff after API server errors while a broker operation is in progress.
const BUSY_REFUSED: Duration = Duration::from_secs(5);

/// Moves one cluster a step towards its spec.
pub(super) async fn reconcile(
    cluster: Arc<MqttCluster>,
    scope: Arc<Scope>,
) -> Result<Action, Error> {
    let started = Instant::now();
    let outcome = catch_panic(resolve_and_reconcile(&cluster, &scope).boxed()).await;
    // The first steps end before the status is computed.
    let has_status = outcome.as_ref().is_ok_and(|action| *action != Action::requeue(NEXT_STEP));
    if let Err(error) = &outcome {
        status_and_events::report_failure(&scope, &cluster, error).await;
    }
    if let Some(key) = ClusterKey::of(&cluster).filter(|_| has_status)
        && scope.reconciled.lock().insert(key.clone())
    {
        scope.access_control.wake(&key);
    }
    let took = started.elapsed().as_secs_f64();
    scope.metrics.reconcile_seconds.with_label_values(&["cluster"]).observe(took);
    outcome
}

/// Determines the effective spec and the archive to restore, then reconciles.
async fn resolve_and_reconcile(cluster: &Arc<MqttCluster>, scope: &Scope) -> Result<Action, Error> {
    let Some(key) = ClusterKey::of(cluster) else {
        let name = cluster.name_any();
        return Err(Error::NoNamespace { kind: "MqttCluster".into(), name });
    };
    if cluster.metadata.deletion_timestamp.is_some() {
        // Owner references and the volume retention policy clean up its objects.
        scope.forget(&key);
        scope.access_control.wake(&key);
        return Ok(Action::await_change());
    }
    if let Err(problem) = supported_versions::check_running(cluster) {
        scope.brokers.forget(&key);
        let before = cluster.status.clone().unwrap_or_default();
        let after = failure_status::unmanaged(cluster, problem, scope.now());
        status_and_events::write(scope, cluster, &before, &after).await?;
        return Ok(Action::requeue(INVALID));
    }
    if orphans::adopt_all(scope, &key, cluster).await {
        return Ok(Action::requeue(NEXT_STEP));
    }
    scope.discovered.poll_crds(&scope.kube_client).await;
    let before = cluster.status.clone().unwrap_or_default();
    let Some(cluster) = &scope.with_readable_spec(cluster) else {
        admin_client_registry::prepare_access_control(scope, &key, cluster);
        let after =
            failure_status::invalid(cluster, Problem::unreadable(cluster).as_slice(), scope.now());
        status_and_events::write(scope, cluster, &before, &after).await?;
        return Ok(Action::requeue(INVALID));
    };
    let Some(cluster_id) = before.cluster_id.clone() else {
        return cluster_id::assign(scope, &key, cluster).await;
    };
    if cluster.spec.service_accounts.is_some() {
        scope.discovered.poll_keys(&scope.kube_client).await;
    }
    let now = scope.now();
    let (in_effect, alarms) =
        match cert_manager::resolve_effective_spec(scope, &key, cluster, cluster_id).await {
            Ok(found) => found,
            Err(problems) => {
                admin_client_registry::prepare_access_control(scope, &key, cluster);
                let after = failure_status::invalid(cluster, &problems, now);
                status_and_events::write(scope, cluster, &before, &after).await?;
                scope.backoff.reset(&key.to_string());
                return Ok(Action::requeue(
                    cert_manager::requeue_delay(&problems).unwrap_or(INVALID),
                ));
            }
        };
    let bootstrap = RestoreState::advance(scope, cluster, &in_effect.cluster).await?;
    if bootstrap.is_blocking {
        status_and_events::write(
            scope,
            cluster,
            &before,
            &bootstrap.annotate(before.clone(), cluster, now),
        )
        .await?;
        return Ok(Action::requeue(BUSY));
    }
    run_steps(scope, &key, cluster, in_effect, alarms, &bootstrap).await
}

/// Runs the reconcile steps. `alarms` describe certificates that cert-manager fails to renew.
async fn run_steps(
    scope: &Scope,
    key: &ClusterKey,
    object: &MqttCluster,
    effective_spec: EffectiveSpec,
    alarms: Vec<String>,
    bootstrap: &RestoreState,
) -> Result<Action, Error> {
    let cluster = Arc::clone(&effective_spec.cluster);
    let mut pass = backend::begin_reconcile(scope, key, object, &cluster);
    let before = object.status.clone().unwrap_or_default();
    let (generation, now) = (object.metadata.generation, pass.now);

    let mut certificates = issue_certificates(&pass, alarms).await;
    let prepared = match scope.brokers.prepare(key, &cluster, &certificates) {
        Ok(prepared) => prepared,
        Err(problem) => {
            let mut after = before.clone();
            let problems = status_and_events::messages(&certificates.problems, Some(&problem));
            failure_status::report_certificate_errors(&mut after, &problems, generation, now);
            if certificates.problems.iter().any(Error::is_lost_ca) {
                condition::mark_stalled(&mut after.conditions);
                condition::keep_transition_times(&mut after.conditions, &before.conditions);
            }
            status_and_events::write(scope, object, &before, &after).await?;
            return Ok(Action::requeue(scope.backoff.next_delay(&key.to_string())));
        }
    };
    let copied = pass.copy(certificates.enrolment.as_ref()).await;
    let brokers = observe::observe(scope, key, &prepared).await;
    let applied = apply_objects(&pass, &prepared, &effective_spec, &brokers, copied).await;

    let users = || access_control::objects(scope, key).users;
    let issued = |user: &MqttUser, reason| access_control::certificates(scope, user, reason);
    let rotation = pass.rotate_ca(&certificates, &brokers, users, issued).await;
    certificates.problems.extend(rotation.problem);
    let is_rotating = rotation.is_due || !rotation.lagging_brokers.is_empty();
    let outdated = pass.outdated_brokers(&certificates, &brokers);
    let outdated = brokers_blocking_ready(object, &cluster, outdated);
    refresh_certificates(scope, &cluster, [&*rotation.lagging_brokers, &outdated].concat()).await;
    scope.access_control.wake_if_changed(key, &cluster);

    let plan = Plan::make(scope, key, &cluster, &before, brokers, applied.is_workload_applied);
    let Some(plan) = plan else { return Ok(Action::requeue(Duration::ZERO)) };
    let founded = before.founded || plan.membership == membership::Step::RecordFounded;
    let step_result = execute::execute_step(scope, object, &prepared, &plan).await;
    let is_evening_out = execute::rebalance(scope, object, &prepared, &plan).await;

    let problems = status_and_events::Problems {
        effective_spec,
        certificates: certificates.problems,
        applied,
        blocker: blockers::find(scope, key, &cluster, &plan).await,
        outdated_certificates: outdated,
        pending_certificate: scope.orders.pending_problem(key),
        outdated_crds: scope.discovered.missing_fields().problem(),
    };
    let base = MqttClusterStatus { founded, authority: rotation.report, ..before.clone() };
    let mut after = bootstrap.annotate(problems.status(&plan, object, &base, now), object, now);
    let is_routing = routes::reconcile(scope, key, &cluster, &mut after).await;
    let forecast = lookup::expiry_forecast(scope, key, object, &cluster, now);
    scope.metrics.record_certificates(&key.namespace, &key.name, &forecast);
    pass.backend.transient_types = plan.transient_types(&before, &after);
    if plan.is_provisional(&before, &after) {
        return Ok(Action::requeue(BUSY));
    }
    pass.write_status_with_expiry(&mut after, &forecast).await?;
    console_diagnosis::push_diagnosis(scope, key, (object, &after), &prepared, &plan.brokers).await;

    let is_ready = condition::is_true(&after.conditions, "Ready", generation);
    let is_at_rest = is_ready || plan.is_held() || problems.awaits_manual_action(plan.is_settled());
    let ended = Ended {
        step_result,
        has_api_error: problems.has_api_error(),
        is_settled: plan.is_settled(),
        is_written: problems.applied.applied == Applied::Written || founded != before.founded,
        is_idle: is_at_rest && !is_rotating && !is_evening_out && !is_routing,
    };
    Ok(Action::requeue(
        forecast.cap_requeue_delay(ended.requeue_delay(scope, &key.to_string()), now),
    ))
}

/// Issues certificates for all desired or running brokers, and deletes those of other brokers.
async fn issue_certificates(
    pass: &Reconcile<'_, ApiServer<'_>>,
    alarms: Vec<String>,
) -> Certificates<Error> {
    let (scope, key, cluster) = (pass.backend.scope, pass.backend.key, pass.cluster);
    let brokers = lookup::current_replicas(scope, key, cluster).max(cluster.replicas);
    // A cleanup may have deleted the ConfigMap too.
    let prepared = || scope.brokers.get(key).map(|prepared| prepared.authority);
    let recall = || mounts::published_authority(scope, cluster).or_else(prepared);
    let mut made = pass.issue_certificates(brokers, recall).await;
    if made.authority.is_some() {
        made.problems
            .extend(mounts::delete_stale_peer_secrets(scope, key, cluster, brokers).await.err());
    }
    let outside = alarms.into_iter().chain(pass.copy_problems());
    made.problems.extend(outside.map(|problem| Error::OutsideCertificate { problem }));
    made
}

/// The reconcile results that determine the requeue delay.
#[derive(Clone, Copy)]
struct Ended {
    step_result: StepResult,
    /// An API server request failed.
    has_api_error: bool,
    /// No broker operation is in progress.
    is_settled: bool,
    /// Something was written that the caches may not show yet.
    is_written: bool,
    /// No further progress is possible without an external change.
    is_idle: bool,
}

impl Ended {
    /// The requeue delay.
    fn requeue_delay(self, scope: &Scope, key: &str) -> Duration {
        if self.step_result != StepResult::Failed && !self.has_api_error {
            scope.backoff.reset(key);
        }
        match self.step_result {
            StepResult::Step => NEXT_STEP,
            StepResult::Failed => scope.backoff.next_delay(key),
            StepResult::Nothing if self.has_api_error && self.is_settled => {
                scope.backoff.next_delay(key)
            }
            StepResult::Nothing if self.has_api_error => {
                scope.backoff.next_delay(key).min(BUSY_REFUSED)
            }
            StepResult::Nothing if self.is_written => NEXT_STEP,
            StepResult::Nothing if self.is_idle => AT_REST,
            StepResult::Nothing => BUSY,
        }
    }
}

async fn apply_objects(
    pass: &Reconcile<'_, ApiServer<'_>>,
    prepared: &PreparedCluster,
    in_effect: &EffectiveSpec,
    brokers: &[operator_core::rollout::Observed],
    copied: Result<(), Error>,
) -> apply::Outcome {
    let (scope, key, cluster) = (pass.backend.scope, pass.backend.key, pass.cluster);
    let rendered = render(cluster, &Placement::kubernetes(cluster)).map_err(|problem| {
        Error::Configuration { cluster: cluster.name.clone(), problem: problem.message }
    });
    let configuration = match copied.and(rendered) {
        Ok(configuration) => configuration,
        Err(error) => {
            let mut outcome = apply::Outcome::new();
            outcome.record(Err(error));
            return outcome;
        }
    };
    let authority = &prepared.authority;
    let is_bootstrapped = pass.object.status.as_ref().is_some_and(|status| status.founded);
    let facts = BuildFacts {
        replicas: lookup::desired_replicas(scope, key, cluster, is_bootstrapped, brokers),
        configuration,
        trust: mounts::trust_anchors(authority),
        accepted: in_effect.serialized.clone(),
        existing_volume_size: lookup::volume_size(scope, cluster),
    };
    let resources = build::build(cluster, &facts);
    let mut outcome = apply::apply(scope, cluster, resources, in_effect.replaces_volumes).await;
    match pass.copy_for_integrations(&scope.access_control.secret_copies(key)).await {
        Ok(()) => mounts::refresh_copies(scope, cluster).await,
        Err(problem) => outcome.problems.push(problem),
    }
    volumes::reconcile_claims(scope, key, cluster, authority, brokers, &mut outcome).await;
    outcome
}

/// The error policy: backs off so that the API server and the brokers can recover.
pub(super) fn on_error(cluster: Arc<MqttCluster>, error: &Error, scope: Arc<Scope>) -> Action {
    let name = cluster.name_any();
    let namespace = cluster.namespace().unwrap_or_default();
    let reason = error.as_str();
    scope.metrics.reconcile_errors.with_label_values(&["cluster", reason]).inc();
    let delay = scope.backoff.next_delay(&format!("{namespace}/{name}"));
    tracing::warn!(
        namespace,
        name,
        kind = "MqttCluster",
        reason,
        error = error.causes(),
        retry_seconds = delay.as_secs(),
        "reconcile failed"
    );
    Action::requeue(delay)
}
