//! The certificates in use, and the revoked ones.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a certificate says of itself. `POST /v1/revocations` revokes a client's by the entry
/// `{"serial": serial, "issuer": issuer_id, "expires_at": not_after}`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateSummary {
    /// Whom it names, such as `CN=pump-7,O=Plant`. A long name is cut.
    pub subject: String,
    /// Who has signed it, in the same form.
    pub issuer: String,
    /// The issuer as the list of revoked certificates names it: 16 hexadecimal digits.
    pub issuer_id: String,
    /// The serial number in hexadecimal.
    pub serial: String,
    /// The start of its validity, Unix seconds.
    pub not_before: i64,
    /// The end of its validity, Unix seconds.
    pub not_after: i64,
    /// Whether the cluster's list, or another CA's, names it.
    pub is_revoked: bool,
}

/// What a broker uses a certificate for.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum CertificateRole {
    /// The broker shows it to clients or to other brokers.
    Broker,
    /// It is a CA's, which the broker trusts or has in its own chain.
    Authority,
    /// A connected client has shown it.
    Client,
}

/// Body of `POST /v1/certificates/list`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CertificateQuery {
    /// A part of the client identifier, the file or the serial number, or of one value in the
    /// subject or issuer, such as the common name.
    pub search: String,
    /// Only certificates with this role.
    pub role: Option<CertificateRole>,
    /// The `next` of the page before.
    pub after: Option<String>,
    /// Most rows: 1 to 1,000, by default 100.
    pub limit: Option<usize>,
}

/// A page of certificates, the soonest expiry first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateList {
    /// The rows.
    pub certificates: Vec<CertificateRow>,
    /// Whether further rows follow.
    pub more: bool,
    /// The `after` of the next page; `None` on the last one.
    pub next: Option<String>,
}

/// One use of a certificate on one broker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateRow {
    /// The certificate.
    #[serde(flatten)]
    pub certificate: CertificateSummary,
    /// What it is used for. Only a client's can be revoked.
    pub role: CertificateRole,
    /// The broker that uses it, or that has the client's connection.
    pub broker: String,
    /// The client that has shown it. An identifier above 1,024 bytes is cut.
    pub client_id: Option<String>,
    /// The broker's file or folder that holds it.
    pub file: Option<String>,
}

/// Body of `POST /v1/revocations/search`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RevocationQuery {
    /// A part of the serial number or of the issuer's identifier. Case and colons don't matter.
    pub search: String,
    /// The `next` of the page before.
    pub after: Option<String>,
    /// Most rows: 1 to 1,000, by default 100.
    pub limit: Option<usize>,
}

/// A page of the cluster's list of revoked certificates, in the order in which it is stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevocationPage {
    /// The rows.
    pub revocations: Vec<RevocationRow>,
    /// Whether further rows follow.
    pub more: bool,
    /// The `after` of the next page; `None` on the last one.
    pub next: Option<String>,
}

/// A revoked certificate or key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevocationRow {
    /// The serial number in hexadecimal, or the identifier of a key.
    pub serial: String,
    /// The issuer's identifier; `None` for a key, and for an entry that holds for every issuer.
    pub issuer_id: Option<String>,
    /// Whether it is a key, which gets no further certificate by enrolment.
    pub is_key: bool,
    /// Whether it comes from the cluster's spec.
    pub is_declared: bool,
    /// The reason's name in RFC 5280, such as `keyCompromise`.
    pub reason: String,
    /// When it was revoked, Unix seconds; `None` for a declared entry.
    pub revoked_at: Option<i64>,
    /// The end of the certificate's validity, Unix seconds; `None` if the entry stays for ever.
    pub expires_at: Option<i64>,
}
