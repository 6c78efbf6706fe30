//! Whether a cluster is well, and what to do first if it is not.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{BrokerState, Role, Usage};

/// The whole cluster at one moment.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Overview {
    /// The cluster's name, or that of a stand-alone broker.
    pub cluster: String,
    /// The broker that answers.
    pub broker: String,
    /// Whether that broker stands alone.
    pub standalone: bool,
    /// Whether that broker refuses edits of rights.
    pub read_only: bool,
    /// The cluster's feature level.
    pub feature_level: u32,
    /// Whether some broker hears a leader that a quorum follows.
    pub has_quorum: bool,
    /// The verdict.
    pub health: Health,
    /// Causes come before their effects. A well cluster has none.
    pub problems: Vec<Problem>,
    /// The brokers that have answered, by name.
    pub brokers: Vec<BrokerLoad>,
    /// The numbers of those brokers together.
    pub totals: OverviewTotals,
    /// The operator's latest report; `None` if no broker has one.
    pub diagnosis: Option<ReceivedDiagnosis>,
}

/// The verdict on a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Health {
    /// It has no problem.
    Well,
    /// It serves clients, and has a problem.
    Degraded,
    /// It has no quorum, or no broker takes clients.
    Down,
}

/// One thing that is wrong.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// How bad it is.
    pub severity: ProblemSeverity,
    /// The kind of thing that it is about.
    pub subject: ProblemSubject,
    /// That thing's name, if it is about one broker, source, integration, schema, extension or object.
    pub name: Option<String>,
    /// One line.
    pub title: String,
    /// The facts, and what follows from them.
    pub detail: String,
    /// What to do.
    pub next_step: String,
}

/// How bad a problem is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProblemSeverity {
    /// Clients are refused or messages are lost now.
    Critical,
    /// It needs attention before it does harm.
    Warning,
}

/// The kind of thing that a problem is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProblemSubject {
    /// The brokers together.
    Cluster,
    /// One broker.
    Broker,
    /// A certificate, or a check of revocations.
    Certificate,
    /// A limit.
    Capacity,
    /// A source of identity.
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
    /// A stream, or one of its groups.
    Stream,
    /// Clients that lose messages.
    Clients,
    /// An object that the operator manages.
    Operator,
}

/// One broker's part and load.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BrokerLoad {
    /// Its name.
    pub name: String,
    /// Its part in consensus.
    pub role: Role,
    /// Where it stands in its life.
    pub state: BrokerState,
    /// The version of its binary.
    pub version: String,
    /// Whether it takes clients.
    pub ready: bool,
    /// Why it takes none; empty if it does.
    pub ready_message: String,
    /// Its open connections.
    pub connections: u64,
    /// The sessions that its workers hold.
    pub sessions: u64,
    /// How full it is.
    pub usage: Usage,
    /// Seconds since its process started.
    pub uptime_seconds: u64,
    /// Its traffic; `None` before its first sample.
    pub rates: Option<TrafficRates>,
}

/// Traffic per second, over the last seconds.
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

/// The numbers of a cluster. Replicated state counts once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OverviewTotals {
    /// Connected clients.
    pub connections: u64,
    /// Sessions, with those whose clients are away.
    pub sessions: u64,
    /// Their subscriptions.
    pub subscriptions: u64,
    /// Retained messages.
    pub retained_messages: u64,
    /// Messages that wait in sessions.
    pub queued_messages: u64,
    /// The traffic.
    pub rates: TrafficRates,
}

/// What the operator finds wrong with a cluster's objects. It replaces the report before.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DiagnosisReport {
    /// The most important first; empty if all is well. A broker keeps [`Self::FINDINGS_MAX`].
    pub findings: Vec<OperatorFinding>,
}

impl DiagnosisReport {
    /// The findings that a broker keeps.
    pub const FINDINGS_MAX: usize = 100;
    /// An older report no longer counts as a problem, so the operator repeats it more often.
    pub const FRESH_SECONDS: u64 = 900;
}

/// One object that is not as it should be.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OperatorFinding {
    /// The object, such as `MqttUser iot/pump-17`.
    pub object: String,
    /// What is wrong.
    pub message: String,
    /// What to do.
    #[serde(default)]
    pub next_step: Option<String>,
}

/// The operator's report, as a broker keeps it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReceivedDiagnosis {
    /// Seconds since it arrived.
    pub age_seconds: u64,
    /// Its findings.
    pub findings: Vec<OperatorFinding>,
}
