//! Reconciles each cluster's users and ACLs as a set: credentials, policy, enforcement and
//! statuses. IO.
//!
//! Each referenced cluster has one worker. It compiles once per batch of changes, pushes the
//! differences, waits for the brokers, and then writes the changed statuses.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::status::PolicyState;
use operator_core::kinds::Copies;
use operator_core::policy::Teams;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::task::{Id, JoinSet};

use super::dirty_set::DirtySet;
use super::scope::{ClusterKey, Scope};

mod cert_manager;
mod config_map_watches;
mod credential_tracker;
mod crl;
mod enforce;
mod events;
mod finalizer;
mod objects;
mod orphaned_credentials;
mod restored_users;
mod revocation_store;
mod revocations;
mod statuses;
mod user_secrets;
mod worker;

pub(super) use credential_tracker::own_secret;
pub(super) use crl::published_crl;
pub(super) use finalizer::FINALIZER;
pub(super) use objects::objects;
pub(super) use revocations::certificates;
pub(crate) use user_secrets::{NO_VERSION, build_secret as user_secret};
use worker::Worker;

/// State shared between the access control workers and the other controllers.
#[derive(Default)]
pub(crate) struct AccessControl {
    dirty: DirtySet,
    clusters: DirtySet,
    known: Mutex<BTreeSet<ClusterKey>>,
    policies: Mutex<HashMap<ClusterKey, PolicyState>>,
    teams: Mutex<HashMap<ClusterKey, Teams>>,
    copies: Mutex<HashMap<ClusterKey, Copies>>,
    prepared: Mutex<HashMap<ClusterKey, Arc<ValidatedCluster>>>,
}

impl AccessControl {
    /// Starts without workers. A cluster is marked in `clusters` when its status needs updating.
    #[must_use]
    pub(crate) fn new(clusters: DirtySet) -> Self {
        Self { clusters, ..Self::default() }
    }

    /// Signals a change to a user, an ACL, a Secret or the cluster.
    pub(crate) fn wake(&self, key: &ClusterKey) {
        self.known.lock().insert(key.clone());
        self.dirty.mark(key.clone());
    }

    /// The clusters that have, or soon have, a worker.
    pub(super) fn known_clusters(&self) -> Vec<ClusterKey> {
        let known = self.known.lock();
        known.iter().cloned().collect()
    }

    /// Wakes all workers.
    pub(super) fn wake_all_workers(&self) {
        for key in self.known_clusters() {
            self.wake(&key);
        }
    }

    /// Wakes the workers whose users may be in this namespace: all, or those of one cluster name.
    pub(super) fn wake_for_user_secret(&self, namespace: &str, cluster: Option<&str>) {
        let admits =
            |key: &ClusterKey| self.teams.lock().get(key).is_some_and(|it| it.admits(namespace));
        let mut keys = Vec::new();
        keys.extend(
            self.known.lock().iter().filter(|key| cluster.is_none_or(|it| it == key.name)).cloned(),
        );
        for key in keys.iter().filter(|key| key.namespace == namespace || admits(key)) {
            self.wake(key);
        }
    }

    /// Wakes the worker if the prepared cluster has changed.
    pub(super) fn wake_if_changed(&self, key: &ClusterKey, cluster: &Arc<ValidatedCluster>) {
        let mut prepared = self.prepared.lock();
        if prepared.get(key).is_some_and(|before| before == cluster) {
            return;
        }
        prepared.insert(key.clone(), Arc::clone(cluster));
        self.wake(key);
    }

    /// The state of a cluster's policy.
    pub(super) fn policy_state(&self, key: &ClusterKey) -> PolicyState {
        let policies = self.policies.lock();
        policies.get(key).cloned().unwrap_or_default()
    }

    /// Records the state of a cluster's policy.
    fn set_policy_state(&self, key: &ClusterKey, state: PolicyState) {
        let mut policies = self.policies.lock();
        if policies.insert(key.clone(), state.clone()) != Some(state) {
            self.clusters.mark(key.clone());
        }
    }

    /// The copies of Secrets that a cluster's sinks and bridges need.
    pub(super) fn secret_copies(&self, key: &ClusterKey) -> Copies {
        let copies = self.copies.lock();
        copies.get(key).cloned().unwrap_or_default()
    }

    /// Asks the cluster's controller to store them, so that no policy waits for that write.
    fn set_secret_copies(&self, key: &ClusterKey, wanted: Copies) {
        let mut copies = self.copies.lock();
        if copies.insert(key.clone(), wanted.clone()).unwrap_or_default() != wanted {
            self.clusters.mark(key.clone());
        }
    }

    /// Triggers a reconcile of the cluster's status.
    fn requeue_cluster(&self, key: &ClusterKey) {
        self.clusters.mark(key.clone());
    }

    fn forget(&self, key: &ClusterKey) {
        self.copies.lock().remove(key);
        self.teams.lock().remove(key);
        self.known.lock().remove(key);
        self.policies.lock().remove(key);
        self.prepared.lock().remove(key);
    }
}

/// Concurrency limits across workers.
#[derive(Clone)]
struct Permits {
    /// For compiling or pushing a policy.
    reconciles: Arc<Semaphore>,
    /// For API server writes; separate, so that they never delay a policy.
    writes: Arc<Semaphore>,
}

/// Runs the workers; ends only when it is dropped.
pub(super) async fn run(scope: Arc<Scope>) {
    let some = || Arc::new(Semaphore::new(usize::from(scope.settings.concurrency).max(1)));
    let permits = Permits { reconciles: some(), writes: some() };
    let mut workers = JoinSet::new();
    let mut running: HashMap<ClusterKey, (Arc<Notify>, Id)> = HashMap::new();
    loop {
        tokio::select! {
            key = scope.access_control.dirty.next() => {
                let (wake, _) = running.entry(key.clone()).or_insert_with(|| {
                    let wake = Arc::new(Notify::new());
                    let scope = Arc::clone(&scope);
                    let worker = Worker::new(scope, key, Arc::clone(&wake), permits.clone());
                    let id = workers.spawn(worker.run()).id();
                    (wake, id)
                });
                wake.notify_one();
            }
            Some(ended) = workers.join_next_with_id() => {
                let id = match ended {
                    Ok((id, ())) => id,
                    Err(error) => {
                        tracing::error!(error = %error, "an access control worker failed");
                        error.id()
                    }
                };
                // Restart any worker that was woken while it was exiting.
                let ended: Vec<ClusterKey> = running
                    .iter()
                    .filter(|(_, (_, running))| *running == id)
                    .map(|(key, _)| key.clone())
                    .collect();
                for key in ended {
                    running.remove(&key);
                    if objects::has_work(&scope, &key) {
                        scope.access_control.wake(&key);
                    }
                }
            }
        }
    }
}
