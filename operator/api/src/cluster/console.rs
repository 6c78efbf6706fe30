//! `spec.console`: the console on a port of its own, behind a Service. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What the console's port speaks.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum ConsoleProtocol {
    /// HTTP over TLS.
    #[default]
    Https,
    /// HTTP, unencrypted.
    Http,
}

/// The provider's groups, by the role that their members get.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ConsoleRoles {
    /// The groups whose members look, and see no payloads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 256)))]
    pub viewer: Vec<String>,
    /// The groups whose members also see payloads, and act on clients and messages.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 256)))]
    pub operator: Vec<String>,
    /// The groups whose members may do everything.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 256)))]
    pub administrator: Vec<String>,
}
