//! Ownership of the brokers' PVCs. They may outlive their MqttCluster, so each is annotated with
//! its cluster ID and CA, which a recreated cluster adopts. Pure.

use std::cmp::Ordering;

use broker_admin_api::BrokerStatus;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use operator_api::measure;

use super::names::{ClusterNames, REPLICAS_MAX};
use super::validate::ValidatedStorage;
use crate::membership::{RefuseReason, Step};
use crate::rollout::{NextStep, Observed};

/// The PVC annotation with the `clusterID` of the data on the volume.
pub const CLUSTER_ID_ANNOTATION: &str = "mqtt.dunlin.io/cluster-id";
/// The PVC annotation with the fingerprint of the cluster's root certificate. An earlier cluster's
/// CA Secret is adopted only if it contains this certificate.
pub const AUTHORITY_ANNOTATION: &str = "mqtt.dunlin.io/authority";
/// The annotation with the fingerprint of a root that a later cluster may adopt, but does not wait for. It is written
/// before the Secret gets that root or this owner, so a claim names the Secret's root wherever the operator stops:
/// see [`super::ca_retention`].
pub const NEXT_AUTHORITY_ANNOTATION: &str = "mqtt.dunlin.io/next-authority";
/// The PVC annotation for a cluster that has had an operator-managed enrolment CA. A recreated
/// cluster waits for that CA.
pub const ENROLMENT_CA_ANNOTATION: &str = "mqtt.dunlin.io/had-enrolment-ca";

/// A broker's PersistentVolumeClaim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The broker's ordinal.
    pub ordinal: u16,
    /// The claim's name.
    pub name: String,
    /// Its uid.
    pub uid: String,
    /// The cluster ID of the data on the volume; `None` if not annotated.
    pub cluster_id: Option<String>,
    /// The fingerprint of that cluster's root CA.
    pub authority: Option<String>,
    /// The fingerprint of its next root CA.
    pub next_authority: Option<String>,
    /// The value of [`ENROLMENT_CA_ANNOTATION`].
    pub enrolment_ca: Option<String>,
    /// The creation time.
    pub created: Timestamp,
    /// The requested size.
    pub size: String,
    /// The requested storage class.
    pub class_name: Option<String>,
    /// Whether the PVC is bound. An unbound PVC has no data.
    pub is_bound: bool,
    /// Whether it is being deleted.
    pub is_terminating: bool,
    /// Whether it is garbage-collected with an owner: the StatefulSet, if the spec requests it.
    pub is_owned: bool,
}

impl Claim {
    /// Extracts the relevant fields of a broker's PVC.
    #[must_use]
    pub fn of(ordinal: u16, claim: &PersistentVolumeClaim) -> Self {
        let metadata = &claim.metadata;
        let note = |key: &str| metadata.annotations.as_ref()?.get(key).cloned();
        let asked = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref()?.requests.as_ref());
        Self {
            ordinal,
            name: metadata.name.clone().unwrap_or_default(),
            uid: metadata.uid.clone().unwrap_or_default(),
            cluster_id: note(CLUSTER_ID_ANNOTATION),
            authority: note(AUTHORITY_ANNOTATION),
            next_authority: note(NEXT_AUTHORITY_ANNOTATION),
            enrolment_ca: note(ENROLMENT_CA_ANNOTATION),
            created: metadata.creation_timestamp.as_ref().map_or(Timestamp::UNIX_EPOCH, |at| at.0),
            size: asked
                .and_then(|asked| asked.get("storage"))
                .map_or_else(String::new, |size| size.0.clone()),
            class_name: claim.spec.as_ref().and_then(|spec| spec.storage_class_name.clone()),
            is_bound: claim.spec.as_ref().is_some_and(|spec| spec.volume_name.is_some()),
            is_terminating: metadata.deletion_timestamp.is_some(),
            is_owned: metadata.owner_references.as_ref().is_some_and(|owners| !owners.is_empty()),
        }
    }

    /// The claims of a cluster's name, by ordinal; `find` looks one up by its name.
    pub fn all<C>(names: &ClusterNames, find: impl Fn(&str) -> Option<C>) -> Vec<Self>
    where
        C: std::ops::Deref<Target = PersistentVolumeClaim>,
    {
        let claim = |ordinal| Some(Self::of(ordinal, &*find(&names.volume_claim(ordinal))?));
        (0..REPLICAS_MAX).filter_map(claim).collect()
    }

    /// Whether the PVC is annotated with this root fingerprint.
    #[must_use]
    pub fn has_root_fingerprint(&self, fingerprint: &str) -> bool {
        self.authority.iter().chain(&self.next_authority).any(|named| named == fingerprint)
    }

    /// Compares the requested size with `size_bytes`; `None` if it cannot be parsed.
    #[must_use]
    pub fn compare_size(&self, size_bytes: u64) -> Option<Ordering> {
        Some(measure::bytes(&self.size)?.cmp(&size_bytes))
    }

    /// An owner reference to this PVC.
    #[must_use]
    pub fn owner_reference(&self) -> OwnerReference {
        OwnerReference {
            api_version: "v1".into(),
            kind: "PersistentVolumeClaim".into(),
            name: self.name.clone(),
            uid: self.uid.clone(),
            controller: None,
            block_owner_deletion: None,
        }
    }
}

