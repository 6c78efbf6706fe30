//! The state machine that syncs one cluster's access policy to its brokers. Pure.

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, Instant};

use broker_admin_api::RightsRecord;
use broker_policy::records::{Owner, Ownership};
use broker_policy::{Record, RecordKey, RecordSet, Revision};
use jiff::Timestamp;
use operator_api::acl::RuleAction;
use operator_api::{MqttAcl, MqttCluster};

use super::revoked::{Declared, ListSource};
use super::{BrokerStatuses, Coverage, FailureKind, PushFailure, Report, RetrySchedule, SyncState};
use crate::cluster::ValidatedCluster;
use crate::condition::Obstacle;
use crate::kinds::{self, Copies, DesiredRecords, ModuleCache, Reports};
use crate::lenient_decode::unreadable;
use crate::policy::{
    CONDITIONS_LEVEL, CompiledPolicy, Compiler, Cutoffs, DATED_CERTIFICATES_LEVEL, EnforcedRecords,
    OwningCluster, PolicyInput, ProblemReason, Progress, Provenances, REPLAY_LEVEL, Teams,
    UserCredential, UserInput, has_conditions,
};

/// How long status writes wait for a change to propagate, so that an edit costs one write.
const FRESH: Duration = Duration::from_secs(2);

/// Bounds the wait before a new cluster's first push, because brokers that were started with a
/// lower cap are restarted only after it.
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
    /// Whether the brokers can refuse certificates that are older than their user.
    supports_cutoffs: bool,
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
            supports_cutoffs: false,
            cutoffs: Cutoffs::Nobody,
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
        self.cutoffs = Cutoffs::of(cluster, self.supports_cutoffs);
        for input in users.iter_mut().filter(|it| !self.cutoffs.applies_to(it.user)) {
            input.credential = input.credential.clone().without_cutoff();
        }
        let replays = |acl: &&MqttAcl| {
            acl.spec.rules.iter().any(|it| it.actions.contains(&RuleAction::Replay))
        };
        let rotates = |it: &UserInput<'_>| matches!(it.credential, UserCredential::Rotating(..));
        let is_conditional =
            acls.iter().any(|acl| has_conditions(acl)) || users.iter().any(rotates);
        let levels = users.iter().map(|it| it.credential.hash_level());
        let levels = levels.chain([
            acls.iter().any(replays).then_some(REPLAY_LEVEL),
            is_conditional.then_some(CONDITIONS_LEVEL),
        ]);
        self.compiler.levels =
            levels.flatten().map(|it| (it, self.integrations.below_level_reason(it))).collect();
        for user in &mut users {
            // Such brokers would refuse the whole change, revocations included.
            if let Some(level) = user.credential.hash_level()
                && let Some(reason) = self.compiler.levels[&level]
            {
                user.credential = UserCredential::HeldBack(reason, level);
            }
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

    /// Whether the brokers are known to enforce a list of revoked certificates.
    #[must_use]
    pub fn can_revoke(&self) -> bool {
        self.revoked.is_supported == Some(true)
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
            || self.cutoffs != Cutoffs::of(cluster, self.supports_cutoffs)
            || self.compiler.has_providers == cluster.authentication.is_empty()
            || self.compiler.has_service_accounts != cluster.token_audience.is_some()
            || self.compiler.teams != self.teams
            || self.has_level_gating_changed()
    }

    fn has_level_gating_changed(&self) -> bool {
        let mut levels = self.compiler.levels.iter();
        levels.any(|(level, why)| self.integrations.below_level_reason(*level) != *why)
    }

    /// Why no password rotation can start now, if none can.
    #[must_use]
    pub fn overlap_obstacle(&self) -> Option<ProblemReason> {
        self.integrations.unconfirmed_level_reason(CONDITIONS_LEVEL)
    }

    /// Records the cluster's feature level, which never decreases. Returns `true` if that affects
    /// certificate cut-off dates, rotations or ACLs: recompile before the next push.
    pub fn update_feature_level(&mut self, observation: &BrokerStatuses) -> bool {
        let obstacle = self.overlap_obstacle();
        let concerns_revoked = self.revoked.update_feature_level(observation);
        if self.integrations.update_feature_level(observation) || concerns_revoked {
            self.rebuild_desired();
        }
        let mut levels = observation.by_broker.values().map(|status| status.cluster_feature_level);
        let is_news =
            !self.supports_cutoffs && levels.any(|level| level >= DATED_CERTIFICATES_LEVEL);
        self.supports_cutoffs |= is_news;
        is_news || self.has_level_gating_changed() || obstacle != self.overlap_obstacle()
    }

    /// Records the revisions that the brokers enforce.
    pub fn observe(&mut self, observation: &BrokerStatuses, now: Instant) -> SyncState {
        self.reports = Reports::of(observation);
        self.list_source = ListSource::of(observation);
        self.integrations.observe(observation);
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

    /// Whether a new cluster's first push waits for [`Self::compile_integrations`] or for the feature level.
    /// Users would otherwise get in before their schemas, streams and revocations, or be
    /// rejected by a cluster that is ready but lacks their password hashes.
    #[must_use]
    pub fn delays_first_push(&self, now: Instant) -> bool {
        let levels = self.compiler.levels.keys().copied().chain(self.revoked.required_level());
        self.empty_since.is_none_or(|since| now < since + FIRST_PUSH_WAIT)
            && self.integrations.is_first_push_incomplete(levels)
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
