//! Selects the effective spec: the latest if it is valid, otherwise the last accepted one. IO:
//! reads caches only.

use std::sync::Arc;

use operator_api::MqttCluster;
use operator_core::cluster::ProblemReason;
use operator_core::cluster::{ClusterFacts, Problem, ValidatedCluster};
use operator_core::cluster::{accepted_spec, default_image, supported_versions, validate};
use operator_core::rollout::{History, OtherClusters};

use super::super::rollout_limiter;
use super::super::scope::{ClusterKey, Scope};
use super::{backend, lookup};

/// The effective spec.
pub(super) struct EffectiveSpec {
    /// The cluster as validated from this spec.
    pub(super) cluster: Arc<ValidatedCluster>,
    /// The spec in its stored form.
    pub(super) serialized: String,
    /// Whether `storage.className` was ever edited.
    pub(super) replaces_volumes: bool,
    /// Why the latest spec was rejected; empty if it is in effect.
    pub(super) problems: Vec<Problem>,
}

/// Determines the effective spec.
///
/// # Errors
/// The problems of the latest spec, if no spec was accepted before.
pub(super) fn find(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &MqttCluster,
    cluster_id: String,
) -> Result<EffectiveSpec, Vec<Problem>> {
    let set = lookup::stateful_set(scope, key);
    let kept = rollout_limiter::config_map(&scope.caches, key);
    let stored = kept.as_ref().and_then(|kept| accepted_spec::history(cluster, kept));
    let accepted = kept.and_then(|kept| accepted_spec::last_accepted(cluster, &kept));
    let cluster =
        &default_image::resolve(cluster, &scope.settings.image, stored.as_ref(), set.as_deref());
    let facts = lookup::facts(scope, cluster, cluster_id);
    let uid = cluster.metadata.uid.as_deref().unwrap_or_default();
    let newest = validate(cluster, &facts).and_then(|validated| {
        backend::begin_reconcile(scope, key, cluster, &validated).check_secrets()?;
        check_api_server(scope, cluster).map_err(|problem| vec![problem])?;
        Ok(validated)
    });
    scope.settings.rollout_limiter.update_history(key, uid, |history, others| {
        let newest = newest.and_then(|validated| {
            supported_versions::check_wanted(cluster)
                .and_then(|()| history.check_version(cluster))
                .map_err(|problem| vec![problem])?;
            history.accept_spec(&cluster.spec);
            let class = &cluster.spec.storage.class_name;
            history.replaces_volumes |=
                accepted.as_ref().is_some_and(|it| it.spec.storage.class_name != *class);
            with_release(cluster, validated, &facts, history, others)
        });
        newest.or_else(|problems| {
            // An external CA Secret that has since been deleted is reported with the certificates.
            let facts = ClusterFacts { has_authority_secret: true, ..facts };
            let in_effect = accepted.and_then(|kept| {
                with_release(&kept, validate(&kept, &facts).ok()?, &facts, history, others).ok()
            });
            match in_effect {
                Some(in_effect) => Ok(EffectiveSpec { problems, ..in_effect }),
                None => Err(problems),
            }
        })
    })
}

/// Checks that the API server offers what the latest spec needs.
fn check_api_server(scope: &Scope, cluster: &MqttCluster) -> Result<(), Problem> {
    if !scope.is_cluster_wide && !cluster.spec.allowed_namespaces.is_empty() {
        let message = "allowedNamespaces needs an operator that watches all namespaces: remove the \
                       field, or the chart's watchNamespaces";
        return Err(Problem::new(ProblemReason::InvalidValue, message));
    }
    if cluster.spec.service_accounts.is_some() {
        scope.discovered.signing_keys()?;
    }
    Ok(())
}

/// Activates an accepted spec, with the previous release if its own failed in any cluster.
fn with_release(
    cluster: &MqttCluster,
    mut validated: ValidatedCluster,
    facts: &ClusterFacts,
    history: &History,
    others: &OtherClusters<'_>,
) -> Result<EffectiveSpec, Vec<Problem>> {
    let withheld = others.check_failed_image(history, &cluster.spec);
    if history.is_rolled_back() || withheld.is_some() {
        validated = validate(&history.with_last_good_release(cluster), facts)?;
    }
    let problems = Vec::from_iter(withheld);
    let serialized = accepted_spec::serialize(cluster, history);
    Ok(EffectiveSpec {
        cluster: Arc::new(validated),
        serialized,
        replaces_volumes: history.replaces_volumes,
        problems,
    })
}