/// The cluster ID that a new cluster adopts from existing volumes, the newest if there are several.
/// With `None` it gets a new ID.
#[must_use]
pub fn adoptable_id(claims: &[Claim], replicas: u16) -> Option<&str> {
    let stays = |claim: &&Claim| !claim.is_terminating && !claim.is_owned;
    let wanted = claims.iter().filter(|claim| claim.ordinal < replicas).filter(stays);
    wanted.filter_map(|claim| claim.cluster_id.as_deref()).max()
}

/// The minimum initial replica count of a cluster without a StatefulSet. It covers all the
/// cluster's volumes, because the quorum may need any of them.
#[must_use]
pub fn min_replicas(claims: &[Claim], cluster_id: &str) -> u16 {
    let own = claims.iter().filter(|claim| claim.cluster_id.as_deref() == Some(cluster_id));
    own.map(|claim| claim.ordinal + 1).max().unwrap_or(0)
}

/// Whether any of the PVCs is annotated with this CA.
#[must_use]
pub fn any_claim_has_ca(claims: &[Claim], fingerprint: &str) -> bool {
    claims.iter().any(|claim| claim.has_root_fingerprint(fingerprint))
}

/// A note that volumes never shrink, if a PVC is larger than `storage.size`.
#[must_use]
pub fn oversize_note(claims: &[Claim], wanted: &ValidatedStorage) -> Option<String> {
    let is_larger = |claim: &&Claim| {
        claim.compare_size(wanted.size_bytes) == Some(Ordering::Greater) && !claim.is_terminating
    };
    let larger: Vec<String> = claims
        .iter()
        .filter(is_larger)
        .map(|claim| format!("{} has {}", claim.name, claim.size))
        .collect();
    (!larger.is_empty()).then(|| format!("volumes never shrink: {}", larger.join(", ")))
}

/// Distinguishes a cluster's own volumes from leftovers with the same name.
#[derive(Clone, Copy, Debug)]
pub struct VolumeOwnership<'a> {
    /// The cluster ID.
    pub cluster_id: &'a str,
    /// The StatefulSet's creation time; `None` if it does not exist yet.
    pub set_created: Option<Timestamp>,
    /// Every broker that runs or should run.
    pub brokers: &'a [Observed],
    /// The names of its objects.
    pub names: &'a ClusterNames,
}

