//! `spec.tls.serverCertificates`: chains that brokers show by server name. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::{IssuerRef, KeyAlgorithm, SecretName};
use crate::schema;

/// A certificate chain for the clients that ask for certain server names.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.secretRef) != has(self.issuerRef)",
     "message": "a server certificate takes exactly one of secretRef and issuerRef: set one and leave the other out"},
    {"rule": "!has(self.issuerRef) || has(self.serverNames) && self.serverNames.size() > 0",
     "message": "issuerRef needs serverNames: list the DNS names that the certificate is for"},
    {"rule": "!has(self.keyAlgorithm) || has(self.issuerRef)",
     "message": "keyAlgorithm needs issuerRef: name the issuer, or leave keyAlgorithm out"},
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
    /// The key that cert-manager makes for it; default: EcdsaP256.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_algorithm: Option<KeyAlgorithm>,
    /// The names that it is shown for; default with `secretRef`: the DNS names in the certificate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::server_names")]
    pub server_names: Vec<String>,
}
