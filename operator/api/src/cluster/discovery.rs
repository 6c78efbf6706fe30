//! `spec.discovery`: the peer discovery method. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The peer discovery method.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Discovery {
    /// Resolves the headless Service in DNS. Brokers have no Kubernetes API token.
    #[default]
    Dns,
    /// Watches the headless Service's EndpointSlices, for clusters with slow or unreliable DNS.
    /// Brokers get a ServiceAccount token that can only read the namespace's EndpointSlices.
    Kubernetes,
}
