//! The session limits of a cluster, as released in 0.2.0. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Superseded by [`crate::latest::Sessions`].
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
#[schemars(with = "crate::latest::Sessions")]
pub struct Sessions {
    pub expiry_max: String,
    pub inflight_max: u32,
    pub queued_messages_max: u32,
    pub queued_bytes_max: String,
}

impl Default for Sessions {
    fn default() -> Self {
        Self {
            expiry_max: "168h".into(),
            inflight_max: 1_024,
            queued_messages_max: 10_000,
            queued_bytes_max: "64Mi".into(),
        }
    }
}
