//! The state machine that syncs one cluster's access policy to its brokers. Pure.

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, Instant};

use broker_admin_api::RightsRecord;
use broker_policy::records::{Owner, Ownership};
use broker_policy::{Record, RecordKey, RecordSet, Revision};
use jiff::Timestamp;
use operator_api::{MqttAcl, MqttCluster};

use super::revoked::{Declared, ListSource};
use super::{BrokerStatuses, Coverage, FailureKind, PushFailure, Report, RetrySchedule, SyncState};
use crate::cluster::ValidatedCluster;
use crate::condition::Obstacle;
use crate::kinds::{self, Copies, DesiredRecords, ModuleCache, Reports};
use crate::lenient_decode::unreadable;
use crate::policy::{
    CompiledPolicy, Compiler, Cutoffs, EnforcedRecords, OwningCluster, PolicyInput, Progress,
    Provenances, Teams, UserInput,
};

/// How long status writes wait for a change to propagate, so that an edit costs one write.
const FRESH: Duration = Duration::from_secs(2);

/// Bounds the wait before a new cluster's first push.
const FIRST_PUSH_WAIT: Duration = Duration::from_secs(15);

/// Whether the last records of users and ACLs are known. After a start only the brokers have them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LastRecords {
    Unknown,
    /// Unknown, and an unreadable object must keep them.
    Needed,
    /// Read from the brokers, but not compiled yet.
    Recalled,
    Known,
}

/// The state machine of one cluster's access policy. The [module](super) lists its steps.
#[derive(Debug)]
pub struct Driver {
    schedule: RetrySchedule,
    compiler: Compiler,
    /// The namespaces to admit at the next compilation.
    teams: Teams,
    last_records: LastRecords,
    integrations: kinds::Compiler,
    reports: Reports,
    revoked: Declared,
    list_source: Option<ListSource>,
    owning_cluster: OwningCluster,
    /// The desired policy, without the records that others own.
    compiled: Option<CompiledPolicy>,
    /// The keys of those records.
    foreign: BTreeMap<RecordKey, Owner>,
    /// The policy with those records, while there are any.
    with_foreign: Option<CompiledPolicy>,
    /// The users that have a certificate cut-off date in `compiled`.
    cutoffs: Cutoffs,
    enforced: EnforcedRecords,
    /// The records of the last push, until every serving broker enforces them.
    sent: Option<RecordSet>,
    /// The result of the last status poll.
    coverage: Option<Coverage>,
    /// When the leader was first seen without records.
    empty_since: Option<Instant>,
    behind_since: Option<Instant>,
    failure: Option<PushFailure>,
    failures_in_a_row: u32,
    retry_at: Option<Instant>,
}

impl Driver {
    /// A driver with no state, as after an operator restart.
    #[must_use]
    pub fn new(schedule: RetrySchedule) -> Self {
        Self {
            schedule,
            compiler: Compiler::default(),
            teams: Teams::default(),
            last_records: LastRecords::Unknown,
            integrations: kinds::Compiler::default(),
            reports: Reports::default(),
            revoked: Declared::default(),
            list_source: None,
            owning_cluster: OwningCluster::default(),
            compiled: None,
            foreign: BTreeMap::new(),
            with_foreign: None,
            cutoffs: Cutoffs::Everybody,
            enforced: EnforcedRecords::default(),
            sent: None,
            coverage: None,
            empty_since: None,
            behind_since: None,
            failure: None,
            failures_in_a_row: 0,
            retry_at: None,
        }
    }

