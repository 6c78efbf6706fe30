//! Applies a cluster's objects in dependency order. IO.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use kube::api::DeleteParams;
use kube::runtime::reflector::{Lookup, ObjectRef, Store};
use operator_api::kinds::Namespaced;
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::build::{ClusterResources, has_token};
use operator_core::cluster::names::INSTANCE_LABEL;
use operator_core::cluster::storage_class::template_class;

use super::super::apply::{Applied, apply as apply_one, delete, delete_with};
use super::super::error::Error;
use super::super::scope::Scope;

/// The result of applying a cluster's objects.
pub(super) struct Outcome {
    /// `Unchanged` if every object already matched.
    pub(super) applied: Applied,
    /// Whether the cached StatefulSet matches the desired one, and the ConfigMap is stored.
    pub(super) is_workload_applied: bool,
    /// Errors for the objects that could not be applied.
    pub(super) problems: Vec<Error>,
    /// Why a volume cannot be expanded to the specified size, and how to roll back.
    pub(super) expansion_problem: Option<String>,
}

impl Outcome {
    /// Nothing applied yet.
    pub(super) fn new() -> Self {
        Self {
            applied: Applied::Unchanged,
            is_workload_applied: false,
            problems: Vec::new(),
            expansion_problem: None,
        }
    }

    /// Records the result for one object.
    pub(super) fn record(&mut self, outcome: Result<Applied, Error>) {
        match outcome {
            Ok(Applied::Unchanged) => {}
            Ok(Applied::Written) => self.applied = Applied::Written,
            Err(problem) => self.problems.push(problem),
        }
    }
}

/// Applies all objects. A failure blocks only the objects that depend on the failed one.
pub(super) async fn apply(
    scope: &Scope,
    cluster: &ValidatedCluster,
    resources: ClusterResources,
    replaces_volumes: bool,
) -> Outcome {
    // Exhaustive: an object that is built and not applied does not compile.
    let ClusterResources {
        service_account,
        peer_discovery,
        config_map,
        headless_service,
        listener_services,
        pod_disruption_budget,
        network_policy,
        stateful_set,
    } = resources;
    let caches = &scope.caches;
    let mut outcome = Outcome::new();
    outcome.record(apply_object(scope, &caches.service_accounts, &service_account).await);
    match &peer_discovery {
        Some(permissions) => {
            outcome.record(apply_object(scope, &caches.roles, &permissions.role).await);
            outcome.record(apply_object(scope, &caches.role_bindings, &permissions.binding).await);
        }
        None => revoke_discovery_rbac(scope, cluster, &mut outcome).await,
    }
    outcome.record(apply_object(scope, &caches.config_maps, &config_map).await);
    outcome.record(apply_object(scope, &caches.network_policies, &network_policy).await);
    outcome.record(apply_object(scope, &caches.services, &headless_service).await);
    let has_all_that_brokers_need = outcome.problems.is_empty();
    for service in &listener_services {
        outcome.record(apply_object(scope, &caches.services, service).await);
    }
    outcome
        .record(delete_stale_services(scope, cluster, &headless_service, &listener_services).await);
    outcome.record(apply_disruption_budget(scope, cluster, pod_disruption_budget.as_ref()).await);
    // Brokers come last: pods must not start without configuration, DNS names or network policy.
    if has_all_that_brokers_need {
        let applied =
            apply_stateful_set(scope, stateful_set, replaces_volumes && !cluster.is_hibernated)
                .await;
        outcome.is_workload_applied = matches!(applied, Ok(Applied::Unchanged));
        outcome.record(applied);
    }
    outcome
}

