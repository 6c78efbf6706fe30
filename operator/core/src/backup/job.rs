//! Builds backup and restore Jobs with their supporting objects, and reads their results. Pure.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Pod, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::rbac::v1::{Role, RoleBinding};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use operator_api::backup::{ENDPOINTS_ANNOTATION, MqttBackupSpec, S3};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{Failure, Reason};
use crate::cluster::ValidatedCluster;
use crate::cluster::build::{CONTAINER_NAME, metadata, pod_security};
use crate::cluster::names::{ADMIN_PORT, MANAGED_BY_LABEL, MANAGER, NAME_LABEL};

/// The environment variable with a Job's instructions.
pub const ORDER_VARIABLE: &str = "DUNLIN_ORDER";
/// The parent directory of a Job's mounts.
pub const MOUNTS: &str = "/mnt";
/// The mount of the volume or of the bucket's Secret.
pub const DESTINATION_MOUNT: &str = "destination";
/// The mount of the certificate for the admin API.
pub const ADMIN_MOUNT: &str = "admin";
/// The mount of the Secret with the private keys of archives.
pub const KEYS_MOUNT: &str = "keys";
/// The mount of the packed identities: one file for each part, in the order of their names.
pub const IDENTITIES_MOUNT: &str = "identities";
/// The entry of a Secret that holds a part of packed identities.
pub const PART_ENTRY: &str = "part";
/// The most Secrets that packed identities are split into.
pub const PARTS_MAX: usize = 128;

const CLUSTER_LABEL: &str = "mqtt.dunlin.io/cluster";
/// Long enough to restore terabytes of streams. Stalled network transfers time out much earlier.
const DEADLINE_SECONDS: i64 = 24 * 60 * 60;
/// A failed restore is retried once Kubernetes has deleted its Job.
const RESTORE_RETRY_SECONDS: i32 = 60;
/// The time that a pod may take to start before that is reported.
const STARTS_WITHIN: SignedDuration = SignedDuration::from_secs(30);

/// The Secret with one part of an identity import. Cluster names contain no dots.
#[must_use]
pub fn import_secret_name(cluster: &str, part: usize) -> String {
    format!("{cluster}.restored-{part}")
}

/// The Secret with a part of the identities for a running backup.
#[must_use]
pub fn identities_secret(backup: &str, part: usize) -> String {
    format!("{backup}.identities-{part}")
}

/// The ServiceAccount, Role and RoleBinding of the Job that imports identities.
#[must_use]
pub fn account_name(cluster: &str) -> String {
    format!("{cluster}.restore")
}

/// The task of a Job. Each Job gets only the access that its task requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobKind {
    /// Writes an archive.
    BackUp {
        /// The number of Secrets with the identities.
        parts: usize,
    },
    /// Verifies an archive and stores its identities. Only this Job has an API token.
    Fetch,
    /// Sends an archive's state to a broker.
    Restore,
}

/// The inputs of a Job.
#[derive(Clone, Debug)]
pub struct JobRequest<'a> {
    /// The cluster that is backed up or restored.
    pub cluster: &'a ValidatedCluster,
    /// The MqttBackup or the MqttCluster.
    pub owner: OwnerReference,
    /// The Job's name.
    pub name: String,
    /// The Job's task.
    pub kind: JobKind,
    /// The destination and encryption keys of the archives.
    pub spec: &'a MqttBackupSpec,
    /// The operator's image.
    pub image: &'a str,
    /// The Job's instructions, as JSON.
    pub instructions: String,
}

impl JobRequest<'_> {
    /// The pod's ServiceAccount; `None` for the namespace's default.
    fn service_account(&self) -> Option<String> {
        let own = (self.kind == JobKind::Fetch).then(|| account_name(&self.cluster.name));
        self.spec.destination.service_account().map(str::to_owned).or(own)
    }
}

/// Checks that Jobs for `s3` may run as `account`, the ServiceAccount called `name`.
///
/// # Errors
/// The account is missing, or does not list the endpoint. The author of an MqttBackup could
/// otherwise use any cloud role in the namespace, and have requests signed for any host.
pub fn admit(s3: &S3, name: &str, account: Option<&ServiceAccount>) -> Result<(), Failure> {
    let Some(account) = account else {
        let message = format!("ServiceAccount {name} is missing: create it in this namespace");
        return Err(Reason::CredentialsMissing.with_message(message));
    };
    let listed =
        account.metadata.annotations.as_ref().and_then(|all| all.get(ENDPOINTS_ANNOTATION));
    let endpoint = s3.endpoint.trim_end_matches('/');
    let mut listed = listed.into_iter().flat_map(|list| list.split(','));
    if listed.any(|one| one.trim().trim_end_matches('/') == endpoint) {
        return Ok(());
    }
    Err(Reason::AccessDenied.with_message(format!(
        "ServiceAccount {name} does not allow backups to {endpoint}: add that to its annotation \
         {ENDPOINTS_ANNOTATION}"
    )))
}

fn from_json<K: DeserializeOwned + Default>(object: Value) -> K {
    K::deserialize(&object).unwrap_or_default()
}

