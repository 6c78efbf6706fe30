//! Runs the access policy driver in local mode, with objects from the manifests, and credentials
//! and statuses in the state directory. IO.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_policy::Record;
use jiff::Timestamp;
use operator_api::{AccessObject as _, MqttAcl, MqttUser};
use operator_core::access_control::{Driver, Report, RetrySchedule, SyncState};
use operator_core::backup::placeholder_users;
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::status::PolicyState;
use operator_core::condition::Obstacle;
use operator_core::kinds::DesiredRecords;
use operator_core::policy::{UserCredential, UserInput};
use operator_core::user::orphaned::with_editor;

use super::super::manifest::{Identity, Kind};
use super::super::store::Store;
use super::brokers::Brokers;
use super::credentials::AllCredentials;
use super::desired_state::{Desired, Statuses};
use crate::broker_admin::BrokerAdmin;
use crate::policy_sync::{self, PolicySync, Pushed};

/// Backoff for failed pushes. An edit is pushed immediately.
const PUSH_RETRIES: RetrySchedule = RetrySchedule {
    first: Duration::from_millis(200),
    refused_max: Duration::from_millis(25_600),
    transient_max: Duration::from_millis(1_600),
    jitter: 0.0,
};

/// The access policy state of one cluster.
#[derive(Debug)]
pub(super) struct AccessControl {
    pub(super) credentials: AllCredentials,
    driver: Driver,
    sync: PolicySync,
    /// Incremented by every compilation.
    compilations: u64,
    /// Users and rules that were compiled.
    counts: (usize, usize),
    written_for: Option<Written>,
    /// The user objects as last written.
    written: HashMap<String, Arc<MqttUser>>,
}

/// The state that the statuses were last written from.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Written {
    compilations: u64,
    is_enforced: bool,
    obstacle: Obstacle,
}

impl AccessControl {
    pub(super) fn new() -> Self {
        Self {
            credentials: AllCredentials::default(),
            driver: Driver::new(PUSH_RETRIES),
            sync: PolicySync::default(),
            compilations: 0,
            counts: (0, 0),
            written_for: None,
            written: HashMap::new(),
        }
    }

    pub(super) fn driver(&self) -> &Driver {
        &self.driver
    }

    /// Recompiles users and ACLs.
    pub(super) fn compile(&mut self, cluster: &ValidatedCluster, desired: &Desired) {
        self.driver.load_cluster_spec(&desired.cluster);
        let actor = |user: &MqttUser| self.credentials.restored_by.get(&*user.key());
        let users = Vec::from_iter(desired.users.iter().map(|user| with_editor(user, actor(user))));
        let present = || users.iter().map(|user| &**user);
        let archived =
            self.credentials.identity_import.iter().flat_map(|open| open.unclaimed_users());
        let stand_ins = placeholder_users(cluster, archived, present());
        let users = present().chain(&stand_ins).map(|user| {
            let known = self.credentials.get(&user.key());
            let credential =
                known.map_or(UserCredential::Missing, |known| known.credential.clone());
            UserInput { user, credential }
        });
        let acls = desired.acls.iter().map(|acl| &**acl);
        self.driver.compile(cluster, users.collect(), acls.collect());
        self.mark_policy_changed();
    }

    /// Compiles the sinks, MqttRules and bridges.
    pub(super) fn compile_integrations(&mut self, wanted: DesiredRecords) {
        self.driver.compile_integrations(wanted);
    }

    /// Records that the desired policy has changed.
    fn mark_policy_changed(&mut self) {
        self.driver.mark_behind(policy_sync::now());
        self.compilations += 1;
        let records =
            self.driver.compiled().into_iter().flat_map(|policy| policy.records.records());
        self.counts = records.fold((0, 0), |(users, rules), record| match &**record {
            Record::Client(_) => (users + 1, rules),
            Record::Role(role) => (users, rules + role.acls.len()),
            Record::Group(_) | Record::Settings(_) | Record::Other(_) => (users, rules),
        });
    }

    /// The number of compilations so far.
    pub(super) fn compilations(&self) -> u64 {
        self.compilations
    }

    /// Sends the records that were missing at the leader's last response.
    pub(super) async fn push(&mut self, admin: &dyn BrokerAdmin, brokers: &Brokers) -> Pushed {
        let observation = brokers.latest_statuses();
        let (endpoints, wanted) = (brokers.endpoints(), self.driver.revision());
        self.driver.observe_leader(&observation);
        self.sync.sync_ownership(&mut self.driver, admin, &endpoints, &observation).await;
        let mut pushed = None;
        let is_behind =
            brokers.leader().is_some() && observation.applied_revision() != self.driver.revision();
        if is_behind && !self.driver.delays_first_push(policy_sync::now()) {
            pushed =
                self.sync.push_if_pending(&mut self.driver, admin, &endpoints, &observation).await;
        }
        if self.driver.revision() != wanted {
            self.mark_policy_changed();
        }
        pushed.unwrap_or_default()
    }

