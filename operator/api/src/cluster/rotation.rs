//! CA rotation settings and status. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{meta_schema, schema};

/// CA rotation requests. Incrementing a counter replaces that CA and its key.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Rotation {
    /// Increment to rotate the root and all intermediates.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub root: Option<i32>,
    /// Increment to rotate the server certificate CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub server: Option<i32>,
    /// Increment to rotate the peer certificate CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub peer: Option<i32>,
    /// Increment to rotate the client certificate CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub client: Option<i32>,
    /// Increment to rotate the admin API CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub admin: Option<i32>,
    /// Increment to rotate the operator-generated enrolment CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub enrolment: Option<i32>,
    /// Set to the next root's ID once all devices trust it. Rotation to or from a user-provided
    /// root waits for this.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::ca_id")]
    pub trusted_root: Option<String>,
    /// IDs of old CAs to retire immediately; a root includes its intermediates. Devices that depend
    /// on them can no longer connect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::ca_ids")]
    pub retire: Vec<String>,
    /// Replaces a CA whose Secret was deleted or corrupted, locking out devices that depend on it.
    /// Use the one-time value from the CertificatesValid condition.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::loss_id")]
    pub replace_lost: Option<String>,
}

impl Rotation {
    /// Whether no field is set.
    #[must_use]
    pub fn is_unset(&self) -> bool {
        *self == Self::default()
    }
}

/// A cluster's CAs and their rotation status.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct AuthorityReport {
    /// Stable, Trusting, Issuing or Retiring.
    pub phase: String,
    /// Describes what the phase is waiting for.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The brokers that the phase is waiting for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waiting_for: Vec<String>,
    /// The active CAs. The operator rejects a Secret that lacks a CA on which devices depend.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CaReport>,
}

/// A root, an intermediate or an enrolment CA.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct CaReport {
    /// The ID for `spec.tls.authority.rotation`, such as `root-3fa2b1c4d5e6f708`.
    pub id: String,
    /// Next, Current, Retiring, or CrossSigning (an old root that is no longer in the bundle, but
    /// whose devices can still connect).
    pub state: String,
    /// The rotation counter at the CA's creation. A higher value rotates it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotation: Option<i64>,
    /// When an old CA is retired automatically.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<meta_schema::Time>")]
    pub until: Option<Time>,
}
