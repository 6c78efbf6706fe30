//! CRL and OCSP settings for external CAs. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema;

/// Handling of a CRL past its next update.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhenStale {
    /// Keeps using the CRL and raises an alert.
    Keep,
    /// Rejects all certificates from the CRL's issuer and raises an alert.
    Refuse,
}

/// OCSP checks of client certificates. They never block a handshake.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.url) || (has(self.urlFromCertificate) && self.urlFromCertificate)",
     "message": "specify the responder in url, or set urlFromCertificate"},
]))]
#[serde(rename_all = "camelCase")]
pub struct ClientOcsp {
    /// The OCSP responder URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::url")]
    pub url: Option<String>,
    /// Whether the responder URL in a verified certificate overrides `url`.
    #[serde(default)]
    pub url_from_certificate: bool,
    /// Maximum interval between checks of a certificate; default: 24h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<1, 604_800>")]
    pub refresh: Option<String>,
    /// Maximum requests per second per broker; default: 20.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub requests_per_second: Option<u32>,
    /// Maximum tracked certificates per broker; default: 100,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000_000))]
    pub cache_entries_max: Option<u32>,
}

/// OCSP stapling for server certificates.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.url) || (has(self.urlFromCertificate) && self.urlFromCertificate)",
     "message": "specify the responder in url, or set urlFromCertificate"},
]))]
#[serde(rename_all = "camelCase")]
pub struct OcspStapling {
    /// The OCSP responder URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::url")]
    pub url: Option<String>,
    /// Whether the responder URL in a certificate overrides `url`.
    #[serde(default)]
    pub url_from_certificate: bool,
}
