//! `spec.enrolment`: devices get their certificates from the brokers, by EST. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ListenerService;
use crate::reference::{SecretKeyRef, SecretName};
use crate::schema;

/// An EST endpoint (RFC 7030) on every broker.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self.port >= 1024 && self.port <= 65535 && !(self.port in [7883, 8443])",
     "message": "port must be from 1024 to 65535, and neither 7883 (between brokers) nor 8443 (admin API)"},
    {"rule": "!has(self.factoryCrlSecretRef) || has(self.factoryCaSecretRef)",
     "message": "factoryCrlSecretRef needs factoryCaSecretRef: name the CA that signs the lists"},
]))]
#[serde(rename_all = "camelCase")]
pub struct Enrolment {
    /// The tokens that devices may show, one `TOKEN name=PATTERN [expires=TIME]` a line; default
    /// key: `tokens`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tokens_secret_ref: Option<SecretKeyRef>,
    /// The CAs of factory certificates in PEM; default key: `ca.crt`. A device with such a
    /// certificate may ask for its own common name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub factory_ca_secret_ref: Option<SecretKeyRef>,
    /// Their revocation lists in PEM; default key: `ca.crl`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub factory_crl_secret_ref: Option<SecretKeyRef>,
    /// Groups that every enrolled device has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::outside_groups")]
    pub groups: Vec<String>,
    /// The names that are issued, with `*` for any text; default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 64)))]
    pub names: Vec<String>,
    /// How long a device's certificate is valid.
    #[serde(default = "default_lifetime")]
    #[schemars(schema_with = "schema::lifetime")]
    pub lifetime: String,
    /// A CA that is used for enrolment alone: `tls.crt`, `tls.key`, and optionally earlier CAs in
    /// `previous.crt`. The brokers get its key. Default: the operator makes `<cluster>-enrolment-ca`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_secret_ref: Option<SecretName>,
    /// Whether the base64 of an answer has line breaks. libest needs them, and strongSwan can't read
    /// them; default: if the request has a `User-Agent`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line_breaks: Option<bool>,
    /// The HTTPS port.
    #[serde(default = "default_port")]
    pub port: i32,
    /// The Service `<cluster>-enrolment` in front of it.
    #[serde(default)]
    pub service: ListenerService,
    /// How often devices may ask.
    #[serde(default)]
    pub limits: EnrolmentLimits,
}

fn default_lifetime() -> String {
    "2160h".into()
}

fn default_port() -> i32 {
    8444
}

/// How often devices may ask. Each broker counts for itself.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct EnrolmentLimits {
    /// Certificates for one name in an hour; default: 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000))]
    pub per_name_per_hour: Option<u32>,
    /// Wrong tokens from one address in a minute; default: 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000))]
    pub failures_per_address_per_minute: Option<u32>,
    /// Certificates for all names in a second; default: 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    pub per_second: Option<u32>,
    /// Connections that are served at the same time; default: 128.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 256))]
    pub connections: Option<u32>,
}
