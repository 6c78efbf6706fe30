//! A watch scope (one namespace or all): caches, client and shared controller state. IO.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{
    ConfigMap, PersistentVolumeClaim, Pod, Secret, Service, ServiceAccount,
};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::api::rbac::v1::{Role, RoleBinding};
use kube::runtime::events::{Recorder, Reporter};
use kube::runtime::reflector::Store;
use kube::{Api, Client, Resource, ResourceExt};
use operator_api::{AccessObject, MqttAcl, MqttCluster, MqttUser};
use operator_core::cluster::accepted_spec;
use operator_core::cluster::names::MANAGER;
use operator_core::lenient_decode::unreadable;
use parking_lot::Mutex;

use super::access_control::AccessControl;
use super::apply::NoOpApplies;
use super::backoff::Backoff;
use super::cluster::admin_client_registry::Brokers;
use super::secret_cache::Secrets;
use crate::broker_admin::{AdminIdentity, BrokerAdmin};
use crate::metrics::Metrics;
use crate::reconcile::push_diagnosis::DiagnosisState;

/// Creates a cluster's admin API client from the operator's certificate.
pub type AdminFactory = Arc<dyn Fn(AdminIdentity) -> Arc<dyn BrokerAdmin> + Send + Sync>;

/// Identifies a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct ClusterKey {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
}

impl ClusterKey {
    /// The key of a cluster; `None` if it has no namespace, which should be impossible.
    #[must_use]
    pub(crate) fn of(cluster: &MqttCluster) -> Option<Self> {
        Some(Self { namespace: cluster.namespace()?, name: cluster.name_any() })
    }

    /// The key of the cluster that a user or an ACL references.
    #[must_use]
    pub(crate) fn of_reference(object: &impl AccessObject) -> Option<Self> {
        let name = object.cluster_ref().name.clone();
        Some(Self { namespace: object.cluster_namespace()?.to_owned(), name })
    }
}

impl fmt::Display for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// The operator's settings.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The namespace that it runs in.
    pub operator_namespace: String,
    /// The identity of this replica: its pod name.
    pub identity: String,
    /// Its image, which backup Jobs run too.
    pub image: String,
    /// The DNS domain of the Kubernetes cluster; empty for none.
    pub cluster_domain: String,
    /// Settings for the monitoring objects of all clusters.
    pub monitoring: operator_core::monitoring::Settings,
    /// The number of concurrent reconciles per kind.
    pub concurrency: u16,
    /// The limit on rollouts, which all scopes share.
    pub rollout_limiter: super::RolloutLimiter,
    /// Whether to sign personal certificates, which requires cluster-wide permissions.
    pub signs_personal_certificates: bool,
    /// Whether Kubernetes assigns each pod's user and group IDs.
    pub assigns_users: bool,
    /// The wall clock.
    pub clock: super::Clock,
}

/// The caches of all watched kinds.
#[derive(Clone)]
pub(crate) struct Caches {
    /// Clusters.
    pub clusters: Store<MqttCluster>,
    /// Users.
    pub users: Store<MqttUser>,
    /// ACLs.
    pub acls: Store<MqttAcl>,
    /// MqttBackups and their Jobs.
    pub backups: super::backup::Backups,
    /// The objects of the declared kinds.
    pub integrations: super::kind_caches::KindCaches,
    /// Operator-created Secrets.
    pub own_secrets: Secrets,
    /// User-provided Secrets with the watch label.
    pub given_secrets: Store<Secret>,
    /// The brokers' pods.
    pub pods: Store<Pod>,
    /// The brokers' StatefulSets.
    pub stateful_sets: Store<StatefulSet>,
    /// The brokers' configuration.
    pub config_maps: Store<ConfigMap>,
    /// Services of clusters.
    pub services: Store<Service>,
    /// The brokers' ServiceAccounts.
    pub service_accounts: Store<ServiceAccount>,
    /// The brokers' Roles.
    pub roles: Store<Role>,
    /// The brokers' RoleBindings.
    pub role_bindings: Store<RoleBinding>,
    /// Disruption budgets.
    pub pod_disruption_budgets: Store<PodDisruptionBudget>,
    /// Network policies.
    pub network_policies: Store<NetworkPolicy>,
    /// The brokers' volumes.
    pub volume_claims: Store<PersistentVolumeClaim>,
}

