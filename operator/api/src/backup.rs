//! `MqttBackup`: archives of a cluster, once or on a schedule. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::{ClusterRef, SecretName};
use crate::schema;

/// Each new value of this annotation starts one backup.
pub const RUN_ANNOTATION: &str = "mqtt.dunlin.io/run";

/// On a ServiceAccount, this annotation lets MqttBackups use the account's role. Its value lists the
/// endpoints that they may use it with, separated by commas.
pub const ENDPOINTS_ANNOTATION: &str = "mqtt.dunlin.io/backup-endpoints";

/// Backups of a cluster.
#[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "mqtt.dunlin.io",
    version = "v1alpha1",
    kind = "MqttBackup",
    plural = "mqttbackups",
    singular = "mqttbackup",
    shortname = "mqk",
    category = "mqtt",
    category = "dunlin",
    namespaced,
    status = "MqttBackupStatus",
    derive = "PartialEq",
    doc = "Backups of an MqttCluster. An archive holds messages, passwords and the CA's keys.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(name = "Schedule", type_ = "string", json_path = ".spec.schedule"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#
    ),
    printcolumn(name = "Last", type_ = "date", json_path = ".status.last.at"),
    printcolumn(name = "Next", type_ = "string", json_path = ".status.next"),
    printcolumn(name = "Archive", type_ = "string", priority = 1, json_path = ".status.last.name"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = (
        "self.metadata.name.size() <= 40",
        "metadata.name must have at most 40 characters: Jobs and archives are named after it"
    )
)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.timeZone) || has(self.schedule)",
     "message": "timeZone needs a schedule: set one, or leave timeZone out"},
]))]
#[serde(rename_all = "camelCase")]
pub struct MqttBackupSpec {
    /// The cluster that is backed up.
    #[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self == oldSelf",
     "message": "clusterRef can't change: delete this object and create it for the other cluster"},
]))]
    pub cluster_ref: ClusterRef,
    /// A cron expression, such as `0 3 * * *`. The first backup is taken at once. Without a
    /// schedule it is the only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<128>")]
    pub schedule: Option<String>,
    /// The schedule's time zone, such as `Europe/Berlin`; default: UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<64>")]
    pub time_zone: Option<String>,
    /// The place of the archives.
    pub destination: Destination,
    /// Encrypts new archives in the `age` format; default: they are not encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    /// The number of archives to keep. Older ones are removed after a new one was read back.
    #[serde(default = "default_keep")]
    #[schemars(range(min = 1, max = 10_000))]
    pub keep: u32,
    /// Stops the schedule. Restores and backups on request still work.
    #[serde(default)]
    pub suspended: bool,
}

fn default_keep() -> u32 {
    7
}

/// The keys of the archives.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Encryption {
    /// Public keys, as `age-keygen` prints them. The private key of each one opens a new archive.
    #[schemars(length(min = 1, max = 16), inner(length(max = 2048)))]
    #[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self.all(key, key.startsWith('age1'))",
     "message": "recipients takes public keys, which start with age1: a private key goes into a Secret"},
]))]
    pub recipients: Vec<String>,
    /// The Secret with private keys: each entry is a key file of `age-keygen`. A restore needs it.
    /// If it is named, each backup proves that one of its keys opens the new archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub private_keys_secret_ref: Option<SecretName>,
}

/// The place of the archives: exactly one of these.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.volumeClaim) != has(self.s3)",
     "message": "destination takes exactly one of volumeClaim and s3: set one and leave the other out"},
]))]
#[serde(rename_all = "camelCase")]
pub struct Destination {
    /// A volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_claim: Option<VolumeClaim>,
    /// A bucket of S3 or of a compatible store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3>,
}

impl Destination {
    /// The ServiceAccount whose role opens the bucket.
    #[must_use]
    pub fn service_account(&self) -> Option<&str> {
        self.s3.as_ref()?.service_account_name.as_deref()
    }
}

impl std::fmt::Display for Destination {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (&self.volume_claim, &self.s3) {
            (Some(claim), _) => write!(f, "volume {}", claim.name),
            (None, Some(s3)) => s3.fmt(f),
            (None, None) => f.write_str("no destination"),
        }
    }
}

