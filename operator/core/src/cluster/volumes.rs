//! Whose the brokers' volumes are. They may outlive their MqttCluster; each claim says which cluster's data it
//! holds and which authority went with it, so that both are taken up again. Pure.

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

/// The annotation of a claim with the `clusterID` whose data is on the volume.
pub const CLUSTER_ID_ANNOTATION: &str = "mqtt.dunlin.io/cluster-id";
/// The annotation of a claim with the fingerprint of the cluster's own root certificate. Only a Secret that holds
/// this certificate is taken up as the authority of an earlier cluster.
pub const AUTHORITY_ANNOTATION: &str = "mqtt.dunlin.io/authority";
/// The annotation with the fingerprint of a root that a later cluster may adopt, but does not wait for. It is written
/// before the Secret gets that root or this owner, so a claim names the Secret's root wherever the operator stops:
/// see [`super::retention`].
pub const NEXT_AUTHORITY_ANNOTATION: &str = "mqtt.dunlin.io/next-authority";
/// The annotation of a claim whose cluster has had an enrolment CA of the operator. A later cluster waits for that CA.
pub const ENROLMENT_CA_ANNOTATION: &str = "mqtt.dunlin.io/had-enrolment-ca";

/// The claim of a broker's volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The broker's ordinal.
    pub ordinal: u16,
    /// The claim's name.
    pub name: String,
    /// Its uid.
    pub uid: String,
    /// Whose data is on the volume; `None`: nobody has noted it.
    pub cluster_id: Option<String>,
    /// The authority of that cluster.
    pub authority: Option<String>,
    /// The root that is about to become its authority.
    pub next_authority: Option<String>,
    /// The mark of [`ENROLMENT_CA_ANNOTATION`].
    pub enrolment_ca: Option<String>,
    /// When the claim was made.
    pub created: Timestamp,
    /// How much room it asks for.
    pub size: String,
    /// The storage class that it asks for.
    pub class_name: Option<String>,
    /// Whether it has a volume. One that has none holds no data.
    pub is_bound: bool,
    /// Whether it is being deleted.
    pub is_terminating: bool,
    /// Whether it goes with something else: the StatefulSet, where the spec says so.
    pub is_owned: bool,
}

impl Claim {
    /// What matters here of the claim of a broker's volume.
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

    /// Whether it names the root with this fingerprint.
    #[must_use]
    pub fn names_root(&self, fingerprint: &str) -> bool {
        self.authority.iter().chain(&self.next_authority).any(|named| named == fingerprint)
    }

    /// How it compares with a size in bytes; `None` for one that can't be read.
    #[must_use]
    pub fn compared_with(&self, size_bytes: u64) -> Option<Ordering> {
        Some(measure::bytes(&self.size)?.cmp(&size_bytes))
    }

