//! Revoked client certificates of a cluster. Pure.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::schema;

/// Revoked client certificates, and the list that others can check.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct Revocation {
    /// Certificates that the brokers refuse for as long as they stand here. `kubectl mqtt revoke`
    /// takes any number.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1000))]
    pub certificates: Vec<RevokedCertificate>,
    /// Publishes a signed CRL in the ConfigMap `<cluster>-crl`. The brokers don't need it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub crl: Option<Crl>,
}

/// A client certificate of any CA.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RevokedCertificate {
    /// Its serial number in hexadecimal, with or without colons. It needs at least 8 bytes, because
    /// several CAs may have issued a shorter one.
    #[schemars(schema_with = "serial_number")]
    pub serial_number: String,
    /// The reason on the CRL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<RevocationReason>,
}

/// Why a certificate is revoked, as in RFC 5280.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevocationReason {
    /// Somebody else may have its key.
    KeyCompromise,
    /// Its holder belongs elsewhere now.
    AffiliationChanged,
    /// Another certificate replaces it.
    Superseded,
    /// Its holder is out of service.
    CessationOfOperation,
    /// It may become valid again.
    CertificateHold,
    /// Its holder has lost the right to it.
    PrivilegeWithdrawn,
}

/// The published CRL.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct Crl {
    /// The time to its next update. It is signed again after half of that, and at each change.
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
