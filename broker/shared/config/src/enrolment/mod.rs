//! `[enrolment]`: devices get their certificates from the broker, by EST (RFC 7030). Pure.

mod tokens;

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

pub use tokens::{TokenFileError, TokenLine, TokenSecret, token_lines};

use crate::error::ConfigError;
use crate::path::{KeyPath, Step};
use crate::raw::{RawConfig, is_default};
use crate::validate::{named, range};

/// Ten years.
const LIFETIME_SECONDS_MAX: u32 = 87_600 * 3_600;
/// The connections must fit into the open files that a broker keeps for itself.
const CONNECTIONS_MAX: u32 = 256;

/// `[enrolment]`. A broker without the table issues no certificates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Enrolment {
    /// Address and port of the HTTPS endpoint, which shows the certificate of `[tls]`.
    pub listen: SocketAddr,
    /// The certificate of the CA that signs, followed by its own issuers if it has any.
    pub ca_certificate: PathBuf,
    /// The CA's private key.
    pub ca_key: PathBuf,
    /// Earlier CAs, whose certificates may still be renewed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_ca_file: Option<PathBuf>,
    /// The tokens that devices may show: see [`token_lines`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_file: Option<PathBuf>,
    /// The CAs of the factory certificates that devices may show.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub factory_ca_file: Option<PathBuf>,
    /// Their revocation lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub factory_crl_file: Option<PathBuf>,
    /// The names that are issued; `*` stands for any text. Empty: all names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// How long a certificate is valid, from an hour to ten years; default: 90 days.
    #[serde(default = "default_lifetime_seconds")]
    pub lifetime_seconds: u32,
    /// Whether the base64 of an answer has line breaks; absent: if the request has a `User-Agent`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line_breaks: Option<bool>,
    /// How often devices may ask.
    #[serde(default, skip_serializing_if = "is_default")]
    pub limits: EnrolmentLimits,
}

fn default_lifetime_seconds() -> u32 {
    90 * 86_400
}

/// `[enrolment.limits]`. Each broker counts for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct EnrolmentLimits {
    /// Certificates for one name in an hour.
    pub per_name_per_hour: u32,
    /// Wrong tokens from one address in a minute. Beyond it, none of its tokens is looked at.
    pub failures_per_address_per_minute: u32,
    /// Certificates for all names in a second.
    pub per_second: u32,
    /// Connections that are served at the same time.
    pub connections: u32,
}

impl Default for EnrolmentLimits {
    fn default() -> Self {
        Self {
            per_name_per_hour: 6,
            failures_per_address_per_minute: 10,
            per_second: 50,
            connections: 128,
        }
    }
}

/// The checked table.
pub(crate) fn enrolment(raw: &RawConfig) -> Result<Option<Enrolment>, ConfigError> {
    let Some(table) = &raw.enrolment else { return Ok(None) };
    let at = KeyPath::from("enrolment");
    named(at.join("ca_certificate"), Some(&table.ca_certificate), "a PEM file")?;
    named(at.join("ca_key"), Some(&table.ca_key), "a PEM file")?;
    if table.factory_crl_file.is_some() && table.factory_ca_file.is_none() {
        let expected = "the CA that signs factory_crl_file";
        return Err(ConfigError::Empty { path: at.join("factory_ca_file"), expected });
    }
    if let Some(index) = table.names.iter().position(String::is_empty) {
        let path = at.join("names").join(Step::Index(index));
        return Err(ConfigError::Empty { path, expected: "a name, or a pattern like pump-*" });
    }
    range("enrolment.lifetime_seconds", table.lifetime_seconds, 3_600, LIFETIME_SECONDS_MAX)?;
    let limits = &table.limits;
    for (key, value, max) in [
        ("per_name_per_hour", limits.per_name_per_hour, 100_000),
        ("failures_per_address_per_minute", limits.failures_per_address_per_minute, 100_000),
        ("per_second", limits.per_second, 10_000),
        ("connections", limits.connections, CONNECTIONS_MAX),
    ] {
        range(at.join("limits").join(key), value, 1, max)?;
    }
    Ok(Some(table.clone()))
}
