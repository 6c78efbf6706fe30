//! Validates a cluster's spec and references, and fills in defaults. Pure.
//!
//! The checks of the CRD schema and its CEL rules are not repeated. Each error that only the
//! operator can detect becomes a [`Problem`].

use std::time::Duration;

use operator_api::cluster::authentication::IdentitySource;
use operator_api::cluster::{
    Discovery, Durability, DurabilityRule, FoundedFrom, Listener, PartitionPolicy, PolicySettings,
    PullPolicy, Resources, Retained, Sessions, WhenDeleted,
};
use operator_api::{MqttCluster, SecretKeyRef, measure};

use super::build::pod_template::check_overlay;
use super::configuration::{self, Placement};
use super::console::CONSOLE;
use super::load_balancers::LoadBalancerHosts;
use super::names::ClusterNames;
use super::server_certificates::{self, ServerChain};
use super::{Problem, ProblemReason, authentication};
use crate::cert_manager::cluster::{AUTHORITY_FIELD, external_ca_secret, pending_problem};
use crate::enum_conversion::ToConfig;
use crate::lenient_decode::is_dropped;
use crate::policy::Editor;
use crate::rollout::ValidatedRollout;

/// Where a cluster runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Platform {
    /// As processes on one machine. Fields about pods, volumes and cert-manager have no effect.
    #[default]
    Local,
    /// As pods.
    Kubernetes {
        /// The namespace that the operator runs in.
        operator_namespace: String,
        /// Whether Kubernetes gives each pod its user and groups, as OpenShift does.
        assigns_users: bool,
    },
}

/// The inputs for validation, other than the spec.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterFacts {
    /// The cluster ID.
    pub cluster_id: String,
    /// Where it runs.
    pub platform: Platform,
    /// The DNS domain of the Kubernetes cluster, such as `cluster.local`; empty for none.
    pub cluster_domain: String,
    /// Whether the Secret of `tls.authority.secretName` or `issuerRef` exists.
    pub has_authority_secret: bool,
    /// Whether that Secret has one CA, and no intermediates for each purpose.
    pub has_parent_ca: bool,
    /// Whether the Raft group is bootstrapped. Until then there is no feature level to hold.
    pub is_bootstrapped: bool,
    /// The addresses of its Services' load balancers.
    pub load_balancer_hosts: LoadBalancerHosts,
}

/// A validated cluster spec: typed, complete and with all defaults filled in.
#[derive(Clone, Debug, PartialEq)]
pub struct ValidatedCluster {
    /// The cluster's name.
    pub name: String,
    /// Its namespace.
    pub namespace: String,
    /// The object's UID, for owner references; empty in local mode.
    pub uid: String,
    /// The generation of the spec.
    pub generation: Option<i64>,
    /// The last editor of the spec.
    pub editor: Editor,
    /// The cluster ID.
    pub cluster_id: String,
    /// Where it runs.
    pub platform: Platform,
    /// The names of its objects.
    pub names: ClusterNames,
    /// The desired version.
    pub version: String,
    /// The desired number of brokers: 1, or 3 to 15.
    pub replicas: u16,
    /// The desired number of voters: 1, 3, 5 or 7, at most `replicas`.
    pub voters: u16,
    /// Whether the cluster is bootstrapped from a backup.
    pub awaits_backup: bool,
    /// Whether all brokers are to be stopped.
    pub is_hibernated: bool,
    /// Whether the listeners are closed to the network.
    pub is_fenced: bool,
    /// The image with tag or digest.
    pub image: String,
    /// The image pull policy.
    pub pull_policy: PullPolicy,
    /// The image pull Secrets.
    pub pull_secrets: Vec<String>,
    /// Requests and limits of the container.
    pub resources: Resources,
    /// The brokers' volumes.
    pub storage: ValidatedStorage,
    /// The client listeners.
    pub listeners: Vec<Listener>,
    /// The addresses of the Services' load balancers.
    pub load_balancer_hosts: LoadBalancerHosts,
    /// The identity providers, in order.
    pub authentication: Vec<IdentitySource>,
    /// The audience of ServiceAccount tokens; `None` if pods cannot log in with them.
    pub token_audience: Option<String>,
    /// The endpoint at which devices get their certificates.
    pub enrolment: Option<operator_api::cluster::Enrolment>,
    /// The console's own port, and its logins.
    pub console: Option<operator_api::cluster::Console>,
    /// The bearer token for Prometheus; `None` if metrics need no authentication.
    pub metrics_token: Option<SecretKeyRef>,
    /// The Secret with a CA provided by the user or by cert-manager.
    pub authority_secret: Option<String>,
    /// Whether that CA only signs the operator's intermediates.
    pub has_parent_ca: bool,
    /// The CA rotation settings.
    pub rotation: operator_api::cluster::Rotation,
    /// The certificate chains selected by SNI.
    pub server_chains: Vec<ServerChain>,
    /// DNS names and addresses of the server certificate, sorted.
    pub server_names: Vec<String>,
    /// Where the OCSP responses for the server certificates come from.
    pub ocsp_stapling: Option<operator_api::cluster::OcspStapling>,
    /// The lifetime of leaf certificates.
    pub leaf_lifetime: Duration,
    /// The default durability level of messages.
    pub durability: Durability,
    /// Per-topic durability levels. The first match applies.
    pub durability_rules: Vec<DurabilityRule>,
    /// The peer discovery method on Kubernetes.
    pub discovery: Discovery,
    /// The behaviour of brokers without a quorum.
    pub partition_policy: PartitionPolicy,
    /// Limits of sessions, without those of `brokerConfig`.
    pub sessions: broker_config::Sessions,
    /// Limits of retained messages, likewise.
    pub retained: broker_config::Retained,
    /// The default permissions, for requests that no MqttAcl matches.
    pub policy: PolicySettings,
    /// The rolling update settings.
    pub rollout: ValidatedRollout,
    /// The pod template overlay; may be empty.
    pub pod_template: serde_json::Map<String, serde_json::Value>,
    /// Additional metadata of backup and restore Jobs.
    pub jobs: operator_api::cluster::JobMetadata,
    /// The broker configuration overlay; may be empty.
    pub broker_config: serde_json::Map<String, serde_json::Value>,
}

