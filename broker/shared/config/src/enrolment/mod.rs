//! `[enrolment]`: settings for device certificate enrolment over EST (RFC 7030). Pure.

mod tokens;

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

pub use tokens::{TokenFileError, TokenLine, TokenSecret, token_lines};

use crate::error::ConfigError;
use crate::key_path::{KeyPath, Step};
use crate::raw::{RawConfig, is_default};
use crate::validate::{check_path, check_range};

/// Ten years.
const LIFETIME_SECONDS_MAX: u32 = 87_600 * 3_600;
/// Must fit within the file descriptors that the broker reserves for itself.
const CONNECTIONS_MAX: u32 = 256;

/// `[enrolment]`. A broker without the table issues no certificates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Enrolment {
    /// Listen address of the HTTPS endpoint, which uses the `[tls]` certificate.
    pub listen: SocketAddr,
    /// The issuing CA's certificate, followed by its chain, if any.
    pub ca_certificate: PathBuf,
    /// The CA's private key.
    pub ca_key: PathBuf,
    /// Earlier CAs, whose certificates may still be renewed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_ca_file: Option<PathBuf>,
    /// Enrolment tokens, one `TOKEN name=PATTERN [expires=TIME] [once]` per line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_file: Option<PathBuf>,
    /// CAs whose factory certificates authenticate devices.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub factory_ca_file: Option<PathBuf>,
    /// CRLs of the factory CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub factory_crl_file: Option<PathBuf>,
    /// Allowed certificate names, with `*` as a wildcard; empty: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// How long a certificate is valid, from an hour to ten years; default: 90 days.
    #[serde(default = "default_lifetime_seconds")]
    pub lifetime_seconds: u32,
    /// Whether Base64 responses are line-wrapped; default: if the request has a `User-Agent`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line_breaks: Option<bool>,
    /// Whether `trusted_proxies` must send a PROXY protocol header, version 1 or 2.
    #[serde(default, skip_serializing_if = "is_default")]
    pub proxy_protocol: bool,
    /// Addresses or CIDRs of the proxies that may report a client's address. Other peers are direct
    /// clients. If empty, every peer must send a PROXY protocol header, and is trusted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub trusted_proxies: crate::TrustedProxies,
    /// Enrolment rate limits.
    #[serde(default, skip_serializing_if = "is_default")]
    pub limits: EnrolmentLimits,
}

impl Enrolment {
    /// The proxy settings.
    #[must_use]
    pub const fn proxy(&self) -> crate::Proxy<'_> {
        let (protocol, trusted) = (self.proxy_protocol, &self.trusted_proxies);
        crate::Proxy { protocol, forwarded_header: None, trusted }
    }
}

fn default_lifetime_seconds() -> u32 {
    90 * 86_400
}

/// `[enrolment.limits]`. The limits apply per broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct EnrolmentLimits {
    /// Maximum certificates per name per hour.
    pub per_name_per_hour: u32,
    /// Maximum invalid tokens per address per minute; further tokens are rejected unchecked.
    pub failures_per_address_per_minute: u32,
    /// Maximum certificates per second, in total.
    pub per_second: u32,
    /// Maximum concurrent connections.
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

/// Validates `[enrolment]`.
pub(crate) fn validate_enrolment(raw: &RawConfig) -> Result<Option<Enrolment>, ConfigError> {
    let Some(table) = &raw.enrolment else { return Ok(None) };
    let at = KeyPath::from("enrolment");
    check_path(at.join("ca_certificate"), Some(&table.ca_certificate), "a PEM file")?;
    check_path(at.join("ca_key"), Some(&table.ca_key), "a PEM file")?;
    if table.factory_crl_file.is_some() && table.factory_ca_file.is_none() {
        let expected = "the CA that signs factory_crl_file";
        return Err(ConfigError::Empty { path: at.join("factory_ca_file"), expected });
    }
    if let Some(index) = table.names.iter().position(String::is_empty) {
        let path = at.join("names").join(Step::Index(index));
        return Err(ConfigError::Empty { path, expected: "a name, or a pattern like pump-*" });
    }
    check_range("enrolment.lifetime_seconds", table.lifetime_seconds, 3_600, LIFETIME_SECONDS_MAX)?;
    table.proxy().validate("enrolment.trusted_proxies")?;
    let limits = &table.limits;
    for (key, value, max) in [
        ("per_name_per_hour", limits.per_name_per_hour, 100_000),
        ("failures_per_address_per_minute", limits.failures_per_address_per_minute, 100_000),
        ("per_second", limits.per_second, 10_000),
        ("connections", limits.connections, CONNECTIONS_MAX),
    ] {
        check_range(at.join("limits").join(key), value, 1, max)?;
    }
    Ok(Some(table.clone()))
}
