//! `spec.listeners`: client listeners. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{GatewayRef, ListenerService, Proxy};
use crate::schema::bounded;

/// A client listener.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.protocol) || self.protocol in ['mqtts', 'wss', 'https'] || \
         (has(self.acknowledgePlaintext) && self.acknowledgePlaintext)",
     "message": "this listener is not encrypted: use protocol mqtts, wss or https, or set acknowledgePlaintext: true"},
    {"rule": "!has(self.protocol) || self.protocol in ['mqtts', 'wss', 'https'] || !has(self.authentication) || \
         !('x509' in self.authentication)",
     "message": "x509 needs an encrypted listener: use protocol mqtts, wss or https, or remove x509"},
    {"rule": "!has(self.protocol) || self.protocol in ['mqtts', 'wss', 'https'] || !has(self.clientCertificates) || \
         self.clientCertificates == 'none'",
     "message": "clientCertificates needs an encrypted listener: use protocol mqtts, wss or https, or remove it"},
    {"rule": "!has(self.authentication) || !('x509' in self.authentication) || \
         !has(self.clientCertificates) || self.clientCertificates != 'none'",
     "message": "x509 needs client certificates: set clientCertificates to optional or required, \
         or remove x509 from authentication"},
    {"rule": "self.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$') && !self.name.contains('--')",
     "message": "a listener's name consists of lower-case letters, digits and -, and starts with a letter"},
    {"rule": "!self.name.endsWith('brokers')",
     "message": "a listener's name must not end with brokers, which is reserved for the headless Service"},
    {"rule": "self.port >= 1024 && self.port <= 65535 && !(self.port in [7883, 8443])",
     "message": "port must be from 1024 to 65535, and neither 7883 (between brokers) nor 8443 (admin API); service.port can be any port"},
    {"rule": "!has(self.proxy) || !has(self.proxy.forwardedHeader) || \
         (has(self.protocol) && !(self.protocol in ['mqtt', 'mqtts']))",
     "message": "forwardedHeader needs WebSocket or HTTP: use proxy.protocol"},
    {"rule": "!has(self.gateway) || (has(self.protocol) && self.protocol in ['mqtt', 'ws', 'http']) || \
         (has(self.gateway.hostnames) && self.gateway.hostnames.size() > 0)",
     "message": "a Gateway routes TLS by server name: set gateway.hostnames"},
]))]
#[serde(rename_all = "camelCase")]
pub struct Listener {
    /// The name, at most 15 characters; the Service is called `<cluster>-<name>`.
    #[schemars(schema_with = "bounded::<15>")]
    pub name: String,
    /// The protocol: MQTT, MQTT over WebSocket on any path (ws, wss), or HTTP publishing (http,
    /// https).
    #[serde(default)]
    pub protocol: Protocol,
    /// The brokers' port, and the default of `service.port`.
    pub port: i32,
    /// Allowed authentication methods; default: password, plus x509 with TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 2))]
    pub authentication: Option<Vec<AuthenticationMethod>>,
    /// Whether client certificates are requested; default: optional with TLS. A wss listener
    /// requests them only if `authentication` has x509, because browsers would fail to connect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_certificates: Option<ClientCertificates>,
    /// Maximum plaintext bytes in an outgoing TLS record; default: 16384. Clients can negotiate
    /// less.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 512, max = 16_384))]
    pub tls_record_bytes_max: Option<u32>,
    /// Whether TLS session tickets are issued and accepted; default: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_session_tickets: Option<bool>,
    /// For HTTP publishing: seconds until an idle connection is closed; default: 75.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_535))]
    pub http_idle_timeout_seconds: Option<u16>,
    /// For HTTP publishing: whether a message without subscribers gets 200 instead of 202.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub http_always_200: bool,
    /// Must be true for a listener that is not encrypted.
    #[serde(default)]
    pub acknowledge_plaintext: bool,
    /// The Service that exposes the listener.
    #[serde(default)]
    pub service: ListenerService,
    /// The proxies that report a client's address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<Proxy>,
    /// A Gateway that routes to the Service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<GatewayRef>,
    /// Per-broker connection limits.
    #[serde(default)]
    pub limits: ListenerLimits,
}

impl Listener {
    /// The default listener: `tls` on port 8883.
    #[must_use]
    pub fn tls() -> Self {
        Self::new("tls", 8883, ListenerService::default())
    }

