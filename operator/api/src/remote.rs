//! TLS and Redis Sentinel settings for the brokers' outgoing connections. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::{SecretKeyRef, SecretName};

/// TLS settings for an outgoing connection.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.mode) || self.mode in ['VerifyFull', 'VerifyCa'] || !has(self.caSecretRef)",
     "message": "this mode verifies nothing: use mode VerifyFull or VerifyCa, or remove caSecretRef"},
    {"rule": "!has(self.mode) || self.mode != 'Disable' || !has(self.certificateSecretRef)",
     "message": "a client certificate needs TLS: use another mode, or remove certificateSecretRef"},
]))]
#[serde(rename_all = "camelCase")]
pub struct RemoteTls {
    /// How the server is verified.
    #[serde(default)]
    pub mode: TlsMode,
    /// PEM CA certificates, replacing the public CAs; default key: `ca.crt`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_secret_ref: Option<SecretKeyRef>,
    /// A Secret with the brokers' client certificate in `tls.crt` and `tls.key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_secret_ref: Option<SecretName>,
}

/// How a server is verified.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TlsMode {
    /// Verifies the certificate chain and the host name.
    #[default]
    VerifyFull,
    /// Verifies the certificate chain only.
    VerifyCa,
    /// TLS without certificate verification.
    Require,
    /// No TLS, except that `https` and `ldaps` URLs still use fully verified TLS.
    Disable,
}

/// Redis Sentinel settings for discovering the primary.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RedisSentinel {
    /// The name under which the Sentinels monitor the primary.
    #[schemars(schema_with = "crate::schema::text::<256>")]
    pub primary: String,
    /// A Secret with the Sentinels' `password`, and optionally `username`; default: no login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_secret_ref: Option<SecretName>,
}
