//! `spec.authentication`: external identity providers. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

mod database;
mod ldap;
mod web;

pub use database::{RedisLayout, RedisSource, SaltEncoding, SqlSource};
pub use ldap::{GroupNames, LdapFlavor, LdapSource};
pub use web::{HttpHeader, HttpRequest, HttpResponse, HttpSource, JwtSource, TokenFrom};

pub use crate::released::{CertificateSource, IdentitySource};

/// The certificate field used as the username.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UsernameFrom {
    /// The common name of the subject.
    #[default]
    CommonName,
    /// The whole subject: `CN=pump,OU=field,O=Works`.
    Subject,
}
