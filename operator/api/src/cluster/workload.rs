//! Image, resource and storage settings of broker pods. Pure.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::SecretName;
use crate::schema;

/// The default broker image repository.
pub const DEFAULT_IMAGE_REPOSITORY: &str = "ghcr.io/dunlin/mqtt-broker";

/// The brokers' image.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct Image {
    /// The repository, without tag and digest; the tag is the version. The default stands for
    /// `mqtt-broker` next to the operator's image, unless the brokers already run from it.
    #[schemars(schema_with = "schema::image_repository")]
    pub repository: String,
    /// The image digest, which overrides the tag.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::image_digest")]
    pub digest: Option<String>,
    /// The image pull policy.
    pub pull_policy: PullPolicy,
    /// Secrets for pulling the image.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub pull_secrets: Vec<SecretName>,
}

impl Image {
    /// Returns the image reference for a version, with tag or digest.
    #[must_use]
    pub fn reference(&self, version: &str) -> String {
        match &self.digest {
            Some(digest) => format!("{}@{digest}", self.repository),
            None => format!("{}:{version}", self.repository),
        }
    }
}

impl Default for Image {
    fn default() -> Self {
        Self {
            repository: DEFAULT_IMAGE_REPOSITORY.into(),
            digest: None,
            pull_policy: PullPolicy::default(),
            pull_secrets: Vec::new(),
        }
    }
}

/// An image pull policy.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PullPolicy {
    /// At each start.
    Always,
    /// When the node doesn't have it.
    #[default]
    IfNotPresent,
    /// Never: the node must have it.
    Never,
}

impl PullPolicy {
    /// Returns the Kubernetes API value.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Always => "Always",
            Self::IfNotPresent => "IfNotPresent",
            Self::Never => "Never",
        }
    }
}

/// Requests and limits of the broker's container.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct Resources {
    /// Resource requests.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "schema::resource_amounts")]
    pub requests: BTreeMap<String, Quantity>,
    /// Resource limits.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "schema::resource_amounts")]
    pub limits: BTreeMap<String, Quantity>,
}

/// The brokers' volumes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct Storage {
    /// The volume size per broker. Increasing it expands volumes if the StorageClass allows;
    /// volumes never shrink.
    #[schemars(schema_with = "schema::volume_size")]
    pub size: String,
    /// The StorageClass; if unset, the default class. Changing it to another class replaces the
    /// volumes one broker at a time, which needs three voters.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::name")]
    pub class_name: Option<String>,
    /// Whether the volumes and CA are retained when the MqttCluster is deleted. A new cluster with
    /// the same name reuses them.
    pub when_deleted: WhenDeleted,
}

impl Default for Storage {
    fn default() -> Self {
        Self { size: "10Gi".into(), class_name: None, when_deleted: WhenDeleted::Retain }
    }
}

/// The retention policy for an object whose owner is deleted.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WhenDeleted {
    /// Keeps the object.
    #[default]
    Retain,
    /// Deletes the object.
    Delete,
}
