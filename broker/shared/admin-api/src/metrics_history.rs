//! Metrics history for the last seven days.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Requests metrics for a time range that ends now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HistoryRequest {
    /// The length of the range: 10 to 604,800.
    pub range_seconds: u32,
    /// Only this broker's metrics.
    #[serde(default)]
    pub broker: Option<String>,
}

/// Time series of at most 720 points. A value is `null` where no broker has a sample.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MetricsHistory {
    /// The interval between points.
    pub step_seconds: u32,
    /// The end of each step, Unix seconds, the oldest first.
    pub times: Vec<u64>,
    /// The time series.
    pub series: HistorySeries,
    /// Dropped messages per second, by the metric's `reason` label. Reasons without drops are
    /// omitted.
    pub drops: BTreeMap<String, Vec<Option<f64>>>,
}

/// Each value is the mean over its step.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct HistorySeries {
    /// Connected clients.
    pub connections: Vec<Option<f64>>,
    /// Sessions, including offline ones.
    pub sessions: Vec<Option<f64>>,
    /// Subscriptions.
    pub subscriptions: Vec<Option<f64>>,
    /// Retained messages.
    pub retained_messages: Vec<Option<f64>>,
    /// Messages queued in sessions.
    pub queued_messages: Vec<Option<f64>>,
    /// Resident memory.
    pub memory_bytes: Vec<Option<f64>>,
    /// PUBLISH packets from clients, per second.
    pub messages_in: Vec<Option<f64>>,
    /// PUBLISH packets to clients, per second.
    pub messages_out: Vec<Option<f64>>,
    /// Bytes from clients, per second.
    pub bytes_in: Vec<Option<f64>>,
    /// Bytes to clients, per second.
    pub bytes_out: Vec<Option<f64>>,
    /// Accepted CONNECT packets, per second.
    pub connects: Vec<Option<f64>>,
    /// Refused CONNECT packets and failed TLS handshakes, per second.
    pub connects_refused: Vec<Option<f64>>,
}
