//! Sources on the web: tokens of a login service, and a service that checks passwords. Pure.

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
     "message": "the keys come from one place: keep one of jwksURL, jwksSecretRef and sharedSecretRef"},
    {"rule": "has(self.jwksSecretRef) || has(self.sharedSecretRef) || (has(self.issuer) && has(self.audience)) || \
         (has(self.service) && !has(self.issuer) && !has(self.audience) && !has(self.jwksURL))",
     "message": "set issuer and audience, so that tokens for other applications are refused"},
    {"rule": "!has(self.service) || !has(self.service.bearerTokenSecretRef)",
     "message": "remove service.bearerTokenSecretRef, because the client's token takes its place"},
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
    /// The `iss` of the tokens. Required unless the keys are in a Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<1024>")]
    pub issuer: Option<String>,
    /// An `aud` of the tokens. Required unless the keys are in a Secret.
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
    /// The claim with the user name; default: `sub`. Dots lead into nested objects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<256>")]
    pub username_claim: Option<String>,
    /// The claim with the groups; default: `groups`; empty: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bounded::<256>")]
    pub groups_claim: Option<String>,
    /// The field of CONNECT that holds the token.
    #[serde(default)]
    pub token_from: TokenFrom,
    /// Whether a token without `exp` is accepted.
    #[serde(default)]
    pub allow_missing_expiry: bool,
    /// How far `nbf` may lie in the future; default: 30s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<0, 600>")]
    pub leeway: Option<String>,
    /// The age at which keys are fetched again; default: 5m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<1, 86_400>")]
    pub keys_refresh: Option<String>,
    /// For mosquitto-go-auth: a web service that gets the token as `Authorization: Bearer`, and must
    /// accept it. Without keys and issuer, only this service checks a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<Box<HttpSource>>,
    /// TLS towards the issuer.
    #[serde(default)]
    pub tls: RemoteTls,
}

/// The field of CONNECT that holds a token.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TokenFrom {
    /// The password.
    #[default]
    Password,
    /// The user name, as with mosquitto-go-auth.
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
    /// The URL that gets a POST for a login.
    #[schemars(schema_with = "schema::url")]
    pub url: String,
    /// For mosquitto-go-auth: a user that this URL accepts may use every topic.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "superuserURL")]
    #[schemars(schema_with = "schema::url")]
    pub superuser_url: Option<String>,
    /// For mosquitto-go-auth: the URL that decides about each topic that no rule allows.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "aclURL")]
    #[schemars(schema_with = "schema::url")]
    pub acl_url: Option<String>,
    /// The form of the request.
    #[serde(default)]
    pub request: HttpRequest,
    /// The form of the response.
    #[serde(default)]
    pub response: HttpResponse,
    /// A token for the header `Authorization: Bearer`; default key: `token`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bearer_token_secret_ref: Option<SecretKeyRef>,
    /// More headers of each request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub headers: Vec<HttpHeader>,
    /// TLS towards the service.
    #[serde(default)]
    pub tls: RemoteTls,
}

/// A header of a request.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.value) != has(self.secretRef)",
     "message": "a header takes exactly one of value and secretRef"},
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
    /// Its value, if that is no secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<1024>")]
    pub value: Option<String>,
    /// Its value in a Secret; default key: `value`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_ref: Option<SecretKeyRef>,
}

/// How a request carries `username`, `password` and `clientid`.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HttpRequest {
    /// As a JSON object.
    #[default]
    Json,
    /// As an HTML form.
    Form,
}

/// How a response accepts a user.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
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
