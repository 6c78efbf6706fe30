//! The numbers of the last seven days.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Asks for the numbers up to now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HistoryRequest {
    /// How far back, from 10 to 604,800.
    pub range_seconds: u32,
    /// Only this broker's numbers.
    #[serde(default)]
    pub broker: Option<String>,
}

/// At most 720 points in time. Each list has a value for each point, or `null` where no broker has one.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MetricsHistory {
    /// The distance between two points.
    pub step_seconds: u32,
    /// The end of each step, Unix seconds, the oldest first.
    pub times: Vec<u64>,
    /// The numbers.
    pub series: HistorySeries,
    /// Dropped messages per second, by the `reason` of the metrics. Reasons without drops are left out.
    pub drops: BTreeMap<String, Vec<Option<f64>>>,
}

/// Each value is the mean over its step.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct HistorySeries {
    /// Connected clients.
    pub connections: Vec<Option<f64>>,
    /// Sessions, with those whose clients are away.
    pub sessions: Vec<Option<f64>>,
    /// Their subscriptions.
    pub subscriptions: Vec<Option<f64>>,
    /// Retained messages.
    pub retained_messages: Vec<Option<f64>>,
    /// Messages that wait in sessions.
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
