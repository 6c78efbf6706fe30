//! Settings of the JWT and HTTP identity providers. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::SecretKeyRef;
use crate::remote::RemoteTls;
use crate::schema;

/// JSON Web Tokens. By default the keys come from the issuer, by OpenID Connect discovery.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "(has(self.jwksURL) ? 1 : 0) + (has(self.jwksSecretRef) ? 1 : 0) + \
         (has(self.sharedSecretRef) ? 1 : 0) <= 1",
     "message": "set at most one of jwksURL, jwksSecretRef and sharedSecretRef"},
    {"rule": "has(self.jwksSecretRef) || has(self.sharedSecretRef) || (has(self.issuer) && has(self.audience)) || \
         (has(self.service) && !has(self.issuer) && !has(self.audience) && !has(self.jwksURL))",
     "message": "set issuer and audience, so that tokens for other applications are refused"},
    {"rule": "!has(self.service) || !has(self.service.bearerTokenSecretRef)",
     "message": "remove service.bearerTokenSecretRef, because the client's token is sent instead"},
    {"rule": "!has(self.jwksURL) || (has(self.tls) && has(self.tls.mode) && self.tls.mode == 'Disable') || \
         self.jwksURL.matches('^(https://|http://(localhost|127[.][0-9.]+|.::1.)([:/?]|$))')",
     "message": "jwksURL must be encrypted: use https://, or set tls.mode to Disable"},
    {"rule": "has(self.jwksURL) || has(self.jwksSecretRef) || has(self.sharedSecretRef) || \
         !has(self.issuer) || (has(self.tls) && has(self.tls.mode) && self.tls.mode == 'Disable') || \
         self.issuer.matches('^(https://|http://(localhost|127[.][0-9.]+|.::1.)([:/?]|$))')",
     "message": "issuer must be encrypted: use https://, or set tls.mode to Disable"},
]))]
#[serde(rename_all = "camelCase")]
pub struct JwtSource {
    /// The expected `iss` claim, or `*` for any. Required unless the keys are in a Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<1024>")]
    pub issuer: Option<String>,
    /// The expected `aud` claim, or `*` for any. Required unless the keys are in a Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<1024>")]
    pub audience: Option<String>,
    /// The URL of a JSON Web Key Set.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "jwksURL")]
    #[schemars(schema_with = "schema::url")]
    pub jwks_url: Option<String>,
    /// A JSON Web Key Set, or public keys in PEM; default key: `jwks.json`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jwks_secret_ref: Option<SecretKeyRef>,
    /// The shared secret of HS256, HS384 and HS512; default key: `secret`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_secret_ref: Option<SecretKeyRef>,
    /// The username claim; default: `sub`. Use dots for nested claims.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<256>")]
    pub username_claim: Option<String>,
    /// The groups claim; default: `groups`; empty: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<256>")]
    pub groups_claim: Option<String>,
    /// The CONNECT field that contains the token.
    #[serde(default)]
    pub token_from: TokenFrom,
    /// Whether a token without `exp` is accepted.
    #[serde(default)]
    pub allow_missing_expiry: bool,
    /// The clock skew allowed for `nbf`; default: 30s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<0, 600>")]
    pub leeway: Option<String>,
    /// The key refresh interval; default: 5m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<1, 86_400>")]
    pub keys_refresh: Option<String>,
    /// For mosquitto-go-auth: a web service that must accept the token, sent as `Authorization:
    /// Bearer`. Without keys or an issuer, this is the only verification.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<Box<HttpSource>>,
    /// TLS settings for the issuer.
    #[serde(default)]
    pub tls: RemoteTls,
}

/// The CONNECT field that contains the token.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TokenFrom {
    /// The password.
    #[default]
    Password,
    /// The username, as with mosquitto-go-auth.
    Username,
}

/// A web service that checks passwords.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "(has(self.tls) && has(self.tls.mode) && self.tls.mode == 'Disable') || \
         self.url.matches('^(https://|http://(localhost|127[.][0-9.]+|.::1.)([:/?]|$))')",
     "message": "url must be encrypted: use https://, or set tls.mode to Disable"},
]))]
#[serde(rename_all = "camelCase")]
pub struct HttpSource {
    /// The URL to which logins are POSTed.
    #[schemars(schema_with = "schema::url")]
    pub url: String,
    /// For mosquitto-go-auth: a user that this URL accepts may use every topic.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "superuserURL")]
    #[schemars(schema_with = "schema::url")]
    pub superuser_url: Option<String>,
    /// For mosquitto-go-auth: the URL that authorises topics that no ACL allows.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "aclURL")]
    #[schemars(schema_with = "schema::url")]
    pub acl_url: Option<String>,
    /// The request format.
    #[serde(default)]
    pub request: HttpRequest,
    /// The response format.
    #[serde(default)]
    pub response: HttpResponse,
    /// A token for the header `Authorization: Bearer`; default key: `token`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bearer_token_secret_ref: Option<SecretKeyRef>,
    /// Additional request headers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub headers: Vec<HttpHeader>,
    /// TLS settings for the connection.
    #[serde(default)]
    pub tls: RemoteTls,
}

/// An HTTP request header.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.value) != has(self.secretRef)",
     "message": "a header requires exactly one of value and secretRef"},
    {"rule": "self.name.matches('^[-A-Za-z0-9_.]+$')",
     "message": "a header's name consists of letters, digits and - _ ."},
    {"rule": "!has(self.value) || self.value.matches('^[ -~]+$')",
     "message": "a header's value consists of printable ASCII characters"},
]))]
#[serde(rename_all = "camelCase")]
pub struct HttpHeader {
    /// The header's name.
    #[schemars(schema_with = "schema::text::<128>")]
    pub name: String,
    /// A literal, non-sensitive value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<1024>")]
    pub value: Option<String>,
    /// A value from a Secret; default key: `value`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_ref: Option<SecretKeyRef>,
}

/// The encoding of `username`, `password` and `clientid` in a request.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HttpRequest {
    /// As a JSON object.
    #[default]
    Json,
    /// As an HTML form.
    Form,
}

/// The response that indicates a successful login.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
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