/// The claim template is immutable, so another StorageClass needs a new StatefulSet. That adopts the
/// running pods. Unless `may_recreate` is set, the template keeps its class.
async fn apply_stateful_set(
    scope: &Scope,
    mut built: StatefulSet,
    may_recreate: bool,
) -> Result<Applied, Error> {
    let live = scope.caches.stateful_sets.get(&ObjectRef::from_obj(&built));
    if let Some(live) = live.as_deref().filter(|it| template_class(it) != template_class(&built)) {
        if may_recreate && live.owner_references() == built.owner_references() {
            return delete_with(scope, live, DeleteParams::orphan())
                .await
                .map(|()| Applied::Written);
        }
        let templates =
            built.spec.iter_mut().flat_map(|it| &mut it.volume_claim_templates).flatten();
        for claim in templates.flat_map(|it| &mut it.spec) {
            claim.storage_class_name = template_class(live).cloned();
        }
    }
    apply_one(scope, &built, live.as_deref()).await
}

async fn apply_disruption_budget(
    scope: &Scope,
    cluster: &ValidatedCluster,
    wanted: Option<&PodDisruptionBudget>,
) -> Result<Applied, Error> {
    let budgets = &scope.caches.pod_disruption_budgets;
    if let Some(wanted) = wanted {
        return apply_object(scope, budgets, wanted).await;
    }
    remove(scope, cluster, budgets, &cluster.names.stateful_set()).await
}

/// Revokes the brokers' RBAC permissions, but only once no pod uses Kubernetes discovery: such a
/// pod could no longer find peers whose address changes.
async fn revoke_discovery_rbac(scope: &Scope, cluster: &ValidatedCluster, outcome: &mut Outcome) {
    let is_of_cluster = |pod: &Pod| {
        pod.metadata.namespace.as_ref() == Some(&cluster.namespace)
            && pod.labels().get(INSTANCE_LABEL) == Some(&cluster.name)
    };
    let pods = scope.caches.pods.state();
    if pods.iter().any(|pod| is_of_cluster(pod) && has_token(pod)) {
        return;
    }
    let name = cluster.names.peer_discovery_role();
    outcome.record(remove(scope, cluster, &scope.caches.role_bindings, &name).await);
    outcome.record(remove(scope, cluster, &scope.caches.roles, &name).await);
}

/// Deletes an object of this cluster if it exists.
async fn remove<K>(
    scope: &Scope,
    cluster: &ValidatedCluster,
    cache: &Store<K>,
    name: &str,
) -> Result<Applied, Error>
where
    K: Namespaced + Lookup<DynamicType = ()> + 'static,
{
    let at = ObjectRef::new(name).within(&cluster.namespace);
    let is_ours =
        |object: &K| object.owner_references().iter().any(|owner| owner.uid == cluster.uid);
    match cache.get(&at).filter(|object| is_ours(object)) {
        Some(object) => delete(scope, &*object).await.map(|()| Applied::Written),
        None => Ok(Applied::Unchanged),
    }
}

async fn apply_object<K>(scope: &Scope, cache: &Store<K>, built: &K) -> Result<Applied, Error>
where
    K: Namespaced + Lookup<DynamicType = ()> + 'static,
{
    let live = cache.get(&ObjectRef::from_obj(built));
    apply_one(scope, built, live.as_deref()).await
}

/// Deletes the Services of removed listeners.
async fn delete_stale_services(
    scope: &Scope,
    cluster: &ValidatedCluster,
    headless: &Service,
    listeners: &[Service],
) -> Result<Applied, Error> {
    let mut applied = Applied::Unchanged;
    for service in scope.caches.services.state() {
        let is_of_cluster = service.metadata.namespace.as_ref() == Some(&cluster.namespace)
            && service.labels().get(INSTANCE_LABEL) == Some(&cluster.name)
            && service.owner_references().iter().any(|owner| owner.uid == cluster.uid);
        let name = service.name_any();
        let is_wanted = listeners.iter().chain([headless]).any(|wanted| wanted.name_any() == name);
        if is_of_cluster && !is_wanted {
            delete(scope, &*service).await?;
            applied = Applied::Written;
        }
    }
    Ok(applied)
}
