//! `[[tls.named_certificates]]`: additional certificate chains, selected by SNI. Pure.

use std::collections::HashSet;
use std::net::IpAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::error::ConfigError;
use crate::key_path::{KeyPath, Step};
use crate::name::is_dns_label;
use crate::validate::check_path;

/// Longest DNS name, in bytes. Source: RFC 1035 section 2.3.4.
const SERVER_NAME_BYTES_MAX: usize = 253;

/// A chain that MQTT listeners present instead of `server_certificate` when the SNI name matches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NamedCertificate {
    /// The chain, as a PEM file.
    pub certificate: PathBuf,
    /// The private key, as a PEM file.
    pub key: PathBuf,
    /// The SNI names to match, ignoring case and a trailing dot; `*.` matches one label, and `""`
    /// a client without SNI. Default: the certificate's DNS names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub server_names: Vec<String>,
}

/// An invalid entry in `server_names`.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ServerNameError {
    /// Not a valid SNI name.
    #[error(
        "{path} has {value:?}: use a DNS name, such as \"mqtt.example.com\" or \"*.example.com\"; \
         for clients that connect to an IP address, use \"\""
    )]
    Malformed {
        /// The key's path.
        path: KeyPath,
        /// The configured value.
        value: String,
    },
    /// Two certificates list the same name.
    #[error(
        "{path} has {value:?}, which an earlier certificate also lists: server names must be unique"
    )]
    Twice {
        /// The path of the duplicate.
        path: KeyPath,
        /// The name.
        value: String,
    },
}

/// Validates the entries and normalises their server names.
pub(crate) fn validate(
    table: &KeyPath,
    entries: &mut [NamedCertificate],
) -> Result<(), ConfigError> {
    let mut taken = HashSet::new();
    for (at, entry) in entries.iter_mut().enumerate() {
        let at = table.join("named_certificates").join(Step::Index(at));
        check_path(at.join("certificate"), Some(&entry.certificate), "a PEM file")?;
        check_path(at.join("key"), Some(&entry.key), "a PEM file")?;
        for name in &mut entry.server_names {
            let path = at.join("server_names");
            let plain = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
            if !name.is_empty() && !is_server_name(&plain) {
                return Err(ServerNameError::Malformed { path, value: name.clone() }.into());
            }
            if taken.contains(&plain) {
                return Err(ServerNameError::Twice { path, value: plain }.into());
            }
            *name = plain;
        }
        taken.extend(entry.server_names.iter().cloned());
    }
    Ok(())
}

/// Allows underscores: they are invalid in host names, but private zones use them.
fn is_server_name(name: &str) -> bool {
    let rest = name.strip_prefix("*.").unwrap_or(name);
    name.len() <= SERVER_NAME_BYTES_MAX
        && rest.parse::<IpAddr>().is_err()
        && rest.split('.').all(|label| is_dns_label(&label.replace('_', "a")))
}
