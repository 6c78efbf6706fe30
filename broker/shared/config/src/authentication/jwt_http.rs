//! Settings of the JWT and HTTP identity providers. Pure.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::SqlSource;
use crate::outbound_connection::{RemoteTls, Secret};
use crate::raw::is_default;

/// `[authentication.jwt]`. The keys come from one of `jwks_url`, `keys_file` and `secret`, or else
/// from the issuer by OpenID Connect discovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct JwtSource {
    /// The expected `iss` claim, or `*` for any. Required unless `keys_file` or `secret` is set.
    pub issuer: Option<String>,
    /// The expected `aud` claim, or `*` for any. Required unless `keys_file` or `secret` is set.
    pub audience: Option<String>,
    /// The URL of a JSON Web Key Set.
    pub jwks_url: Option<String>,
    /// A file with a JSON Web Key Set, or with public keys or certificates in PEM.
    pub keys_file: Option<PathBuf>,
    /// The shared secret of HS256, HS384 and HS512.
    pub secret: Option<Secret>,
    /// The username claim; default: `sub`. Use dots for nested claims.
    pub username_claim: Option<String>,
    /// The groups claim; default: `groups`; empty: none. Use dots for nested claims.
    pub groups_claim: Option<String>,
    /// The CONNECT field that contains the token.
    #[serde(skip_serializing_if = "is_default")]
    pub token_from: TokenFrom,
    /// Whether a token without `exp` is accepted.
    #[serde(skip_serializing_if = "is_default")]
    pub allow_missing_expiry: bool,
    /// The clock skew allowed for `nbf`, 0 to 600; default: 30.
    pub leeway_seconds: Option<u32>,
    /// The key refresh interval, 1 to 86,400; default: 300.
    pub keys_refresh_seconds: Option<u32>,
    /// TLS settings for the issuer.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
    /// For mosquitto-go-auth: a database in which the token's user must exist. Its `query` selects
    /// a count; an empty query accepts every user.
    pub postgresql: Option<Box<SqlSource>>,
    /// Like `postgresql`, for MySQL.
    pub mysql: Option<Box<SqlSource>>,
    /// For mosquitto-go-auth: a web service that must accept the token, sent as `Authorization:
    /// Bearer …`. Without keys or an issuer, this is the only verification.
    pub service: Option<Box<HttpSource>>,
}

impl JwtSource {
    /// Whether no keys are configured, so that only the service verifies tokens.
    pub const fn trusts_service(&self) -> bool {
        self.service.is_some()
            && self.issuer.is_none()
            && self.jwks_url.is_none()
            && self.keys_file.is_none()
            && self.secret.is_none()
    }
}

/// The CONNECT field that contains the token.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum TokenFrom {
    /// The password.
    #[default]
    Password,
    /// The username, as with mosquitto-go-auth.
    Username,
}

/// `[authentication.http]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HttpSource {
    /// The URL to which logins are POSTed.
    pub url: String,
    /// For mosquitto-go-auth: a user that this URL accepts may use every topic.
    pub superuser_url: Option<String>,
    /// For mosquitto-go-auth: the URL that authorises topics that no ACL allows.
    pub acl_url: Option<String>,
    /// The request format.
    #[serde(skip_serializing_if = "is_default")]
    pub request: HttpRequest,
    /// The response format.
    #[serde(skip_serializing_if = "is_default")]
    pub response: HttpResponse,
    /// Sent as `Authorization: Bearer …`.
    pub bearer_token: Option<Secret>,
    /// Additional request headers.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, Secret>,
    /// TLS settings for the connection.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
}

/// The encoding of `username`, `password` and `clientid` in a request.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum HttpRequest {
    /// As a JSON object.
    #[default]
    Json,
    /// As an HTML form.
    Form,
}

/// The response that indicates a successful login.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum HttpResponse {
    /// `{"result": "allow"}`, optionally with groups, quotas and an expiry.
    #[default]
    Identity,
    /// Any 2xx status.
    Status,
    /// `{"ok": true}`, as with mosquitto-go-auth.
    Json,
    /// The text `ok`, as with mosquitto-go-auth.
    Text,
}
