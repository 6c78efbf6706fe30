//! The observed state that a diagnosis is based on. Any part may be missing. Pure.

use broker_admin_api::BrokerStatus;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim, Pod};
use operator_api::{Condition, MqttBackup, MqttCluster};

use super::Dependent;
use crate::cluster::names::ClusterNames;

/// The observed state of one cluster.
#[derive(Clone, Debug)]
pub struct Evidence {
    /// The cluster.
    pub cluster: MqttCluster,
    /// Its brokers; empty if they were not queried.
    pub brokers: Vec<BrokerEvidence>,
    /// Its users, rules and backups.
    pub dependents: Vec<Dependent>,
    /// In local mode: the message for a cluster that is not running.
    pub stopped_message: Option<String>,
    /// Whether its operator's Lease shows that no operator runs.
    pub lacks_operator: bool,
    /// Whether that Lease could not be read.
    pub is_operator_unchecked: bool,
    /// In local mode: a message for each rejected manifest.
    pub manifest_errors: Vec<String>,
    /// The command that advice begins with, such as `kubectl mqtt -n iot`.
    pub command: String,
    /// The time.
    pub now: Timestamp,
}

/// The observed state of one broker.
#[derive(Clone, Debug, Default)]
pub struct BrokerEvidence {
    /// Its name.
    pub name: String,
    /// Its status or the request error; `None` if it could not be queried.
    pub response: Option<Result<BrokerStatus, String>>,
    /// Its pod; `None` in local mode, or without permission to read pods.
    pub pod: Option<PodEvidence>,
}

/// A broker as Kubernetes sees it.
#[derive(Clone, Debug, Default)]
pub struct PodEvidence {
    /// The pod; `None` if it does not exist.
    pub pod: Option<Pod>,
    /// The reason why it can't start: from its status, or else the latest Warning Event.
    pub failure: Option<String>,
    /// The name of its volume claim and the latest Event about it, if the claim is not bound.
    pub unbound_claim: Option<(String, Option<String>)>,
}

impl Evidence {
    /// Evidence from the MqttCluster object only.
    #[must_use]
    pub fn new(cluster: MqttCluster, command: String, now: Timestamp) -> Self {
        let (brokers, dependents, manifest_errors) = (Vec::new(), Vec::new(), Vec::new());
        Self {
            cluster,
            brokers,
            dependents,
            stopped_message: None,
            lacks_operator: false,
            is_operator_unchecked: false,
            manifest_errors,
            command,
            now,
        }
    }

    /// The cluster, as `mqttcluster/fleet`.
    #[must_use]
    pub fn object_name(&self) -> String {
        format!("mqttcluster/{}", self.cluster.metadata.name.as_deref().unwrap_or_default())
    }

    /// The cluster's conditions.
    #[must_use]
    pub fn conditions(&self) -> &[Condition] {
        self.cluster.status.as_ref().map_or(&[], |status| &status.conditions)
    }

    /// The namespace of the cluster's operator; `None` without Kubernetes.
    #[must_use]
    pub fn operator_namespace(&self) -> Option<&str> {
        self.cluster.status.as_ref()?.operator_namespace.as_deref()
    }

    /// Describes the feature level. Uses the brokers' reports if the operator reports none.
    #[must_use]
    pub fn describe_feature_level(&self) -> Option<String> {
        let status = self.cluster.status.as_ref()?;
        let answers = self.brokers.iter().filter_map(BrokerEvidence::status);
        let levels = answers.map(|answer| i64::from(answer.cluster_feature_level));
        let level = levels.chain(status.feature_level).max().filter(|level| *level > 0)?;
        let held = if self.cluster.spec.rollout.hold_feature_level { ", held" } else { "" };
        Some(match status.supported_feature_level.filter(|highest| *highest > level) {
            Some(highest) => format!("{level}{held} (the brokers support {highest})"),
            None => format!("{level}{held}"),
        })
    }

    /// The cluster's backups.
    pub fn backups(&self) -> impl Iterator<Item = &MqttBackup> {
        self.dependents.iter().filter_map(|dependent| dependent.backup.as_deref())
    }

    /// Describes the quorum. Uses the cluster status unless the brokers contradict it.
    #[must_use]
    pub fn describe_quorum(&self) -> Option<String> {
        let said = self.quorum_condition().filter(|_| self.stopped_message.is_none())?;
        Some(match self.unreported_voter_loss() {
            Some((left, voters)) => format!("{left} of {voters} voters are reachable"),
            None => said.message.clone(),
        })
    }

    fn quorum_condition(&self) -> Option<&Condition> {
        self.conditions().iter().find(|condition| condition.type_ == "QuorumHealthy")
    }

