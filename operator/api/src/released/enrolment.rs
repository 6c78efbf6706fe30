//! `spec.enrolment`, as released in 0.2.0. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ListenerService;
use crate::cluster::EnrolmentLimits;
use crate::reference::{SecretKeyRef, SecretName};

/// Superseded by [`crate::latest::Enrolment`], which documents the fields.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(with = "crate::latest::Enrolment")]
pub struct Enrolment {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tokens_secret_ref: Option<SecretKeyRef>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub factory_ca_secret_ref: Option<SecretKeyRef>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub factory_crl_secret_ref: Option<SecretKeyRef>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    #[serde(default = "default_lifetime")]
    pub lifetime: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_secret_ref: Option<SecretName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line_breaks: Option<bool>,
    #[serde(default = "default_port")]
    pub port: i32,
    #[serde(default)]
    pub service: ListenerService,
    #[serde(default)]
    pub limits: EnrolmentLimits,
}

fn default_lifetime() -> String {
    "2160h".into()
}

fn default_port() -> i32 {
    8444
}
