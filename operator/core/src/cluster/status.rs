//! Builds a cluster's status from the observed state. Pure.

use std::iter::repeat;

use broker_policy::digest::REVISION_DIGITS_SHOWN;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_api::MqttClusterStatus;
use operator_api::cluster::{BrokerReport, Endpoint, PlannedStep};

use super::conditions::ConditionBuilder;
use super::load_balancers::{self, LOAD_BALANCER_READY};
use super::names::ClusterNames;
use super::revocation_checks;
use super::validate::{Platform, ValidatedCluster};
use crate::capacity::{queues_fit, utilisation_summary};
use crate::condition::set_conditions;
use crate::membership::{RefuseReason, Step};
use crate::rollout::{NextStep, Observed, RolloutTarget};

/// The condition that reports failing identity providers.
pub const SOURCES_ANSWER: &str = "SourcesAnswer";
/// The condition that reports stale CRLs and failing OCSP responders.
pub const REVOCATION_CURRENT: &str = "RevocationCurrent";

/// The short form of a policy revision, as statuses show it.
#[must_use]
pub fn short_revision(revision: &str) -> String {
    revision.chars().take(REVISION_DIGITS_SHOWN).collect()
}

/// The state of a cluster's access policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolicyState {
    /// The desired revision; `None` while it is unknown.
    pub wanted_revision: Option<String>,
    /// The number of users.
    pub users: usize,
    /// The number of rules.
    pub rules: usize,
    /// Why the policy cannot be applied, if it cannot.
    pub problem: Option<String>,
}

impl PolicyState {
    /// Whether the policy was compiled since the operator started.
    #[must_use]
    pub fn is_known(&self) -> bool {
        self.wanted_revision.is_some() || self.problem.is_some()
    }
}

/// The inputs for a cluster's status.
#[derive(Clone, Copy, Debug)]
pub struct StatusInput<'a> {
    /// The cluster.
    pub cluster: &'a ValidatedCluster,
    /// The previous status.
    pub before: &'a MqttClusterStatus,
    /// Every broker that runs or should run, by ordinal.
    pub brokers: &'a [Observed],
    /// The desired version and template.
    pub wanted: &'a RolloutTarget,
    /// The membership planner's step.
    pub membership: &'a Step,
    /// The rollout planner's step.
    pub rollout: &'a NextStep,
    /// Whether the active release has yet to prove stable, and so is not a rollback target.
    pub is_unproven: bool,
    /// The remaining rollout steps.
    pub plan: &'a [PlannedStep],
    /// The policy.
    pub policy: &'a PolicyState,
    /// A message for each certificate problem.
    pub certificate_problems: &'a [String],
    /// The client endpoints.
    pub endpoints: &'a [Endpoint],
    /// The time.
    pub now: Timestamp,
}

/// The client endpoints inside Kubernetes, followed by those of load balancers.
#[must_use]
pub fn kubernetes_endpoints(cluster: &ValidatedCluster) -> Vec<Endpoint> {
    let ports = cluster.public_ports();
    let internal = ports.iter().map(|it| (it, cluster.listener_address(it)));
    let external = ports.iter().flat_map(|it| repeat(it).zip(cluster.external_addresses(it)));
    let all = internal.chain(external);
    all.map(|(port, address)| Endpoint { listener: port.name.clone(), address }).collect()
}

