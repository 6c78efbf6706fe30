//! Certificates of a cluster. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Rotation;
use crate::reference::{IssuerRef, KeyAlgorithm};
use crate::schema;

/// Certificates of a cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct Tls {
    /// Who issues them.
    pub authority: Authority,
    /// Names in the server certificate beside those of the Services.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::subject_alt_names")]
    pub subject_alt_names: Vec<String>,
    /// Further certificate chains, which brokers show to clients that ask for their server names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub server_certificates: Vec<super::ServerCertificate>,
    /// Staples OCSP responses to the server certificates; default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ocsp_stapling: Option<super::OcspStapling>,
    /// How long a certificate lives; it is renewed after two thirds.
    #[schemars(schema_with = "schema::lifetime")]
    pub leaf_lifetime: String,
    /// Revoked client certificates, and the CRL for others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revocation: Option<super::Revocation>,
}

impl Default for Tls {
    fn default() -> Self {
        Self {
            authority: Authority::default(),
            subject_alt_names: Vec::new(),
            server_certificates: Vec::new(),
            ocsp_stapling: None,
            leaf_lifetime: "2160h".into(),
            revocation: None,
        }
    }
}

/// Who issues the certificates: the operator itself unless one of these is named.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.secretName) || !has(self.issuerRef)",
     "message": "authority takes secretName or issuerRef, not both: leave one out"},
    {"rule": "!has(self.keyAlgorithm) || has(self.issuerRef)",
     "message": "keyAlgorithm needs issuerRef: name the issuer, or leave keyAlgorithm out"},
]))]
#[serde(rename_all = "camelCase", default)]
pub struct Authority {
    /// Replaces CAs without cutting anybody off.
    #[serde(skip_serializing_if = "Rotation::is_unset")]
    pub rotation: Rotation,
    /// A Secret with one CA (`tls.crt`, `tls.key`, `ca.crt`), below which the operator makes its
    /// intermediates; or with `root.crt`, and `<purpose>.crt` and `<purpose>.key` for server, peer,
    /// client and admin. It needs the label `mqtt.dunlin.io/watch=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::name")]
    pub secret_name: Option<String>,
    /// A cert-manager issuer that signs an intermediate CA for this cluster. An ACME issuer can't:
    /// name it in `serverCertificates`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// The key that cert-manager makes for that CA; default: EcdsaP256. A change rotates the CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_algorithm: Option<KeyAlgorithm>,
}
