//! `spec.console`: the console's port, Service and login settings. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{GatewayRef, ListenerService, Proxy};
use crate::reference::SecretKeyRef;
use crate::remote::RemoteTls;
use crate::schema;

/// The console's port and login settings.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.port) || (self.port >= 1024 && self.port <= 65535 && !(self.port in [7883, 8443]))",
     "message": "port must be from 1024 to 65535, and neither 7883 (between brokers) nor 8443 (admin API)"},
    {"rule": "!has(self.protocol) || self.protocol == 'https' || \
         (has(self.acknowledgePlaintext) && self.acknowledgePlaintext)",
     "message": "logins would cross the network as plain text: use protocol https, or set acknowledgePlaintext: true"},
    {"rule": "!has(self.oidc) || has(self.externalURL)",
     "message": "oidc needs externalURL: specify the console's URL, to which the provider redirects after login"},
]))]
#[serde(rename_all = "camelCase")]
pub struct Console {
    /// The brokers' port, and the default of `service.port`; default: 8445, or a free port in local mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<i32>,
    /// The protocol. `https` uses the brokers' server certificate.
    #[serde(default)]
    pub protocol: ConsoleProtocol,
    /// Must be true for `http`, such as behind an ingress that terminates TLS.
    #[serde(default)]
    pub acknowledge_plaintext: bool,
    /// Settings of the `<cluster>-console` Service.
    #[serde(default)]
    pub service: ListenerService,
    /// The proxies that report a client's address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<Proxy>,
    /// A Gateway that routes to the Service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<GatewayRef>,
    /// The public URL for links and OIDC, including any sub-path: `https://ops.example/mqtt`.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "externalURL")]
    #[schemars(schema_with = "schema::url")]
    pub external_url: Option<String>,
    /// Whether the admin API rejects changes to users, groups and roles, leaving them to manifests.
    #[serde(default)]
    pub read_only: bool,
    /// OpenID Connect login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oidc: Option<ConsoleOidc>,
}

/// An OpenID Connect provider. It must allow `externalURL` with `/v1/oidc/callback` as a redirect URI.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ConsoleOidc {
    /// The issuer URL, used for OIDC discovery.
    #[schemars(schema_with = "schema::url")]
    pub issuer: String,
    /// The OAuth client ID.
    #[serde(rename = "clientID")]
    #[schemars(schema_with = "schema::text::<256>")]
    pub client_id: String,
    /// The OAuth client secret; default key: `clientSecret`. Omit for a public client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_secret_ref: Option<SecretKeyRef>,
    /// Scopes requested in addition to `openid`; default: `profile` and `email`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 256)))]
    pub scopes: Option<Vec<String>>,
    /// The claim that identifies the user in the audit trail; default: `sub`. Use dots for nested
    /// claims.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<256>")]
    pub username_claim: Option<String>,
    /// The groups claim; default: `groups`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<256>")]
    pub groups_claim: Option<String>,
    /// Groups by role. Users get their highest matching role, and are rejected without one.
    #[serde(default)]
    pub roles: ConsoleRoles,
    /// Individual users by role, matched against `usernameClaim`. An email address must be verified
    /// by the provider.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<ConsoleRoles>,
    /// TLS settings for the provider.
    #[serde(default)]
    pub tls: RemoteTls,
}

/// The protocol of the console port.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum ConsoleProtocol {
    /// HTTP over TLS.
    #[default]
    Https,
    /// HTTP, unencrypted.
    Http,
}

/// Group names or usernames, by role.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ConsoleRoles {
    /// Viewers have read-only access, without payloads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 256)))]
    pub viewer: Vec<String>,
    /// Operators also see payloads, and act on clients and messages.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 256)))]
    pub operator: Vec<String>,
    /// Administrators have full access.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 256)))]
    pub administrator: Vec<String>,
}
