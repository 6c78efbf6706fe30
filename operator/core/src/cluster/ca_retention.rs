//! The order of the writes that retain a cluster's CAs with its PersistentVolumeClaims. Pure.
//!
//! The cluster may be deleted between any two writes. Its successor refuses a CA Secret whose root
//! no claim names, and waits for one that a claim requires. So each claim takes three steps:
//!
//! 1. [`NEXT_AUTHORITY_ANNOTATION`] permits the adoption of the Secret, without requiring it.
//! 2. The Secret gets an owner reference to the claim, and so survives the cluster.
//! 3. [`AUTHORITY_ANNOTATION`] and [`ENROLMENT_CA_ANNOTATION`] require the Secrets.
//!
//! Only then is the cluster bootstrapped. Until that, its brokers accept another cluster ID.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use operator_api::cluster::WhenDeleted;

use super::ValidatedCluster;
use super::pvc_ownership::{
    AUTHORITY_ANNOTATION, CLUSTER_ID_ANNOTATION, Claim, ENROLMENT_CA_ANNOTATION,
    NEXT_AUTHORITY_ANNOTATION, VolumeOwnership,
};
use crate::membership::{Step, WaitReason};

/// The observed state of a cluster's CA Secrets.
#[derive(Clone, Copy, Debug)]
pub struct CaSecrets<'a> {
    /// The root's fingerprint; `None` if its certificate can't be parsed.
    pub root: Option<&'a str>,
    /// The owner references of the CA Secret.
    pub owners: &'a [OwnerReference],
    /// Whether the CA Secret owns the Secret of an enrolment CA.
    pub owns_enrolment_ca: bool,
}

/// The claims that must own the CA Secret.
#[must_use]
pub fn ca_owners(cluster: &ValidatedCluster, claims: &[Claim]) -> Vec<OwnerReference> {
    let own = claims.iter().filter(|claim| claim.cluster_id.as_ref() == Some(&cluster.cluster_id));
    own.filter(|claim| retains_ca(cluster, claim)).map(Claim::owner_reference).collect()
}

/// `Delete` takes effect only once the StatefulSet controller has set the claim's owner reference.
/// It never does so for a broker that was removed earlier.
fn retains_ca(cluster: &ValidatedCluster, claim: &Claim) -> bool {
    match cluster.storage.when_deleted {
        WhenDeleted::Retain => true,
        WhenDeleted::Delete => !claim.is_owned && claim.ordinal < cluster.replicas,
    }
}

/// The annotations to change now on one of the cluster's own claims. `None` removes one.
#[must_use]
pub fn pending_annotations<'a>(
    cluster: &'a ValidatedCluster,
    claim: &Claim,
    secrets: CaSecrets<'a>,
) -> BTreeMap<&'static str, Option<&'a str>> {
    let mut due = BTreeMap::new();
    if claim.cluster_id.as_ref() != Some(&cluster.cluster_id) {
        due.insert(CLUSTER_ID_ANNOTATION, Some(cluster.cluster_id.as_str()));
        // The volume was empty and has changed clusters, so it requires none of the old CAs.
        if claim.cluster_id.is_some() {
            let stale = [AUTHORITY_ANNOTATION, NEXT_AUTHORITY_ANNOTATION, ENROLMENT_CA_ANNOTATION];
            due.extend(stale.map(|annotation| (annotation, None)));
            return due;
        }
    }
    if let Some(root) = secrets.root {
        let is_owner = secrets.owners.iter().any(|owner| owner.uid == claim.uid);
        if retains_ca(cluster, claim) && !is_owner {
            // A root that a rotation has announced must not be overwritten.
            if claim.next_authority.is_none() && !claim.has_root_fingerprint(root) {
                due.insert(NEXT_AUTHORITY_ANNOTATION, Some(root));
            }
            return due;
        }
        if claim.authority.as_deref() != Some(root) {
            due.insert(AUTHORITY_ANNOTATION, Some(root));
            if claim.next_authority.is_some() {
                due.insert(NEXT_AUTHORITY_ANNOTATION, None);
            }
        }
    }
    if secrets.owns_enrolment_ca && claim.enrolment_ca.is_none() {
        due.insert(ENROLMENT_CA_ANNOTATION, Some("true"));
    }
    due
}

/// Delays a bootstrap or a restore until the cluster's own claims have taken all three steps.
/// Otherwise a successor could find Raft state without its cluster ID or its CAs.
#[must_use]
pub fn gate_bootstrap(
    step: Step,
    cluster: &ValidatedCluster,
    known: &VolumeOwnership<'_>,
    claims: &[Claim],
) -> Step {
    if !matches!(
        step,
        Step::Bootstrap { .. } | Step::Wait { reason: WaitReason::BackupAwaited, .. }
    ) {
        return step;
    }
    let is_annotated = |claim: &Claim| {
        claim.cluster_id.as_ref() == Some(&cluster.cluster_id)
            && claim.authority.is_some()
            && (claim.enrolment_ca.is_some() || cluster.managed_enrolment_ca().is_none())
    };
    let mut own = claims.iter().filter(|claim| !claim.is_terminating && known.is_own(claim));
    own.find(|claim| !is_annotated(claim)).map_or(step, |claim| Step::Wait {
        reason: WaitReason::VolumesPending,
        message: format!("{} is not yet annotated with the cluster ID and the CAs", claim.name),
    })
}
