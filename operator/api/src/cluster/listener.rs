//! A listener of a cluster: where clients connect. Pure.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema::annotations;

/// What is spoken on a listener.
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
    /// The same over TLS.
    Https,
}

impl Protocol {
    /// Whether the connection is encrypted.
    #[must_use]
    pub fn is_tls(self) -> bool {
        matches!(self, Self::Mqtts | Self::Wss | Self::Https)
    }

    /// Whether it takes HTTP requests in place of MQTT.
    #[must_use]
    pub fn is_http(self) -> bool {
        matches!(self, Self::Http | Self::Https)
    }

    /// The scheme of a URI for it, such as `mqtts`.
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

/// A way in which a client may say who it is.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum AuthenticationMethod {
    /// Username and password.
    Password,
    /// The common name of a client certificate.
    X509,
}

/// Whether a listener asks its clients for a certificate.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum ClientCertificates {
    /// It doesn't ask.
    None,
    /// It asks, and verifies the one it gets.
    Optional,
    /// It refuses a client without a valid one.
    Required,
}

/// The kind of Service in front of a listener.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServiceType {
    /// Reachable inside the Kubernetes cluster.
    #[default]
    ClusterIP,
    /// Reachable at a port of each Kubernetes node.
    NodePort,
    /// Reachable at a load balancer of the cloud.
    LoadBalancer,
}

impl ServiceType {
    /// The name Kubernetes has for it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ClusterIP => "ClusterIP",
            Self::NodePort => "NodePort",
            Self::LoadBalancer => "LoadBalancer",
        }
    }
}

/// The Service in front of a listener.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.nodePort) || (has(self.type) && self.type != 'ClusterIP')",
     "message": "nodePort needs service.type NodePort or LoadBalancer"},
]))]
#[serde(rename_all = "camelCase")]
pub struct ListenerService {
    /// The Service's type.
    #[serde(default, rename = "type")]
    pub type_: ServiceType,
    /// The port on each Kubernetes node; default: one that Kubernetes chooses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub node_port: Option<i32>,
    /// Annotations of the Service, for a load balancer's controller.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "annotations")]
    pub annotations: BTreeMap<String, String>,
}

/// Limits of one listener on each broker.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ListenerLimits {
    /// How many connections may be open at once. 0: one for each 8 KiB of the broker's memory budget,
    /// and at least 100,000.
    #[serde(default)]
    #[schemars(range(min = 0, max = 10_000_000))]
    pub connections: u32,
    /// How many connections may be opened each second. 0: as many as the broker can take beside its
    /// other work.
    #[serde(default)]
    #[schemars(range(min = 0, max = 1_000_000))]
    pub connections_per_second: u32,
}
