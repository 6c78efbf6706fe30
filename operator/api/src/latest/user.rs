//! `MqttUser` and its spec. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{AccessObject, ClusterRef};
use crate::reference::SecretKeyRef;
use crate::schema;
use crate::user::{Authentication, MqttUserStatus, Quotas};

/// An MQTT client identity.
#[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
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
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.username) || !has(self.authentication.x509) || self.username.size() <= 64",
     "message": "username must have at most 64 characters with x509: it is the certificate's common name"},
    {"rule": "!has(self.passwordRotation) || !has(self.authentication.x509)",
     "message": "passwordRotation is for users with a password: remove it"},
]))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct MqttUserSpec {
    /// The cluster that this user belongs to.
    pub cluster_ref: ClusterRef,
    /// The MQTT username; default: the object's name. Outside the cluster's namespace it gets the
    /// prefix `<namespace>.`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::username")]
    pub username: Option<String>,
    /// The authentication method; default: a generated password.
    #[serde(default)]
    pub authentication: Authentication,
    /// Allowed client IDs, each literal or with one trailing `*`; default: any. Outside the
    /// cluster's namespace they must start with `<namespace>.`.
    #[serde(default, rename = "clientIDs", skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::client_ids")]
    pub client_ids: Vec<String>,
    /// The user's groups. Each namespace has its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::groups")]
    pub groups: Vec<String>,
    /// Connection and rate limits.
    #[serde(default)]
    pub quotas: Quotas,
    /// Disconnects and rejects the user's clients, and queues no new messages for them. Durable
    /// sessions, credentials and ACLs are kept.
    #[serde(default)]
    pub suspended: bool,
    /// Replaces the password, and keeps the previous one valid for a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_rotation: Option<PasswordRotation>,
}

/// A password rotation. Removing it changes neither the passwords nor the deadline.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct PasswordRotation {
    /// Increase it to start a rotation. The current password becomes the previous one, and a
    /// generated password is replaced.
    #[schemars(range(min = 1))]
    pub revision: u32,
    /// When the previous password stops working, such as `2030-01-31T00:00:00Z`. A time in the past
    /// ends the overlap at once.
    #[schemars(extend("maxLength" = 64))]
    #[serde(deserialize_with = "saturating_time")]
    pub overlap_until: Time,
}

/// The last day of the year 9999 is a usual way to write "never", but `Time` cannot hold it.
fn saturating_time<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Time, D::Error> {
    let text = String::deserialize(deserializer)?;
    let text = if text.starts_with("9999-12-3") { "9999-12-30T00:00:00Z" } else { &text };
    text.parse().map(Time).map_err(serde::de::Error::custom)
}

impl MqttUserSpec {
    /// A user with a generated password.
    #[must_use]
    pub fn new(cluster_ref: ClusterRef) -> Self {
        Self { cluster_ref, ..Self::default() }
    }
}

impl AccessObject for MqttUser {
    fn cluster_ref(&self) -> &ClusterRef {
        &self.spec.cluster_ref
    }
}

impl MqttUser {
    /// Returns the MQTT username.
    #[must_use]
    pub fn username(&self) -> String {
        let name = self.spec.username.clone().unwrap_or_else(|| self.name_any());
        match self.team() {
            Some(namespace) => format!("{namespace}.{name}"),
            None => name,
        }
    }

    /// Returns the user-provided Secret key with a password, hash or CSR, if any.
    #[must_use]
    pub fn given_secret(&self) -> Option<&SecretKeyRef> {
        let Authentication { password, x509 } = &self.spec.authentication;
        match x509 {
            Some(x509) => x509.csr_secret_ref.as_ref(),
            None => password.as_ref()?.given(),
        }
    }

    /// Returns the name of the user's credentials Secret.
    #[must_use]
    pub fn secret_name(&self) -> String {
        Self::secret_name_of(&self.name_any())
    }

    /// Returns the name of the credentials Secret for an MqttUser name.
    #[must_use]
    pub fn secret_name_of(name: &str) -> String {
        format!("{name}-mqtt")
    }
}
