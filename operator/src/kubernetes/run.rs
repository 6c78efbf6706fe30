//! Runs the Kubernetes platform: leader election, caches, controllers and shutdown. IO.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures::StreamExt as _;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Secret;
use kube::runtime::Controller;
use kube::runtime::controller::Config;
use kube::runtime::reflector::{self, ObjectRef, Store};
use kube::{Api, Client, Resource, ResourceExt};
use operator_api::MqttCluster;
use operator_api::kinds::Namespaced;
use operator_core::cluster::names::{
    INSTANCE_LABEL, MANAGED_BY_LABEL, MANAGER, NAME_LABEL, USER_APP, WATCH_LABEL,
};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::access_control::{self, AccessControl};
use super::api_client::Clients;
use super::backup::{self, Backups};
use super::cache::{Change, ChangeFilter, Watches};
use super::cluster;
use super::csr_signer;
use super::dirty_set::DirtySet;
use super::kind_caches::{KindCaches, watch_dependents};
use super::lease::{Election, LEASE_DURATION, Lost};
use super::monitoring;
use super::namespace_deletion;
use super::scope::{AdminFactory, Caches, ClusterKey, Scope, Settings};
use super::secret_cache::Secrets;
use crate::broker_admin::HttpsAdmin;
use crate::health::Readiness;
use crate::metrics::Metrics;

/// How long changes of a cluster's objects are collected.
const DEBOUNCE: Duration = Duration::from_millis(50);
/// How long the initial cache sync may take before a warning is logged.
const SLOW_START: Duration = Duration::from_secs(30);

/// The operator's run options.
#[derive(Clone, Debug)]
pub struct Options {
    /// The operator's settings.
    pub settings: Settings,
    /// The namespaces to watch; empty for all.
    pub namespaces: Vec<String>,
    /// The leader election Lease; `None` disables leader election.
    pub lease: Option<String>,
}

/// Runs the operator until `shutdown` is signalled or the Lease is lost.
///
/// # Errors
/// The Lease was lost. The process should exit, so that none of its tasks continue.
pub async fn run(
    clients: Clients,
    options: Options,
    metrics: Metrics,
    readiness: Readiness,
    mut shutdown: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let settings = &options.settings;
    let mut election = options.lease.as_ref().map(|name| {
        let api: Api<Lease> = Api::namespaced(clients.lease.clone(), &settings.operator_namespace);
        Election::new(api, name, &settings.identity, LEASE_DURATION)
    });
    if let Some(election) = &mut election {
        tracing::info!(lease = options.lease, "waiting for the lease");
        tokio::select! {
            // A replica that waits for the Lease is ready to take over.
            () = election.acquire(|| readiness.set_ready()) => {}
            () = wait_for_shutdown(&mut shutdown) => return Ok(()),
        }
    }
    metrics.leader.set(1);
    tracing::info!(identity = settings.identity, "leading");
    let factory: AdminFactory = Arc::new(|identity| Arc::new(HttpsAdmin::new(identity)));
    let mut scopes = JoinSet::new();
    let namespaces: Vec<Option<String>> = match options.namespaces.as_slice() {
        [] => vec![None],
        some => some.iter().cloned().map(Some).collect(),
    };
    settings.rollout_limiter.await_scopes(namespaces.len());
    readiness.expect_parts(namespaces.len());
    for namespace in namespaces {
        let (client, settings) = (clients.work.clone(), settings.clone());
        let process = Process {
            metrics: metrics.clone(),
            readiness: readiness.clone(),
            factory: Arc::clone(&factory),
        };
        scopes.spawn(run_scope(client, namespace, settings, process, shutdown.clone()));
    }
    let outcome = tokio::select! {
        lost = hold_lease(&mut election) => Err(anyhow::anyhow!("{lost}")),
        () = wait_for_shutdown(&mut shutdown) => {
            // Let the controllers finish their work in progress.
            while scopes.join_next().await.is_some() {}
            Ok(())
        }
        Some(ended) = scopes.join_next() => {
            ended.context("a controller failed").and(Err(anyhow::anyhow!("a controller stopped")))
        }
    };
    metrics.leader.set(0);
    scopes.shutdown().await;
    if let Some(election) = &election {
        election.release().await;
    }
    outcome
}

/// Waits until shutdown is signalled or the sender is dropped.
async fn wait_for_shutdown(shutdown: &mut watch::Receiver<bool>) {
    let _ = shutdown.wait_for(|stop| *stop).await;
}

async fn hold_lease(election: &mut Option<Election>) -> Lost {
    match election {
        Some(election) => election.renew_until_lost().await,
        None => std::future::pending().await,
    }
}

/// State shared by all scopes of a process.
#[derive(Clone)]
pub struct Process {
    /// The operator's metrics.
    pub metrics: Metrics,
    /// Signalled after the scope's initial cache sync.
    pub readiness: Readiness,
    /// Creates admin API clients.
    pub factory: AdminFactory,
}

