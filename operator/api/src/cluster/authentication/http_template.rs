//! HTTP requests with EMQX's placeholders, for authentication and authorisation. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::authentication::HttpHeader;
use crate::reference::SecretKeyRef;
use crate::remote::RemoteTls;
use crate::schema;

/// An HTTP request with placeholders such as `${username}`, for a service written for EMQX.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.body) || !has(self.bodySecretRef)",
     "message": "set body or bodySecretRef, not both"},
]))]
#[serde(rename_all = "camelCase")]
pub struct HttpTemplate {
    /// The request method.
    #[serde(default)]
    pub method: TemplateMethod,
    /// The URL, with placeholders in its path and query. Plain `http://` needs `tls.mode: Disable`.
    #[schemars(schema_with = "schema::text::<2048>")]
    pub url: String,
    /// An addition to the URL's query, such as `key=SECRET`; default key: `query`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub query_secret_ref: Option<SecretKeyRef>,
    /// Request headers. `Content-Type` selects JSON (default) or a form.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub headers: Vec<HttpHeader>,
    /// A JSON object as text, with placeholders in its strings. With `Get`, it is sent as the query.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 2, max = 4096))]
    pub body: Option<String>,
    /// The body, if it contains a secret; default key: `body`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body_secret_ref: Option<SecretKeyRef>,
    /// TLS settings for the connection.
    #[serde(default)]
    pub tls: RemoteTls,
}

/// The method of a request.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TemplateMethod {
    /// POST.
    #[default]
    Post,
    /// GET.
    Get,
}

/// A web service that authorises publishes and subscriptions.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct HttpAuthorization {
    /// The request.
    pub request: HttpTemplate,
    /// Whether the service decides before the MqttAcls, and can override a Deny. By default, it
    /// decides if no rule matches.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub before_acls: bool,
    /// How long a connection caches a decision; default: 60s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<0, 86_400>")]
    pub cache: Option<String>,
}