impl VolumeOwnership<'_> {
    /// Whether the volume belongs to this cluster: its PVC is annotated so, its broker runs with
    /// it, or the PVC was created for this StatefulSet.
    #[must_use]
    pub fn is_own(&self, claim: &Claim) -> bool {
        let is_ours = |status: &BrokerStatus| status.cluster_id == self.cluster_id;
        if self.broker(claim).is_some_and(|broker| broker.status.as_ref().is_ok_and(is_ours)) {
            return true;
        }
        match &claim.cluster_id {
            Some(noted) => noted == self.cluster_id,
            None => self.set_created.is_some_and(|created| claim.created >= created),
        }
    }

    pub(super) fn broker(&self, claim: &Claim) -> Option<&Observed> {
        let name = self.names.broker(claim.ordinal);
        self.brokers.iter().find(|broker| broker.name == name)
    }

    /// Whether a volume prevents its broker from starting: it is annotated with another cluster ID,
    /// or it predates this cluster and the broker fails.
    fn blocks_start(&self, claim: &Claim) -> bool {
        let Some(broker) = self.broker(claim) else { return false };
        let instance = broker.instance.as_ref();
        let fails = instance.is_some_and(|instance| instance.failure.is_some());
        !claim.is_terminating && !self.is_own(claim) && (claim.cluster_id.is_some() || fails)
    }

    /// Describes the volumes that prevent brokers from starting, if any.
    #[must_use]
    pub fn blocking_volumes(&self, claims: &[Claim], namespace: &str) -> Option<BlockingVolumes> {
        let found: Vec<&Claim> = claims.iter().filter(|claim| self.blocks_start(claim)).collect();
        if found.is_empty() {
            return None;
        }
        let brokers: Vec<String> =
            found.iter().map(|claim| self.names.broker(claim.ordinal)).collect();
        let said: Vec<String> = found
            .iter()
            .map(|claim| match &claim.cluster_id {
                Some(id) => format!("{} (cluster {id})", claim.name),
                None => claim.name.clone(),
            })
            .collect();
        let message = format!(
            "volumes from an earlier cluster (this one is {}): {}; {}to discard their data and \
             continue with empty volumes: {}",
            self.cluster_id,
            said.join(", "),
            self.keep_data_steps(&found, claims, namespace).unwrap_or_default(),
            self.replace_command(&found, namespace)
        );
        Some(BlockingVolumes { brokers, message })
    }

    /// The command that replaces these PVCs with empty ones.
    pub(super) fn replace_command(&self, claims: &[&Claim], namespace: &str) -> String {
        let names = Vec::from_iter(claims.iter().map(|claim| claim.name.as_str())).join(" ");
        let pods = Vec::from_iter(claims.iter().map(|claim| self.names.broker(claim.ordinal)));
        format!(
            "kubectl -n {namespace} delete pvc {names} --wait=false && kubectl -n {namespace} delete \
             pod {}",
            pods.join(" ")
        )
    }

    /// The steps that keep the data of claims without an annotation; `None` if every obstacle has one.
    fn keep_data_steps(
        &self,
        found: &[&Claim],
        claims: &[Claim],
        namespace: &str,
    ) -> Option<String> {
        let failing = found.iter().find(|claim| claim.cluster_id.is_none())?;
        let broker = self.names.broker(failing.ordinal);
        let (mut own, mut unknown) = (Vec::new(), Vec::new());
        for claim in claims.iter().filter(|claim| !claim.is_terminating) {
            if self.is_own(claim) {
                own.push(claim.name.as_str());
            } else if claim.cluster_id.is_none() {
                unknown.push(claim.name.as_str());
            }
        }
        // The newest cluster ID is adopted, so this cluster's own volumes must be deleted.
        let with_own = if own.is_empty() {
            String::new()
        } else {
            format!(" and discard its own volumes ({})", own.join(", "))
        };
        Some(format!(
            "to keep their data: read the ID after \"belongs to cluster\" in `kubectl -n {namespace} logs {broker} \
             --previous`, make sure that storage.whenDeleted is Retain, delete this MqttCluster{with_own}, run \
             `kubectl -n {namespace} annotate pvc {} {CLUSTER_ID_ANNOTATION}=ID`, and create the MqttCluster again; ",
            unknown.join(" ")
        ))
    }
}

/// Volumes that keep brokers from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockingVolumes {
    /// The brokers.
    pub brokers: Vec<String>,
    /// The affected volumes, the cause, and the command that fixes it.
    pub message: String,
}

impl BlockingVolumes {
    /// The reason for conditions and Events.
    #[must_use]
    pub fn reason(&self) -> &'static str {
        RefuseReason::ClusterIdMismatch.as_str()
    }

    /// Replaces a membership step that only waits for a blocked broker.
    #[must_use]
    pub fn explain_membership(&self, step: Step) -> Step {
        match step {
            Step::Wait { .. } => Step::Refuse {
                reason: RefuseReason::ClusterIdMismatch,
                message: self.message.clone(),
            },
            step => step,
        }
    }

    /// Replaces the rollout step, because another version would not help a blocked broker.
    #[must_use]
    pub fn explain_rollout(&self, step: NextStep) -> NextStep {
        match step {
            NextStep::Halt { broker, reason, .. } if self.brokers.contains(&broker) => {
                let message = format!("broker {broker} can't start: {}", self.message);
                NextStep::Halt { broker, reason, message }
            }
            step => step,
        }
    }
}