/// Reconciles one namespace, or all, until `shutdown`. Stops watching a deleted namespace, and
/// resumes when it is recreated.
pub async fn run_scope(
    kube_client: Client,
    namespace: Option<String>,
    settings: Settings,
    process: Process,
    mut shutdown: watch::Receiver<bool>,
) {
    let fleet = &settings.rollout_limiter;
    loop {
        let (client, settings) = (kube_client.clone(), settings.clone());
        let work =
            run_controllers(client, namespace.clone(), settings, process.clone(), shutdown.clone());
        let Some(namespace) = &namespace else { return work.await };
        tokio::select! {
            () = work => return,
            () = namespace_deletion::wait_for_deletion(&kube_client, namespace) => fleet.forget_namespace(namespace),
        }
        tokio::select! {
            () = namespace_deletion::finalise_and_wait(&kube_client, namespace) => {}
            () = wait_for_shutdown(&mut shutdown) => return,
        }
    }
}

async fn run_controllers(
    kube_client: Client,
    namespace: Option<String>,
    settings: Settings,
    Process { metrics, readiness, factory }: Process,
    mut shutdown: watch::Receiver<bool>,
) {
    let clusters = DirtySet::default();
    let permissions = Arc::new(AccessControl::new(clusters.clone()));
    let mut watches = Watches::new(kube_client.clone(), namespace.clone());
    let caches = start_caches(&mut watches, &clusters, &permissions);
    let _watching = watches.into_tasks();
    let ready = wait_until_ready(&caches);
    tokio::select! {
        () = ready => {}
        () = wait_for_shutdown(&mut shutdown) => return,
    }
    settings.rollout_limiter.load_histories(&caches);
    readiness.mark_part_ready();
    count_objects(&metrics, &caches);
    let concurrency = settings.concurrency;
    let mut scope = Scope::new(kube_client, caches, settings, metrics, factory, permissions);
    scope.is_cluster_wide = namespace.is_none();
    let scope = Arc::new(scope);
    for cluster in scope.caches.clusters.state() {
        if let Some(key) = ClusterKey::of(&cluster) {
            clusters.mark(key);
        }
    }
    wake_all(&scope);
    let (triggered, watched) = (Arc::clone(&scope), namespace.clone());
    let triggers = clusters.into_stream(DEBOUNCE).map(move |key| {
        let at = ObjectRef::<MqttCluster>::new(&key.name).within(&key.namespace);
        // A deleted cluster is not reconciled again, so clean up here.
        let is_watched = watched.as_ref().is_none_or(|watched| *watched == key.namespace);
        if is_watched && triggered.caches.clusters.get(&at).is_none() {
            triggered.forget(&key);
        }
        at
    });
    let controller =
        Controller::for_stream(futures::stream::pending(), scope.caches.clusters.clone())
            .reconcile_on(triggers)
            .with_config(Config::default().concurrency(concurrency.max(1)))
            .graceful_shutdown_on(async move {
                wait_for_shutdown(&mut shutdown).await;
            })
            .run(cluster::reconcile, cluster::on_error, Arc::clone(&scope))
            // The error policy reports failures.
            .for_each(|_| std::future::ready(()));
    tokio::select! {
        () = controller => {}
        () = csr_signer::run(Arc::clone(&scope), namespace.clone()) => {}
        () = monitoring::run(Arc::clone(&scope), namespace) => {}
        () = backup::run(Arc::clone(&scope)) => {}
        () = access_control::run(scope) => {}
    }
}

/// Wakes the workers of all referenced clusters.
fn wake_all(scope: &Scope) {
    let users = scope.caches.users.state();
    let acls = scope.caches.acls.state();
    let keys = users
        .iter()
        .filter_map(|user| ClusterKey::of_reference(&**user))
        .chain(acls.iter().filter_map(|acl| ClusterKey::of_reference(&**acl)));
    for key in keys {
        scope.access_control.wake(&key);
    }
}

fn count_objects(metrics: &Metrics, caches: &Caches) {
    let (clusters, users) = (caches.clusters.clone(), caches.users.clone());
    let (acls, integrations) = (caches.acls.clone(), caches.integrations.clone());
    metrics.add_object_source(move || {
        let counts =
            [("MqttCluster", clusters.len()), ("MqttUser", users.len()), ("MqttAcl", acls.len())];
        counts.into_iter().chain(integrations.counts()).collect()
    });
}

async fn wait_until_ready(caches: &Caches) {
    let all = async {
        // Never act on partial caches: unlisted users would lose their permissions.
        wait_for_cache(&caches.clusters).await;
        wait_for_cache(&caches.users).await;
        wait_for_cache(&caches.acls).await;
        wait_for_cache(caches.own_secrets.store()).await;
        wait_for_cache(&caches.given_secrets).await;
        wait_for_cache(&caches.pods).await;
        wait_for_cache(&caches.stateful_sets).await;
        wait_for_cache(&caches.config_maps).await;
        wait_for_cache(&caches.services).await;
        wait_for_cache(&caches.service_accounts).await;
        wait_for_cache(&caches.roles).await;
        wait_for_cache(&caches.role_bindings).await;
        wait_for_cache(&caches.pod_disruption_budgets).await;
        wait_for_cache(&caches.network_policies).await;
        wait_for_cache(&caches.volume_claims).await;
    };
    tokio::pin!(all);
    loop {
        tokio::select! {
            () = &mut all => return,
            () = tokio::time::sleep(SLOW_START) => {
                tracing::warn!("still waiting for the first list of every kind");
            }
        }
    }
}

