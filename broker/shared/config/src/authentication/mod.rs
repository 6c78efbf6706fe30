//! `[[authentication]]`: the sources of identity, in the order in which they are asked. Pure.

mod database;
mod ldap;
mod validate;
mod web;

#[cfg(test)]
mod validate_test;

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use database::{RedisLayout, RedisSource, SaltEncoding, SqlSource};
pub use ldap::{GroupNames, LdapFlavor, LdapSource};
pub use validate::SOURCES_MAX;
pub(crate) use validate::sources;
pub use web::{HttpRequest, HttpResponse, HttpSource, JwtSource, TokenFrom};

use crate::listener::CertificateUsername;
use crate::raw::is_default;

/// One `[[authentication]]` as it is written. It has exactly one of the tables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RawSource {
    /// A DNS label, unique among the sources.
    pub name: String,
    /// How long an answer is kept, 0 to 86,400; absent: 60.
    pub cache_seconds: Option<u32>,
    /// How long a refusal is kept, 0 to 86,400; absent: 10, or `cache_seconds` if that is less.
    pub refusal_cache_seconds: Option<u32>,
    /// How long connected users stay while the source is down, 0 to 604,800; absent: 3,600.
    pub grace_seconds: Option<u32>,
    /// Most answers that are kept; absent: 100,000.
    pub cache_entries_max: Option<u32>,
    /// How long the source may take to answer, 1 to 60,000; absent: 5,000.
    pub timeout_milliseconds: Option<u32>,
    /// Most questions under way, 1 to 4,096; absent: 32.
    pub requests_max: Option<u32>,
    /// Groups that every user of this source has.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// The listeners that ask this source; empty: all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub listeners: Vec<String>,
    /// Whether the next source is asked after a refusal or a failure, as mosquitto-go-auth does.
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
    /// Client certificates of an outside CA.
    pub certificates: Option<CertificateSource>,
    /// A password file of mosquitto-go-auth.
    pub file: Option<FileSource>,
}

/// A checked source of identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// A DNS label, unique among the sources.
    pub name: String,
    /// How long an answer is kept; zero: not at all.
    pub cache: Duration,
    /// How long a refusal is kept; zero: not at all.
    pub refusal_cache: Duration,
    /// How long connected users stay while the source is down.
    pub grace: Duration,
    /// Most answers that are kept.
    pub cache_entries_max: u32,
    /// How long the source may take to answer.
    pub timeout: Duration,
    /// Most questions under way.
    pub requests_max: u32,
    /// Groups that every user of this source has.
    pub groups: Vec<String>,
    /// The listeners that ask this source; empty: all.
    pub listeners: Vec<String>,
    /// Whether the next source is asked after a refusal or a failure.
    pub continue_on_refusal: bool,
    /// The server and how to ask it.
    pub kind: SourceKind,
}

/// The kinds of sources.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SourceKind {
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
    /// Client certificates of an outside CA.
    Certificates(CertificateSource),
    /// A password file of mosquitto-go-auth.
    File(FileSource),
}

impl SourceKind {
    /// The name of its table.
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
        }
    }
}

/// `[authentication.certificates]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CertificateSource {
    /// The CA's certificates in PEM.
    pub ca_file: PathBuf,
    /// The CA's revocation lists in PEM or DER.
    pub crl_file: Option<PathBuf>,
    /// The part of the certificate that is the user name.
    #[serde(skip_serializing_if = "is_default")]
    pub username_from: CertificateUsername,
    /// Takes the user name from a Subject Alternative Name, or from one of several Common Names.
    #[serde(skip_serializing_if = "is_default")]
    pub identity: Option<crate::CertificateIdentity>,
    /// Whether the CA admits no outside users, but only own users whose record pins the certificate's key.
    #[serde(skip_serializing_if = "is_default")]
    pub pinned_only: bool,
    /// The CA's lists by URL, what a stale list means, and its OCSP responder.
    #[serde(skip_serializing_if = "is_default")]
    pub revocation: crate::RevocationChecks,
}

/// `[authentication.file]`: a password file of mosquitto-go-auth.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FileSource {
    /// The file, with one `name:hash` a line.
    pub path: PathBuf,
    /// How the salt of a `PBKDF2$` hash is written.
    #[serde(skip_serializing_if = "is_default")]
    pub salt_encoding: SaltEncoding,
    /// A service whose `superuser_url` and `acl_url` are asked about the file's users.
    pub superuser: Option<HttpSource>,
}
