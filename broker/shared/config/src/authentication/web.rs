//! Sources on the web: tokens of a login service, and a service that checks passwords. Pure.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::SqlSource;
use crate::raw::is_default;
use crate::remote::{RemoteTls, Secret};

/// `[authentication.jwt]`. The keys come from one of `jwks_url`, `keys_file` and `secret`, or else
/// from the issuer by OpenID Connect discovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct JwtSource {
    /// The `iss` of the tokens. Required unless `keys_file` or `secret` is given.
    pub issuer: Option<String>,
    /// An `aud` of the tokens. Required unless `keys_file` or `secret` is given.
    pub audience: Option<String>,
    /// The URL of a JSON Web Key Set.
    pub jwks_url: Option<String>,
    /// A file with a JSON Web Key Set, or with public keys or certificates in PEM.
    pub keys_file: Option<PathBuf>,
    /// The shared secret of HS256, HS384 and HS512.
    pub secret: Option<Secret>,
    /// The claim with the user name; absent: `sub`. Dots lead into nested objects.
    pub username_claim: Option<String>,
    /// The claim with the groups; absent: `groups`; empty: none. Dots lead into nested objects.
    pub groups_claim: Option<String>,
    /// The field of CONNECT that holds the token.
    #[serde(skip_serializing_if = "is_default")]
    pub token_from: TokenFrom,
    /// Whether a token without `exp` is accepted.
    #[serde(skip_serializing_if = "is_default")]
    pub allow_missing_expiry: bool,
    /// How far `nbf` may lie in the future, 0 to 600; absent: 30.
    pub leeway_seconds: Option<u32>,
    /// The age at which fetched keys are fetched again, 1 to 86,400; absent: 300.
    pub keys_refresh_seconds: Option<u32>,
    /// TLS towards the issuer.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
    /// For mosquitto-go-auth: a database that must know the token's user. Its `query` selects a
    /// count; an empty one accepts every user.
    pub postgresql: Option<Box<SqlSource>>,
    /// The same with MySQL.
    pub mysql: Option<Box<SqlSource>>,
    /// For mosquitto-go-auth: a web service that gets the token as `Authorization: Bearer …`, and must
    /// accept it. Without keys and issuer, only this service checks a token.
    pub service: Option<Box<HttpSource>>,
}

impl JwtSource {
    /// Whether the broker has no keys, and leaves the check of a token to the service.
    pub const fn trusts_service(&self) -> bool {
        self.service.is_some()
            && self.issuer.is_none()
            && self.jwks_url.is_none()
            && self.keys_file.is_none()
            && self.secret.is_none()
    }
}

/// The field of CONNECT that holds a token.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum TokenFrom {
    /// The password.
    #[default]
    Password,
    /// The user name, as with mosquitto-go-auth.
    Username,
}

/// `[authentication.http]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HttpSource {
    /// The URL that gets a POST for a login.
    pub url: String,
    /// For mosquitto-go-auth: a user that this URL accepts may use every topic.
    pub superuser_url: Option<String>,
    /// For mosquitto-go-auth: the URL that decides about each topic that no rule allows.
    pub acl_url: Option<String>,
    /// The form of the request.
    #[serde(skip_serializing_if = "is_default")]
    pub request: HttpRequest,
    /// The form of the response.
    #[serde(skip_serializing_if = "is_default")]
    pub response: HttpResponse,
    /// Sent as `Authorization: Bearer …`.
    pub bearer_token: Option<Secret>,
    /// More headers of each request.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, Secret>,
    /// TLS towards the service.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: RemoteTls,
}

/// How a request carries `username`, `password` and `clientid`.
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

/// How a response accepts a user.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum HttpResponse {
    /// By `{"result": "allow"}`, optionally with groups, quotas and an expiry.
    #[default]
    Identity,
    /// By a status of 2xx alone.
    Status,
    /// By `{"ok": true}`, as with mosquitto-go-auth.
    Json,
    /// By the text `ok`, as with mosquitto-go-auth.
    Text,
}