fn labels(cluster: &str) -> Value {
    json!({NAME_LABEL: "mqtt-backup", MANAGED_BY_LABEL: MANAGER, CLUSTER_LABEL: cluster})
}

/// The metadata of a Job or Secret for `cluster`.
#[must_use]
pub fn owned(namespace: &str, name: &str, cluster: &str, owner: &OwnerReference) -> ObjectMeta {
    // Blocking the owner's deletion would require another RBAC permission.
    let owner = OwnerReference { block_owner_deletion: None, ..owner.clone() };
    let labels = labels(cluster);
    from_json(
        json!({"name": name, "namespace": namespace, "labels": labels, "ownerReferences": [owner]}),
    )
}

/// Builds a Job. Its pod passes the `restricted` standard and may run on the brokers' nodes.
#[must_use]
pub fn build(request: &JobRequest<'_>) -> Job {
    let JobRequest { cluster, kind, .. } = *request;
    let is_backup = matches!(kind, JobKind::BackUp { .. });
    let volumes = volumes(request);
    let mounts = volumes.iter().filter_map(|volume| volume["name"].as_str()).map(|name| {
        json!({"name": name, "mountPath": format!("{MOUNTS}/{name}"), "readOnly": !is_backup})
    });
    let brokers = cluster.pod_template.get("spec").unwrap_or(&Value::Null);
    let order = json!({"name": ORDER_VARIABLE, "value": request.instructions});
    let container = json!({
        "name": "backup",
        "image": request.image,
        "args": ["backup-job"],
        "env": Vec::from_iter(std::iter::once(&order).chain(proxy_variables(brokers))),
        "volumeMounts": mounts.collect::<Vec<_>>(),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "resources": {
            "requests": {"cpu": "50m", "memory": "64Mi"},
            "limits": {"cpu": "1", "memory": "512Mi"},
        },
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": {"drop": ["ALL"]},
        },
    });
    let pull_secrets: Vec<_> = cluster.pull_secrets.iter().map(|n| json!({"name": n})).collect();
    let pod = json!({
        "restartPolicy": "Never",
        "serviceAccountName": request.service_account(),
        "automountServiceAccountToken": kind == JobKind::Fetch,
        "enableServiceLinks": false,
        "terminationGracePeriodSeconds": 1,
        "imagePullSecrets": pull_secrets,
        "nodeSelector": brokers["nodeSelector"],
        "tolerations": brokers["tolerations"],
        "securityContext": pod_security(cluster),
        "containers": [container],
        "volumes": volumes,
    });
    let mut metadata = owned(&cluster.namespace, &request.name, &cluster.name, &request.owner);
    let mut labels = cluster.jobs.labels.clone();
    labels.extend(metadata.labels.take().unwrap_or_default());
    metadata.labels = Some(labels);
    metadata.annotations = Some(cluster.jobs.annotations.clone()).filter(|all| !all.is_empty());
    let of_pod = json!({"labels": metadata.labels, "annotations": metadata.annotations});
    from_json(json!({
        "metadata": metadata,
        "spec": {
            "backoffLimit": 0,
            "activeDeadlineSeconds": DEADLINE_SECONDS,
            "ttlSecondsAfterFinished": (!is_backup).then_some(RESTORE_RETRY_SECONDS),
            "template": {"metadata": of_pod, "spec": pod},
        },
    }))
}

/// The proxy settings in the brokers' pod template.
fn proxy_variables(pod: &Value) -> impl Iterator<Item = &Value> {
    let containers = pod["containers"].as_array().into_iter().flatten();
    let brokers = containers.filter(|it| it["name"] == CONTAINER_NAME);
    brokers.filter_map(|it| it["env"].as_array()).flatten().filter(|variable| {
        let name = variable["name"].as_str().unwrap_or_default();
        ["HTTPS_PROXY", "NO_PROXY"].iter().any(|it| it.eq_ignore_ascii_case(name))
    })
}

fn volumes(request: &JobRequest<'_>) -> Vec<Value> {
    let secrets = |name: &str, secrets: Vec<Value>| {
        let sources: Vec<_> = secrets.iter().map(|secret| json!({"secret": secret})).collect();
        json!({"name": name, "projected": {"defaultMode": 0o440, "sources": sources}})
    };
    let mut volumes = Vec::new();
    if let Some(claim) = &request.spec.destination.volume_claim {
        let claim = json!({"claimName": claim.name});
        volumes.push(json!({"name": DESTINATION_MOUNT, "persistentVolumeClaim": claim}));
    } else if let Some(name) = request.spec.destination.s3.as_ref().and_then(S3::secret) {
        // Optional, so that the Job starts and can report the missing Secret.
        let secret = json!({"name": name, "optional": true});
        volumes.push(secrets(DESTINATION_MOUNT, vec![secret]));
    }
    let keys = request.spec.encryption.as_ref().and_then(|e| e.private_keys_secret_ref.as_ref());
    if let Some(keys) = keys {
        volumes.push(secrets(KEYS_MOUNT, vec![json!({"name": keys.name, "optional": true})]));
    }
    if request.kind != JobKind::Fetch {
        let secret = json!({"name": request.cluster.names.admin_secret()});
        volumes.push(secrets(ADMIN_MOUNT, vec![secret]));
    }
    if let JobKind::BackUp { parts } = request.kind {
        let part = |part| {
            let item = json!({"key": PART_ENTRY, "path": format!("{part:03}")});
            json!({"name": identities_secret(&request.owner.name, part), "items": [item]})
        };
        volumes.push(secrets(IDENTITIES_MOUNT, (0..parts).map(part).collect()));
    }
    volumes
}

