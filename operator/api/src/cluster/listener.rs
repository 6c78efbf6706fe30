//! Protocol, authentication, Service and limit types for `spec.listeners`. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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
