//! Listings of certificates in use and of revoked certificates.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A certificate's main fields. To revoke a client certificate, send the entry `{"serial": serial,
/// "issuer": issuer_id, "expires_at": not_after}` to `POST /v1/revocations`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateSummary {
    /// The subject, such as `CN=pump-7,O=Plant`. Long names are truncated.
    pub subject: String,
    /// The issuer, in the same format.
    pub issuer: String,
    /// The issuer's ID in the revocation list: 16 hexadecimal digits.
    pub issuer_id: String,
    /// The serial number in hexadecimal.
    pub serial: String,
    /// The start of its validity, Unix seconds.
    pub not_before: i64,
    /// The end of its validity, Unix seconds.
    pub not_after: i64,
    /// Whether the cluster's revocation list or an external CA's CRL contains it.
    pub is_revoked: bool,
}

/// How a broker uses a certificate.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum CertificateRole {
    /// Presented by the broker to clients or peers.
    Broker,
    /// A CA certificate that the broker trusts or includes in its chain.
    Authority,
    /// Presented by a connected client.
    Client,
}

/// Body of `POST /v1/certificates/list`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CertificateQuery {
    /// A substring of the client ID, file name, serial number, or a subject or issuer attribute
    /// such as the common name.
    pub search: String,
    /// Only certificates with this role.
    pub role: Option<CertificateRole>,
    /// The `next` value of the previous page.
    pub after: Option<String>,
    /// Maximum number of rows: 1 to 1,000, default 100.
    pub limit: Option<usize>,
}

/// A page of certificates, earliest expiry first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateList {
    /// The rows.
    pub certificates: Vec<CertificateRow>,
    /// Whether further rows follow.
    pub more: bool,
    /// The `after` of the next page; `null` on the last one.
    pub next: Option<String>,
}

/// One use of a certificate on one broker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateRow {
    /// The certificate.
    #[serde(flatten)]
    pub certificate: CertificateSummary,
    /// How the certificate is used. Only client certificates can be revoked.
    pub role: CertificateRole,
    /// The broker that uses the certificate, or that the client is connected to.
    pub broker: String,
    /// The ID of the client that presented it, truncated to 1,024 bytes.
    pub client_id: Option<String>,
    /// The file or directory that the broker loaded it from.
    pub file: Option<String>,
}

/// Body of `POST /v1/revocations/search`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RevocationQuery {
    /// A substring of the serial number or issuer ID. Case and colons are ignored.
    pub search: String,
    /// The `next` value of the previous page.
    pub after: Option<String>,
    /// Maximum number of rows: 1 to 1,000, default 100.
    pub limit: Option<usize>,
}

/// A page of the cluster's revocation list, in storage order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevocationPage {
    /// The rows.
    pub revocations: Vec<RevocationRow>,
    /// Whether further rows follow.
    pub more: bool,
    /// The `after` of the next page; `null` on the last one.
    pub next: Option<String>,
}

/// A revoked certificate or key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevocationRow {
    /// The serial number in hexadecimal, or the identifier of a key.
    pub serial: String,
    /// The issuer ID; `null` for a key, or if the entry applies to all issuers.
    pub issuer_id: Option<String>,
    /// Whether the entry revokes a key, which can then no longer enrol.
    pub is_key: bool,
    /// Whether the entry is declared in the cluster's spec.
    pub is_declared: bool,
    /// The reason's name in RFC 5280, such as `keyCompromise`.
    pub reason: String,
    /// When it was revoked, Unix seconds; `null` for a declared entry.
    pub revoked_at: Option<i64>,
    /// The certificate's expiry, in Unix seconds; `null` if the entry is permanent.
    pub expires_at: Option<i64>,
}
