//! The JSON representation of binary payloads.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A payload, possibly truncated. Never returned to viewers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Payload {
    /// The first bytes, in Base64.
    pub base64: String,
    /// The size of the full payload, before truncation.
    pub bytes: u64,
}

impl Payload {
    /// At most `bytes_max` bytes of `payload`.
    #[must_use]
    pub fn of(payload: &[u8], bytes_max: usize) -> Self {
        let shown = &payload[..payload.len().min(bytes_max)];
        Self { base64: STANDARD.encode(shown), bytes: payload.len() as u64 }
    }
}
