//! Integration settings: `[[rule]]`, `[[sink]]` and `[[bridge]]`, also stored in records. Pure.
//!
//! Validation here parses no SQL. `broker-integration-spec` checks queries, templates and references.

mod bridge;
mod rule;
mod sink;
mod validate;
mod validate_bridge;

use serde::{Deserialize, Deserializer, Serialize};

pub use bridge::{
    AwsLogin, AzureLogin, BridgeAddress, BridgeProfile, BridgeRemote, BridgeSpec, BridgeTopic,
    BridgeWill, Direction, Notifications,
};
pub use rule::{
    ActionSpec, BridgeAction, HttpMethod, RepublishAction, RuleSpec, Setting, SinkAction,
};
pub use sink::{
    BatchSpec, HttpSink, KafkaCompression, KafkaSink, LineFormat, RedisSentinel, RedisSink,
    SaslMechanism, SinkKind, SinkSpec, SinkTarget, SqlSink,
};
pub use validate::INTEGRATIONS_MAX;

/// The integrations configured on a stand-alone broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Integrations {
    /// `[[rule]]`.
    pub rules: Vec<RuleSpec>,
    /// `[[sink]]`.
    pub sinks: Vec<SinkSpec>,
    /// `[[bridge]]`.
    pub bridges: Vec<BridgeSpec>,
    /// `[[schema]]`. `broker-schema` checks them, once their files are read.
    pub schemas: Vec<crate::SchemaSpec>,
    /// `[[extension]]`, each with its module once the file is read.
    pub extensions: Vec<(crate::ExtensionSpec, Option<crate::ModuleFile>)>,
    /// `[[stream]]`.
    pub streams: Vec<crate::StreamSpec>,
}

/// Queue limits of a rule or bridge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct QueueSpec {
    /// Maximum bytes, at least 1,024; default: 1 GiB.
    pub bytes_max: u64,
    /// Maximum messages, 1 to 100,000,000; default: 1,000,000.
    pub messages_max: u64,
    /// How a full queue handles a new message.
    pub when_full: WhenFull,
}

impl Default for QueueSpec {
    fn default() -> Self {
        Self { bytes_max: 1 << 30, messages_max: 1_000_000, when_full: WhenFull::DropOldest }
    }
}

/// How a full queue handles a new message.
// The Raft log and snapshots store the variant index: add new variants at the end.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum WhenFull {
    /// Drops the oldest message.
    #[default]
    #[serde(alias = "DropOldest")]
    DropOldest,
    /// Drops the new message.
    #[serde(alias = "DropNewest")]
    DropNewest,
    /// Rejects a new QoS 1 or 2 message, and drops one with QoS 0.
    #[serde(alias = "Refuse")]
    Refuse,
}

fn dead_letter_topic(given: Option<&str>, name: &str) -> String {
    given.map_or_else(|| format!("dead-letter/{name}"), str::to_owned)
}

/// Deserialises a list, or a string split into words.
fn words<'de, D: Deserializer<'de>>(source: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a string or a list of strings")]
    enum Words {
        Text(String),
        List(Vec<String>),
    }
    Ok(match Words::deserialize(source)? {
        Words::Text(text) => {
            text.split([' ', ',']).filter(|word| !word.is_empty()).map(str::to_owned).collect()
        }
        Words::List(list) => list,
    })
}
