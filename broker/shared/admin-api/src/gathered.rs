//! Answers that one broker gives for the whole cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An answer for the whole cluster. It lacks the part of each silent broker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Gathered{T}")]
pub struct Gathered<T> {
    /// What the other brokers have said. It is a struct.
    #[serde(flatten)]
    pub answer: T,
    /// The brokers that gave no answer, by name.
    pub silent: Vec<SilentBroker>,
}

/// A broker that gave no answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SilentBroker {
    /// Its name.
    pub broker: String,
    /// Why, in words.
    pub reason: String,
}
