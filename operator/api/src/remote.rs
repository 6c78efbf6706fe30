//! TLS towards a server that brokers connect to. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reference::{SecretKeyRef, SecretName};

/// TLS towards a server.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.mode) || self.mode in ['VerifyFull', 'VerifyCa'] || !has(self.caSecretRef)",
     "message": "this mode verifies nothing: use mode VerifyFull or VerifyCa, or leave caSecretRef out"},
    {"rule": "!has(self.mode) || self.mode != 'Disable' || !has(self.certificateSecretRef)",
     "message": "a client certificate needs TLS: use another mode, or leave certificateSecretRef out"},
]))]
#[serde(rename_all = "camelCase")]
pub struct RemoteTls {
    /// How the server is verified.
    #[serde(default)]
    pub mode: TlsMode,
    /// Trust anchors in PEM, in place of the public CAs; default key: `ca.crt`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_secret_ref: Option<SecretKeyRef>,
    /// A Secret with the brokers' client certificate in `tls.crt` and `tls.key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_secret_ref: Option<SecretName>,
}

/// How a server is verified.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TlsMode {
    /// TLS with a trusted certificate for the server's name.
    #[default]
    VerifyFull,
    /// TLS with a trusted certificate for any name.
    VerifyCa,
    /// TLS with any certificate.
    Require,
    /// No TLS. A URL with `https` or `ldaps` still has TLS, fully verified.
    Disable,
}

/// How Redis Sentinel is asked for the primary.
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
