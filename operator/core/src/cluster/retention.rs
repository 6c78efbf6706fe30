//! The order of the writes that retain a cluster's CAs with its PersistentVolumeClaims. Pure.
//!
//! The cluster may be deleted between any two writes. Its successor refuses a CA Secret whose root
//! no claim names, and waits for one that a claim requires. So each claim takes three steps:
//!
//! 1. [`NEXT_AUTHORITY_ANNOTATION`] permits the adoption of the Secret, without requiring it.
//! 2. The Secret gets an owner reference to the claim, and so survives the cluster.
//! 3. [`AUTHORITY_ANNOTATION`] and [`ENROLMENT_CA_ANNOTATION`] require the Secrets.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use operator_api::cluster::WhenDeleted;

use super::ValidatedCluster;
use super::volumes::{
    AUTHORITY_ANNOTATION, CLUSTER_ID_ANNOTATION, Claim, ENROLMENT_CA_ANNOTATION,
    NEXT_AUTHORITY_ANNOTATION,
};

/// The observed state of a cluster's CA Secrets.
#[derive(Clone, Copy, Debug)]
pub struct CaSecrets<'a> {
    /// The root's fingerprint; `None` if the user supplies the intermediates, which no claim retains.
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
pub fn annotations_due<'a>(
    cluster: &'a ValidatedCluster,
    claim: &Claim,
    secrets: CaSecrets<'a>,
) -> BTreeMap<&'static str, Option<&'a str>> {
    let mut due = BTreeMap::new();
    if claim.cluster_id.as_ref() != Some(&cluster.cluster_id) {
        due.insert(CLUSTER_ID_ANNOTATION, Some(cluster.cluster_id.as_str()));
    }
    if let Some(root) = secrets.root {
        let is_owner = secrets.owners.iter().any(|owner| owner.uid == claim.uid);
        if retains_ca(cluster, claim) && !is_owner {
            // A root that a rotation has announced must not be overwritten.
            if claim.next_authority.is_none() && !claim.names_root(root) {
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