async fn wait_for_cache<K>(store: &Store<K>)
where
    K: reflector::Lookup<DynamicType = ()> + Clone + 'static,
{
    if store.wait_until_ready().await.is_err() {
        // The watch task is gone, and with it the process.
        std::future::pending::<()>().await;
    }
}

fn start_caches(
    watches: &mut Watches,
    clusters: &DirtySet,
    permissions: &Arc<AccessControl>,
) -> Caches {
    let label = format!("{MANAGED_BY_LABEL}={MANAGER}");
    let own = Some(label.as_str());
    let given = format!("{WATCH_LABEL}=true");
    Caches {
        clusters: watch_clusters(watches, clusters, permissions),
        users: watch_dependents(watches, permissions, ClusterKey::of_reference, drop),
        acls: watch_dependents(watches, permissions, ClusterKey::of_reference, drop),
        backups: Backups::watch(watches, own),
        integrations: KindCaches::watch(watches, permissions),
        own_secrets: {
            let (clusters, permissions) = (clusters.clone(), Arc::clone(permissions));
            Secrets::watch(watches, &label, move |change| {
                let Some(key) = owning_cluster(change) else { return };
                if is_user_secret(change) {
                    permissions.wake_for_user_secret(&key.namespace, Some(&key.name));
                } else {
                    permissions.wake(&key);
                    clusters.mark(key);
                }
            })
        },
        given_secrets: watch_given_secrets(watches, &given, clusters, permissions),
        pods: watch_owned(watches, own, clusters),
        stateful_sets: watch_owned(watches, own, clusters),
        config_maps: watch_owned(watches, own, clusters),
        services: watch_owned(watches, own, clusters),
        service_accounts: watch_owned(watches, own, clusters),
        roles: watch_owned(watches, own, clusters),
        role_bindings: watch_owned(watches, own, clusters),
        pod_disruption_budgets: watch_owned(watches, own, clusters),
        network_policies: watch_owned(watches, own, clusters),
        volume_claims: watch_owned(watches, own, clusters),
    }
}

/// Watches objects that clusters own. Both spec and status changes trigger a reconcile.
fn watch_owned<K: Namespaced>(
    watches: &mut Watches,
    own: Option<&str>,
    clusters: &DirtySet,
) -> Store<K> {
    let clusters = clusters.clone();
    watches.cache(own, move |change| {
        if let Some(key) = owning_cluster(change) {
            clusters.mark(key);
        }
    })
}

/// The cluster that an object of ours belongs to, by its label.
fn owning_cluster<K: Resource<DynamicType = ()>>(change: &Change<'_, K>) -> Option<ClusterKey> {
    let (Change::Seen(object) | Change::Gone(object)) = change else { return None };
    let name = object.labels().get(INSTANCE_LABEL)?.clone();
    Some(ClusterKey { namespace: object.namespace()?, name })
}

/// Whether a Secret holds the credentials of a user: no cluster depends on it.
fn is_user_secret(change: &Change<'_, Secret>) -> bool {
    let (Change::Seen(secret) | Change::Gone(secret)) = change else { return false };
    secret.labels().get(NAME_LABEL).is_some_and(|name| name == USER_APP)
}

fn watch_clusters(
    watches: &mut Watches,
    clusters: &DirtySet,
    permissions: &Arc<AccessControl>,
) -> Store<MqttCluster> {
    let (clusters, permissions, seen) =
        (clusters.clone(), Arc::clone(permissions), ChangeFilter::new());
    watches.cache(None, move |change: &Change<'_, MqttCluster>| {
        let (Change::Seen(cluster) | Change::Gone(cluster)) = change else {
            for key in permissions.known_clusters() {
                permissions.wake(&key);
                clusters.mark(key);
            }
            return;
        };
        if seen.is_relevant(change)
            && let Some(key) = ClusterKey::of(cluster)
        {
            permissions.wake(&key);
            clusters.mark(key);
        }
    })
}

/// Watches user-provided Secrets. They are few, so referencing objects are found by a scan.
fn watch_given_secrets(
    watches: &mut Watches,
    label: &str,
    clusters: &DirtySet,
    permissions: &Arc<AccessControl>,
) -> Store<Secret> {
    let (clusters, permissions) = (clusters.clone(), Arc::clone(permissions));
    watches.cache(Some(label), move |change: &Change<'_, Secret>| {
        let (Change::Seen(secret) | Change::Gone(secret)) = change else { return };
        let namespace = secret.namespace().unwrap_or_default();
        permissions.wake_for_user_secret(&namespace, None);
        for key in permissions.known_clusters().into_iter().filter(|key| key.namespace == namespace)
        {
            clusters.mark(key);
        }
    })
}
