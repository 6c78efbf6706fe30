//! Which spec is acted upon: the newest one, or while that can't be, the one accepted last. IO:
//! reads caches only.

use std::sync::Arc;

use operator_api::latest::MqttCluster;
use operator_core::cluster::{ClusterFacts, Problem, ValidatedCluster};
use operator_core::cluster::{accepted, validate};
use operator_core::rollout::{History, Others};

use super::super::fleet;
use super::super::scope::{ClusterKey, Scope};
use super::{backend, dereference};

/// The spec that is acted upon.
pub(super) struct InForce {
    /// The cluster as this spec wants it.
    pub(super) cluster: Arc<ValidatedCluster>,
    /// The spec as it is kept.
    pub(super) record: String,
    /// Why it is not the newest one; empty when it is.
    pub(super) problems: Vec<Problem>,
}

/// Finds the spec that is acted upon.
///
/// # Errors
/// Why the newest spec can't be acted upon, when none was accepted before.
pub(super) fn find(
    scope: &Scope,
    key: &ClusterKey,
    cluster: &MqttCluster,
    cluster_id: String,
) -> Result<InForce, Vec<Problem>> {
    let facts = dereference::facts(scope, cluster, cluster_id);
    let uid = cluster.metadata.uid.as_deref().unwrap_or_default();
    let newest = validate(cluster, &facts).and_then(|validated| {
        backend::begin(scope, key, cluster, &validated).check_secrets()?;
        Ok(validated)
    });
    scope.settings.fleet.with(key, uid, |history, others| {
        let newest = newest.and_then(|validated| {
            history.check(cluster).map_err(|problem| vec![problem])?;
            history.accept(&cluster.spec);
            with_release(cluster, validated, &facts, history, others)
        });
        newest.or_else(|problems| {
            let kept = fleet::config_map(&scope.caches, key);
            // A given authority that is gone since then is told with the certificates.
            let facts = ClusterFacts { has_authority_secret: true, ..facts };
            let in_force = kept.and_then(|kept| {
                let kept = accepted::recall(cluster, &kept)?;
                with_release(&kept, validate(&kept, &facts).ok()?, &facts, history, others).ok()
            });
            match in_force {
                Some(in_force) => Ok(InForce { problems, ..in_force }),
                None => Err(problems),
            }
        })
    })
}

/// Puts an accepted spec in force. It gets the old release if its own failed here or elsewhere.
fn with_release(
    cluster: &MqttCluster,
    mut validated: ValidatedCluster,
    facts: &ClusterFacts,
    history: &History,
    others: &Others<'_>,
) -> Result<InForce, Vec<Problem>> {
    let withheld = others.withhold(history, &cluster.spec);
    if history.is_reverted() || withheld.is_some() {
        validated = validate(&history.with_proven(cluster), facts)?;
    }
    let problems = withheld.into_iter().chain(validated.hold_back(history)).collect();
    let record = accepted::record(cluster, history);
    Ok(InForce { cluster: Arc::new(validated), record, problems })
}