/// The brokers' volumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidatedStorage {
    /// The size as it was written.
    pub size: String,
    /// The size in bytes.
    pub size_bytes: u64,
    /// The storage class; `None` for the default.
    pub class_name: Option<String>,
    /// Whether the volumes are retained when the cluster is deleted.
    pub when_deleted: WhenDeleted,
}

impl ValidatedCluster {
    /// The address inside Kubernetes at which clients reach a listener, without the domain.
    #[must_use]
    pub fn listener_address(&self, listener: &Listener) -> String {
        let service = self.names.listener_service(&listener.name);
        format!("{service}.{}.svc:{}", self.namespace, listener.service_port())
    }

    /// The name by which the operator reaches a broker's admin API.
    #[must_use]
    pub fn broker_host(&self, ordinal: u16) -> String {
        let service = self.names.headless_service();
        format!("{}.{service}.{}.svc", self.names.broker(ordinal), self.namespace)
    }
}

/// Validates a cluster's spec.
///
/// # Errors
/// All problems at once, sorted.
pub fn validate(
    cluster: &MqttCluster,
    facts: &ClusterFacts,
) -> Result<ValidatedCluster, Vec<Problem>> {
    if let Some(problem) = Problem::unreadable(cluster) {
        return Err(vec![problem]);
    }
    let mut problems = Vec::new();
    let spec = &cluster.spec;
    let authority = &spec.tls.authority;
    if let Some(secret) = server_certificates::cert_manager_ca_secret(cluster, facts)
        && !facts.has_authority_secret
    {
        problems.push(pending_problem(AUTHORITY_FIELD, &secret));
    }
    if let Some(secret) = &authority.secret_name
        && !facts.has_authority_secret
    {
        problems.push(Problem::new(
            ProblemReason::SecretMissing,
            format!(
                "the Secret {secret} of tls.authority.secretName was not found: create it with the \
                 label mqtt.dunlin.io/watch=true, and with tls.crt, tls.key and ca.crt of one CA, \
                 or with root.crt and, for each purpose (server, peer, client, admin), \
                 <purpose>.crt and <purpose>.key"
            ),
        ));
    }
    problems.extend(check_overlay(&spec.pod_template));
    problems.extend(check_account(cluster));
    let validated = convert_spec(cluster, facts, &mut problems);
    problems.extend(authentication::check(&validated));
    problems.extend(super::enrolment::check(&validated));
    problems.extend(super::console::check(&validated));
    problems.extend(super::proxies::check(&validated));
    problems.extend(super::build::check_services(&validated));
    problems.extend(check_resources(&validated));
    if let Err(problem) = configuration::render(&validated, &Placement::kubernetes(&validated)) {
        problems.push(problem);
    }
    if problems.is_empty() {
        return Ok(validated);
    }
    problems.sort();
    Err(problems)
}

