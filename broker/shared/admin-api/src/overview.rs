//! The cluster overview: health, load, and problems with suggested actions.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{BrokerState, Role, Usage};

/// A point-in-time summary of the cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Overview {
    /// The cluster's name, or that of a stand-alone broker.
    pub cluster: String,
    /// The responding broker.
    pub broker: String,
    /// Whether that broker is stand-alone.
    pub standalone: bool,
    /// Whether that broker rejects edits of users, groups and roles.
    pub read_only: bool,
    /// The cluster's feature level.
    pub feature_level: u32,
    /// Whether any broker is in contact with a leader that has a quorum.
    pub has_quorum: bool,
    /// The overall health.
    pub health: Health,
    /// Current problems, causes before their effects. Those of devices, declared objects and
    /// external systems do not affect `health`.
    pub problems: Vec<Problem>,
    /// The responding brokers, sorted by name.
    pub brokers: Vec<BrokerLoad>,
    /// Totals over those brokers.
    pub totals: OverviewTotals,
    /// The operator's latest report; `null` if no broker has one.
    pub diagnosis: Option<ReceivedDiagnosis>,
}

/// The overall health of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Health {
    /// The cluster is healthy.
    Well,
    /// The cluster serves clients, but has a fault or is being changed.
    Degraded,
    /// The cluster has no quorum, or no broker accepts clients.
    Down,
}

/// A detected problem.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// The severity.
    pub severity: ProblemSeverity,
    /// The kind of component affected.
    pub subject: ProblemSubject,
    /// The name of the affected broker, provider, integration, schema, extension or resource.
    pub name: Option<String>,
    /// A one-line summary.
    pub title: String,
    /// The details and the impact.
    pub detail: String,
    /// The suggested action.
    pub next_step: String,
}

/// The severity of a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProblemSeverity {
    /// Clients are being rejected or messages are being lost.
    Critical,
    /// Needs attention before it affects service.
    Warning,
}

/// The kind of component that a problem affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProblemSubject {
    /// The cluster as a whole.
    Cluster,
    /// One broker.
    Broker,
    /// A certificate or a revocation check.
    Certificate,
    /// A capacity limit.
    Capacity,
    /// An identity provider.
    Source,
    /// A rule.
    Rule,
    /// A sink.
    Sink,
    /// A bridge.
    Bridge,
    /// A schema.
    Schema,
    /// An extension.
    Extension,
    /// A stream, or one of its consumer groups.
    Stream,
    /// Clients that lose messages.
    Clients,
    /// A resource that the operator manages.
    Operator,
}

/// A broker's role and load.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BrokerLoad {
    /// Its name.
    pub name: String,
    /// The Raft role.
    pub role: Role,
    /// The lifecycle state.
    pub state: BrokerState,
    /// The version of its binary.
    pub version: String,
    /// Whether the broker accepts clients.
    pub ready: bool,
    /// Why the broker is not ready; empty if it is.
    pub ready_message: String,
    /// Its open connections.
    pub connections: u64,
    /// The number of sessions on its workers.
    pub sessions: u64,
    /// Resource usage against limits.
    pub usage: Usage,
    /// Seconds since its process started.
    pub uptime_seconds: u64,
    /// Its traffic; `null` before its first sample.
    pub rates: Option<TrafficRates>,
}

/// Per-second traffic rates over the last few seconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TrafficRates {
    /// PUBLISH packets from clients.
    pub messages_in: f64,
    /// PUBLISH packets to clients.
    pub messages_out: f64,
    /// Bytes from clients.
    pub bytes_in: f64,
    /// Bytes to clients.
    pub bytes_out: f64,
    /// Messages that were dropped for any reason.
    pub dropped: f64,
}

/// Cluster-wide totals. Replicated state is counted once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OverviewTotals {
    /// Connected clients.
    pub connections: u64,
    /// Sessions, including offline ones.
    pub sessions: u64,
    /// Subscriptions.
    pub subscriptions: u64,
    /// Retained messages.
    pub retained_messages: u64,
    /// Messages queued in sessions.
    pub queued_messages: u64,
    /// The traffic rates.
    pub rates: TrafficRates,
}

/// Problems that the operator found in a cluster's resources. Replaces the previous report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DiagnosisReport {
    /// The findings, most important first; empty if healthy. A broker keeps the first 100.
    pub findings: Vec<OperatorFinding>,
}

impl DiagnosisReport {
    /// Maximum findings that a broker keeps.
    pub const FINDINGS_MAX: usize = 100;
    /// Older reports are not shown as problems, so the operator resends within this interval.
    pub const FRESH_SECONDS: u64 = 900;
}

/// A problem with one resource.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OperatorFinding {
    /// The resource, such as `MqttUser iot/pump-17`.
    pub object: String,
    /// A description of the problem.
    pub message: String,
    /// The suggested action.
    #[serde(default)]
    pub next_step: Option<String>,
}

impl OperatorFinding {
    /// Begins the message of a finding about the cluster that does not degrade it.
    pub const WARNING_PREFIX: &str = "Warning: ";

    /// Whether it is a fault of the cluster itself, not of a user, rule or other object.
    #[must_use]
    pub fn degrades_cluster(&self) -> bool {
        self.object.starts_with("mqttcluster/") && !self.message.starts_with(Self::WARNING_PREFIX)
    }
}

/// The operator's report, as stored by a broker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReceivedDiagnosis {
    /// Seconds since it arrived.
    pub age_seconds: u64,
    /// Its findings.
    pub findings: Vec<OperatorFinding>,
}
