//! `[[stream]]` settings, also stored in records, and a rule's stream input. Pure.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::raw::is_default;
use crate::stream_address::{NAME_BYTES_MAX, Start, is_valid_name};
use crate::validate_helpers::{Checked, EntryError, KeyError, Table};

const GROUPS_MAX: usize = 64;
const BYTES_MIN: u64 = 64 << 10;
const BYTES_MAX: u64 = 1 << 50;
const AGE_SECONDS_MAX: u64 = 100 * 365 * 86_400;

/// A stream: an ordered, replayable log of the messages on a set of topics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct StreamSpec {
    /// Unique among streams: 1 to 253 bytes without `/`, `+`, `#` and control characters.
    pub name: String,
    /// 1 to 64 topic filters whose messages are stored.
    pub topics: Vec<String>,
    /// Retention limits.
    pub retention: StreamRetention,
    /// The action when `retention.bytes` is reached.
    pub when_full: StreamWhenFull,
    /// Up to 64 consumer groups to create in advance.
    #[serde(skip_serializing_if = "is_default")]
    pub groups: Vec<StreamGroup>,
}

/// A stream's retention limits.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(default, deny_unknown_fields)]
pub struct StreamRetention {
    /// Maximum message age, at least 1; default: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub age_seconds: Option<u64>,
    /// Maximum bytes per broker, at least 65,536; required.
    pub bytes: u64,
}

/// How a full stream handles a new message.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum StreamWhenFull {
    /// Drops the oldest messages.
    #[default]
    #[serde(alias = "DropOldest")]
    DropOldest,
    /// Rejects the new message.
    #[serde(alias = "Refuse")]
    Refuse,
}

/// A consumer group, whose members share a stream's messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct StreamGroup {
    /// The `GROUP` of `$share/GROUP/$stream/NAME/FILTER`.
    pub name: String,
    /// A new group's start position: `first` (default), `new`, an age such as `-15m`, a time, or a
    /// message ID (exclusive).
    pub start: String,
    /// How long a member has to acknowledge a message, 1 to 86,400; default: 30.
    pub ack_timeout_seconds: u32,
    /// Maximum delivery attempts per message, 1 to 1,000; default: 30.
    pub tries_max: u32,
    /// Whether a message waits until the earlier ones on its topic are finished.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ordered: bool,
}

impl Default for StreamGroup {
    fn default() -> Self {
        Self {
            name: String::new(),
            start: "first".to_owned(),
            ack_timeout_seconds: Self::ACK_TIMEOUT_SECONDS,
            tries_max: Self::TRIES_MAX,
            ordered: false,
        }
    }
}

impl StreamGroup {
    /// The default of `ack_timeout_seconds`.
    pub const ACK_TIMEOUT_SECONDS: u32 = 30;
    /// The default of `tries_max`.
    pub const TRIES_MAX: u32 = 30;

    /// Returns the start position of a validated group.
    #[must_use]
    pub fn start(&self) -> Start {
        self.start.parse().unwrap_or(Start::First)
    }
}

/// The stream that a rule reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RuleStream {
    /// The stream name. The stream must cover all topics of the query.
    pub name: String,
    /// The start position: `first` (default), `new`, an age such as `-15m`, a time, or a message ID
    /// (exclusive).
    pub start: String,
}

impl Default for RuleStream {
    fn default() -> Self {
        Self { name: String::new(), start: "first".to_owned() }
    }
}

impl RuleStream {
    /// Returns the start position of a validated rule.
    #[must_use]
    pub fn start(&self) -> Start {
        self.start.parse().unwrap_or(Start::First)
    }

    pub(crate) fn check(&self, table: &Table) -> Checked {
        table.check_level_name(&self.name)?;
        table.check_start(&self.start)
    }
}

impl StreamSpec {
    /// Validates every key.
    ///
    /// # Errors
    /// Returns the first invalid key.
    pub fn validate(&self) -> Result<(), EntryError> {
        self.check(&Table::default()).map_err(|mistake| mistake.for_entry("stream", &self.name))
    }

    fn check(&self, table: &Table) -> Checked {
        table.check_level_name(&self.name)?;
        let advice = "specify the topic filters to store, such as line/#";
        table.require(!self.topics.is_empty(), "topics", advice)?;
        table.check_filters(
            "topics",
            &self.topics,
            "a stream stores messages that clients publish",
        )?;
        let is_address = |filter: &String| filter.starts_with("$stream/");
        let advice = "specify the topics that clients publish to; $stream/ is for readers";
        table.require(!self.topics.iter().any(is_address), "topics", advice)?;
        let StreamRetention { age_seconds, bytes } = self.retention;
        let advice = "specify the storage limit per broker, from 64 KiB to 1 PiB";
        table.require((BYTES_MIN..=BYTES_MAX).contains(&bytes), "retention.bytes", advice)?;
        let is_age = age_seconds.is_none_or(|age| (1..=AGE_SECONDS_MAX).contains(&age));
        let advice = "use one second to 100 years, or remove it to keep messages of any age";
        table.require(is_age, "retention.age_seconds", advice)?;
        table.require(
            self.groups.len() <= GROUPS_MAX,
            "groups",
            &format!("must have at most {GROUPS_MAX} entries"),
        )?;
        let mut names = BTreeSet::new();
        for (index, group) in self.groups.iter().enumerate() {
            let table = table.item("groups", index);
            table.check_level_name(&group.name)?;
            table.require(names.insert(&group.name), "name", "must be unique")?;
            table.check_start(&group.start)?;
            let is_timeout = (1..=86_400).contains(&group.ack_timeout_seconds);
            table.require(is_timeout, "ack_timeout_seconds", "use one second to 24 hours")?;
            table.check_range("tries_max", Some(group.tries_max), 1, 1_000)?;
        }
        Ok(())
    }
}

impl Table {
    fn check_level_name(&self, name: &str) -> Checked {
        let advice =
            format!("use 1 to {NAME_BYTES_MAX} bytes without /, +, # and control characters");
        self.require(is_valid_name(name), "name", &advice)
    }

    fn check_start(&self, start: &str) -> Checked {
        start.parse::<Start>().map(drop).map_err(|error| KeyError::new(self.0.join("start"), error))
    }
}
