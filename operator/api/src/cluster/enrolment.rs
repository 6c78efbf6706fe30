//! `spec.enrolment`: device certificate enrolment over EST. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{GatewayRef, ListenerService, Proxy};
use crate::reference::{SecretKeyRef, SecretName};
use crate::schema;

/// An EST endpoint (RFC 7030) on every broker.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self.port >= 1024 && self.port <= 65535 && !(self.port in [7883, 8443])",
     "message": "port must be from 1024 to 65535, and neither 7883 (between brokers) nor 8443 (admin API)"},
    {"rule": "!has(self.factoryCrlSecretRef) || has(self.factoryCaSecretRef)",
     "message": "factoryCrlSecretRef needs factoryCaSecretRef: specify the CA that signs the CRLs"},
    {"rule": "!has(self.proxy) || !has(self.proxy.forwardedHeader)",
     "message": "enrolment needs TLS passthrough, so a proxy can't add a header: use proxy.protocol"},
    {"rule": "!has(self.gateway) || (has(self.gateway.hostnames) && self.gateway.hostnames.size() > 0)",
     "message": "a Gateway routes TLS by server name: set gateway.hostnames"},
]))]
#[serde(rename_all = "camelCase")]
pub struct Enrolment {
    /// Enrolment tokens, one `TOKEN name=PATTERN [expires=TIME]` per line; default key: `tokens`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tokens_secret_ref: Option<SecretKeyRef>,
    /// Factory CA certificates in PEM; default key: `ca.crt`. A device with a factory certificate
    /// may enrol under its common name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub factory_ca_secret_ref: Option<SecretKeyRef>,
    /// CRLs of the factory CAs in PEM; default key: `ca.crl`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub factory_crl_secret_ref: Option<SecretKeyRef>,
    /// Groups assigned to every enrolled device.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::outside_groups")]
    pub groups: Vec<String>,
    /// Allowed certificate names, with `*` as a wildcard; default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 64)))]
    pub names: Vec<String>,
    /// How long a device's certificate is valid.
    #[serde(default = "default_lifetime")]
    #[schemars(schema_with = "schema::lifetime")]
    pub lifetime: String,
    /// A dedicated enrolment CA: `tls.crt`, `tls.key`, and optionally earlier CAs in
    /// `previous.crt`. Brokers receive its key. By default the operator creates
    /// `<cluster>-enrolment-ca`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_secret_ref: Option<SecretName>,
    /// Whether Base64 responses are line-wrapped, which libest requires and strongSwan rejects;
    /// default: if the request has a `User-Agent`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line_breaks: Option<bool>,
    /// The HTTPS port.
    #[serde(default = "default_port")]
    pub port: i32,
    /// Settings of the `<cluster>-enrolment` Service.
    #[serde(default)]
    pub service: ListenerService,
    /// The proxies that report a client's address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<Proxy>,
    /// A Gateway that routes to the Service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<GatewayRef>,
    /// Enrolment rate limits.
    #[serde(default)]
    pub limits: EnrolmentLimits,
}

fn default_lifetime() -> String {
    "2160h".into()
}

fn default_port() -> i32 {
    8444
}

/// Enrolment rate limits, per broker.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct EnrolmentLimits {
    /// Maximum certificates per name per hour; default: 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000))]
    pub per_name_per_hour: Option<u32>,
    /// Maximum invalid tokens per address per minute; default: 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000))]
    pub failures_per_address_per_minute: Option<u32>,
    /// Maximum certificates per second, in total; default: 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    pub per_second: Option<u32>,
    /// Maximum concurrent connections; default: 128.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 256))]
    pub connections: Option<u32>,
}
