//! `spec.tls`: certificate and CA settings. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Rotation;
use crate::reference::{IssuerRef, KeyAlgorithm};
use crate::schema;

/// A cluster's certificate settings.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct Tls {
    /// The issuing CA.
    pub authority: Authority,
    /// Server certificate names in addition to the Service names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::subject_alt_names")]
    pub subject_alt_names: Vec<String>,
    /// Additional certificate chains, selected by SNI.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub server_certificates: Vec<super::ServerCertificate>,
    /// Staples OCSP responses to the server certificates; default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ocsp_stapling: Option<super::OcspStapling>,
    /// The leaf certificate lifetime. Renewal is at two thirds of it.
    #[schemars(schema_with = "schema::lifetime")]
    pub leaf_lifetime: String,
    /// Revoked client certificates and CRL publication.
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

/// The issuing CA. By default the operator generates one.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.secretName) || !has(self.issuerRef)",
     "message": "authority accepts secretName or issuerRef, not both: remove one"},
    {"rule": "!has(self.keyAlgorithm) || has(self.issuerRef)",
     "message": "keyAlgorithm needs issuerRef: specify the issuer, or remove keyAlgorithm"},
]))]
#[serde(rename_all = "camelCase", default)]
pub struct Authority {
    /// Rotates CAs without disconnecting clients.
    #[serde(skip_serializing_if = "Rotation::is_unset")]
    pub rotation: Rotation,
    /// A Secret with one CA (`tls.crt`, `tls.key`, `ca.crt`) that signs the operator's
    /// intermediates; or with `root.crt`, and `<purpose>.crt` and `<purpose>.key` for server, peer,
    /// client and admin. It needs the label `mqtt.dunlin.io/watch=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::name")]
    pub secret_name: Option<String>,
    /// A cert-manager issuer that signs an intermediate CA for this cluster. For an ACME issuer,
    /// use `serverCertificates`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// The key algorithm of the cert-manager CA; default: EcdsaP256. A change rotates the CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_algorithm: Option<KeyAlgorithm>,
}