    /// Records the brokers' statuses. Returns whether every serving broker enforces the policy.
    pub(super) fn observe(&mut self, brokers: &Brokers) -> bool {
        let now = policy_sync::now();
        let standing = self.driver.observe(&brokers.latest_statuses(), now);
        // Brokers that never answer must make the statuses overdue, too.
        if standing == SyncState::Unknown && self.driver.compiled().is_some() {
            self.driver.mark_behind(now);
        }
        let is_enforced = matches!(standing, SyncState::Enforced { .. });
        self.credentials.restored_by.retain(|_, _| !is_enforced);
        is_enforced
    }

    /// The policy's part of the cluster's status.
    pub(super) fn state(&self) -> PolicyState {
        let own = self.driver.compiled().and_then(|compiled| compiled.problems.first());
        let failure = self.driver.failure().map(|failure| failure.detail.clone());
        PolicyState {
            wanted_revision: self.driver.revision().map(|revision| revision.to_string()),
            users: self.counts.0,
            rules: self.counts.1,
            problem: failure.or_else(|| own.map(ToString::to_string)),
        }
    }

    /// Forces a status comparison even if no object has changed.
    pub(super) fn invalidate_statuses(&mut self) {
        self.written_for = None;
    }

    /// Writes the statuses that differ, once a change is enforced or overdue.
    pub(super) fn write_statuses(
        &mut self,
        store: &Store,
        desired: &Desired,
        is_enforced: bool,
        statuses: &mut Statuses,
        now: Timestamp,
    ) {
        let obstacle = self.driver.pending_reason();
        let written = Written { compilations: self.compilations, is_enforced, obstacle };
        let is_due = is_enforced || self.driver.is_overdue(policy_sync::now());
        if !is_due || self.written_for.as_ref() == Some(&written) {
            return;
        }
        let Some(report) = self.driver.report(now) else { return };
        let writer = Writer { store, report };
        let before = std::mem::take(&mut self.written);
        for user in &desired.users {
            let name = user.key().into_owned();
            let is_same = before.get(&name).is_some_and(|before| Arc::ptr_eq(before, user));
            writer.write_user(user, is_same, &self.credentials, statuses);
            self.written.insert(name, Arc::clone(user));
        }
        for acl in &desired.acls {
            writer.write_acl(acl, statuses);
        }
        self.written_for = Some(written);
    }
}

struct Writer<'a> {
    store: &'a Store,
    report: Report<'a>,
}

impl Writer<'_> {
    /// Writes a user and its status if either changed. `is_same` means the object is unchanged.
    fn write_user(
        &self,
        user: &Arc<MqttUser>,
        is_same: bool,
        credentials: &AllCredentials,
        statuses: &mut Statuses,
    ) {
        let name = user.key().into_owned();
        let Some(known) = credentials.get(&name) else { return };
        let before = statuses.users.get(&name);
        let changed = self.report.user_status(
            user,
            before,
            known.problem.as_ref(),
            known.certificate.as_ref(),
        );
        if changed.is_none() && is_same {
            return;
        }
        let Some(status) = changed.or_else(|| before.cloned()) else { return };
        let mut object = MqttUser::clone(user);
        object.status = Some(status.clone());
        self.write_object(Kind::User, &object);
        statuses.users.insert(name, status);
    }

    fn write_acl(&self, acl: &Arc<MqttAcl>, statuses: &mut Statuses) {
        let name = acl.key().into_owned();
        let before = statuses.acls.get(&name);
        let Some(status) = self.report.acl_status(acl, before).or_else(|| before.cloned()) else {
            return;
        };
        let mut object = MqttAcl::clone(acl);
        object.status = Some(status.clone());
        self.write_object(Kind::Acl, &object);
        statuses.acls.insert(name, status);
    }

    fn write_object<T: kube::Resource + serde::Serialize>(&self, kind: Kind, object: &T) {
        let metadata = object.meta();
        let identity = Identity {
            kind,
            namespace: metadata.namespace.clone().unwrap_or_default(),
            name: metadata.name.clone().unwrap_or_default(),
        };
        if let Err(error) = self.store.write(&identity, object) {
            tracing::error!(%error, object = %identity, "cannot write the object's status");
        }
    }
}