    /// An `mqtts` listener with default settings.
    #[must_use]
    pub fn new(name: &str, port: i32, service: ListenerService) -> Self {
        Self {
            name: name.into(),
            protocol: Protocol::Mqtts,
            port,
            authentication: None,
            client_certificates: None,
            tls_record_bytes_max: None,
            tls_session_tickets: None,
            http_idle_timeout_seconds: None,
            http_always_200: false,
            acknowledge_plaintext: false,
            service,
            proxy: None,
            gateway: None,
            limits: ListenerLimits::default(),
        }
    }

    /// The port of its Service.
    #[must_use]
    pub fn service_port(&self) -> i32 {
        self.service.port.unwrap_or(self.port)
    }

    /// Returns the configured or default authentication methods.
    #[must_use]
    pub fn authentication_methods(&self) -> Vec<AuthenticationMethod> {
        match &self.authentication {
            Some(methods) => methods.clone(),
            None if self.client_certificates() == ClientCertificates::None => {
                vec![AuthenticationMethod::Password]
            }
            None => vec![AuthenticationMethod::Password, AuthenticationMethod::X509],
        }
    }

    /// Returns the configured or default client certificate mode.
    #[must_use]
    pub fn client_certificates(&self) -> ClientCertificates {
        let wants_x509 =
            self.authentication.as_ref().map_or(self.protocol != Protocol::Wss, |methods| {
                methods.contains(&AuthenticationMethod::X509)
            });
        match self.client_certificates {
            Some(client_certificates) => client_certificates,
            None if self.protocol.is_tls() && wants_x509 => ClientCertificates::Optional,
            None => ClientCertificates::None,
        }
    }
}

/// A listener's protocol.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// MQTT over TCP, unencrypted.
    Mqtt,
    /// MQTT over TLS.
    #[default]
    Mqtts,
    /// MQTT over WebSocket, unencrypted.
    Ws,
    /// MQTT over WebSocket over TLS.
    Wss,
    /// `POST /topics/TOPIC` and `GET /retained/TOPIC`, unencrypted.
    Http,
    /// Like `http`, over TLS.
    Https,
}

impl Protocol {
    /// Whether the connection is encrypted.
    #[must_use]
    pub fn is_tls(self) -> bool {
        matches!(self, Self::Mqtts | Self::Wss | Self::Https)
    }

    /// Whether the protocol is HTTP or HTTPS.
    #[must_use]
    pub fn is_http(self) -> bool {
        matches!(self, Self::Http | Self::Https)
    }

    /// Returns the URI scheme, such as `mqtts`.
    #[must_use]
    pub fn scheme(self) -> &'static str {
        match self {
            Self::Mqtt => "mqtt",
            Self::Mqtts => "mqtts",
            Self::Ws => "ws",
            Self::Wss => "wss",
            Self::Http => "http",
            Self::Https => "https",
        }
    }
}

/// A client authentication method.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum AuthenticationMethod {
    /// Username and password.
    Password,
    /// The common name of a client certificate.
    X509,
}

/// Whether a listener requests client certificates.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum ClientCertificates {
    /// Not requested.
    None,
    /// Requested, and verified if presented.
    Optional,
    /// Clients without a valid certificate are rejected.
    Required,
}

/// The type of a listener's Service.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServiceType {
    /// Reachable inside the Kubernetes cluster.
    #[default]
    ClusterIP,
    /// Reachable at a port of each Kubernetes node.
    NodePort,
    /// Reachable through a cloud load balancer.
    LoadBalancer,
}

impl ServiceType {
    /// Returns the Kubernetes API value.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ClusterIP => "ClusterIP",
            Self::NodePort => "NodePort",
            Self::LoadBalancer => "LoadBalancer",
        }
    }
}

/// A listener's limits, per broker.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ListenerLimits {
    /// Maximum concurrent connections. 0: one per 8 KiB of the broker's memory budget, and at least
    /// 100,000.
    #[serde(default)]
    #[schemars(range(min = 0, max = 10_000_000))]
    pub connections: u32,
    /// Connection rate limit. 0: adapts to the broker's load.
    #[serde(default)]
    #[schemars(range(min = 0, max = 1_000_000))]
    pub connections_per_second: u32,
}
