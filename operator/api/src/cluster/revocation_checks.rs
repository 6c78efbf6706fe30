//! Revocation lists of other CAs, and OCSP. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema;

/// What a revocation list past its next update means.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhenStale {
    /// It stays in force, with an alarm.
    Keep,
    /// All certificates of its issuer are refused, with an alarm.
    Refuse,
}

/// An OCSP responder that brokers ask about clients' certificates. No handshake waits for it.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.url) || (has(self.urlFromCertificate) && self.urlFromCertificate)",
     "message": "name the responder in url, or set urlFromCertificate"},
]))]
#[serde(rename_all = "camelCase")]
pub struct ClientOcsp {
    /// The responder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::url")]
    pub url: Option<String>,
    /// Whether a responder that a verified certificate names is asked in place of `url`.
    #[serde(default)]
    pub url_from_certificate: bool,
    /// The longest time between two questions about a certificate; default: 24h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration_within::<1, 604_800>")]
    pub refresh: Option<String>,
    /// How many questions each broker asks in a second at most; default: 20.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub requests_per_second: Option<u32>,
    /// How many certificates each broker watches; default: 100,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000_000))]
    pub cache_entries_max: Option<u32>,
}

/// Where brokers fetch the OCSP responses that they staple to their server certificates.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.url) || (has(self.urlFromCertificate) && self.urlFromCertificate)",
     "message": "name the responder in url, or set urlFromCertificate"},
]))]
#[serde(rename_all = "camelCase")]
pub struct OcspStapling {
    /// The responder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::url")]
    pub url: Option<String>,
    /// Whether a responder that a certificate names is asked in place of `url`.
    #[serde(default)]
    pub url_from_certificate: bool,
}
