//! Protocol and role types for `spec.console`. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The protocol of the console port.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum ConsoleProtocol {
    /// HTTP over TLS.
    #[default]
    Https,
    /// HTTP, unencrypted.
    Http,
}

/// Group names or usernames, by role.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ConsoleRoles {
    /// Viewers have read-only access, without payloads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 256)))]
    pub viewer: Vec<String>,
    /// Operators also see payloads, and act on clients and messages.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 256)))]
    pub operator: Vec<String>,
    /// Administrators have full access.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 256)))]
    pub administrator: Vec<String>,
}
