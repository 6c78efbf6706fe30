//! CRL download and OCSP settings, and their validation. Pure.

use serde::{Deserialize, Serialize};

use crate::outbound_connection::scheme_and_host;
use crate::validate_helpers::{Checked, Table};
use crate::{KeyPath, TlsPaths};

/// Maximum CRL URLs per table.
const URLS_MAX: usize = 16;
const WEEK_SECONDS: u32 = 604_800;
const URL_ADVICE: &str = "must be an http:// or https:// URL without credentials";

/// Revocation checks for client certificates, in addition to a CRL file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RevocationChecks {
    /// Up to 16 CRL download URLs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub crl_urls: Vec<String>,
    /// Maximum interval between CRL downloads, 1 to 604,800; default: 3,600.
    pub crl_refresh_seconds: Option<u32>,
    /// Handling of a CRL past its next update; default: `refuse` with a CRL file, else `keep`.
    pub when_stale: Option<WhenStale>,
    /// OCSP checks of client certificates.
    pub ocsp: Option<ClientOcsp>,
}

/// Handling of a CRL past its next update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WhenStale {
    /// Keeps using the CRL and raises an alert.
    Keep,
    /// Rejects all certificates from the CRL's issuer and raises an alert.
    Refuse,
}

/// OCSP checks of client certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ClientOcsp {
    /// The OCSP responder URL.
    pub url: Option<String>,
    /// Whether the responder URL in a verified certificate overrides `url`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub url_from_certificate: bool,
    /// Maximum interval between checks of a certificate, 1 to 604,800; default: 86,400.
    pub refresh_seconds: Option<u32>,
    /// Maximum requests per second, 1 to 1,000; default: 20.
    pub requests_per_second: Option<u32>,
    /// Maximum tracked certificates, 1 to 10,000,000; default: 100,000.
    pub cache_entries_max: Option<u32>,
}

/// OCSP stapling for server certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OcspStapling {
    /// The OCSP responder URL.
    pub url: Option<String>,
    /// Whether the responder URL in a certificate overrides `url`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub url_from_certificate: bool,
}

/// Whether `url` is valid for CRLs or OCSP. Both are signed, so plain HTTP is allowed.
#[must_use]
pub fn is_revocation_url(url: &str) -> bool {
    url.len() <= 1024 && matches!(scheme_and_host(url), Some(("http" | "https", _)))
}

impl RevocationChecks {
    /// `has_file` is whether a CRL file is also configured.
    pub(crate) fn check(&self, table: &Table, has_file: bool) -> Checked {
        let urls = &self.crl_urls;
        table.require(
            urls.len() <= URLS_MAX,
            "crl_urls",
            &format!("specify at most {URLS_MAX} URLs"),
        )?;
        table.require(urls.iter().all(|url| is_revocation_url(url)), "crl_urls", URL_ADVICE)?;
        let is_first = |(at, url): (usize, &String)| !urls[..at].contains(url);
        table.require(urls.iter().enumerate().all(is_first), "crl_urls", "list each URL once")?;
        table.check_range("crl_refresh_seconds", self.crl_refresh_seconds, 1, WEEK_SECONDS)?;
        let is_used = self.crl_refresh_seconds.is_none() || !urls.is_empty();
        table.require(is_used, "crl_refresh_seconds", "set crl_urls too, or remove it")?;
        let is_used = self.when_stale.is_none() || has_file || !urls.is_empty();
        table.require(is_used, "when_stale", "configure a CRL too, or remove it")?;
        let Some(ocsp) = &self.ocsp else { return Ok(()) };
        let table = table.subtable("ocsp");
        check_responder(&table, ocsp.url.as_deref(), ocsp.url_from_certificate)?;
        table.check_range("refresh_seconds", ocsp.refresh_seconds, 1, WEEK_SECONDS)?;
        table.check_range("requests_per_second", ocsp.requests_per_second, 1, 1_000)?;
        table.check_range("cache_entries_max", ocsp.cache_entries_max, 1, 10_000_000)
    }
}

fn check_responder(table: &Table, url: Option<&str>, is_named: bool) -> Checked {
    let advice = "specify the responder, or set url_from_certificate";
    table.require(url.is_some() || is_named, "url", advice)?;
    table.require(url.is_none_or(is_revocation_url), "url", URL_ADVICE)
}

/// Validates the revocation settings of the TLS table at path `at`.
pub(crate) fn check_tls(at: &KeyPath, raw: &TlsPaths) -> Checked {
    let table = Table(at.clone());
    let is_used = raw.has_client_ca() || raw.client_revocation == RevocationChecks::default();
    table.require(is_used, "client_revocation", "set client_ca too, or remove it")?;
    raw.client_revocation.check(&table.subtable("client_revocation"), raw.client_crl.is_some())?;
    let Some(stapling) = &raw.ocsp_stapling else { return Ok(()) };
    check_responder(
        &table.subtable("ocsp_stapling"),
        stapling.url.as_deref(),
        stapling.url_from_certificate,
    )
}
