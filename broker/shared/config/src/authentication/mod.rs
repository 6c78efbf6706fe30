//! `[[authentication]]`: the external identity providers, in query order. Pure.

mod database;
mod http_template;
mod jwt_http;
mod ldap;
mod validate;

#[cfg(test)]
mod validate_test;

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use database::{RedisLayout, RedisSource, SaltEncoding, SqlSource};
pub use http_template::{
    ATTRIBUTE_PREFIX, HttpAuthorization, HttpTemplate, TemplateMethod, TemplatePurpose,
    replace_placeholders,
};
pub use jwt_http::{HttpRequest, HttpResponse, HttpSource, JwtSource, TokenFrom};
pub use ldap::{GroupNames, LdapFlavor, LdapSource};
pub(crate) use validate::validate_providers;
pub use validate::{SERVICE_ACCOUNT_PROVIDER, SOURCES_MAX};

use crate::listener::CertificateUsername;
use crate::raw::is_default;

/// An `[[authentication]]` entry. Exactly one provider table must be set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RawProvider {
    /// The provider's unique name, a DNS label.
    pub name: String,
    /// How long a response is cached, 0 to 86,400; default: 60.
    pub cache_seconds: Option<u32>,
    /// How long a rejection is cached, 0 to 86,400; default: 10, or `cache_seconds` if lower.
    pub refusal_cache_seconds: Option<u32>,
    /// How long clients stay connected during a provider outage, 0 to 604,800; default: 3,600.
    pub grace_seconds: Option<u32>,
    /// Maximum cached responses; default: 100,000.
    pub cache_entries_max: Option<u32>,
    /// The request timeout, 1 to 60,000; default: 5,000.
    pub timeout_milliseconds: Option<u32>,
    /// Maximum concurrent requests, 1 to 4,096; default: 32.
    pub requests_max: Option<u32>,
    /// Groups assigned to every user of this provider.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// The listeners that use this provider; empty: all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub listeners: Vec<String>,
    /// Whether to try the next provider after a rejection or error, like mosquitto-go-auth.
    #[serde(skip_serializing_if = "is_default")]
    pub continue_on_refusal: bool,
    /// JSON Web Tokens.
    pub jwt: Option<JwtSource>,
    /// A web service.
    pub http: Option<HttpSource>,
    /// PostgreSQL.
    pub postgresql: Option<SqlSource>,
    /// MySQL or MariaDB.
    pub mysql: Option<SqlSource>,
    /// Redis.
    pub redis: Option<RedisSource>,
    /// An LDAP directory.
    pub ldap: Option<LdapSource>,
    /// Client certificates issued by an external CA.
    pub certificates: Option<CertificateSource>,
    /// A mosquitto-go-auth password file.
    pub file: Option<FileProvider>,
    /// A web service that was written for EMQX.
    pub http_template: Option<HttpTemplate>,
    /// Accepts every client without checking a password, unless it uses a built-in user's name.
    #[serde(skip_serializing_if = "is_default")]
    pub accept_all: bool,
    /// For databases with EMQX's hexadecimal hashes: the digest algorithm, and `prefix`, `suffix`,
    /// `none` or the number of PBKDF2 iterations, as in `md5:suffix` or `sha256:4096`.
    pub hash_scheme: Option<String>,
    /// For databases that EMQX used: the only fields that are read, by their exact names. Choose from
    /// `password_hash`, `password`, `salt`, `is_superuser`, `clientid_override` and `acl`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub emqx_fields: Vec<String>,
    /// A web service that authorises this provider's users.
    pub authorization: Option<HttpAuthorization>,
}

/// The validated settings of an identity provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderConfig {
    /// The provider's unique name, a DNS label.
    pub name: String,
    /// How long a response is cached; zero disables caching.
    pub cache: Duration,
    /// How long a rejection is cached; zero disables caching.
    pub refusal_cache: Duration,
    /// How long clients stay connected during a provider outage.
    pub grace: Duration,
    /// Maximum cached responses.
    pub cache_entries_max: u32,
    /// The request timeout.
    pub timeout: Duration,
    /// Maximum concurrent requests.
    pub requests_max: u32,
    /// Groups assigned to every user of this provider.
    pub groups: Vec<String>,
    /// The listeners that use this provider; empty: all.
    pub listeners: Vec<String>,
    /// Whether to try the next provider after a rejection or error.
    pub continue_on_refusal: bool,
    /// The provider type and its settings.
    pub kind: ProviderKind,
    /// The scheme of a database's hexadecimal hashes.
    pub hash_scheme: Option<String>,
    /// The only fields of a database that are read; empty: all.
    pub emqx_fields: Vec<String>,
    /// A web service that authorises this provider's users.
    pub authorization: Option<HttpAuthorization>,
}

impl ProviderConfig {
    /// The settings for the requests of [`Self::authorization`].
    pub fn for_authorization(&self) -> Option<Self> {
        let cache =
            Duration::from_secs(self.authorization.as_ref()?.cache_seconds.unwrap_or(60).into());
        Some(Self { cache, refusal_cache: cache, ..self.clone() })
    }
}

/// An identity provider's type, with its settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProviderKind {
    /// JSON Web Tokens.
    Jwt(JwtSource),
    /// A web service.
    Http(HttpSource),
    /// PostgreSQL.
    Postgresql(SqlSource),
    /// MySQL or MariaDB.
    Mysql(SqlSource),
    /// Redis.
    Redis(RedisSource),
    /// An LDAP directory.
    Ldap(LdapSource),
    /// Client certificates issued by an external CA.
    Certificates(CertificateSource),
    /// A mosquitto-go-auth password file.
    File(FileProvider),
    /// A web service that was written for EMQX.
    HttpTemplate(HttpTemplate),
    /// Every username, without a password check.
    AcceptAll,
}

impl ProviderKind {
    /// Returns the name of the provider's TOML table.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Jwt(_) => "jwt",
            Self::Http(_) => "http",
            Self::Postgresql(_) => "postgresql",
            Self::Mysql(_) => "mysql",
            Self::Redis(_) => "redis",
            Self::Ldap(_) => "ldap",
            Self::Certificates(_) => "certificates",
            Self::File(_) => "file",
            Self::HttpTemplate(_) => "http_template",
            Self::AcceptAll => "accept_all",
        }
    }
}

/// `[authentication.certificates]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CertificateSource {
    /// The CA's certificates in PEM.
    pub ca_file: PathBuf,
    /// The CA's CRLs in PEM or DER.
    pub crl_file: Option<PathBuf>,
    /// The certificate field used as the username.
    #[serde(skip_serializing_if = "is_default")]
    pub username_from: CertificateUsername,
    /// Takes the username from a Subject Alternative Name, or from one of several Common Names.
    #[serde(skip_serializing_if = "is_default")]
    pub identity: Option<crate::CertificateIdentity>,
    /// Whether to accept only built-in users that pin the certificate's key, and no external users.
    #[serde(skip_serializing_if = "is_default")]
    pub pinned_only: bool,
    /// CRL download, stale CRL and OCSP settings.
    #[serde(skip_serializing_if = "is_default")]
    pub revocation: crate::RevocationChecks,
}

/// `[authentication.file]`: a mosquitto-go-auth password file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FileProvider {
    /// The file, with one `name:hash` per line.
    pub path: PathBuf,
    /// The salt encoding of `PBKDF2$` hashes.
    #[serde(skip_serializing_if = "is_default")]
    pub salt_encoding: SaltEncoding,
    /// A service whose `superuser_url` and `acl_url` authorise the file's users.
    pub superuser: Option<HttpSource>,
}
