//! The worker that reconciles one cluster's users and ACLs. IO.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use operator_api::MqttCluster;
use operator_core::access_control::{Driver, RetrySchedule};
use operator_core::backup::placeholder_users;
use operator_core::cluster::adoption::is_restored;
use operator_core::cluster::configuration::Placement;
use operator_core::cluster::status::PolicyState;
use operator_core::kinds::{DesiredRecords, Find};
use operator_core::policy::{
    InputFingerprints, Problem, ProblemReason, SourceChange, UserCredential, UserInput,
};
use operator_core::user::orphaned::with_editor;
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::time::Instant;

use super::super::cluster::admin_client_registry::PreparedCluster;
use super::super::cluster::given_secret;
use super::super::scope::{ClusterKey, Scope};
use super::Permits;
use super::config_map_watches::ConfigMaps;
use super::credential_tracker::{AllCredentials, Credentials};
use super::enforce::EnforceResult;
use super::finalizer;
use super::objects::{Objects, cluster_of, has_work, objects};
use super::orphaned_credentials::{OrphanedCredentials, finalise_users};
use super::restored_users::Restored;
use super::revocations::Revocations;
use super::statuses::Statuses;
use super::user_secrets::issue_all;
use crate::background::BackgroundTask;
use crate::policy_sync::{PolicySync, now};
use crate::reconcile::wasm_modules::Modules;

/// How long changes are collected before they are compiled together.
const DEBOUNCE: Duration = Duration::from_millis(30);
/// The maximum debounce delay, when scanning all objects is slow.
const DEBOUNCE_MAX: Duration = Duration::from_millis(500);
/// The delay after a scan of all objects, as a multiple of its duration. Limits CPU use under
/// continuous changes.
const PAUSE_PER_EFFORT: u32 = 3;
/// The broker poll interval while enforcement is pending.
pub(super) const RETRY: Duration = Duration::from_secs(1);
/// The maximum backoff while waiting for the cluster controller to prepare the cluster.
const UNPREPARED_RETRY: Duration = Duration::from_secs(30);
/// The interval for checking that the brokers still enforce the policy.
pub(super) const CHECK_EVERY: Duration = Duration::from_secs(15);
/// The poll interval if the cluster has integrations, whose targets' health changes.
const INTEGRATIONS_EVERY: Duration = Duration::from_secs(3);
/// The delays between failed pushes. Any change is tried at once.
const PUSH_RETRIES: RetrySchedule = RetrySchedule {
    first: Duration::from_millis(500),
    refused_max: Duration::from_mins(2),
    transient_max: Duration::from_secs(5),
    jitter: 0.25,
};

/// Reconciles one cluster's users and ACLs.
///
/// A reconcile only compiles the policy and pushes it to the brokers. API server writes (Secrets,
/// finalizers, statuses) run in background batches, and each completed batch wakes the worker.
pub(super) struct Worker {
    pub(super) scope: Arc<Scope>,
    pub(super) key: ClusterKey,
    pub(super) wake: Arc<Notify>,
    pub(super) permits: Permits,
    credentials: AllCredentials,
    config_maps: ConfigMaps,
    modules: Modules,
    pub(super) orphans: OrphanedCredentials,
    pub(super) restored: Restored,
    pub(super) revocations: Revocations,
    /// Finalizers and Secrets that are being written.
    issue_task: BackgroundTask<Vec<(String, Credentials)>>,
    pub(super) driver: Driver,
    /// The objects that the driver's policy was compiled from.
    compiled_from: InputFingerprints,
    pub(super) sync: PolicySync,
    /// `None` while they are being written.
    statuses: Option<Statuses>,
    status_task: BackgroundTask<Statuses>,
    /// How long the last reconcile took to scan all objects.
    scan_duration: Duration,
}

/// The result of a reconcile.
enum Outcome {
    /// Requeue after this delay, or sooner on a change.
    Again(Duration),
    /// The cluster is missing or not prepared. Requeue with backoff.
    Unprepared,
    /// The cluster does not exist, and no object references it.
    Over,
}

impl Worker {
    pub(super) fn new(
        scope: Arc<Scope>,
        key: ClusterKey,
        wake: Arc<Notify>,
        permits: Permits,
    ) -> Self {
        Self {
            scope,
            key,
            modules: Modules::new(Arc::clone(&wake)),
            wake,
            permits,
            credentials: AllCredentials::default(),
            config_maps: ConfigMaps::default(),
            orphans: OrphanedCredentials::default(),
            restored: Restored::default(),
            revocations: Revocations::default(),
            issue_task: BackgroundTask::default(),
            driver: Driver::new(PUSH_RETRIES),
            compiled_from: InputFingerprints::default(),
            sync: PolicySync::default(),
            statuses: None,
            status_task: BackgroundTask::default(),
            scan_duration: Duration::ZERO,
        }
    }

