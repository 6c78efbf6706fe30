//! `spec.authentication`, as released in 0.2.0. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::authentication::{
    HttpSource, JwtSource, LdapSource, RedisSource, SqlSource, UsernameFrom,
};
use crate::cluster::{ClientOcsp, WhenStale};
use crate::reference::SecretKeyRef;

/// Superseded by [`crate::latest::IdentitySource`], which documents the fields.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(with = "crate::latest::IdentitySource")]
pub struct IdentitySource {
    pub name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal_cache: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache_entries_max: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_max: Option<u32>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listeners: Vec<String>,
    #[serde(default)]
    pub continue_on_refusal: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jwt: Option<JwtSource>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<HttpSource>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub postgresql: Option<SqlSource>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mysql: Option<SqlSource>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redis: Option<RedisSource>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ldap: Option<LdapSource>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates: Option<CertificateSource>,
}

/// Superseded by [`crate::latest::CertificateSource`], which documents the fields.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(with = "crate::latest::CertificateSource")]
pub struct CertificateSource {
    pub ca_secret_ref: SecretKeyRef,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crl_secret_ref: Option<SecretKeyRef>,
    #[serde(default, skip_serializing_if = "Vec::is_empty", rename = "crlURLs")]
    pub crl_urls: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crl_refresh: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when_stale: Option<WhenStale>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ocsp: Option<ClientOcsp>,
    #[serde(default)]
    pub username_from: UsernameFrom,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<crate::IssuerRef>,
}