/// The usable part of a rejected spec, for access control only: no workload may be built from it.
/// `None` if a default in place of an unreadable field could widen access.
#[must_use]
pub fn for_access_control(cluster: &MqttCluster, facts: &ClusterFacts) -> Option<ValidatedCluster> {
    let required = ["spec.policy", "spec.tls.revocation", "spec.allowedNamespaces"];
    let is_complete = !required.iter().any(|field| is_dropped(&cluster.metadata, field));
    is_complete.then(|| convert_spec(cluster, facts, &mut Vec::new()))
}

fn convert_spec(
    cluster: &MqttCluster,
    facts: &ClusterFacts,
    problems: &mut Vec<Problem>,
) -> ValidatedCluster {
    let spec = &cluster.spec;
    let name = cluster.metadata.name.clone().unwrap_or_default();
    let namespace = cluster.metadata.namespace.clone().unwrap_or_else(|| "default".into());
    let names = ClusterNames::new(&*name);
    let mut read = Reader { problems };
    ValidatedCluster {
        uid: cluster.metadata.uid.clone().unwrap_or_default(),
        generation: cluster.metadata.generation,
        editor: Editor::of(&cluster.metadata),
        cluster_id: facts.cluster_id.clone(),
        platform: facts.platform.clone(),
        version: spec.version.clone(),
        replicas: read.replicas(spec.replicas),
        voters: read.voters(spec.effective_voters(), spec.replicas),
        awaits_backup: spec.founded_from != FoundedFrom::New,
        is_hibernated: spec.hibernated && facts.platform != Platform::Local,
        is_fenced: spec.fenced && facts.platform != Platform::Local,
        image: spec.image.reference(&spec.version),
        pull_policy: spec.image.pull_policy,
        pull_secrets: spec.image.pull_secrets.iter().map(|secret| secret.name.clone()).collect(),
        resources: spec.resources.clone(),
        storage: ValidatedStorage {
            size: spec.storage.size.clone(),
            size_bytes: read.bytes("storage.size", &spec.storage.size),
            class_name: spec.storage.class_name.clone(),
            when_deleted: spec.storage.when_deleted,
        },
        listeners: spec.listeners.clone(),
        load_balancer_hosts: facts.load_balancer_hosts.clone(),
        authentication: spec.authentication.clone(),
        token_audience: super::service_accounts::audience(cluster, &facts.platform),
        enrolment: spec.enrolment.clone(),
        console: spec.console.clone(),
        metrics_token: spec.monitoring.token_secret_ref.clone(),
        authority_secret: server_certificates::cert_manager_ca_secret(cluster, facts)
            .or_else(|| spec.tls.authority.secret_name.clone()),
        has_parent_ca: facts.has_parent_ca,
        rotation: spec.tls.authority.rotation.clone(),
        server_chains: server_certificates::chains(cluster, facts),
        server_names: server_names(cluster, &names, &namespace, facts),
        ocsp_stapling: spec.tls.ocsp_stapling.clone(),
        leaf_lifetime: read.duration("tls.leafLifetime", &spec.tls.leaf_lifetime),
        durability: spec.effective_durability(),
        durability_rules: spec.durability_rules.clone(),
        discovery: spec.discovery,
        partition_policy: spec.partition_policy,
        sessions: sessions(&spec.sessions, &mut read),
        retained: retained(&spec.retained, &mut read),
        policy: spec.policy.clone(),
        rollout: ValidatedRollout::read(spec, facts.is_bootstrapped, &mut read),
        pod_template: spec.pod_template.clone(),
        jobs: spec.jobs.clone().unwrap_or_default(),
        broker_config: spec.broker_config.clone(),
        names,
        name,
        namespace,
    }
}

/// The discovery Role is bound to one ServiceAccount, so pods must not run as another.
fn check_account(cluster: &MqttCluster) -> Option<Problem> {
    let spec = &cluster.spec;
    let account = spec.pod_template.get("spec").and_then(|pod| pod.get("serviceAccountName"));
    if spec.discovery != Discovery::Kubernetes || account.is_none() {
        return None;
    }
    Some(Problem::new(
        ProblemReason::InvalidPodTemplate,
        "podTemplate.spec.serviceAccountName cannot be set with discovery kubernetes, which lets \
         only the operator-managed ServiceAccount read EndpointSlices: remove it, or use \
         discovery dns",
    ))
}

