//! `MqttUser` and its spec, as released in 0.2.0. Pure.

use kube::{CustomResource, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::{ClusterRef, SecretKeyRef};
use crate::user::{Authentication, MqttUserStatus, Quotas};

/// Superseded by [`crate::latest::MqttUserSpec`], which documents the fields.
#[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "mqtt.dunlin.io",
    version = "v1alpha1",
    kind = "MqttUser",
    plural = "mqttusers",
    singular = "mqttuser",
    shortname = "mqu",
    category = "mqtt",
    category = "dunlin",
    namespaced,
    status = "MqttUserStatus",
    derive = "PartialEq",
    doc = "An MQTT client identity, with its credentials, groups and quotas.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#
    ),
    printcolumn(name = "Revision", type_ = "string", json_path = ".status.revision"),
    printcolumn(name = "Secret", type_ = "string", json_path = ".status.secretName"),
    printcolumn(
        name = "Reason",
        type_ = "string",
        priority = 1,
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = (
        "self.metadata.name.size() <= 63",
        "metadata.name must have at most 63 characters: a Secret is named after it; set \
         spec.username for a longer username"
    )
)]
#[serde(rename_all = "camelCase")]
#[schemars(with = "crate::latest::MqttUserSpec", description = "An MQTT client identity.")]
pub struct MqttUserSpec {
    pub cluster_ref: ClusterRef,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    #[serde(default)]
    pub authentication: Authentication,
    #[serde(default, rename = "clientIDs", skip_serializing_if = "Vec::is_empty")]
    pub client_ids: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    #[serde(default)]
    pub quotas: Quotas,
    #[serde(default)]
    pub suspended: bool,
}

impl MqttUser {
    #[must_use]
    pub fn username(&self) -> String {
        self.spec.username.clone().unwrap_or_else(|| self.name_any())
    }

    #[must_use]
    pub fn given_secret(&self) -> Option<&SecretKeyRef> {
        let Authentication { password, x509 } = &self.spec.authentication;
        match x509 {
            Some(x509) => x509.csr_secret_ref.as_ref(),
            None => password.as_ref()?.given(),
        }
    }

    #[must_use]
    pub fn secret_name(&self) -> String {
        Self::secret_name_of(&self.name_any())
    }

    #[must_use]
    pub fn secret_name_of(name: &str) -> String {
        format!("{name}-mqtt")
    }
}