/// A PersistentVolumeClaim in the same namespace.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct VolumeClaim {
    /// The name of the claim. In laptop mode it names a folder below `volumes` in the state folder.
    #[schemars(length(min = 1, max = 253))]
    #[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')",
     "message": "must be the name of a PersistentVolumeClaim: lower-case letters, digits, - and ."},
]))]
    pub name: String,
}

/// A bucket.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.credentialsSecretRef) || has(self.serviceAccountName)",
     "message": "s3 needs credentials: set credentialsSecretRef or serviceAccountName"},
]))]
#[serde(rename_all = "camelCase")]
pub struct S3 {
    /// The store's URL, such as `https://s3.eu-central-1.amazonaws.com`.
    #[schemars(length(max = 256))]
    #[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self.matches('^https?://[^/@?# ]+(/[^?# ]*)?$')",
     "message": "endpoint must be a URL without credentials, as in https://s3.eu-central-1.amazonaws.com"},
]))]
    pub endpoint: String,
    /// The bucket's name. The bucket must exist.
    #[schemars(length(max = 63))]
    #[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self.matches('^[A-Za-z0-9][-._A-Za-z0-9]*$')",
     "message": "bucket must be a bucket's name alone: a folder goes into prefix"},
]))]
    pub bucket: String,
    /// A folder in the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    #[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self.matches('^[-._=/A-Za-z0-9]*$') && !self.matches('(^|/)[.]{1,2}(/|$)|//')",
     "message": "prefix must be a plain path of letters, digits and - . _ =, as in mqtt/production"},
]))]
    pub prefix: Option<String>,
    /// The bucket's region; default: the region in an AWS endpoint, otherwise `us-east-1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<64>")]
    pub region: Option<String>,
    /// The Secret with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. It may also hold
    /// `AWS_SESSION_TOKEN`, and `ca.crt` for an endpoint with a private CA.
    #[serde(default, skip_serializing_if = "is_unnamed")]
    pub credentials_secret_ref: SecretName,
    /// The ServiceAccount of the Jobs, whose role (IRSA or EKS Pod Identity) takes the place of the
    /// Secret's keys. Its annotation `mqtt.dunlin.io/backup-endpoints` must list `endpoint`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')",
     "message": "must be the name of a ServiceAccount: lower-case letters, digits, - and ."},
]))]
    pub service_account_name: Option<String>,
}

fn is_unnamed(secret: &SecretName) -> bool {
    secret.name.is_empty()
}

impl S3 {
    /// The name of the bucket's Secret, if it has one.
    #[must_use]
    pub fn secret(&self) -> Option<&str> {
        Some(&*self.credentials_secret_ref.name).filter(|name| !name.is_empty())
    }

    /// The start of every key: empty, or the prefix with one `/` at its end.
    #[must_use]
    pub fn folder(&self) -> String {
        match self.prefix.as_deref().unwrap_or_default().trim_matches('/') {
            "" => String::new(),
            prefix => format!("{prefix}/"),
        }
    }
}

impl std::fmt::Display for S3 {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}/{}", self.endpoint.trim_end_matches('/'), self.bucket, self.folder())
    }
}

/// The state of the backups.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct MqttBackupStatus {
    /// The generation of the spec that this status speaks about.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The newest archive that was written and read back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<ArchiveReport>,
    /// The time of the next backup, or of the next try after a failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<Time>,
    /// The newest attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempt: Option<Attempt>,
    /// Ready.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// An archive.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct ArchiveReport {
    /// Its name in the destination. `foundedFrom.backup.at` takes it.
    pub name: String,
    /// The time of its state.
    pub at: Time,
    /// Its size.
    pub bytes: u64,
    /// The policy revision that was enforced then, short.
    pub revision: String,
}

/// One attempt to take a backup.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Attempt {
    /// Its start.
    pub started_at: Time,
    /// Its end; absent while it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Time>,
    /// The generation of the spec at its start.
    pub generation: i64,
    /// The destination at its start, and the ends of the public keys.
    pub destination: String,
    /// The annotation `mqtt.dunlin.io/run` at its start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// The number of failures since the last success.
    pub failures: u32,
}