    /// The reference by which something stays for as long as this claim does.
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

/// The identity that a new cluster of so many brokers takes up from volumes of an earlier one: of several the
/// newest. `None`: there is none, and it gets its own.
#[must_use]
pub fn identity(claims: &[Claim], replicas: u16) -> Option<&str> {
    let stays = |claim: &&Claim| !claim.is_terminating && !claim.is_owned;
    let wanted = claims.iter().filter(|claim| claim.ordinal < replicas).filter(stays);
    wanted.filter_map(|claim| claim.cluster_id.as_deref()).max()
}

/// How many brokers a cluster without a StatefulSet begins with, beside those that it shall have: as many as have
/// volumes of it, since any of them may be needed for a majority.
#[must_use]
pub fn brokers_of(claims: &[Claim], cluster_id: &str) -> u16 {
    let own = claims.iter().filter(|claim| claim.cluster_id.as_deref() == Some(cluster_id));
    own.map(|claim| claim.ordinal + 1).max().unwrap_or(0)
}

/// Whether this authority is one that went with a volume of the cluster's name.
#[must_use]
pub fn is_authority_of(claims: &[Claim], fingerprint: &str) -> bool {
    claims.iter().any(|claim| claim.names_root(fingerprint))
}

/// What to say of `storage.size` where it is less than a volume has: that nothing shrinks.
#[must_use]
pub fn larger_than_wanted(claims: &[Claim], wanted: &ValidatedStorage) -> Option<String> {
    let is_larger = |claim: &&Claim| {
        claim.compared_with(wanted.size_bytes) == Some(Ordering::Greater) && !claim.is_terminating
    };
    let larger: Vec<String> = claims
        .iter()
        .filter(is_larger)
        .map(|claim| format!("{} has {}", claim.name, claim.size))
        .collect();
    (!larger.is_empty()).then(|| format!("volumes never shrink: {}", larger.join(", ")))
}

/// What tells a cluster's own volumes from others of the same name.
#[derive(Clone, Copy, Debug)]
pub struct Known<'a> {
    /// The cluster's identity.
    pub cluster_id: &'a str,
    /// When its StatefulSet was made; `None`: it is not there yet.
    pub set_created: Option<Timestamp>,
    /// Every broker that runs or should run.
    pub brokers: &'a [Observed],
    /// The names of its objects.
    pub names: &'a ClusterNames,
}

impl Known<'_> {
    /// Whether the volume holds this cluster's data, or is empty and will: its claim says so, its broker runs with
    /// it, or the claim was made for this StatefulSet.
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

    /// Whether a volume keeps its broker from starting: it is said to be another cluster's, or it is older than
    /// this one and the broker fails.
    fn is_obstacle(&self, claim: &Claim) -> bool {
        let Some(broker) = self.broker(claim) else { return false };
        let instance = broker.instance.as_ref();
        let fails = instance.is_some_and(|instance| instance.failure.is_some());
        !claim.is_terminating && !self.is_own(claim) && (claim.cluster_id.is_some() || fails)
    }

    /// What to say of volumes that keep brokers from starting; `None` when none does.
    #[must_use]
    pub fn obstacles(&self, claims: &[Claim], namespace: &str) -> Option<Obstacles> {
        let found: Vec<&Claim> = claims.iter().filter(|claim| self.is_obstacle(claim)).collect();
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
            "left from an earlier cluster, not from this one, {}: {}; {}to give up their data and go on with empty \
             volumes: {}",
            self.cluster_id,
            said.join(", "),
            self.way_to_keep(&found, claims, namespace).unwrap_or_default(),
            self.way_to_replace(&found, namespace)
        );
        Some(Obstacles { brokers, message })
    }

    /// The command that gives the brokers of these claims new ones.
    pub(super) fn way_to_replace(&self, claims: &[&Claim], namespace: &str) -> String {
        let names = Vec::from_iter(claims.iter().map(|claim| claim.name.as_str())).join(" ");
        let pods = Vec::from_iter(claims.iter().map(|claim| self.names.broker(claim.ordinal)));
        format!(
            "kubectl -n {namespace} delete pvc {names} --wait=false && kubectl -n {namespace} delete \
             pod {}",
            pods.join(" ")
        )
    }

    /// The steps that keep the data of claims without an annotation; `None` if every obstacle has one.
    fn way_to_keep(&self, found: &[&Claim], claims: &[Claim], namespace: &str) -> Option<String> {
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
        // The newest identity wins, so this cluster's own volumes would stand in the way.
        let with_own = if own.is_empty() {
            String::new()
        } else {
            format!(" and give up its own volumes ({})", own.join(", "))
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
pub struct Obstacles {
    /// The brokers.
    pub brokers: Vec<String>,
    /// Which volumes, why, and the command that helps.
    pub message: String,
}

impl Obstacles {
    /// The reason as conditions and Events name it.
    #[must_use]
    pub fn reason(&self) -> &'static str {
        RefuseReason::ClusterIdMismatch.as_str()
    }

    /// The membership planner's word, where it only waits for such a broker.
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

    /// The rollout planner's word: another version would not help such a broker.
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
