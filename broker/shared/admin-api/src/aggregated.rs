//! Cluster-wide responses that one broker aggregates from all brokers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A cluster-wide response. It lacks the data of the brokers listed in `silent`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Gathered{T}")]
pub struct Gathered<T> {
    /// The merged result from the responding brokers. Always an object.
    #[serde(flatten)]
    pub answer: T,
    /// The brokers that did not respond, sorted by name.
    pub silent: Vec<SilentBroker>,
}

/// A broker that did not respond.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SilentBroker {
    /// Its name.
    pub broker: String,
    /// A description of the failure.
    pub reason: String,
}
