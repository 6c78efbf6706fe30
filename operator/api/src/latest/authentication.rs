//! `spec.authentication`. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::authentication::{
    HttpSource, JwtSource, LdapSource, RedisSource, SqlSource, UsernameFrom,
};
use crate::cluster::{ClientOcsp, WhenStale};
use crate::reference::SecretKeyRef;
use crate::schema;

/// A source of identity. It has exactly one kind.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "(has(self.jwt) ? 1 : 0) + (has(self.http) ? 1 : 0) + \
         (has(self.postgresql) ? 1 : 0) + (has(self.mysql) ? 1 : 0) + \
         (has(self.redis) ? 1 : 0) + (has(self.ldap) ? 1 : 0) + \
         (has(self.certificates) ? 1 : 0) == 1",
     "message": "a source takes exactly one of jwt, http, postgresql, mysql, redis, ldap and certificates: make one entry for each"},
    {"rule": "self.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')",
     "message": "a source's name consists of lower-case letters, digits and - between them"},
    {"rule": "!has(self.postgresql) || self.postgresql.query.contains('$1')",
     "message": "postgresql.query must use the user name: write $1 for it, without quotes"},
    {"rule": "!has(self.mysql) || self.mysql.query.contains('?')",
     "message": "mysql.query must use the user name: write ? for it, without quotes"},
]))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct IdentitySource {
    /// The source's name in logs, metrics and explanations. Sessions of its users are bound to it.
    #[schemars(schema_with = "schema::text::<63>")]
    pub name: String,
    /// How long an answer is kept; default: 60s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<0, 86_400>")]
    pub cache: Option<String>,
    /// How long a refusal is kept; default: 10s, or `cache` if that is less.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<0, 86_400>")]
    pub refusal_cache: Option<String>,
    /// How long connected users stay while the source is down; default: 1h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<0, 604_800>")]
    pub grace: Option<String>,
    /// How long the source may take to answer; default: 5s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<1, 60>")]
    pub timeout: Option<String>,
    /// How many answers each broker keeps; default: 100,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000_000))]
    pub cache_entries_max: Option<u32>,
    /// How many requests of each broker may be under way; default: 32.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 4096))]
    pub requests_max: Option<u32>,
    /// Groups that every user of this source has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::outside_groups")]
    pub groups: Vec<String>,
    /// The listeners that ask this source; default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::listener_names")]
    pub listeners: Vec<String>,
    /// Whether the next source is asked after a refusal or a failure.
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
    /// Client certificates of your own CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates: Option<CertificateSource>,
}

/// Client certificates of an outside CA.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.crlRefresh) || has(self.crlURLs)",
     "message": "crlRefresh is about crlURLs: set those too, or leave it out"},
    {"rule": "!has(self.whenStale) || has(self.crlURLs) || has(self.crlSecretRef)",
     "message": "whenStale is about revocation lists: set crlURLs or crlSecretRef, or leave it out"},
]))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct CertificateSource {
    /// The CA's certificates in PEM; default key: `ca.crt`.
    pub ca_secret_ref: SecretKeyRef,
    /// The CA's revocation lists in PEM or DER; default key: `ca.crl`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crl_secret_ref: Option<SecretKeyRef>,
    /// Where brokers fetch revocation lists. Who signs them must be in `caSecretRef`.
    #[serde(default, skip_serializing_if = "Vec::is_empty", rename = "crlURLs")]
    #[schemars(schema_with = "schema::urls")]
    pub crl_urls: Vec<String>,
    /// The longest time between two fetches of a list; default: 1h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<1, 604_800>")]
    pub crl_refresh: Option<String>,
    /// What a list past its next update means; default: Refuse with `crlSecretRef`, else Keep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when_stale: Option<WhenStale>,
    /// The CA's OCSP responder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ocsp: Option<ClientOcsp>,
    /// The part of the certificate that is the user name.
    #[serde(default)]
    pub username_from: UsernameFrom,
    /// Takes the user name from a Subject Alternative Name, or from one of several Common Names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<CertificateIdentity>,
    /// Groups that every holder of a certificate has, beside the source's `groups`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::outside_groups")]
    pub groups: Vec<String>,
    /// The cert-manager issuer of this CA, which MqttUsers may then name in `x509.issuerRef`. The source admits only
    /// those users, each with its own key, and no other holder of a certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<crate::IssuerRef>,
}

/// Selects the user name among the names of a client certificate.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateIdentity {
    /// The kind of name. If the certificate has several, the first that matches `pattern` is used.
    pub field: CertificateField,
    /// The form of the name, with one `*` for the part that becomes the user name, such as
    /// `spiffe://example.org/device/*`; default: `*`, the whole name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 2048))]
    pub pattern: Option<String>,
}

/// A kind of name in a certificate.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CertificateField {
    /// A Common Name of the subject.
    #[default]
    CommonName,
    /// The same, starting with the last, which is the most specific in Active Directory.
    LastCommonName,
    /// A DNS name in the Subject Alternative Name, in lower case.
    #[serde(rename = "DNS")]
    Dns,
    /// A URI in the Subject Alternative Name, such as a SPIFFE ID.
    #[serde(rename = "URI")]
    Uri,
    /// An email address in the Subject Alternative Name, with its domain in lower case.
    Email,
}
