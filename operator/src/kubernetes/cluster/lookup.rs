//! Looks up the objects that a cluster references in the caches. IO: reads only.

use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt;
use kube::runtime::reflector::ObjectRef;
use operator_api::{AccessObject as _, MqttCluster};
use operator_core::cert_manager::cluster::external_ca_secret;
use operator_core::certificate_expiry::Forecast;
use operator_core::cluster::load_balancers::hosts_of;
use operator_core::cluster::pvc_ownership::min_replicas;
use operator_core::cluster::{ClusterFacts, ClusterNames, Platform, ValidatedCluster};
use operator_core::membership::replicas_to_apply;
use operator_core::rollout::Observed;
use operator_pki::SecretData;
use operator_pki::has_intermediates;

use super::super::scope::{ClusterKey, Scope};
use super::super::{access_control, rollout_limiter};
use super::{data_of, volumes};
use crate::reconcile::certificate_expiry::CertificateSources;

/// Collects the cluster's inputs other than its spec.
pub(super) fn facts(scope: &Scope, cluster: &MqttCluster, cluster_id: String) -> ClusterFacts {
    let namespace = cluster.namespace().unwrap_or_default();
    let secret = external_ca_secret(cluster).map(|name| ObjectRef::new(&name).within(&namespace));
    let secret = secret.and_then(|name| scope.caches.given_secrets.get(&name));
    // Volumes older than the object contain a Raft group that an earlier cluster bootstrapped.
    let takes_up =
        ClusterKey::of(cluster).zip(cluster.creation_timestamp()).is_some_and(|(key, made)| {
            volumes::claims_of(scope, &key, &cluster_id).iter().any(|claim| claim.created < made.0)
        });
    let services = scope.caches.services.state_filter(|service| {
        service
            .owner_references()
            .iter()
            .any(|owner| Some(&owner.uid) == cluster.metadata.uid.as_ref())
    });
    ClusterFacts {
        cluster_id,
        load_balancer_hosts: services.iter().map(|it| (it.name_any(), hosts_of(it))).collect(),
        platform: Platform::Kubernetes {
            operator_namespace: scope.settings.operator_namespace.clone(),
            assigns_users: scope.settings.assigns_users,
        },
        cluster_domain: scope.settings.cluster_domain.clone(),
        is_bootstrapped: takes_up || cluster.status.as_ref().is_some_and(|status| status.founded),
        has_authority_secret: secret.is_some(),
        has_parent_ca: secret.is_some_and(|it| !has_intermediates(&data_of(&it))),
    }
}

/// The entries of a user-provided Secret that has the operator's watch label.
pub(crate) fn given_secret(scope: &Scope, key: &ClusterKey, name: &str) -> Option<SecretData> {
    let secret = scope.caches.given_secrets.get(&ObjectRef::new(name).within(&key.namespace))?;
    Some(data_of(&secret))
}

/// How close the cluster's certificates are to expiry.
pub(super) fn expiry_forecast(
    scope: &Scope,
    key: &ClusterKey,
    object: &MqttCluster,
    cluster: &ValidatedCluster,
    now: Timestamp,
) -> Forecast {
    let own = |name: &str| {
        let secret = scope.caches.own_secrets.get(&ObjectRef::new(name).within(&key.namespace))?;
        Some(data_of(&secret))
    };
    let texts =
        rollout_limiter::config_map(&scope.caches, key).and_then(|found| found.data.clone());
    let users = scope.caches.users.state_filter(|user| {
        user.spec.authentication.x509.is_some()
            && user.refers_to(&key.namespace, &key.name)
            && user.team().is_none()
    });
    let crl = access_control::published_crl(scope, object);
    let holders = CertificateSources {
        own: &own,
        given: &|name| given_secret(scope, key, name),
        config_map: texts.into_iter().flatten().map(|(key, text)| (key, text.into())).collect(),
        users: users.iter().map(|user| (&**user, user.status.as_ref())).collect(),
        crl: crl.iter().flat_map(|part| &part.data).flat_map(|data| data.values()).collect(),
    };
    holders.forecast(cluster, now)
}

/// The cluster's StatefulSet.
pub(super) fn stateful_set(scope: &Scope, key: &ClusterKey) -> Option<Arc<StatefulSet>> {
    let name = ClusterNames::new(&*key.name).stateful_set();
    scope.caches.stateful_sets.get(&ObjectRef::new(&name).within(&key.namespace))
}

/// The volume size in the existing StatefulSet.
pub(super) fn volume_size(scope: &Scope, cluster: &ValidatedCluster) -> Option<String> {
    let at = ObjectRef::new(&cluster.names.stateful_set()).within(&cluster.namespace);
    let stateful_set = scope.caches.stateful_sets.get(&at)?;
    let claims = stateful_set.spec.as_ref()?.volume_claim_templates.as_ref()?;
    let requests = claims.first()?.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    Some(requests.get("storage")?.0.clone())
}

/// When the cluster's StatefulSet was created; `None` if it does not exist yet.
pub(super) fn set_created(scope: &Scope, cluster: &ValidatedCluster) -> Option<Timestamp> {
    let at = ObjectRef::new(&cluster.names.stateful_set()).within(&cluster.namespace);
    let set = scope.caches.stateful_sets.get(&at)?;
    let is_own = set.owner_references().iter().any(|owner| owner.uid == cluster.uid);
    set.metadata.creation_timestamp.as_ref().filter(|_| is_own).map(|created| created.0)
}

/// The current number of brokers, regardless of the spec: the StatefulSet's replicas or, if there
/// are none, the brokers that have volumes of this cluster.
pub(super) fn current_replicas(scope: &Scope, key: &ClusterKey, cluster: &ValidatedCluster) -> u16 {
    let replicas = stateful_set(scope, key).and_then(|set| set.spec.as_ref()?.replicas);
    let running = replicas.and_then(|it| u16::try_from(it).ok()).filter(|it| *it > 0);
    running.unwrap_or_else(|| min_replicas(&volumes::claims(scope, key), &cluster.cluster_id))
}

/// The desired number of brokers for this reconcile.
pub(super) fn desired_replicas(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &ValidatedCluster,
    is_bootstrapped: bool,
    brokers: &[Observed],
) -> u16 {
    let running = current_replicas(scope, key, cluster);
    let statuses = brokers.iter().filter_map(|broker| broker.status.as_ref().ok());
    replicas_to_apply(cluster, running, is_bootstrapped, statuses)
}