/// State shared by the controllers of one scope.
pub(crate) struct Scope {
    /// The client of the Kubernetes API.
    pub kube_client: Client,
    /// Whether it covers all namespaces.
    pub is_cluster_wide: bool,
    /// The object caches.
    pub caches: Caches,
    /// Writes Events.
    pub recorder: Recorder,
    /// The operator's settings.
    pub settings: Settings,
    /// The operator's metrics.
    pub metrics: Metrics,
    /// The prepared clusters and their admin API clients.
    pub brokers: Brokers,
    /// Wakes the access control workers.
    pub access_control: Arc<AccessControl>,
    /// Per-object retry backoff.
    pub backoff: Backoff,
    /// Objects that applying does not change.
    pub no_op_applies: NoOpApplies,
    /// The state of cert-manager Certificates.
    pub orders: super::cluster::cert_manager::CertificateTracker,
    /// Writes statuses.
    pub status_writer: super::StatusWriter,
    /// The console diagnosis last sent to each cluster.
    pub diagnosed: Mutex<HashMap<ClusterKey, DiagnosisState>>,
    /// The API server's CRD schemas and signing keys.
    pub discovered: super::discovery::Discovered,
    /// The clusters that may have Gateway API routes.
    pub routed: Mutex<HashSet<ClusterKey>>,
    /// The clusters whose status this process has computed.
    pub reconciled: Mutex<HashSet<ClusterKey>>,
    counters_written: Mutex<HashMap<ClusterKey, Instant>>,
}

impl Scope {
    /// Creates a scope.
    #[must_use]
    pub(crate) fn new(
        kube_client: Client,
        caches: Caches,
        settings: Settings,
        metrics: Metrics,
        factory: AdminFactory,
        access_control: Arc<AccessControl>,
    ) -> Self {
        let reporter =
            Reporter { controller: MANAGER.into(), instance: Some(settings.identity.clone()) };
        let recorder = Recorder::new(kube_client.clone(), reporter);
        let brokers = Brokers::new(factory, caches.clusters.clone());
        Self {
            kube_client,
            is_cluster_wide: true,
            caches,
            recorder,
            settings,
            metrics,
            brokers,
            access_control,
            backoff: Backoff::default(),
            no_op_applies: NoOpApplies::default(),
            orders: Default::default(),
            status_writer: super::StatusWriter::default(),
            diagnosed: Mutex::default(),
            discovered: Default::default(),
            routed: Mutex::default(),
            reconciled: Mutex::default(),
            counters_written: Mutex::default(),
        }
    }

    /// The current time. Controllers use no other wall clock.
    pub(super) fn now(&self) -> Timestamp {
        self.settings.clock.now()
    }

    /// The API of a kind in a namespace.
    pub(crate) fn api<K>(&self, namespace: &str) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope>,
        K::DynamicType: Default,
    {
        Api::namespaced(self.kube_client.clone(), namespace)
    }

    /// The cluster, with its last accepted spec if its own is unreadable; `None` if it has neither.
    pub(super) fn with_readable_spec(
        &self,
        cluster: &Arc<MqttCluster>,
    ) -> Option<Arc<MqttCluster>> {
        if unreadable(&cluster.metadata).is_none() {
            return Some(Arc::clone(cluster));
        }
        let kept = super::rollout_limiter::config_map(&self.caches, &ClusterKey::of(cluster)?)?;
        accepted_spec::with_accepted_spec(cluster, &kept).map(Arc::new)
    }

    /// Drops all state of a deleted cluster.
    pub(super) fn forget(&self, key: &ClusterKey) {
        self.brokers.forget(key);
        self.settings.rollout_limiter.forget(key);
        self.orders.forget(key);
        self.metrics.forget_certificates(&key.namespace, &key.name);
        self.backoff.reset(&key.to_string());
        self.diagnosed.lock().remove(key);
        self.routed.lock().remove(key);
        self.reconciled.lock().remove(key);
        self.counters_written.lock().remove(key);
    }

    /// Whether a cluster's client counts are due to be written. True at most once per `every`.
    pub(super) fn should_write_counters(&self, key: &ClusterKey, every: Duration) -> bool {
        let mut written = self.counters_written.lock();
        let now = Instant::now();
        // The first time only starts the clock: a restarted operator writes nothing.
        let last = written.entry(key.clone()).or_insert(now);
        let is_due = now.duration_since(*last) >= every;
        if is_due {
            *last = now;
        }
        is_due
    }
}