    /// The remaining and total voter counts, if the status does not reflect a failure yet.
    pub(super) fn unreported_voter_loss(&self) -> Option<(usize, usize)> {
        let said = self.quorum_condition().filter(|said| said.status == "True")?;
        let answers = self.brokers.iter().filter_map(BrokerEvidence::status);
        let voters: Vec<&String> = match answers.max_by_key(|one| one.raft.membership_log_index) {
            Some(newest) => {
                newest.raft.members.iter().filter(|one| one.voter).map(|one| &one.name).collect()
            }
            None => self.brokers.iter().map(|one| &one.name).collect(),
        };
        let lost = self.brokers.iter().filter(|one| {
            matches!(one.response, Some(Err(_)))
                && one.is_serving() == Some(false)
                && voters.contains(&&one.name)
        });
        let (left, all) = (voters.len() - lost.count(), voters.len());
        (left < all && (left <= all / 2 || said.reason == "AllVotersAnswer")).then_some((left, all))
    }

    /// Whether a quorum is reachable, as far as the status and the brokers tell.
    #[must_use]
    pub fn has_quorum(&self) -> bool {
        self.quorum_condition().is_none_or(|said| said.status != "False")
            && self.unreported_voter_loss().is_none_or(|(left, all)| left > all / 2)
    }

    pub(super) fn is_available(&self) -> bool {
        let seen = self.brokers.iter().filter_map(BrokerEvidence::is_serving).max();
        let said = |one: &Condition| one.type_ == "Available" && one.status == "True";
        self.stopped_message.is_none() && seen.unwrap_or_else(|| self.conditions().iter().any(said))
    }
}

impl BrokerEvidence {
    /// The broker, as `broker/fleet-0`.
    #[must_use]
    pub fn object_name(&self) -> String {
        format!("broker/{}", self.name)
    }

    /// Its status, if it responded.
    #[must_use]
    pub fn status(&self) -> Option<&BrokerStatus> {
        self.response.as_ref()?.as_ref().ok()
    }

    /// Whether it accepts clients; `None` if unknown. Uses pod readiness for an unreachable broker,
    /// because the port-forward may be at fault.
    pub(super) fn is_serving(&self) -> Option<bool> {
        match (&self.response, &self.pod) {
            (Some(Ok(status)), _) => Some(status.ready),
            (_, Some(pod)) => Some(pod.is_ready()),
            (Some(Err(_)), None) => Some(false),
            (None, None) => None,
        }
    }
}

impl PodEvidence {
    pub(super) fn is_ready(&self) -> bool {
        let conditions = self.pod.as_ref().and_then(|pod| pod.status.as_ref()?.conditions.as_ref());
        conditions.into_iter().flatten().any(|one| one.type_ == "Ready" && one.status == "True")
    }
}

impl Evidence {
    /// Adds each broker's Kubernetes state. `pod_failure` returns why a pod cannot start.
    pub fn add_pods(
        &mut self,
        pods: &[Pod],
        mut claims: Vec<PersistentVolumeClaim>,
        events: &[Event],
        pod_failure: fn(&Pod) -> Option<String>,
    ) {
        let names = ClusterNames::new(self.cluster.metadata.name.clone().unwrap_or_default());
        claims.retain(|claim| {
            claim.status.as_ref().and_then(|status| status.phase.as_deref()) != Some("Bound")
        });
        for broker in &mut self.brokers {
            let pod = pods.iter().find(|pod| pod.metadata.name.as_ref() == Some(&broker.name));
            let failure = match pod {
                Some(pod) => pod_failure(pod).or_else(|| {
                    latest_warning(events, |e| e.involved_object.uid == pod.metadata.uid)
                }),
                None => latest_warning(events, |event| {
                    is_about(event, "StatefulSet", &names.stateful_set())
                }),
            };
            let claim = names.ordinal(&broker.name).map(|ordinal| names.volume_claim(ordinal));
            let claim = claim.filter(|name| {
                claims.iter().any(|claim| claim.metadata.name.as_ref() == Some(name))
            });
            let unbound_claim = claim.map(|name| {
                let cause =
                    latest_warning(events, |event| is_about(event, "PersistentVolumeClaim", &name));
                (name, cause)
            });
            broker.pod = Some(PodEvidence { pod: pod.cloned(), failure, unbound_claim });
        }
    }
}

fn is_about(event: &Event, kind: &str, name: &str) -> bool {
    let object = &event.involved_object;
    object.kind.as_deref() == Some(kind) && object.name.as_deref() == Some(name)
}

/// The latest Warning among these Events. A failed probe is an effect, and doesn't count.
fn latest_warning(events: &[Event], is_meant: impl Fn(&Event) -> bool) -> Option<String> {
    let is_cause = |event: &Event| {
        event.type_.as_deref() == Some("Warning") && event.reason.as_deref() != Some("Unhealthy")
    };
    let warnings = events.iter().filter(|event| is_cause(event) && is_meant(event));
    let latest = warnings.max_by_key(|event| {
        event.last_timestamp.clone().or(event.metadata.creation_timestamp.clone())
    })?;
    Some(format!("{}: {}", latest.reason.as_ref()?, latest.message.as_ref()?))
}