    /// Runs until the cluster and all objects that reference it are deleted.
    pub(super) async fn run(mut self) {
        let mut pause = None;
        let failures = format!("access control of {}", self.key);
        loop {
            let idle_since = Instant::now();
            let is_woken = match pause {
                None => {
                    self.wake.notified().await;
                    true
                }
                Some(pause) => tokio::time::timeout(pause, self.wake.notified()).await.is_ok(),
            };
            if is_woken {
                // The cause of a failure may be gone now.
                self.driver.retry_now();
                self.scope.backoff.reset(&failures);
                // Waiting for a batch counts towards the delay, so the next starts at once.
                let rest = (self.scan_duration * PAUSE_PER_EFFORT).min(DEBOUNCE_MAX);
                tokio::time::sleep(rest.saturating_sub(idle_since.elapsed()).max(DEBOUNCE)).await;
            }
            let started = Instant::now();
            let outcome = self.reconcile().await;
            let took = started.elapsed().as_secs_f64();
            self.scope.metrics.reconcile_seconds.with_label_values(&["rights"]).observe(took);
            if !matches!(outcome, Outcome::Unprepared) {
                self.scope.backoff.reset(&failures);
            }
            pause = Some(match outcome {
                Outcome::Again(pause) => pause,
                Outcome::Unprepared => {
                    self.scope.backoff.next_delay_capped(&failures, UNPREPARED_RETRY)
                }
                Outcome::Over => return self.scope.access_control.forget(&self.key),
            });
        }
    }

    async fn reconcile(&mut self) -> Outcome {
        let started = Instant::now();
        let mut objects = objects(&self.scope, &self.key);
        let Some(cluster) = cluster_of(&self.scope, &self.key) else {
            return self.handle_missing_cluster(objects).await;
        };
        let Some(prepared) = self.scope.brokers.get(&self.key) else {
            self.handle_unprepared(&cluster, &objects).await;
            return Outcome::Unprepared;
        };
        self.scope.access_control.teams.lock().insert(self.key.clone(), objects.teams.clone());
        let is_news =
            self.issue_task.take_result().is_some_and(|made| self.credentials.record_batch(made));
        let is_handed_over =
            self.restored.refresh(&self.scope, &cluster, &prepared, &objects.teams);
        self.restored.reserve_usernames(&mut objects);
        self.compile_integrations(&cluster, &prepared, &objects).await;
        self.driver.load_cluster_spec(&cluster);
        // The revision depends on the brokers' records, which a restarted operator has yet to read.
        let is_bootstrapped = cluster.status.as_ref().is_some_and(|status| status.founded);
        let is_provisional = is_bootstrapped && self.driver.compiled().is_none();
        if self.driver.compiled().is_none() {
            let _permit = self.acquire_permit().await;
            self.credentials.seed_from_secrets(&self.scope, &objects.users);
        }
        if self.orphans.refresh(&self.scope, &prepared.cluster) {
            self.revocations.known.orphaned = self.orphans.all.crl_holds();
        }
        // First, so that the API server has work during the compilation.
        self.start_issuing(&prepared, &objects);
        self.compile(&prepared, &objects, is_news || is_handed_over).await;
        self.restored.update_policy_hold(&objects, &self.credentials);
        if !is_provisional {
            self.publish_policy_state(&objects);
        }
        let looked = started.elapsed();
        let reached = self.push_policy(&prepared).await;
        if reached == EnforceResult::Enforced {
            self.credentials.on_enforced();
            self.restored
                .on_enforced(&self.scope, &cluster, &prepared, &objects, &self.credentials)
                .await;
        }
        if !self.driver.must_compile(&prepared.cluster) {
            self.publish_policy_state(&objects);
        }
        let started = Instant::now();
        self.start_revocation_sync(&cluster, &prepared, &objects);
        self.start_revocation_merge(&prepared);
        self.start_orphan_cleanup(&prepared, &objects);
        self.start_status_writes(&cluster, &prepared, &objects, reached);
        self.scan_duration = looked + started.elapsed();
        Outcome::Again(match reached {
            EnforceResult::Enforced if self.restored.is_completion_pending() => RETRY,
            EnforceResult::Enforced if objects.integrations().is_empty() => CHECK_EVERY,
            EnforceResult::Enforced => INTEGRATIONS_EVERY,
            EnforceResult::OnItsWay | EnforceResult::Interrupted => RETRY,
            EnforceResult::NotPushed => self.driver.retry_in(now()),
        })
    }

