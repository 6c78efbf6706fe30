//! `spec.console`, as released in 0.2.0. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::{ConsoleProtocol, ConsoleRoles, ListenerService};
use crate::reference::SecretKeyRef;
use crate::remote::RemoteTls;

/// Superseded by [`crate::latest::Console`], which documents the fields.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(with = "crate::latest::Console")]
pub struct Console {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<i32>,
    #[serde(default)]
    pub protocol: ConsoleProtocol,
    #[serde(default)]
    pub acknowledge_plaintext: bool,
    #[serde(default)]
    pub service: ListenerService,
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "externalURL")]
    pub external_url: Option<String>,
    #[serde(default)]
    pub read_only: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oidc: Option<ConsoleOidc>,
}

/// Superseded by [`crate::latest::ConsoleOidc`], which documents the fields.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(with = "crate::latest::ConsoleOidc")]
pub struct ConsoleOidc {
    pub issuer: String,
    #[serde(rename = "clientID")]
    pub client_id: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_secret_ref: Option<SecretKeyRef>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scopes: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username_claim: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups_claim: Option<String>,
    pub roles: ConsoleRoles,
    #[serde(default)]
    pub tls: RemoteTls,
}
