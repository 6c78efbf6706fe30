//! `[console]`: the console's listen address and host names. Pure.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::error::ConfigError;
use crate::key_path::{KeyPath, Step};
use crate::raw::is_default;
use crate::validate::check_format;

/// Domain suffixes that cannot be registered, so no third-party site can use them.
const PRIVATE_DOMAINS: [&str; 5] = [".localhost", ".local", ".internal", ".home.arpa", ".svc"];

/// `[console]`. A cluster's admin port serves the console even without this table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Console {
    /// Listen address of the console and its admin API; port 0 selects a free port and logs it. If
    /// unset, there is no dedicated port.
    #[serde(skip_serializing_if = "is_default")]
    pub listen: Option<SocketAddr>,
    /// Whether to serve HTTPS, with the `[tls]` certificate.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: bool,
    /// Must be `true` for plain HTTP on a non-loopback address, such as behind an ingress.
    #[serde(skip_serializing_if = "is_default")]
    pub acknowledge_plaintext: bool,
    /// The public URL for links and OIDC, including any sub-path: `https://example.com/mqtt/`.
    #[serde(skip_serializing_if = "is_default")]
    pub external_url: Option<String>,
    /// Additional accepted host names, without ports.
    #[serde(skip_serializing_if = "is_default")]
    pub hosts: Vec<String>,
    /// Whether the admin API rejects changes to users, groups and roles.
    #[serde(skip_serializing_if = "is_default")]
    pub read_only: bool,
    /// Whether `trusted_proxies` must send a PROXY protocol header, version 1 or 2.
    #[serde(skip_serializing_if = "is_default")]
    pub proxy_protocol: bool,
    /// The header in which `trusted_proxies` report the client's address.
    #[serde(skip_serializing_if = "is_default")]
    pub forwarded_header: Option<crate::ForwardedHeader>,
    /// Addresses or CIDRs of the proxies that may report a client's address. Other peers are direct
    /// clients. If empty, every peer must send a PROXY protocol header, and is trusted.
    #[serde(skip_serializing_if = "is_default")]
    pub trusted_proxies: crate::TrustedProxies,
    /// OpenID Connect login.
    #[serde(skip_serializing_if = "is_default")]
    pub oidc: Option<crate::ConsoleOidc>,
}

impl Console {
    /// `external_url`, ending in `/`.
    #[must_use]
    pub fn base_url(&self) -> Option<String> {
        self.external_url.as_ref().map(|url| format!("{}/", url.trim_end_matches('/')))
    }

    /// Whether requests with this `Host` header are accepted.
    ///
    /// Public names must be configured, to prevent DNS rebinding; TLS prevents it by itself. A
    /// non-loopback port without configured hosts accepts all, because its ingress is unknown.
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

    /// The proxy settings.
    #[must_use]
    pub const fn proxy(&self) -> crate::Proxy<'_> {
        let (protocol, trusted) = (self.proxy_protocol, &self.trusted_proxies);
        crate::Proxy { protocol, forwarded_header: self.forwarded_header, trusted }
    }

    fn is_on_loopback(&self) -> bool {
        self.listen.is_some_and(|listen| listen.ip().to_canonical().is_loopback())
    }

    /// Validates this table.
    ///
    /// # Errors
    /// Returns the first invalid key.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if let Some(listen) = self.listen {
            let is_safe = self.tls || self.acknowledge_plaintext || self.is_on_loopback();
            let advice = "this is not a loopback address, so logins would cross the network as \
                plain text; set console.tls or console.acknowledge_plaintext to true, or use \
                127.0.0.1";
            check_format(is_safe, "console.listen", &listen.to_string(), advice)?;
        }
        if let Some(url) = &self.external_url {
            let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._~:/[]%".contains(c);
            let holds = url.chars().all(is_plain) && authority(url).and_then(host_of).is_some();
            let advice = "must be an http:// or https:// URL without credentials, query or \
                fragment, such as https://example.com/mqtt/";
            check_format(holds, "console.external_url", url, advice)?;
        }
        self.proxy().validate("console.trusted_proxies")?;
        if let Some(oidc) = &self.oidc {
            oidc.validate(self.external_url.is_some())?;
        }
        for (index, host) in self.hosts.iter().enumerate() {
            let path = KeyPath::from("console.hosts").join(Step::Index(index));
            let advice = "must be a host name without scheme or port, such as mqtt.example.com";
            check_format(host_of(host) == Some(host), path, host, advice)?;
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
