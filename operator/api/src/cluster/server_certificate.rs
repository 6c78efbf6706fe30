//! `spec.tls.serverCertificates`: certificate chains selected by SNI. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::{IssuerRef, KeyAlgorithm, SecretName};
use crate::schema;

/// A server certificate chain, selected by SNI.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.secretRef) != has(self.issuerRef)",
     "message": "a server certificate requires exactly one of secretRef and issuerRef"},
    {"rule": "!has(self.issuerRef) || has(self.serverNames) && self.serverNames.exists(name, name != '')",
     "message": "issuerRef needs serverNames: list the DNS names that the certificate is for"},
    {"rule": "!has(self.keyAlgorithm) || has(self.issuerRef)",
     "message": "keyAlgorithm needs issuerRef: specify the issuer, or remove keyAlgorithm"},
]))]
#[serde(rename_all = "camelCase")]
pub struct ServerCertificate {
    /// A Secret with the chain in `tls.crt` and its key in `tls.key`. It needs the label
    /// `mqtt.dunlin.io/watch=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_ref: Option<SecretName>,
    /// A cert-manager issuer, such as one for ACME, that issues and renews the certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// The algorithm of the key that cert-manager generates; default: EcdsaP256.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_algorithm: Option<KeyAlgorithm>,
    /// The SNI names to match, where `""` matches a client without SNI; default with `secretRef`: the certificate's DNS names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::server_names")]
    pub server_names: Vec<String>,
}
