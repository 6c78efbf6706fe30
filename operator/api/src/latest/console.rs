//! `spec.console`. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::{ConsoleProtocol, ConsoleRoles, ListenerService};
use crate::reference::SecretKeyRef;
use crate::remote::RemoteTls;
use crate::schema;

/// The console's port on every broker, and the ways to log in there.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.port) || (self.port >= 1024 && self.port <= 65535 && !(self.port in [7883, 8443]))",
     "message": "port must be from 1024 to 65535, and neither 7883 (between brokers) nor 8443 (admin API)"},
    {"rule": "!has(self.protocol) || self.protocol == 'https' || \
         (has(self.acknowledgePlaintext) && self.acknowledgePlaintext)",
     "message": "logins would cross the network as plain text: use protocol https, or set acknowledgePlaintext: true"},
    {"rule": "!has(self.oidc) || has(self.externalURL)",
     "message": "oidc needs externalURL: give the console's URL, to which the provider sends people back"},
]))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Console {
    /// The port of the brokers and of the Service; default: 8445, and any free one in laptop mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<i32>,
    /// What the port speaks. `https` shows the brokers' server certificate.
    #[serde(default)]
    pub protocol: ConsoleProtocol,
    /// Must be true for `http`, as behind an ingress that ends TLS.
    #[serde(default)]
    pub acknowledge_plaintext: bool,
    /// The Service `<cluster>-console` in front of it.
    #[serde(default)]
    pub service: ListenerService,
    /// The URL that people open, with its sub-path: `https://ops.example/mqtt`. Links and OIDC use it.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "externalURL")]
    #[schemars(schema_with = "schema::url")]
    pub external_url: Option<String>,
    /// Whether the admin API refuses edits of users, groups and roles, so that only manifests make them.
    #[serde(default)]
    pub read_only: bool,
    /// Login at an OpenID Connect provider.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oidc: Option<ConsoleOidc>,
}

/// An OpenID Connect provider. It must allow `externalURL` with `/v1/oidc/callback` as a redirect URI.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ConsoleOidc {
    /// The provider's URL. The brokers find the rest by discovery.
    #[schemars(schema_with = "schema::url")]
    pub issuer: String,
    /// The console's name at the provider.
    #[serde(rename = "clientID")]
    #[schemars(schema_with = "schema::text::<256>")]
    pub client_id: String,
    /// The console's secret at the provider; default key: `clientSecret`. A public client has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_secret_ref: Option<SecretKeyRef>,
    /// The scopes that are asked for beside `openid`; default: `profile` and `email`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 256)))]
    pub scopes: Option<Vec<String>>,
    /// The claim that names a person in the audit trail; default: `sub`. Dots lead into nested objects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<256>")]
    pub username_claim: Option<String>,
    /// The claim with the groups; default: `groups`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<256>")]
    pub groups_claim: Option<String>,
    /// The groups of each role. A person gets the highest role that fits, and is refused without one.
    #[serde(default)]
    pub roles: ConsoleRoles,
    /// The individual users of each role, by the value of `usernameClaim`. An email address counts only
    /// if the provider has verified it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<ConsoleRoles>,
    /// TLS towards the provider.
    #[serde(default)]
    pub tls: RemoteTls,
}
