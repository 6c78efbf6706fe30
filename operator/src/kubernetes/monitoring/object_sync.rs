//! A cluster's monitoring objects as the caches show them, and the writes that correct them. IO.

use std::sync::Arc;

use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::runtime::reflector::{ObjectRef, Store};
use operator_api::kinds::Namespaced;
use operator_core::monitoring::{Names, Objects};

use super::prometheus_crds::{MonitoringCaches, PodMonitor, PrometheusRule};
use crate::kubernetes::apply::{apply, delete, ensure_controlled_by};
use crate::kubernetes::error::Error;
use crate::kubernetes::scope::{ClusterKey, Scope};

/// The monitoring objects of one cluster. Two are equal if no object has changed between them.
#[derive(PartialEq)]
pub(super) struct Live {
    network_policy: Slot<NetworkPolicy>,
    pod_monitor: Slot<PodMonitor>,
    rule: Slot<PrometheusRule>,
    dashboards: Slot<ConfigMap>,
}

enum Slot<K> {
    /// The kind is not installed, or not listed yet.
    Unknown,
    Empty,
    Holds(Arc<K>),
}

/// The result of correcting one object.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Corrected {
    /// The cache will show any further change.
    Watched,
    /// It is not in the cache yet, so a quick deletion could go unnoticed.
    Created,
}

impl Live {
    pub(super) fn of(scope: &Scope, kinds: &MonitoringCaches, key: &ClusterKey) -> Self {
        let (names, caches) = (Names::of(&key.name), &scope.caches);
        Self {
            network_policy: Slot::of(Some(&caches.network_policies), key, &names.network_policy),
            pod_monitor: Slot::of(kinds.pod_monitors(), key, &names.prometheus),
            rule: Slot::of(kinds.rules(), key, &names.prometheus),
            dashboards: Slot::of(Some(&caches.config_maps), key, &names.dashboards),
        }
    }

    /// Reconciles each object of the cluster with this UID. One failure does not block the rest.
    pub(super) async fn reconcile(
        &self,
        scope: &Scope,
        uid: &str,
        wanted: Objects,
    ) -> [Result<Corrected, Error>; 4] {
        let Objects { network_policy, pod_monitor, rule, dashboards } = wanted;
        [
            self.network_policy.reconcile(scope, uid, network_policy).await,
            self.pod_monitor.reconcile(scope, uid, pod_monitor.map(PodMonitor::from)).await,
            self.rule.reconcile(scope, uid, rule.map(PrometheusRule::from)).await,
            self.dashboards.reconcile(scope, uid, dashboards).await,
        ]
    }
}

impl<K: Namespaced + 'static> Slot<K> {
    fn of(cache: Option<&Store<K>>, key: &ClusterKey, name: &str) -> Self {
        let Some(cache) = cache else { return Self::Unknown };
        cache.get(&ObjectRef::new(name).within(&key.namespace)).map_or(Self::Empty, Self::Holds)
    }

    async fn reconcile(
        &self,
        scope: &Scope,
        uid: &str,
        wanted: Option<K>,
    ) -> Result<Corrected, Error> {
        match (self, wanted) {
            (Self::Empty, Some(wanted)) => {
                apply(scope, &wanted, None).await.map(|_| Corrected::Created)
            }
            (Self::Holds(live), Some(wanted)) => {
                apply(scope, &wanted, Some(&**live)).await.map(|_| Corrected::Watched)
            }
            (Self::Holds(live), None) if ensure_controlled_by(&**live, uid).is_ok() => {
                delete(scope, &**live).await.map(|()| Corrected::Watched)
            }
            _ => Ok(Corrected::Watched),
        }
    }
}

impl<K> PartialEq for Slot<K> {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            // A cache replaces an object at each change.
            (Self::Holds(one), Self::Holds(other)) => Arc::ptr_eq(one, other),
            (Self::Unknown, Self::Unknown) | (Self::Empty, Self::Empty) => true,
            _ => false,
        }
    }
}