    /// Compiles the desired policy. A push is due immediately, even during backoff.
    pub fn compile<'a>(
        &mut self,
        cluster: &'a ValidatedCluster,
        mut users: Vec<UserInput<'a>>,
        acls: Vec<&'a MqttAcl>,
    ) {
        let mut all =
            users.iter().map(|it| &it.user.metadata).chain(acls.iter().map(|it| &it.metadata));
        self.last_records = match self.last_records {
            LastRecords::Recalled | LastRecords::Known => LastRecords::Known,
            _ if all.any(|metadata| unreadable(metadata).is_some()) => LastRecords::Needed,
            _ => LastRecords::Unknown,
        };
        self.cutoffs = Cutoffs::of(cluster);
        for input in users.iter_mut().filter(|it| !self.cutoffs.applies_to(it.user)) {
            input.credential = input.credential.clone().without_cutoff();
        }
        self.owning_cluster = OwningCluster {
            namespace: cluster.namespace.clone(),
            name: cluster.name.clone(),
            editor: cluster.editor.clone(),
        };
        self.compiler.has_providers = !cluster.authentication.is_empty();
        self.compiler.has_service_accounts = cluster.token_audience.is_some();
        self.compiler.teams.clone_from(&self.teams);
        let compiled = self.compiler.compile(&PolicyInput {
            namespace: &cluster.namespace,
            cluster: &cluster.name,
            settings: &cluster.policy,
            users,
            acls,
        });
        self.set_desired(compiled);
    }

    /// Compiles the declared objects if they have changed. Until the first call, those
    /// on the brokers stay as they are.
    pub fn compile_integrations(&mut self, wanted: DesiredRecords) {
        if self.integrations.set_desired(wanted) {
            self.rebuild_desired();
        }
    }

    /// Loads `spec.tls.revocation` and `spec.allowedNamespaces`, which apply even if the rest of the
    /// spec is invalid. Call this before the first compilation, which would otherwise undo them.
    pub fn load_cluster_spec(&mut self, cluster: &MqttCluster) {
        self.teams = Teams::of(cluster);
        let spec = cluster.spec.tls.revocation.as_ref();
        if self.revoked.set_desired(spec.map_or(&[], |spec| spec.certificates.as_slice())) {
            self.rebuild_desired();
        }
    }

    /// The broker to query for the revocation list, as of the last poll.
    #[must_use]
    pub const fn list_source(&self) -> Option<&ListSource> {
        self.list_source.as_ref()
    }

    /// Loads the brokers' integration records that a push would remove or must be compared with.
    /// The desired revision changes if any must be kept.
    pub fn load_integrations(&mut self, running: Vec<Record>) {
        self.integrations.load_from_brokers(running);
        // This is part of a push, so the backoff must continue.
        let failures = self.failures_in_a_row;
        self.rebuild_desired();
        self.failures_in_a_row = failures;
    }

    /// Whether [`Self::load_access_records`] must come before the next push.
    #[must_use]
    pub fn needs_access_records(&self) -> bool {
        self.last_records == LastRecords::Needed
    }

    /// Loads the brokers' users, groups and roles that differ from the compiled ones. Recompile
    /// before the next push.
    pub fn load_access_records(&mut self, running: Vec<(RecordKey, Option<RightsRecord>)>) {
        self.compiler.recall(running);
        self.last_records = LastRecords::Recalled;
    }

    /// The copies of Secrets that the brokers need for sinks and bridges.
    #[must_use]
    pub fn secret_copies(&self) -> Copies {
        self.integrations.secret_copies(self.enforced.are_all_enforced())
    }

    /// The modules of the extensions in the policy.
    #[must_use]
    pub const fn module_cache(&self) -> &ModuleCache {
        &self.integrations.module_cache
    }

    fn rebuild_desired(&mut self) {
        if let Some(whole) = self.with_foreign.take().or_else(|| self.compiled.take()) {
            self.set_desired(whole);
        }
    }

    fn set_desired(&mut self, mut whole: CompiledPolicy) {
        self.integrations.add_to(&mut whole);
        self.revoked.add_to(&mut whole);
        self.foreign.retain(|key, _| whole.records.get(key).is_some());
        let compiled;
        (compiled, self.with_foreign) = match self.foreign.is_empty() {
            true => (whole, None),
            false => (whole.without_foreign(&self.foreign), Some(whole)),
        };
        self.enforced.set_desired(&compiled.records, false);
        self.compiled = Some(compiled);
        self.retry_now();
    }

    /// The keys omitted from the policy because other writers own them.
    #[must_use]
    pub fn foreign_keys(&self) -> Vec<RecordKey> {
        self.foreign.keys().cloned().collect()
    }

    /// Records that other writers own the keys in `owned`, and that the other `asked` keys are
    /// free. A change of ownership changes the desired revision.
    pub fn record_owners(&mut self, asked: &[RecordKey], owned: &[Ownership]) {
        let before = self.foreign.clone();
        for key in asked {
            self.foreign.remove(key);
        }
        self.foreign.extend(owned.iter().map(|owned| (owned.key.clone(), owned.owner)));
        if self.foreign != before {
            self.rebuild_desired();
        }
    }

    /// The provenance of the desired records; `None` before the first compilation.
    #[must_use]
    pub fn provenances(&self) -> Option<Provenances<'_>> {
        Some(Provenances::new(&self.owning_cluster, self.compiled.as_ref()?))
    }

    /// Whether the policy must be compiled even if no user or rule has changed.
    #[must_use]
    pub fn must_compile(&self, cluster: &ValidatedCluster) -> bool {
        self.compiled.is_none()
            || self.last_records == LastRecords::Recalled
            || self.cutoffs != Cutoffs::of(cluster)
            || self.compiler.has_providers == cluster.authentication.is_empty()
            || self.compiler.has_service_accounts != cluster.token_audience.is_some()
            || self.compiler.teams != self.teams
    }

    /// Records whether the cluster is new, which its first push must know. May change the revision.
    pub fn observe_leader(&mut self, observation: &BrokerStatuses) {
        if self.integrations.observe(observation) {
            self.rebuild_desired();
        }
    }

    /// Records the revisions that the brokers enforce.
    pub fn observe(&mut self, observation: &BrokerStatuses, now: Instant) -> SyncState {
        self.reports = Reports::of(observation);
        self.list_source = ListSource::of(observation);
        self.observe_leader(observation);
        self.empty_since =
            self.empty_since.or(Some(now)).filter(|_| self.integrations.has_empty_leader());
        let Some(compiled) = &self.compiled else { return SyncState::Unknown };
        if self.coverage.insert(observation.coverage(compiled.revision())).is_complete() {
            self.enforced.set_desired(&compiled.records, true);
            self.sent = None;
            self.last_records = LastRecords::Known;
            self.integrations.module_cache.is_complete = true;
            self.clear_failure();
            return SyncState::Enforced { took: self.behind_since.take().map(|since| now - since) };
        }
        // Under continuous edits the brokers never have the latest revision, but they do enforce
        // the earlier edits.
        if let Some(sent) =
            self.sent.take_if(|sent| observation.coverage(sent.revision()).is_complete())
        {
            self.enforced.set_desired(&sent, true);
            self.enforced.set_desired(&compiled.records, false);
            self.behind_since = None;
        }
        if observation.by_broker.is_empty() {
            self.clear_failure();
            return SyncState::Unknown;
        }
        self.mark_behind(now);
        SyncState::Behind
    }

    /// Marks the brokers as behind since `now`, unless they already are. [`Self::observe`] does so
    /// only if a broker responds.
    pub fn mark_behind(&mut self, now: Instant) {
        self.behind_since.get_or_insert(now);
    }

    /// Whether a new cluster's first push waits for [`Self::compile_integrations`].
    /// Users would otherwise get in before their schemas, streams and revocations.
    #[must_use]
    pub fn delays_first_push(&self, now: Instant) -> bool {
        self.empty_since.is_none_or(|since| now < since + FIRST_PUSH_WAIT)
            && self.integrations.is_first_push_incomplete()
    }

    /// The records to push; `None` before the first compilation and during backoff.
    #[must_use]
    pub fn records_to_push(&self, now: Instant) -> Option<&RecordSet> {
        let compiled = self.compiled.as_ref()?;
        self.retry_at.is_none_or(|at| now >= at).then_some(&compiled.records)
    }

    /// Stores the keys where the leader's policy differed from the compiled one. After an operator
    /// restart this proves all other records enforced, provided that every serving broker enforced
    /// the leader's policy.
    pub fn record_differences(
        &mut self,
        observation: &BrokerStatuses,
        differing: &HashSet<RecordKey>,
    ) {
        if observation
            .applied_revision()
            .is_some_and(|applied| observation.coverage(applied).is_complete())
        {
            self.enforced.mark_enforced_except(differing);
        }
    }

    /// Records that the brokers have committed the compiled policy.
    pub fn on_pushed(&mut self) {
        self.sent = self.compiled.as_ref().map(|compiled| compiled.records.clone());
        self.integrations.module_cache.is_complete = true;
        self.clear_failure();
    }

    /// Records a failed push and starts the backoff. `random`, from 0 to 1, sets the jitter.
    pub fn on_push_failed(&mut self, failure: PushFailure, now: Instant, random: f64) {
        self.retry_at =
            Some(now + self.schedule.delay(failure.kind, self.failures_in_a_row, random));
        self.failures_in_a_row = self.failures_in_a_row.saturating_add(1);
        // Brokers that are not serving yet cannot accept a policy, so this failure is expected.
        let is_expected = failure.kind == FailureKind::NoBroker && self.has_no_serving_broker();
        self.failure = (!is_expected).then_some(failure);
    }

    /// Cancels the backoff, because the failure's cause may be resolved.
    pub fn retry_now(&mut self) {
        (self.failures_in_a_row, self.retry_at) = (0, None);
    }

    fn clear_failure(&mut self) {
        self.failure = None;
        self.retry_now();
    }

    fn has_no_serving_broker(&self) -> bool {
        self.coverage.as_ref().is_some_and(Coverage::is_empty)
    }

    /// The desired policy; `None` before the first compilation.
    #[must_use]
    pub fn compiled(&self) -> Option<&CompiledPolicy> {
        self.compiled.as_ref()
    }

    /// The desired revision; `None` before the first compilation.
    #[must_use]
    pub fn revision(&self) -> Option<Revision> {
        self.compiled().map(CompiledPolicy::revision)
    }

    /// The number of brokers that enforced the desired revision at the last poll.
    #[must_use]
    pub fn enforcing_count(&self) -> usize {
        self.coverage.as_ref().map_or(0, |coverage| coverage.enforced.len())
    }

    /// The failure of the last push, if it is worth reporting.
    #[must_use]
    pub fn failure(&self) -> Option<&PushFailure> {
        self.failure.as_ref()
    }

    /// The time until the next push is due.
    #[must_use]
    pub fn retry_in(&self, now: Instant) -> Duration {
        self.retry_at.map_or(Duration::ZERO, |at| at.saturating_duration_since(now))
    }

    /// How long the brokers have been behind; `None` if they aren't.
    #[must_use]
    pub fn behind_for(&self, now: Instant) -> Option<Duration> {
        self.behind_since.map(|since| now - since)
    }

    /// Whether the brokers have been behind for long enough to report it in statuses.
    #[must_use]
    pub fn is_overdue(&self, now: Instant) -> bool {
        self.behind_for(now).is_some_and(|behind| behind >= FRESH)
    }

    /// Why pending objects wait. Only the cluster's condition names brokers that lag: each change of this message costs a
    /// write for every pending object.
    #[must_use]
    pub fn pending_reason(&self) -> Obstacle {
        if self.has_no_serving_broker() {
            let message = "no broker is serving yet".into();
            return Obstacle { reason: "NoBrokerServes", message };
        }
        if let Some(failure) = &self.failure {
            return Obstacle { reason: failure.reason, message: failure.summary.clone() };
        }
        let mut message = "not every serving broker enforces it yet".to_owned();
        if let Some(coverage) = &self.coverage
            && !coverage.unreachable.is_empty()
        {
            message += &format!("; no response from {}", coverage.unreachable.join(", "));
        }
        Obstacle { reason: "Propagating", message }
    }

    /// The statuses as of `now`; `None` before the first compilation. Costs one look at each pending record.
    #[must_use]
    pub fn report(&self, now: Timestamp) -> Option<Report<'_>> {
        let compiled = self.compiled.as_ref()?;
        let Obstacle { reason, message } = self.pending_reason();
        let revision = compiled.revision().short();
        let progress = Progress { pending: self.enforced.pending(), revision, reason, message };
        Some(Report { compiled, reports: &self.reports, progress, now, skips_waiting: false })
    }
}
