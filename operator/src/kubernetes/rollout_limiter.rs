//! The rollout histories of all clusters in all watched namespaces. IO: reads caches only.
//!
//! Each history is stored in its cluster's ConfigMap and read once at startup. The in-memory copy
//! is then authoritative, so a stale cache cannot undo a rollback or grant a rollout slot twice.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::ConfigMap;
use kube::runtime::reflector::ObjectRef;
use operator_core::cluster::{ClusterNames, accepted_spec};
use operator_core::rollout::{History, OtherClusters};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::scope::{Caches, ClusterKey};

/// How long rollouts wait for a namespace that can't be read.
const UNREAD_MAX: Duration = Duration::from_mins(2);

/// Limits rollouts across clusters. Clones share one state.
#[derive(Clone, Debug)]
pub struct RolloutLimiter(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    limit: usize,
    /// How many scopes have not been read yet.
    unread: usize,
    started: Instant,
    /// Each cluster's uid and history, by `namespace/name`.
    clusters: BTreeMap<String, (String, History)>,
}

impl Default for RolloutLimiter {
    fn default() -> Self {
        Self::new(1)
    }
}

impl RolloutLimiter {
    /// Lets `limit` clusters restart brokers at the same time; at least one.
    #[must_use]
    pub fn new(limit: u16) -> Self {
        let (limit, started) = (limit.max(1).into(), Instant::now());
        Self(Arc::new(Mutex::new(State { limit, unread: 0, started, clusters: BTreeMap::new() })))
    }

    /// Grants no rollout slot until `count` scopes are read, because any of them may hold one.
    pub fn await_scopes(&self, count: usize) {
        let mut state = self.0.lock();
        (state.unread, state.started) = (count, Instant::now());
    }

    /// Reads the histories of a scope whose caches have filled.
    pub(super) fn load_histories(&self, caches: &Caches) {
        let mut state = self.0.lock();
        for cluster in caches.clusters.state() {
            let Some(key) = ClusterKey::of(&cluster) else { continue };
            let kept =
                config_map(caches, &key).and_then(|kept| accepted_spec::history(&cluster, &kept));
            if let Some(entry) = cluster.metadata.uid.clone().zip(kept) {
                state.clusters.insert(key.to_string(), entry);
            }
        }
        state.unread = state.unread.saturating_sub(1);
    }

    /// Forgets a deleted cluster.
    pub(super) fn forget(&self, key: &ClusterKey) {
        self.0.lock().clusters.remove(&key.to_string());
    }

    /// Forgets the clusters of a deleted namespace.
    pub(super) fn forget_namespace(&self, namespace: &str) {
        self.0.lock().clusters.retain(|name, _| name.split('/').next() != Some(namespace));
    }

    /// Updates one cluster's history while all histories are locked.
    pub(super) fn update_history<T>(
        &self,
        key: &ClusterKey,
        uid: &str,
        change: impl FnOnce(&mut History, &OtherClusters<'_>) -> T,
    ) -> T {
        let (mut state, name) = (self.0.lock(), key.to_string());
        let known = state.clusters.remove(&name).filter(|(known, _)| known == uid);
        let mut own = known.unwrap_or_else(|| (uid.to_owned(), History::default()));
        let others = OtherClusters {
            namespace: &key.namespace,
            clusters: state.clusters.iter().map(|(name, kept)| (name.as_str(), &kept.1)).collect(),
            limit: state.limit,
            are_all_known: state.unread == 0 || state.started.elapsed() >= UNREAD_MAX,
        };
        let outcome = change(&mut own.1, &others);
        state.clusters.insert(name, own);
        outcome
    }
}

/// The ConfigMap with a cluster's accepted spec and history.
pub(super) fn config_map(caches: &Caches, key: &ClusterKey) -> Option<Arc<ConfigMap>> {
    let name = ClusterNames::new(&*key.name).config_map();
    caches.config_maps.get(&ObjectRef::new(&name).within(&key.namespace))
}
