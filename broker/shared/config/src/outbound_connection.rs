//! Secrets, TLS settings and addresses of the servers that a broker connects to. Pure.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::raw::is_default;

/// A secret value: `"text"` or `{ file = "path" }`. It is redacted in debug output.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(untagged, deny_unknown_fields, expecting = "expected \"text\" or { file = \"path\" }")]
pub enum Secret {
    /// The value itself.
    Text(String),
    /// A file that contains the value. Changes apply without a restart.
    File {
        /// The path. A final line break in the file is not part of the value.
        file: PathBuf,
    },
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(_) => f.write_str("Secret(redacted)"),
            Self::File { file } => write!(f, "Secret({})", file.display()),
        }
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

/// TLS settings for an outgoing connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RemoteTls {
    /// How the server is verified.
    #[serde(skip_serializing_if = "is_default")]
    pub mode: TlsMode,
    /// CA certificates in PEM; default: the system trust store.
    pub ca_file: Option<PathBuf>,
    /// The broker's client certificate in PEM, with `key_file`.
    pub certificate_file: Option<PathBuf>,
    /// The client certificate's private key in PEM.
    pub key_file: Option<PathBuf>,
}

/// The server verification mode, named after PostgreSQL's `sslmode`.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum TlsMode {
    /// Verifies the certificate chain and the host name.
    #[default]
    VerifyFull,
    /// Verifies the certificate chain only.
    VerifyCa,
    /// TLS without certificate verification.
    Require,
    /// No TLS, except that `https` and `ldaps` URLs still use fully verified TLS.
    Disable,
}

/// Splits `host`, `host:port` or `[v6]:port`; `None` if `address` is none of them.
pub fn host_and_port(address: &str, default_port: u16) -> Option<(&str, u16)> {
    let (host, rest) = match address.strip_prefix('[') {
        Some(rest) => rest.split_once(']')?,
        None => address.split_at(address.find(':').unwrap_or(address.len())),
    };
    let port = if rest.is_empty() { default_port } else { rest.strip_prefix(':')?.parse().ok()? };
    let is_host = host.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._:".contains(&b));
    (is_host && !host.is_empty() && port > 0).then_some((host, port))
}

/// Returns a URL's scheme and host; `None` if it is malformed or contains credentials.
pub(crate) fn scheme_and_host(url: &str) -> Option<(&str, &str)> {
    let (scheme, rest) = url.split_once("://")?;
    let (host, _) = host_and_port(rest.split(['/', '?']).next()?, 1)?;
    url.bytes().all(|b| b.is_ascii_graphic()).then_some((scheme, host))
}

impl RemoteTls {
    /// Whether `url` may be requested. Plain HTTP needs a loopback host or [`TlsMode::Disable`].
    pub fn allows_url(&self, url: &str) -> bool {
        match scheme_and_host(url) {
            Some(("https", _) | ("http", "localhost")) => true,
            Some(("http", host)) => {
                self.mode == TlsMode::Disable
                    || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
            }
            _ => false,
        }
    }
}
