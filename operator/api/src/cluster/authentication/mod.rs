//! `spec.authentication`: external identity providers. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::{ClientOcsp, WhenStale};
use crate::reference::SecretKeyRef;
use crate::schema;

mod database;
mod http_template;
mod ldap;
mod web;

pub use database::{RedisLayout, RedisSource, SaltEncoding, SqlSource};
pub use http_template::{HttpAuthorization, HttpTemplate, TemplateMethod};
pub use ldap::{GroupNames, LdapFlavor, LdapSource};
pub use web::{HttpHeader, HttpRequest, HttpResponse, HttpSource, JwtSource, TokenFrom};

/// An external identity provider. Exactly one provider type must be set.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "(has(self.jwt) ? 1 : 0) + (has(self.http) ? 1 : 0) + \
         (has(self.postgresql) ? 1 : 0) + (has(self.mysql) ? 1 : 0) + \
         (has(self.redis) ? 1 : 0) + (has(self.ldap) ? 1 : 0) + \
         (has(self.certificates) ? 1 : 0) + (has(self.httpTemplate) ? 1 : 0) + \
              (has(self.acceptAll) && self.acceptAll ? 1 : 0) == 1",
     "message": "an identity provider requires exactly one of jwt, http, postgresql, mysql, redis, \
         ldap, certificates, httpTemplate and acceptAll: use a separate entry for each"},
    {"rule": "self.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')",
     "message": "an identity provider's name consists of lower-case letters, digits and - between them"},
    {"rule": "!has(self.postgresql) || self.postgresql.query.contains('$1')",
     "message": "postgresql.query must contain $1 for the username, without quotes"},
    {"rule": "!has(self.mysql) || self.mysql.query.contains('?')",
     "message": "mysql.query must contain ? for the username, without quotes"},
]))]
#[serde(rename_all = "camelCase")]
pub struct IdentitySource {
    /// The provider's name in logs, metrics and access checks. Its users' sessions are bound to it.
    #[schemars(schema_with = "schema::text::<63>")]
    pub name: String,
    /// How long a response is cached; default: 60s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<0, 86_400>")]
    pub cache: Option<String>,
    /// How long a rejection is cached; default: 10s, or `cache` if lower.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<0, 86_400>")]
    pub refusal_cache: Option<String>,
    /// How long clients stay connected during a provider outage; default: 1h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<0, 604_800>")]
    pub grace: Option<String>,
    /// The request timeout; default: 5s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<1, 60>")]
    pub timeout: Option<String>,
    /// Maximum cached responses per broker; default: 100,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000_000))]
    pub cache_entries_max: Option<u32>,
    /// Maximum concurrent requests per broker; default: 32.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 4096))]
    pub requests_max: Option<u32>,
    /// Groups assigned to every user of this provider.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::outside_groups")]
    pub groups: Vec<String>,
    /// The listeners that use this provider; default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::listener_names")]
    pub listeners: Vec<String>,
    /// Whether to try the next provider after a rejection or error.
    #[serde(default)]
    pub continue_on_refusal: bool,
    /// JSON Web Tokens, such as those of an OpenID Connect provider.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jwt: Option<JwtSource>,
    /// A web service that checks passwords.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<HttpSource>,
    /// Password hashes in PostgreSQL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub postgresql: Option<SqlSource>,
    /// Password hashes in MySQL or MariaDB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mysql: Option<SqlSource>,
    /// Password hashes in Redis.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redis: Option<RedisSource>,
    /// An LDAP directory, or Active Directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ldap: Option<LdapSource>,
    /// Client certificates issued by an external CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates: Option<CertificateSource>,
    /// A web service that was written for EMQX.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http_template: Option<HttpTemplate>,
    /// Accepts every client without checking a password, unless it uses an MqttUser's username.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_all: bool,
    /// For databases with EMQX's hexadecimal hashes: the digest algorithm, and `prefix`, `suffix`,
    /// `none` or the number of PBKDF2 iterations, as in `md5:suffix` or `sha256:4096`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::text::<32>")]
    pub hash_scheme: Option<String>,
    /// For databases that EMQX used: the only fields that are read, by their exact names. Choose from
    /// `password_hash`, `password`, `salt`, `is_superuser`, `clientid_override` and `acl`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 6), inner(length(max = 32)))]
    pub emqx_fields: Vec<String>,
    /// A web service that authorises this provider's users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authorization: Option<HttpAuthorization>,
}

/// Client certificates issued by an external CA.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.crlRefresh) || has(self.crlURLs)",
     "message": "crlRefresh requires crlURLs: set them, or remove crlRefresh"},
    {"rule": "!has(self.whenStale) || has(self.crlURLs) || has(self.crlSecretRef)",
     "message": "whenStale requires a CRL: set crlURLs or crlSecretRef, or remove whenStale"},
]))]
#[serde(rename_all = "camelCase")]
pub struct CertificateSource {
    /// The CA's certificates in PEM; default key: `ca.crt`.
    pub ca_secret_ref: SecretKeyRef,
    /// The CA's CRLs in PEM or DER; default key: `ca.crl`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crl_secret_ref: Option<SecretKeyRef>,
    /// CRL download URLs. The CRL issuers must be in `caSecretRef`.
    #[serde(default, skip_serializing_if = "Vec::is_empty", rename = "crlURLs")]
    #[schemars(schema_with = "schema::urls")]
    pub crl_urls: Vec<String>,
    /// Maximum interval between CRL downloads; default: 1h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<1, 604_800>")]
    pub crl_refresh: Option<String>,
    /// Handling of a CRL past its next update; default: Refuse with `crlSecretRef`, else Keep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when_stale: Option<WhenStale>,
    /// The CA's OCSP responder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ocsp: Option<ClientOcsp>,
    /// The certificate field used as the username.
    #[serde(default)]
    pub username_from: UsernameFrom,
    /// Takes the username from a Subject Alternative Name, or from one of several Common Names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<CertificateIdentity>,
    /// Groups assigned to every certificate holder, in addition to the provider's `groups`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::outside_groups")]
    pub groups: Vec<String>,
    /// This CA's cert-manager issuer, for use in an MqttUser's `x509.issuerRef`. The provider then
    /// accepts only those users, each with its own key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<crate::IssuerRef>,
}

/// Selects the client certificate field used as the username.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateIdentity {
    /// The certificate field. Of several values, the first that matches `pattern` is used.
    pub field: CertificateField,
    /// A pattern with one `*` that captures the username, such as `spiffe://example.org/device/*`;
    /// default: `*`, the whole value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 2048))]
    pub pattern: Option<String>,
}

/// A certificate field that contains a name.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CertificateField {
    /// A Common Name of the subject.
    #[default]
    CommonName,
    /// A Common Name, searching from the last, which is the most specific in Active Directory.
    LastCommonName,
    /// All Common Names, joined with commas as in EMQX.
    AllCommonNames,
    /// A DNS name in the Subject Alternative Name, in lower case.
    #[serde(rename = "DNS")]
    Dns,
    /// A URI in the Subject Alternative Name, such as a SPIFFE ID.
    #[serde(rename = "URI")]
    Uri,
    /// An email address in the Subject Alternative Name, with its domain in lower case.
    Email,
}

/// The certificate field used as the username.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UsernameFrom {
    /// The common name of the subject.
    #[default]
    CommonName,
    /// The whole subject: `CN=pump,OU=field,O=Works`.
    Subject,
}
