//! `[console]`: where a broker serves the console, and under which names. Pure.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::error::ConfigError;
use crate::path::{KeyPath, Step};
use crate::raw::is_default;
use crate::validate::well_formed;

/// Endings of names that nobody can register, so no foreign page has one.
const PRIVATE_DOMAINS: [&str; 5] = [".localhost", ".local", ".internal", ".home.arpa", ".svc"];

/// `[console]`. The admin port of a cluster serves the page also without this table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Console {
    /// Address and port of the console and its admin API; port 0 takes a free one, which is then
    /// logged. Absent: the console has no port of its own.
    #[serde(skip_serializing_if = "is_default")]
    pub listen: Option<SocketAddr>,
    /// Whether that port speaks HTTPS, with the certificate of `[tls]`.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: bool,
    /// Must be `true` for plain HTTP on an address that other machines reach, as behind an ingress.
    #[serde(skip_serializing_if = "is_default")]
    pub acknowledge_plaintext: bool,
    /// The URL that people open, with its sub-path: `https://example.com/mqtt/`. Links and OIDC use it.
    #[serde(skip_serializing_if = "is_default")]
    pub external_url: Option<String>,
    /// Further host names under which the port is reached, without ports.
    #[serde(skip_serializing_if = "is_default")]
    pub hosts: Vec<String>,
    /// Whether the admin API refuses edits of users, groups and roles.
    #[serde(skip_serializing_if = "is_default")]
    pub read_only: bool,
    /// Login at an OpenID Connect provider.
    #[serde(skip_serializing_if = "is_default")]
    pub oidc: Option<crate::ConsoleOidc>,
}

impl Console {
    /// `external_url`, ending in `/`.
    #[must_use]
    pub fn base_url(&self) -> Option<String> {
        self.external_url.as_ref().map(|url| format!("{}/", url.trim_end_matches('/')))
    }

    /// Whether the port answers a request with this `Host` header.
    ///
    /// A foreign page can point its own name at this machine (DNS rebinding), so public names must be
    /// configured. TLS refuses such a page by itself. A port that is open to the network and names no
    /// host takes all, because its ingress is unknown.
    #[must_use]
    pub fn serves_host(&self, header: &str) -> bool {
        let external = self.external_url.as_deref().and_then(authority).and_then(host_of);
        let mut known = self.hosts.iter().map(String::as_str).chain(external).peekable();
        if self.tls || (!self.is_on_loopback() && known.peek().is_none()) {
            return true;
        }
        let Some(host) = host_of(header).map(str::to_ascii_lowercase) else { return false };
        host.parse::<IpAddr>().is_ok()
            || !host.contains('.')
            || PRIVATE_DOMAINS.iter().any(|domain| host.ends_with(domain))
            || known.any(|name| name.eq_ignore_ascii_case(&host))
    }

    fn is_on_loopback(&self) -> bool {
        self.listen.is_some_and(|listen| listen.ip().to_canonical().is_loopback())
    }

    /// Checks the keys of this table.
    ///
    /// # Errors
    /// The key to change.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if let Some(listen) = self.listen {
            let is_safe = self.tls || self.acknowledge_plaintext || self.is_on_loopback();
            let advice = "other machines reach it, and logins would cross the network as plain \
                          text; set console.tls or console.acknowledge_plaintext to true, or use \
                          127.0.0.1";
            well_formed(is_safe, "console.listen", &listen.to_string(), advice)?;
        }
        if let Some(url) = &self.external_url {
            let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._~:/[]%".contains(c);
            let holds = url.chars().all(is_plain) && authority(url).and_then(host_of).is_some();
            let advice = "write an http:// or https:// URL without credentials, query and \
                          fragment, as https://example.com/mqtt/";
            well_formed(holds, "console.external_url", url, advice)?;
        }
        if let Some(oidc) = &self.oidc {
            oidc.validate(self.external_url.is_some())?;
        }
        for (index, host) in self.hosts.iter().enumerate() {
            let path = KeyPath::from("console.hosts").join(Step::Index(index));
            let advice = "write a host name without scheme and port, as mqtt.example.com";
            well_formed(host_of(host) == Some(host), path, host, advice)?;
        }
        Ok(())
    }
}

/// The host and port of an HTTP URL.
fn authority(url: &str) -> Option<&str> {
    url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"))?.split('/').next()
}

/// The name or address in `host` or `host:port`, without brackets and a final dot.
fn host_of(authority: &str) -> Option<&str> {
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        _ => authority,
    };
    if let Some(address) = host.strip_prefix('[') {
        return address.strip_suffix(']').filter(|address| address.parse::<IpAddr>().is_ok());
    }
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    Some(host.trim_end_matches('.')).filter(|name| !name.is_empty() && name.chars().all(is_plain))
}
