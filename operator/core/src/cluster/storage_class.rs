//! Moves brokers to another StorageClass by replacing their volumes. Pure.
//!
//! A broker with an empty volume copies the data from the others, as after a lost disk. So a volume
//! is deleted only while every other broker is healthy and keeps its own.

use broker_admin_api::RepairState;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;

use super::ValidatedCluster;
use super::pvc_ownership::Claim;
use crate::rollout::Observed;

/// `Ready` reason: volumes of another StorageClass remain.
pub const STORAGE_CLASS_CHANGING: &str = "StorageClassChanging";

/// The StorageClass in a StatefulSet's claim template, which is immutable.
#[must_use]
pub fn template_class(set: &StatefulSet) -> Option<&String> {
    let template = set.spec.as_ref()?.volume_claim_templates.as_ref()?.first()?;
    template.spec.as_ref()?.storage_class_name.as_ref()
}

/// The next volume to replace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// Its claim.
    pub claim: Claim,
    /// Why it cannot be deleted now.
    pub obstacle: Option<&'static str>,
}

impl Replacement {
    /// The message of `Ready`.
    #[must_use]
    pub fn message(&self) -> String {
        let name = &self.claim.name;
        self.obstacle
            .map_or(format!("{name} is being replaced"), |it| format!("{name} is next: {it}"))
    }
}

/// The next volume whose class differs from the spec. `is_settled`: the membership is aligned, and
/// every broker is up to date and has caught up.
///
/// The order does not depend on the leader, so a stale cache selects the same volume again.
#[must_use]
pub fn next_replacement(
    cluster: &ValidatedCluster,
    claims: &[Claim],
    brokers: &[Observed],
    is_settled: bool,
    now: Timestamp,
) -> Option<Replacement> {
    let wanted = cluster.storage.class_name.as_ref()?;
    let used = Vec::from_iter(claims.iter().filter(|it| it.ordinal < cluster.replicas));
    let claim = used.iter().rfind(|it| it.is_bound && it.class_name.as_ref() != Some(wanted))?;
    // A claim with a root fingerprint also retains the CA Secret.
    let is_kept = |it: &&Claim| it.is_bound && !it.is_terminating && it.authority.is_some();
    let kept = used.iter().filter(|it| it.ordinal != claim.ordinal).copied().filter(is_kept);
    let is_intact = |broker: &Observed| {
        broker.status.as_ref().is_ok_and(|status| {
            let health = &status.health;
            let is_repaired = health.repairs.iter().all(|it| it.state == RepairState::Repaired);
            is_repaired && !health.abstains && !health.disk_pressure
        })
    };
    let obstacle = if cluster.voters < 3 {
        Some("replacing a volume needs three voters: raise replicas, or restore storage.className")
    } else if claim.compare_size(cluster.storage.size_bytes).is_some_and(|it| it.is_gt()) {
        Some("its replacement would be smaller: raise storage.size")
    } else if cluster.rollout.paused {
        Some("spec.rollout.paused is set")
    } else if cluster.rollout.windows.closed_until(now).is_some() {
        Some("no maintenance window is open")
    } else if !is_settled
        || kept.count() + 1 < cluster.replicas.into()
        || !brokers.iter().all(is_intact)
    {
        Some("waiting until every broker is healthy and has its volume")
    } else {
        None
    };
    Some(Replacement { claim: (*claim).clone(), obstacle })
}
