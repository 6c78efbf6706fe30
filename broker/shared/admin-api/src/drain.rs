//! Draining a broker: disconnecting all its clients at a limited rate.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Stops accepting connections, makes `/readyz` return 503 and disconnects clients at a limited
/// rate. Repeat the request to change the rate. `enabled: false` cancels the drain, but does not
/// move clients back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DrainRequest {
    /// Whether to drain.
    pub enabled: bool,
    /// Disconnections per second across all workers: 1 to 100,000, or 0 for the default.
    #[serde(default = "DrainRequest::default_rate")]
    pub clients_per_second: u32,
    /// The Server Reference sent to MQTT 5.0 clients with 0x9C (Use another server): 1 to 1,024
    /// bytes, such as `mqtt-b.example:8883`. Defaults to `[redirect] server_reference`. If neither
    /// is set, clients receive 0x8B (Server shutting down).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_reference: Option<String>,
    /// The requester, 1 to 64 bytes, shown in the status. The operator cancels only its own drains,
    /// which have the value `mqtt-operator`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested_by: Option<String>,
}

impl DrainRequest {
    /// The default rate, and the lowest that the operator selects automatically.
    pub const CLIENTS_PER_SECOND_DEFAULT: u32 = 200;
    /// Maximum rate.
    pub const CLIENTS_PER_SECOND_MAX: u32 = 100_000;
    /// Maximum length of `server_reference`.
    pub const SERVER_REFERENCE_BYTES_MAX: usize = 1_024;
    /// Maximum length of `requested_by`.
    pub const REQUESTED_BY_BYTES_MAX: usize = 64;
    /// The operator's `requested_by` value.
    pub const BY_OPERATOR: &str = "mqtt-operator";

    pub(crate) const fn default_rate() -> u32 {
        Self::CLIENTS_PER_SECOND_DEFAULT
    }

    /// The operator's request to start a drain.
    #[must_use]
    pub fn begin(clients_per_second: u32) -> Self {
        Self {
            enabled: true,
            clients_per_second,
            server_reference: None,
            requested_by: Some(Self::BY_OPERATOR.to_owned()),
        }
    }

    /// A request to cancel a drain.
    #[must_use]
    pub const fn end() -> Self {
        Self {
            enabled: false,
            clients_per_second: Self::CLIENTS_PER_SECOND_DEFAULT,
            server_reference: None,
            requested_by: None,
        }
    }
}

/// The progress of a drain.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrainStatus {
    /// Whether the broker is draining.
    pub draining: bool,
    /// Client connections still open.
    pub connections: u64,
    /// Disconnections per second while draining.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clients_per_second: Option<u32>,
    /// Estimated seconds until the drain completes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds_left: Option<u64>,
    /// The server that clients are redirected to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_reference: Option<String>,
    /// The requester, if specified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested_by: Option<String>,
}

impl DrainStatus {
    /// Whether the operator started this drain.
    #[must_use]
    pub fn is_by_operator(&self) -> bool {
        self.draining && self.requested_by.as_deref() == Some(DrainRequest::BY_OPERATOR)
    }
}