/// The CRD accepts any string as a quantity. Local mode ignores the field.
fn check_resources(cluster: &ValidatedCluster) -> impl Iterator<Item = Problem> {
    let Resources { requests, limits } = &cluster.resources;
    let all = [("requests", requests), ("limits", limits)].into_iter();
    all.filter(|_| cluster.platform != Platform::Local).flat_map(|(field, amounts)| {
        let invalid = amounts.iter().filter(|(_, amount)| measure::quantity(&amount.0).is_none());
        invalid.map(move |(name, amount)| {
            let message = format!(
                "resources.{field}.{name} {:?} is not a quantity: use a value such as 4Gi, 4G or 500m",
                amount.0
            );
            Problem::new(ProblemReason::InvalidValue, message)
        })
    })
}

fn sessions(spec: &Sessions, read: &mut Reader) -> broker_config::Sessions {
    let expiry_max = read.duration("sessions.expiryMax", &spec.expiry_max);
    broker_config::Sessions {
        expiry_max_seconds: expiry_max.as_secs().try_into().unwrap_or(u32::MAX),
        inflight_max: spec.inflight_max.try_into().unwrap_or(u16::MAX),
        queued_messages_max: spec.queued_messages_max,
        queued_bytes_max: read.bytes("sessions.queuedBytesMax", &spec.queued_bytes_max),
        when_full: spec.when_full.unwrap_or_default().to_config(),
        ..Default::default()
    }
}

fn retained(spec: &Retained, read: &mut Reader) -> broker_config::Retained {
    broker_config::Retained {
        messages_max: spec.messages_max.into(),
        bytes_max: spec.bytes_max.as_ref().map_or(0, |text| read.bytes("retained.bytesMax", text)),
        ..Default::default()
    }
}

/// The server certificate's names: the Services and their load balancers, each broker, and extra names from the spec.
fn server_names(
    cluster: &MqttCluster,
    names: &ClusterNames,
    namespace: &str,
    facts: &ClusterFacts,
) -> Vec<String> {
    let listeners = cluster.spec.listeners.iter().map(|l| names.listener_service(&l.name));
    let mut all = cluster.spec.tls.subject_alt_names.clone();
    all.extend(super::routes::hostnames(&cluster.spec).cloned());
    // The name constraints of an external CA may exclude these.
    if external_ca_secret(cluster).is_none() {
        all.extend(facts.load_balancer_hosts.values().flatten().cloned());
    }
    // For `kubectl port-forward`.
    all.push("localhost".to_owned());
    let enrolment = cluster.spec.enrolment.iter().map(|_| names.listener_service(super::ENROLMENT));
    let console = cluster.spec.console.iter().map(|_| names.listener_service(CONSOLE));
    for service in listeners.chain(enrolment).chain(console) {
        all.push(format!("{service}.{namespace}"));
        all.push(format!("{service}.{namespace}.svc"));
        if !facts.cluster_domain.is_empty() {
            all.push(format!("{service}.{namespace}.svc.{}", facts.cluster_domain));
        }
        all.push(service);
    }
    let headless = names.headless_service();
    all.push(format!("*.{headless}.{namespace}.svc"));
    if !facts.cluster_domain.is_empty() {
        all.push(format!("*.{headless}.{namespace}.svc.{}", facts.cluster_domain));
    }
    all.sort();
    all.dedup();
    all
}

/// Parses individual values and collects the errors.
pub(crate) struct Reader<'a> {
    pub(crate) problems: &'a mut Vec<Problem>,
}

impl Reader<'_> {
    pub(crate) fn add_problem(&mut self, message: String) {
        self.problems.push(Problem::new(ProblemReason::InvalidValue, message));
    }

    pub(crate) fn duration(&mut self, field: &str, text: &str) -> Duration {
        measure::duration(text).unwrap_or_else(|| {
            self.add_problem(format!(
                "{field} {text:?} is not a duration: use a value such as 168h or 10s"
            ));
            Duration::ZERO
        })
    }

    fn bytes(&mut self, field: &str, text: &str) -> u64 {
        measure::bytes(text).unwrap_or_else(|| {
            self.add_problem(format!(
                "{field} {text:?} is not a byte quantity: use a value such as 64Ki"
            ));
            0
        })
    }

    fn replicas(&mut self, replicas: i32) -> u16 {
        match replicas {
            1 | 3..=15 => u16::try_from(replicas).unwrap_or(1),
            other => {
                self.add_problem(format!("replicas {other} is invalid: use 1, or 3 to 15"));
                1
            }
        }
    }

    fn voters(&mut self, voters: i32, replicas: i32) -> u16 {
        match voters {
            1 | 3 | 5 | 7 if voters <= replicas => u16::try_from(voters).unwrap_or(1),
            other => {
                self.add_problem(format!(
                    "voters {other} is invalid: use 1, 3, 5 or 7, at most replicas"
                ));
                1
            }
        }
    }
}
