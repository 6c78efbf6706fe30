//! The `MqttBackup` resource: one-off or scheduled cluster backups. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::{LocalClusterRef, SecretName};
use crate::{meta_schema, schema};

/// Each new value of this annotation starts one backup.
pub const RUN_ANNOTATION: &str = "mqtt.dunlin.io/run";

/// The amount of earlier packs that each backup reads back, such as `10Gi`.
pub const VERIFY_BYTES_ANNOTATION: &str = "mqtt.dunlin.io/verify-bytes";

/// If this annotation is `true`, each archive is a full backup in a single file. If it is `false`,
/// archives share packs. Without it, a series keeps its format, and a new one has packs.
pub const SELF_CONTAINED_ANNOTATION: &str = "mqtt.dunlin.io/self-contained";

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
    doc = "Backups of an MqttCluster. An archive contains messages, passwords and CA keys.",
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
     "message": "timeZone needs a schedule: set one, or remove timeZone"},
]))]
#[serde(rename_all = "camelCase")]
pub struct MqttBackupSpec {
    /// The cluster that is backed up.
    pub cluster_ref: LocalClusterRef,
    /// A cron expression, such as `0 3 * * *`. The first backup starts immediately. If unset, only
    /// one backup is taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<128>")]
    pub schedule: Option<String>,
    /// The schedule's time zone, such as `Europe/Berlin`; default: UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<64>")]
    pub time_zone: Option<String>,
    /// Where archives are stored.
    pub destination: Destination,
    /// Encrypts new archives in the `age` format; default: no encryption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    /// The number of archives to keep. Older ones are deleted after a new one is verified.
    #[serde(default = "default_keep")]
    #[schemars(range(min = 1, max = 10_000))]
    pub keep: u32,
    /// Suspends the schedule. Restores and on-demand backups still work.
    #[serde(default)]
    pub suspended: bool,
}

fn default_keep() -> u32 {
    7
}

/// Archive encryption keys.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Encryption {
    /// Public keys from `age-keygen`. Any matching private key can decrypt new archives.
    #[schemars(length(min = 1, max = 16), inner(length(max = 2048)))]
    #[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self.all(key, key.startsWith('age1'))",
     "message": "recipients must be public keys, which start with age1: store private keys in a Secret"},
]))]
    pub recipients: Vec<String>,
    /// A Secret of `age-keygen` private key files, required for restores. If set, each backup
    /// verifies that one of the keys decrypts the new archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub private_keys_secret_ref: Option<SecretName>,
}

/// Where archives are stored. Exactly one field must be set.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.volumeClaim) != has(self.s3)",
     "message": "destination requires exactly one of volumeClaim and s3"},
]))]
#[serde(rename_all = "camelCase")]
pub struct Destination {
    /// A PersistentVolumeClaim.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_claim: Option<VolumeClaim>,
    /// An S3 or S3-compatible bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3>,
}

impl Destination {
    /// The ServiceAccount whose role grants access to the bucket.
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
    /// The claim name. In local mode, a subdirectory of `volumes` in the state directory.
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
     "message": "bucket must be only the bucket name: put the path in prefix"},
]))]
    pub bucket: String,
    /// The key prefix in the bucket.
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
    /// The Jobs' ServiceAccount, whose role (IRSA or EKS Pod Identity) replaces static keys. Its
    /// `mqtt.dunlin.io/backup-endpoints` annotation must list `endpoint`.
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

    /// Returns the key prefix with one trailing `/`, or an empty string.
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

/// The observed state of an MqttBackup.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct MqttBackupStatus {
    /// The generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The latest verified archive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<ArchiveReport>,
    /// The time of the next backup or retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<meta_schema::Time>")]
    pub next: Option<Time>,
    /// The latest attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempt: Option<Attempt>,
    /// Ready.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "meta_schema::conditions")]
    pub conditions: Vec<Condition>,
}

/// An archive.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct ArchiveReport {
    /// The archive name, usable in `foundedFrom.backup.at`.
    pub name: String,
    /// When the state was captured.
    #[schemars(with = "meta_schema::Time")]
    pub at: Time,
    /// The bytes written: the archive and its new stream packs.
    pub bytes: u64,
    /// The abbreviated policy revision at that time.
    pub revision: String,
}

/// One attempt to take a backup.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Attempt {
    /// The start time.
    #[schemars(with = "meta_schema::Time")]
    pub started_at: Time,
    /// The end time; unset while running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<meta_schema::Time>")]
    pub ended_at: Option<Time>,
    /// The spec generation when the attempt started.
    pub generation: i64,
    /// The destination and public key suffixes when the attempt started.
    pub destination: String,
    /// The `mqtt.dunlin.io/run` annotation when the attempt started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// The number of failures since the last success.
    pub failures: u32,
}