/// The status of a cluster.
#[must_use]
pub fn build(input: &StatusInput<'_>) -> MqttClusterStatus {
    let StatusInput { cluster, before, brokers, wanted, .. } = *input;
    let found = ConditionBuilder::of(input);
    let mut status = before.clone();
    let generation = cluster.generation;
    status.observed_generation = generation;
    status.cluster_id = Some(cluster.cluster_id.clone());
    status.founded = before.founded;
    if let Some(version) = found.common_version() {
        status.version = Some(version);
    }
    let is_reached = status.version.as_deref() == Some(&*wanted.version)
        && (cluster.is_hibernated || found.are_all_up_to_date());
    status.target_version = (!is_reached).then(|| wanted.version.clone());
    let level = found.statuses().map(|answer| answer.cluster_feature_level).max();
    // A new or restored cluster reports a lower level until it has a leader.
    let level =
        level.map(i64::from).filter(|level| *level >= super::supported_versions::OLDEST_LEVEL);
    status.feature_level = level.or(before.feature_level);
    status.supported_feature_level =
        found.supported_level().map(i64::from).or(before.supported_feature_level);
    if let Platform::Kubernetes { operator_namespace, .. } = &cluster.platform {
        status.operator_namespace = Some(operator_namespace.clone());
    }
    status.replicas = i32::try_from(brokers.iter().filter(|b| b.instance.is_some()).count()).ok();
    status.ready_brokers = Some(format!("{}/{}", found.ready_count(), cluster.replicas));
    status.selector = Some(cluster.names.selector());
    let connections: u64 = found.statuses().map(|answer| answer.connections).sum();
    status.connections = i64::try_from(connections).ok();
    let usage = found.statuses().filter_map(|answer| answer.usage);
    status.capacity = utilisation_summary(usage, before.capacity.as_deref());
    status.brokers = brokers.iter().map(broker_report).collect();
    let mut policy = before.policy.clone().unwrap_or_default();
    policy.revision = found.common_revision().map(|revision| short_revision(&revision));
    if input.policy.is_known() {
        policy.users = i64::try_from(input.policy.users).unwrap_or(i64::MAX);
        policy.rules = i64::try_from(input.policy.rules).unwrap_or(i64::MAX);
    }
    status.policy = Some(policy);
    status.endpoints = input.endpoints.to_vec();
    status.console_urls = Vec::from_iter(cluster.console_url());
    status.ca_secret_name = Some(ClusterNames::new(&*cluster.name).ca_bundle_secret());
    status.plan = input.plan.to_vec();
    if !revocation_checks::is_used(cluster) {
        status.conditions.retain(|condition| condition.type_ != REVOCATION_CURRENT);
    }
    if cluster.authentication.is_empty() {
        status.conditions.retain(|condition| condition.type_ != SOURCES_ANSWER);
    }
    set_conditions(&mut status.conditions, &found.all_conditions(), generation, input.now);
    set_conditions(&mut status.conditions, queues_fit(cluster).as_slice(), generation, input.now);
    match load_balancers::condition(cluster).filter(|_| cluster.platform != Platform::Local) {
        Some(finding) => set_conditions(&mut status.conditions, &[finding], generation, input.now),
        None => status.conditions.retain(|condition| condition.type_ != LOAD_BALANCER_READY),
    }
    if matches!(input.membership, Step::Refuse { reason: RefuseReason::QuorumLost, .. }) {
        crate::condition::mark_stalled(&mut status.conditions);
    }
    status
}

/// Appends a note to the `Ready` message if the condition is True.
pub fn append_ready_message(status: &mut MqttClusterStatus, note: &str) {
    let mut conditions = status.conditions.iter_mut();
    let ready = conditions.find(|found| found.type_ == "Ready" && found.status == "True");
    if let Some(ready) = ready {
        ready.message = format!("{}; {note}", ready.message);
    }
}

/// Whether two statuses differ in more than the numbers of clients and the capacity line.
#[must_use]
pub fn differs_beyond_counters(before: &MqttClusterStatus, after: &MqttClusterStatus) -> bool {
    let without_counters = |status: &MqttClusterStatus| {
        let mut status = status.clone();
        status.connections = None;
        // Plan messages include client counts. Other changes alter `Upgrading` or the generation.
        status.plan.iter_mut().for_each(|step| step.message.clear());
        status.capacity = None;
        status.brokers.iter_mut().for_each(|broker| broker.connections = None);
        status
    };
    without_counters(before) != without_counters(after)
}

fn broker_report(broker: &Observed) -> BrokerReport {
    let name = broker.name.clone();
    let Ok(status) = &broker.status else {
        return BrokerReport { name, role: Some("Unreachable".into()), ..BrokerReport::default() };
    };
    let served = status.certificates.server.as_ref();
    let not_after = served.and_then(|served| Timestamp::from_second(served.not_after).ok());
    BrokerReport {
        name,
        node_id: Some(status.node_id.to_string()),
        role: Some(status.raft.role.as_str().to_owned()),
        state: Some(status.state.as_str().to_owned()),
        version: Some(status.version.clone()),
        policy_revision: (!status.policy.enforced_revision.is_empty())
            .then(|| short_revision(&status.policy.enforced_revision)),
        connections: i64::try_from(status.connections).ok(),
        certificate_not_after: not_after.map(Time),
    }
}
