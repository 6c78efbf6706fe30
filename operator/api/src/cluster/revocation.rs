//! Revoked client certificates of a cluster. Pure.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::schema;

/// Revoked client certificates and CRL publication.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct Revocation {
    /// Certificates that brokers reject while listed here. For large numbers, use `kubectl mqtt
    /// revoke`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1000))]
    pub certificates: Vec<RevokedCertificate>,
    /// Publishes a signed CRL in the ConfigMap `<cluster>-crl`. The brokers don't need it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub crl: Option<Crl>,
}

/// A revoked client certificate from any CA.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RevokedCertificate {
    /// The hexadecimal serial number, colons optional. At least 8 bytes, because shorter ones may
    /// collide between CAs.
    #[schemars(schema_with = "serial_number")]
    pub serial_number: String,
    /// The reason on the CRL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<RevocationReason>,
}

/// Why a certificate is revoked, as in RFC 5280.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevocationReason {
    /// The private key may be compromised.
    KeyCompromise,
    /// The subject's affiliation has changed.
    AffiliationChanged,
    /// Another certificate replaces it.
    Superseded,
    /// The subject is decommissioned.
    CessationOfOperation,
    /// The revocation may be temporary.
    CertificateHold,
    /// The subject's privileges were withdrawn.
    PrivilegeWithdrawn,
}

/// The published CRL.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct Crl {
    /// The CRL's validity period. It is re-signed halfway through, and on every change.
    #[schemars(schema_with = "schema::lifetime")]
    pub lifetime: String,
}

impl Default for Crl {
    fn default() -> Self {
        Self { lifetime: "168h".into() }
    }
}

fn serial_number(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "string",
        "maxLength": 200,
        "x-kubernetes-validations": [{
            "rule": "self.matches('^(serial=)?(0[xX])?[-0-9a-fA-F: ]{15,}$')",
            "message": "must be at least 8 bytes in hexadecimal, as in 4f:0a:1c:77:d2:03:9e:b5; \
                        revoke a shorter one with kubectl mqtt revoke --certificate",
        }],
    })
}
