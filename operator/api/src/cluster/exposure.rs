//! How clients reach a port: its Service, the proxies in front of it, and a Gateway. Pure.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::ServiceType;
use crate::schema;

/// The Service that exposes a listener.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.nodePort) || (has(self.type) && self.type != 'ClusterIP')",
     "message": "nodePort needs service.type NodePort or LoadBalancer"},
    {"rule": "!has(self.externalTrafficPolicy) || (has(self.type) && self.type != 'ClusterIP')",
     "message": "externalTrafficPolicy needs service.type NodePort or LoadBalancer"},
    {"rule": "!has(self.loadBalancerClass) || (has(self.type) && self.type == 'LoadBalancer')",
     "message": "loadBalancerClass needs service.type LoadBalancer"},
    {"rule": "!has(self.loadBalancerSourceRanges) || (has(self.type) && self.type == 'LoadBalancer')",
     "message": "loadBalancerSourceRanges needs service.type LoadBalancer"},
]))]
#[serde(rename_all = "camelCase")]
pub struct ListenerService {
    /// The Service's type.
    #[serde(default, rename = "type")]
    pub type_: ServiceType,
    /// The port that clients connect to, such as 443; default: the brokers' port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub port: Option<i32>,
    /// A listener whose Service also gets this port, so that both use one load balancer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 15))]
    pub shared_with: Option<String>,
    /// The node port; default: allocated by Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub node_port: Option<i32>,
    /// Service annotations, such as for a load balancer controller.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "schema::annotations")]
    pub annotations: BTreeMap<String, String>,
    /// Service labels. The operator's own labels take precedence.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "schema::labels")]
    pub labels: BTreeMap<String, String>,
    /// The CIDRs of the clients that the load balancer admits; default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::networks")]
    pub load_balancer_source_ranges: Vec<String>,
    /// `Local` preserves the client's address, by routing only to nodes that run a broker; default:
    /// Cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<TrafficPolicy>,
    /// The load balancer implementation. Kubernetes does not allow changing it later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::name")]
    pub load_balancer_class: Option<String>,
    /// Whether the Service has one IP family or both; default: SingleStack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_family_policy: Option<IpFamilyPolicy>,
    /// The IP families, primary first; default: those of the Kubernetes cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 2))]
    pub ip_families: Vec<IpFamily>,
}

/// A Service's external traffic policy.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrafficPolicy {
    /// Any node forwards to any broker.
    Cluster,
    /// A node forwards only to its own brokers.
    Local,
}

/// A Service's IP family policy.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum IpFamilyPolicy {
    /// One family.
    SingleStack,
    /// Both families, if the Kubernetes cluster has them.
    PreferDualStack,
    /// Both families.
    RequireDualStack,
}

/// An IP family.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum IpFamily {
    /// IP version 4.
    IPv4,
    /// IP version 6.
    IPv6,
}

/// The proxies that report a client's address.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "(has(self.protocol) && self.protocol) || has(self.forwardedHeader)",
     "message": "proxy has no effect: set protocol: true or forwardedHeader"},
]))]
#[serde(rename_all = "camelCase")]
pub struct Proxy {
    /// Addresses or CIDRs of the proxies. Other peers are direct clients.
    #[schemars(schema_with = "schema::networks")]
    pub trusted: Vec<String>,
    /// Whether the proxies send a PROXY protocol header, version 1 or 2.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub protocol: bool,
    /// The header in which the proxies report the address, for WebSocket, HTTP and the console.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forwarded_header: Option<ForwardedHeader>,
}

/// An HTTP header with the client's address.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForwardedHeader {
    /// A list of addresses, to which each proxy appends.
    #[serde(rename = "X-Forwarded-For")]
    XForwardedFor,
    /// The `for` parameters of RFC 7239.
    Forwarded,
    /// One address, which the proxy overwrites.
    #[serde(rename = "X-Real-IP")]
    XRealIp,
}

/// A Gateway API Gateway, to which the operator attaches a route.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct GatewayRef {
    /// The name of the Gateway.
    #[schemars(schema_with = "schema::name")]
    pub name: String,
    /// Its namespace; default: the cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::namespace")]
    pub namespace: Option<String>,
    /// The name of one of its listeners; default: all that accept the route.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::name")]
    pub section_name: Option<String>,
    /// The route's host names, which are added to the server certificate. TLS passthrough needs at
    /// least one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schema::hostnames")]
    pub hostnames: Vec<String>,
}
