//! Revocation lists by URL and OCSP: their tables, and what is refused in them. Pure.

use serde::{Deserialize, Serialize};

use crate::remote::scheme_and_host;
use crate::table::{Checked, Table};
use crate::{KeyPath, TlsPaths};

/// Most URLs of lists in one table.
const URLS_MAX: usize = 16;
const WEEK_SECONDS: u32 = 604_800;
const URL_ADVICE: &str = "give an http:// or https:// URL without credentials";

/// How a CA tells which of its clients' certificates are revoked, beside a file of lists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RevocationChecks {
    /// Where revocation lists are fetched, up to 16.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub crl_urls: Vec<String>,
    /// Longest time between two fetches of a list, 1 to 604,800; absent: 3,600.
    pub crl_refresh_seconds: Option<u32>,
    /// What a list past its next update means; absent: `refuse` with a file of lists, else `keep`.
    pub when_stale: Option<WhenStale>,
    /// The responder that is asked about clients' certificates.
    pub ocsp: Option<ClientOcsp>,
}

/// What a revocation list past its next update means.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WhenStale {
    /// It stays in force, with an alarm.
    Keep,
    /// All certificates of its issuer are refused, with an alarm.
    Refuse,
}

/// Asking an OCSP responder about clients' certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ClientOcsp {
    /// The responder.
    pub url: Option<String>,
    /// A responder that a verified certificate names is asked in place of `url`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub url_from_certificate: bool,
    /// Longest time between two questions about a certificate, 1 to 604,800; absent: 86,400.
    pub refresh_seconds: Option<u32>,
    /// Most questions a second, 1 to 1,000; absent: 20.
    pub requests_per_second: Option<u32>,
    /// Most certificates that are watched, 1 to 10,000,000; absent: 100,000.
    pub cache_entries_max: Option<u32>,
}

/// Where the OCSP responses come from that are stapled to the server's certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OcspStapling {
    /// The responder.
    pub url: Option<String>,
    /// A responder that a certificate names is asked in place of `url`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub url_from_certificate: bool,
}

/// Whether a list or a response may be fetched from `url`. Both are signed, so plain HTTP will do.
#[must_use]
pub fn is_revocation_url(url: &str) -> bool {
    url.len() <= 1024 && matches!(scheme_and_host(url), Some(("http" | "https", _)))
}

impl RevocationChecks {
    /// `has_file`: a file of lists is named too.
    pub(crate) fn check(&self, table: &Table, has_file: bool) -> Checked {
        let urls = &self.crl_urls;
        table.need(urls.len() <= URLS_MAX, "crl_urls", &format!("give at most {URLS_MAX} URLs"))?;
        table.need(urls.iter().all(|url| is_revocation_url(url)), "crl_urls", URL_ADVICE)?;
        let is_first = |(at, url): (usize, &String)| !urls[..at].contains(url);
        table.need(urls.iter().enumerate().all(is_first), "crl_urls", "name each URL once")?;
        table.range("crl_refresh_seconds", self.crl_refresh_seconds, 1, WEEK_SECONDS)?;
        let is_used = self.crl_refresh_seconds.is_none() || !urls.is_empty();
        table.need(is_used, "crl_refresh_seconds", "set crl_urls too, or leave it out")?;
        let is_used = self.when_stale.is_none() || has_file || !urls.is_empty();
        table.need(is_used, "when_stale", "name revocation lists too, or leave it out")?;
        let Some(ocsp) = &self.ocsp else { return Ok(()) };
        let table = table.inner("ocsp");
        responder(&table, ocsp.url.as_deref(), ocsp.url_from_certificate)?;
        table.range("refresh_seconds", ocsp.refresh_seconds, 1, WEEK_SECONDS)?;
        table.range("requests_per_second", ocsp.requests_per_second, 1, 1_000)?;
        table.range("cache_entries_max", ocsp.cache_entries_max, 1, 10_000_000)
    }
}

fn responder(table: &Table, url: Option<&str>, is_named: bool) -> Checked {
    let advice = "name the responder, or set url_from_certificate";
    table.need(url.is_some() || is_named, "url", advice)?;
    table.need(url.is_none_or(is_revocation_url), "url", URL_ADVICE)
}

/// Checks the tables below the TLS table at this path.
pub(crate) fn check_tls(at: &KeyPath, raw: &TlsPaths) -> Checked {
    let table = Table(at.clone());
    let is_used = raw.has_client_ca() || raw.client_revocation == RevocationChecks::default();
    table.need(is_used, "client_revocation", "set client_ca too, or leave it out")?;
    raw.client_revocation.check(&table.inner("client_revocation"), raw.client_crl.is_some())?;
    let Some(stapling) = &raw.ocsp_stapling else { return Ok(()) };
    responder(&table.inner("ocsp_stapling"), stapling.url.as_deref(), stapling.url_from_certificate)
}