    /// Acquires a permit for CPU- or broker-intensive work. Do not hold it while waiting for
    /// brokers or the API server.
    pub(super) async fn acquire_permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.permits.reconciles).acquire_owned().await.ok()
    }

    /// Handles a missing cluster: finalises deleted users, updates the other objects' statuses, and
    /// waits for a change.
    async fn handle_missing_cluster(&mut self, mut objects: Objects) -> Outcome {
        self.finalise_deleted_users(&objects).await;
        objects.users.retain(|user| user.metadata.deletion_timestamp.is_none());
        let problem = Problem::unknown_cluster(&self.key.namespace, &self.key.name);
        self.reject_all_objects(None, &objects, &problem).await;
        // Check again: a worker that exits while objects remain would be restarted.
        if has_work(&self.scope, &self.key) {
            return Outcome::Unprepared;
        }
        Outcome::Over
    }

    /// Handles an invalid or unprepared cluster: finalises deleted users and updates statuses.
    async fn handle_unprepared(&mut self, cluster: &Arc<MqttCluster>, objects: &Objects) {
        let status = cluster.status.as_ref();
        if status.is_none_or(|status| !status.founded) {
            self.finalise_deleted_users(objects).await;
        }
        // After a restart the status is an earlier operator's, and the brokers may well be serving.
        let ready = status
            .filter(|_| self.scope.reconciled.lock().contains(&self.key))
            .filter(|status| status.observed_generation == cluster.metadata.generation)
            .and_then(|status| status.conditions.iter().find(|c| c.type_ == "Ready"));
        let Some(ready) = ready.filter(|ready| ready.status == "False") else { return };
        let message = format!("MqttCluster {} is not ready: {}", self.key.name, ready.message);
        let problem = Problem { reason: ProblemReason::UnknownCluster, message };
        self.reject_all_objects(Some(cluster), objects, &problem).await;
    }

    /// Finalises all deleted users, because no broker can have them.
    async fn finalise_deleted_users(&self, objects: &Objects) {
        let _permit = self.permits.writes.acquire().await;
        finalizer::remove(&self.scope, objects.terminating_users()).await;
    }

    /// Reports on all objects that they cannot be reconciled, with the reason.
    async fn reject_all_objects(
        &mut self,
        cluster: Option<&Arc<MqttCluster>>,
        objects: &Objects,
        problem: &Problem,
    ) {
        let written = self.status_task.join().await;
        let statuses = self.statuses.get_or_insert_with(|| written.unwrap_or_default());
        loop {
            let changes = statuses.rejection_changes(objects, problem, self.scope.now());
            if changes.is_empty() {
                return;
            }
            let count = changes.len();
            let _permit = self.permits.writes.acquire().await;
            if statuses.write(&self.scope, cluster.map(|cluster| &**cluster), changes).await < count
            {
                return;
            }
        }
    }

    /// Starts reconciling the credentials of the next batch of users.
    fn start_issuing(&mut self, prepared: &PreparedCluster, objects: &Objects) {
        if !self.issue_task.is_idle() {
            return;
        }
        let handover = self.restored.identity_import.as_ref();
        // No batch is running, so no certificate can escape this check.
        let (revoked, is_news) = self.revocations.take_list();
        if is_news {
            self.credentials.expire_revoked(&revoked);
            self.revocations.revoke_keys(&self.scope, &objects.users, &revoked);
        }
        let mut batch = self.credentials.next_batch(
            &self.scope,
            prepared,
            &objects.users,
            (handover, &revoked),
        );
        for due in &mut batch {
            due.earlier_hash = self.orphans.all.earlier_hash(&due.user);
        }
        if !batch.is_empty() {
            let check = self.key_check(prepared, &batch);
            let work = issue_all(Arc::clone(&self.scope), prepared.clone(), batch, check);
            self.issue_task.start(&self.permits.writes, &self.wake, work);
        }
    }

    /// Compiles the policy into records. New users wait for their credentials, but changes that may
    /// revoke a permission never wait.
    async fn compile(&mut self, prepared: &PreparedCluster, objects: &Objects, is_news: bool) {
        let settings = &prepared.cluster.policy;
        let staying = || objects.users.iter().filter(|it| it.metadata.deletion_timestamp.is_none());
        let acls = || objects.acls.iter().map(|acl| &**acl);
        let sources = InputFingerprints::new(staying().map(|user| &**user), acls(), settings);
        let is_edit = self.compiled_from.classify_change(&sources) == SourceChange::Edit;
        if !is_news && !is_edit && !self.driver.must_compile(&prepared.cluster) {
            return;
        }
        let _permit = self.acquire_permit().await;
        let actor = |user| self.credentials.up_to_date(user)?.restored_by.as_ref();
        let staying = Vec::from_iter(staying().map(|user| with_editor(user, actor(user))));
        let users = staying.iter().filter_map(|user| {
            // Restored brokers may know a new user already. Without a record its sessions would end.
            let may_be_known = prepared.cluster.awaits_backup || is_restored(&user.metadata);
            let restored = may_be_known.then_some(UserCredential::Missing);
            let credential =
                self.credentials.policy_credential(user).or(restored)?.with_creation_cutoff(user);
            Some(UserInput { user, credential })
        });
        let mut users: Vec<UserInput<'_>> = users.collect();
        self.compiled_from =
            InputFingerprints::new(users.iter().map(|input| input.user), acls(), settings);
        let present = users.iter().map(|input| input.user);
        let stand_ins =
            placeholder_users(&prepared.cluster, self.restored.expected_users(), present);
        users.extend(
            stand_ins.iter().map(|user| UserInput { user, credential: UserCredential::Missing }),
        );
        self.driver.compile(&prepared.cluster, users, acls().collect());
    }

    /// Compiles the declared objects, once they are known.
    async fn compile_integrations(
        &mut self,
        object: &MqttCluster,
        prepared: &PreparedCluster,
        objects: &Objects,
    ) {
        let Some(integrations) = &objects.integrations else { return };
        let api = self.scope.api(&self.key.namespace);
        self.config_maps.watch_referenced(api, integrations, &self.wake).await;
        let secret = |name: &str| given_secret(&self.scope, &self.key, name);
        let config_map = |name: &str| self.config_maps.get(name);
        let dir = Path::new(Placement::KUBERNETES_DIR);
        let mut wanted = self.modules.track_requests(self.driver.module_cache(), |module| {
            let find = Find { secret: &secret, config_map: &config_map, module };
            DesiredRecords::of(&prepared.cluster, integrations, dir, find)
        });
        wanted.keep_restored_records(&prepared.cluster, object, self.scope.now());
        wanted.keep_unlisted(&objects.unlisted);
        self.driver.compile_integrations(wanted);
    }

    /// Publishes the policy state for the cluster's status.
    fn publish_policy_state(&self, objects: &Objects) {
        let Some(compiled) = self.driver.compiled() else { return };
        let own = compiled.problems.first().map(|problem| problem.message.clone());
        let state = PolicyState {
            wanted_revision: Some(compiled.revision().to_string()),
            users: objects.users.len(),
            rules: objects.acls.iter().map(|acl| acl.spec.rules.len()).sum(),
            problem: self.driver.failure().map(|failure| failure.detail.clone()).or(own),
        };
        self.scope.access_control.set_policy_state(&self.key, state);
        self.scope.access_control.set_secret_copies(&self.key, self.driver.secret_copies());
    }

    /// Starts writing statuses, and finalising deleted users that no broker has any more.
    fn start_status_writes(
        &mut self,
        cluster: &Arc<MqttCluster>,
        prepared: &PreparedCluster,
        objects: &Objects,
        reached: EnforceResult,
    ) {
        if let Some(statuses) = self.status_task.take_result() {
            self.statuses = Some(statuses);
        }
        if !self.status_task.is_idle() {
            return;
        }
        let Some(mut report) = self.driver.report(self.scope.now()) else { return };
        if reached == EnforceResult::Interrupted && !self.driver.is_overdue(now()) {
            report.skip_waiting();
        }
        // A cluster that was never bootstrapped has no user records.
        let founded = cluster.status.as_ref().is_some_and(|status| status.founded);
        let mut leaving = objects.terminating_users();
        leaving.retain(|user| !founded || report.is_removal_enforced(&user.username()));
        leaving.truncate(finalizer::BATCH);
        let mut statuses = self.statuses.take().unwrap_or_default();
        let changes = statuses.changes(objects, &self.credentials, &report, self.scope.now());
        if changes.is_empty() && leaving.is_empty() {
            self.statuses = Some(statuses);
            return;
        }
        let (scope, cluster) = (Arc::clone(&self.scope), Arc::clone(cluster));
        let (revoker, validated) = (self.revoker(prepared), Arc::clone(&prepared.cluster));
        let leaving = self.orphans.leaving(leaving, objects);
        self.status_task.start(&self.permits.writes, &self.wake, async move {
            let is_finalised = finalise_users(&scope, &validated, leaving, revoker).await;
            statuses.write(&scope, Some(&cluster), changes).await;
            if !is_finalised {
                // The end of this work starts the next attempt.
                tokio::time::sleep(RETRY).await;
            }
            statuses
        });
    }
}
