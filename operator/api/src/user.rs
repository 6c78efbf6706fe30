//! Field types of an [`MqttUser`](crate::latest::MqttUser). Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::{IssuerRef, SecretKeyRef};
pub use crate::released::{MqttUser, MqttUserSpec};
use crate::schema;

/// The authentication method. Exactly one field must be set.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.password) != has(self.x509)",
     "message": "authentication requires exactly one of password and x509"},
]))]
#[serde(rename_all = "camelCase")]
pub struct Authentication {
    /// Password authentication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<PasswordAuthentication>,
    /// Client certificate authentication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub x509: Option<X509Authentication>,
}

impl Default for Authentication {
    fn default() -> Self {
        Self { password: Some(PasswordAuthentication::default()), x509: None }
    }
}

/// A password, generated unless a Secret is referenced.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.hashSecretRef) || !has(self.secretRef)",
     "message": "password accepts secretRef or hashSecretRef, not both: remove one"},
    {"rule": "!has(self.hashSecretRef) || !has(self.scram) || !self.scram",
     "message": "scram needs the password itself: use secretRef in place of hashSecretRef"},
]))]
#[serde(rename_all = "camelCase", default)]
pub struct PasswordAuthentication {
    /// A Secret with the password; default key: `password`. It needs the label
    /// `mqtt.dunlin.io/watch=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_ref: Option<SecretKeyRef>,
    /// Like `secretRef`, for a password hash: bcrypt, Argon2, PBKDF2, Mosquitto's `$7$` and `$6$`, or
    /// `$emqx$`. The user's Secret then contains no password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hash_secret_ref: Option<SecretKeyRef>,
    /// Also allows SCRAM-SHA-256 (MQTT 5.0), which does not transmit the password. Weak passwords
    /// are faster to crack from the stored SCRAM credential than from a hash.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub scram: bool,
}

impl PasswordAuthentication {
    /// Returns the referenced password or hash Secret, if any.
    #[must_use]
    pub fn given(&self) -> Option<&SecretKeyRef> {
        self.hash_secret_ref.as_ref().or(self.secret_ref.as_ref())
    }
}

/// A client certificate. The operator generates the key pair unless a CSR is provided.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.keyAlgorithm) || has(self.issuerRef) && !has(self.csrSecretRef)",
     "message": "keyAlgorithm needs issuerRef and no csrSecretRef: change those, or remove keyAlgorithm"},
    {"rule": "!has(self.keyAlgorithm) || !(self.keyAlgorithm in ['Rsa2048', 'Rsa3072', 'Rsa4096'])",
     "message": "the operator does not generate RSA keys: generate the key yourself, and provide \
         its CSR in csrSecretRef"},
]))]
#[serde(rename_all = "camelCase", default)]
pub struct X509Authentication {
    /// The certificate lifetime. Renewal is at two thirds of it.
    #[schemars(schema_with = "schema::lifetime")]
    pub lifetime: String,
    /// A Secret with a certificate signing request; default key: `tls.csr`. It needs the label
    /// `mqtt.dunlin.io/watch=true`. The private key stays on the device.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub csr_secret_ref: Option<SecretKeyRef>,
    /// The cert-manager issuer that signs the certificate; default: the cluster's own CA. The cluster
    /// must offer it in `spec.authentication[].certificates.issuerRef`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// The algorithm of the key generated for the issuer: EcdsaP256 (default), EcdsaP384 or
    /// Ed25519. An already certified key is kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_algorithm: Option<crate::KeyAlgorithm>,
}

impl Default for X509Authentication {
    fn default() -> Self {
        Self {
            lifetime: "2160h".into(),
            csr_secret_ref: None,
            issuer_ref: None,
            key_algorithm: None,
        }
    }
}

/// Per-user quotas. Unset fields are unlimited.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct Quotas {
    /// Maximum connections with distinct client IDs per broker; more are rejected with 0x97 (Quota
    /// exceeded). Counts only connections opened since it was set.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000_000))]
    pub connections: Option<u32>,
    /// Message rate limit per client ID; excess messages are delayed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000_000))]
    pub publishes_per_second: Option<u32>,
    /// Byte rate limit per client ID; excess data is delayed. A packet that would wait over 30
    /// seconds is rejected with 0x95 (Packet too large).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bytes")]
    pub bytes_per_second: Option<String>,
}

/// The observed state of an MqttUser.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct MqttUserStatus {
    /// The generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The Secret with the client's connection details and credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_name: Option<String>,
    /// The abbreviated policy revision that first included this generation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// The certificate in the Secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<CertificateReport>,
    /// Ready, CredentialsIssued and Enforced. CertificateRenewed is a warning, present only while it
    /// is False. PasswordOverlap is present while a previous password is valid.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// Details of an issued certificate.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct CertificateReport {
    /// The serial number in hex.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub serial_number: Option<String>,
    /// The start of the validity period.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_before: Option<Time>,
    /// The expiry time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_after: Option<Time>,
}
