//! `spec.enrolment.limits`. Pure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Enrolment rate limits, per broker.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct EnrolmentLimits {
    /// Maximum certificates per name per hour; default: 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000))]
    pub per_name_per_hour: Option<u32>,
    /// Maximum invalid tokens per address per minute; default: 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000))]
    pub failures_per_address_per_minute: Option<u32>,
    /// Maximum certificates per second, in total; default: 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    pub per_second: Option<u32>,
    /// Maximum concurrent connections; default: 128.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 256))]
    pub connections: Option<u32>,
}
