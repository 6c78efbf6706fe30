//! `[[tls.named_certificates]]`: more certificate chains, chosen by the client's server name. Pure.

use std::collections::HashSet;
use std::net::IpAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::error::ConfigError;
use crate::name::is_label;
use crate::path::{KeyPath, Step};
use crate::validate::named;

/// Longest DNS name, in bytes. Source: RFC 1035 section 2.3.4.
const SERVER_NAME_BYTES_MAX: usize = 253;

/// A chain that MQTT listeners show, in place of `server_certificate`, to clients that ask for one of
/// its names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NamedCertificate {
    /// The chain, as a PEM file.
    pub certificate: PathBuf,
    /// Its private key, as a PEM file.
    pub key: PathBuf,
    /// The names (SNI) that it is shown for; `*.` stands for one label. Empty: the DNS names in the
    /// certificate. A checked configuration has them in lower case, without a dot at the end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub server_names: Vec<String>,
}

/// What is wrong with one of `server_names`.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ServerNameError {
    /// No client can ask for it.
    #[error(
        "{path} has {value:?}: write a DNS name, as \"mqtt.example.com\" or \"*.example.com\"; \
         clients send no address or port as their server name"
    )]
    Malformed {
        /// Where it stands.
        path: KeyPath,
        /// As written.
        value: String,
    },
    /// Two certificates are for one name.
    #[error("{path} has {value:?}, as an earlier certificate has: give each name one certificate")]
    Twice {
        /// Where it stands the second time.
        path: KeyPath,
        /// The name.
        value: String,
    },
}

/// Checks the entries of the table at this path, and gives their names the plain form.
pub(crate) fn validate(
    table: &KeyPath,
    entries: &mut [NamedCertificate],
) -> Result<(), ConfigError> {
    let mut taken = HashSet::new();
    for (at, entry) in entries.iter_mut().enumerate() {
        let at = table.join("named_certificates").join(Step::Index(at));
        named(at.join("certificate"), Some(&entry.certificate), "a PEM file")?;
        named(at.join("key"), Some(&entry.key), "a PEM file")?;
        for name in &mut entry.server_names {
            let path = at.join("server_names");
            let plain = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
            if !is_server_name(&plain) {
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

/// Underscores are not in host names, but private zones have them and clients send them.
fn is_server_name(name: &str) -> bool {
    let rest = name.strip_prefix("*.").unwrap_or(name);
    name.len() <= SERVER_NAME_BYTES_MAX
        && rest.parse::<IpAddr>().is_err()
        && rest.split('.').all(|label| is_label(&label.replace('_', "a")))
}
