//! Rotation of a cluster's certificate authorities: what is asked for, and where it stands. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema;

/// Raising a counter replaces that CA with one that has a new key.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Rotation {
    /// Raise it to replace the root and all intermediates.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub root: Option<i32>,
    /// Raise it to replace the CA of the brokers' certificate for clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub server: Option<i32>,
    /// Raise it to replace the CA of the certificates between brokers.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub peer: Option<i32>,
    /// Raise it to replace the CA of devices' certificates.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub client: Option<i32>,
    /// Raise it to replace the CA of the certificates for the admin API.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub admin: Option<i32>,
    /// Raise it to replace the enrolment CA that the operator made.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub enrolment: Option<i32>,
    /// The id of the next root, once all devices trust it. A rotation to or from a root that you
    /// brought waits for this.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::ca_id")]
    pub trusted_root: Option<String>,
    /// The ids of old CAs that leave now. A root takes its intermediates with it. Devices that
    /// depend on one of them can't connect any more.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::ca_ids")]
    pub retire: Vec<String>,
    /// Gives up a CA whose Secret was deleted or damaged, and so locks out the devices that depend on
    /// it. The condition CertificatesValid names the value, which holds for that one loss.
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

/// The CAs of a cluster, and where their rotation stands.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct AuthorityReport {
    /// Stable, Trusting, Issuing or Retiring.
    pub phase: String,
    /// What the phase waits for.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The brokers that it waits for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waiting_for: Vec<String>,
    /// The CAs in use. The operator accepts no Secret that lacks one on which devices depend.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CaReport>,
}

/// A root, an intermediate or an enrolment CA.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct CaReport {
    /// What names it in `spec.tls.authority.rotation`, as `root-3fa2b1c4d5e6f708`.
    pub id: String,
    /// Next, Current, Retiring, or CrossSigning: an old root that has left the bundle, and whose
    /// devices still connect.
    pub state: String,
    /// The counter that it was made for. A higher one replaces it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotation: Option<i64>,
    /// When an old one leaves by itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
}