/// Lets the cluster's Jobs reach the admin API of its brokers.
#[must_use]
pub fn network_policy(cluster: &ValidatedCluster) -> NetworkPolicy {
    from_json(json!({
        "metadata": metadata(cluster, format!("{}.backup", cluster.name)),
        "spec": {
            "podSelector": {"matchLabels": cluster.names.selector_labels()},
            "policyTypes": ["Ingress"],
            "ingress": [{
                "from": [{"podSelector": {"matchLabels": labels(&cluster.name)}}],
                "ports": [{"port": ADMIN_PORT, "protocol": "TCP"}],
            }],
        },
    }))
}

/// RBAC objects that allow only applying the Secrets of the cluster's identity import. The
/// RoleBinding refers to the account that the Job runs as.
#[must_use]
pub fn import_rbac(request: &JobRequest<'_>) -> (ServiceAccount, Role, RoleBinding) {
    let (cluster, subject) = (request.cluster, request.service_account());
    let name = account_name(&cluster.name);
    let metadata = metadata(cluster, name.clone());
    let secrets: Vec<_> =
        (0..PARTS_MAX).map(|part| import_secret_name(&cluster.name, part)).collect();
    let rule = json!({
        "apiGroups": [""],
        "resources": ["secrets"],
        "resourceNames": secrets,
        "verbs": ["create", "patch"],
    });
    let binding = json!({
        "metadata": metadata,
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name},
        "subjects": [{"kind": "ServiceAccount", "name": subject, "namespace": cluster.namespace}],
    });
    let role = json!({"metadata": metadata, "rules": [rule]});
    (from_json(json!({"metadata": metadata})), from_json(role), from_json(binding))
}

/// The state of a Job.
#[derive(Clone, Debug, PartialEq)]
pub enum Progress<T> {
    /// The Job is running or starting.
    Running,
    /// The Job's pod does not start.
    Stuck(Failure),
    /// The Job has finished.
    Ended(Result<T, Failure>),
}

/// Reads the state of a Job. Its result is the termination message of its container.
#[must_use]
pub fn progress<T: DeserializeOwned>(job: &Job, pod: Option<&Pod>, now: Timestamp) -> Progress<T> {
    let name = job.metadata.name.as_deref().unwrap_or_default();
    let failed = |cause: String| {
        Progress::Ended(Err(
            Reason::JobFailed.with_message(format!("Job {name} failed: {}", cause.trim()))
        ))
    };
    let text = |reason: &Option<String>, message: &Option<String>| {
        reason.iter().chain(message).cloned().collect::<Vec<_>>().join(": ")
    };
    let status = pod.and_then(|pod| pod.status.as_ref());
    let mut containers = status.and_then(|s| s.container_statuses.as_ref()).into_iter().flatten();
    let state = containers.find(|c| c.name == "backup").and_then(|c| c.state.as_ref());
    if let Some(ended) = state.and_then(|state| state.terminated.as_ref()) {
        let result = serde_json::from_str(ended.message.as_deref().unwrap_or_default());
        return result
            .map_or_else(|_| failed(text(&ended.reason, &ended.message)), Progress::Ended);
    }
    // The pod's result may arrive a moment after the Job's condition.
    let is_past =
        |time: Option<Timestamp>| time.is_some_and(|t| now.duration_since(t) > STARTS_WITHIN);
    let mut conditions = job.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let end =
        conditions.find(|c| c.status == "True" && ["Failed", "Complete"].contains(&&*c.type_));
    if let Some(end) = end.filter(|end| is_past(end.last_transition_time.as_ref().map(|t| t.0))) {
        return failed(format!("its pod left no result ({})", text(&end.reason, &end.message)));
    }
    let runs = state.is_some_and(|state| state.running.is_some());
    if runs || !is_past(job.metadata.creation_timestamp.as_ref().map(|time| time.0)) {
        return Progress::Running;
    }
    let mut conditions = status.and_then(|status| status.conditions.as_ref()).into_iter().flatten();
    let unscheduled = conditions.find(|c| c.type_ == "PodScheduled" && c.status == "False");
    let cause = match (unscheduled, state.and_then(|state| state.waiting.as_ref())) {
        (Some(condition), _) => text(&condition.reason, &condition.message),
        (None, Some(waiting)) => text(&waiting.reason, &waiting.message),
        (None, None) => "it has no running pod".to_owned(),
    };
    Progress::Stuck(Reason::JobPending.with_message(format!(
        "Job {name} does not start ({cause}): see the Events of the Job and its pod"
    )))
}
