//! From records to the feeds, streams and threads that they need. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_admin_api::IntegrationKind;
use broker_config::{ActionSpec, BridgeSpec, Integrations, QueueSpec, RuleSpec, Secret, SinkSpec};
use broker_core::feed::{FeedSpec, Stamp};
use broker_core::state::streams::StreamSpec;
use broker_extension::ExtensionRecord;
use broker_pipeline::{BridgeRecord, Rule, RuleRecord, SinkRecord, StreamRecord};
use broker_policy::{Policy, Record};
use broker_records::{Digest, InvalidOpaque, Opaque, RecordKey};
use broker_schema::SchemaRecord;
use broker_sql::Query;

use super::{flagged, streams};
use crate::extensions;

/// Names an integration.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) kind: IntegrationKind,
    pub(super) name: String,
}

impl Key {
    pub(super) fn new(kind: IntegrationKind, name: &str) -> Self {
        Self { kind, name: name.to_owned() }
    }

    /// The name of its queue, such as `rule/hot`.
    pub(super) fn feed(&self) -> String {
        format!("{}/{}", self.kind.as_str(), self.name)
    }

    /// The name of the queue of its dead letters, or of a schema's flagged messages.
    pub(super) fn dead_feed(&self) -> String {
        match self.kind {
            IntegrationKind::Schema => flagged::review_feed(&self.name),
            _ => format!("dead/{}", self.feed()),
        }
    }

    /// The stamp of a message that it publishes because of another. The time stays the original's.
    pub(super) fn stamp_after(&self, cause: &Stamp) -> Stamp {
        let (hops, feed) = (cause.hops.saturating_add(1), Some(self.feed()));
        Stamp { hops, feed, ..Stamp::of(cause.received_at, &self.name, None) }
    }
}

/// Everything that an integration's thread depends on. The thread is replaced when this changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Definition {
    Rule(Arc<RuleDefinition>),
    Sink(Arc<SinkSpec>),
    Bridge(Arc<BridgeSpec>),
    /// It needs no thread.
    Stream(Arc<StreamSpec>),
    /// The record is invalid for this version.
    Unreadable,
}

/// A rule, with those of its targets that exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RuleDefinition {
    pub(super) spec: RuleSpec,
    pub(super) sinks: Vec<SinkSpec>,
    bridges: Vec<String>,
}

impl RuleDefinition {
    fn new(spec: RuleSpec, others: &BTreeMap<Key, Planned>) -> Self {
        let (mut sinks, mut bridges) = (Vec::new(), Vec::new());
        for action in &spec.actions {
            let key = match action {
                ActionSpec::Republish(_) => continue,
                ActionSpec::Sink(action) => Key::new(IntegrationKind::Sink, &action.name),
                ActionSpec::Bridge(action) => Key::new(IntegrationKind::Bridge, &action.name),
            };
            match others.get(&key).map(|other| &other.definition) {
                Some(Definition::Sink(sink)) => sinks.push(SinkSpec::clone(sink)),
                Some(Definition::Bridge(_)) => bridges.push(key.name),
                _ => {}
            }
        }
        Self { spec, sinks, bridges }
    }

    pub(super) fn compile(&self) -> Result<Rule, String> {
        let sink = |name: &str| self.sinks.iter().find(|sink| sink.name == name)?.kind();
        let has_bridge = |name: &str| self.bridges.iter().any(|bridge| bridge == name);
        Rule::compile(&self.spec, sink, has_bridge).map_err(|error| error.to_string())
    }
}

/// One version of an integration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Planned {
    pub(super) version: String,
    pub(super) definition: Definition,
}

/// What a broker should run.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) integrations: BTreeMap<Key, Planned>,
    feeds: Vec<FeedSpec>,
    /// The feeds whose records this broker can't read, and those of schemas that no longer flag.
    kept: BTreeSet<String>,
}

impl Plan {
    /// The tables of `file` replace their records, which lack the secrets.
    pub(super) fn of(policy: &Policy, file: &Integrations) -> Self {
        let mut plan = Self::default();
        for (kind, record) in records_in(policy) {
            let key = Key::new(kind, &record.name);
            if kind == IntegrationKind::Schema {
                match flagged::feed_of(record) {
                    Some(feed) => plan.feeds.push(feed),
                    None => plan.kept.extend([key.dead_feed()]),
                }
                continue;
            }
            if kind == IntegrationKind::Extension {
                match extensions::feed_of(record) {
                    Some(feed) => plan.feeds.extend(feed),
                    None => plan.kept.extend([key.feed()]),
                }
                continue;
            }
            let definition = plan.read(record, file).unwrap_or(Definition::Unreadable);
            if let Some(feed) = feed_of(&key, &definition) {
                let FeedSpec { messages_max, bytes_max, when_full, .. } = feed;
                let dead = FeedSpec { messages_max, bytes_max, when_full, ..FeedSpec::default() };
                plan.feeds.extend([feed, FeedSpec { name: key.dead_feed(), ..dead }]);
            } else if matches!(kind, IntegrationKind::Rule | IntegrationKind::Bridge) {
                plan.kept.extend([key.feed(), key.dead_feed()]);
            }
            let version = Digest::of(record.body.as_bytes()).to_string();
            plan.integrations.insert(key, Planned { version, definition });
        }
        plan
    }

    /// The feeds to declare. Those of an unreadable record stay as they are `declared` now, because
    /// a newer broker may create or change them at any time.
    pub(super) fn feeds(&self, declared: &[FeedSpec]) -> Vec<FeedSpec> {
        let kept = declared.iter().filter(|feed| self.kept.contains(&feed.name));
        self.feeds.iter().chain(kept).cloned().collect()
    }

    /// The streams to declare. That of an unreadable record stays as it is `declared`, with its messages.
    pub(super) fn streams(&self, declared: &[StreamSpec]) -> Vec<StreamSpec> {
        let all = self.integrations.iter().filter(|(key, _)| key.kind == IntegrationKind::Stream);
        let specs = all.filter_map(|(key, planned)| match &planned.definition {
            Definition::Stream(spec) => Some(&**spec),
            _ => declared.iter().find(|spec| spec.name == key.name),
        });
        specs.cloned().collect()
    }

    fn read(&self, record: &Opaque, file: &Integrations) -> Option<Definition> {
        if let Some(StreamRecord(spec)) = record.read() {
            return Some(Definition::Stream(Arc::new(streams::spec_of(spec))));
        }
        if let Some(SinkRecord(spec)) = record.read() {
            let table = file.sinks.iter().find(|sink| sink.name == spec.name).cloned();
            return Some(Definition::Sink(Arc::new(table.unwrap_or(spec))));
        }
        if let Some(BridgeRecord(spec)) = record.read() {
            let table = file.bridges.iter().find(|bridge| bridge.name == spec.name).cloned();
            return Some(Definition::Bridge(Arc::new(table.unwrap_or(spec))));
        }
        let RuleRecord(spec) = record.read()?;
        Some(Definition::Rule(Arc::new(RuleDefinition::new(spec, &self.integrations))))
    }
}

/// The records of integrations, schemas, extensions and streams. Rules come last, because they name the others.
pub fn records_in(policy: &Policy) -> impl Iterator<Item = (IntegrationKind, &Opaque)> {
    let kinds = [
        (IntegrationKind::Schema, RecordKey::of::<SchemaRecord>("")),
        (IntegrationKind::Extension, RecordKey::of::<ExtensionRecord>("")),
        (IntegrationKind::Stream, RecordKey::of::<StreamRecord>("")),
        (IntegrationKind::Sink, RecordKey::of::<SinkRecord>("")),
        (IntegrationKind::Bridge, RecordKey::of::<BridgeRecord>("")),
        (IntegrationKind::Rule, RecordKey::of::<RuleRecord>("")),
    ];
    kinds.into_iter().flat_map(move |(kind, first)| {
        policy.records().of_kind(first).filter_map(move |record| match record {
            Record::Other(opaque) => Some((kind, opaque)),
            _ => None,
        })
    })
}

/// The records of a file's tables, without their inline secrets.
pub fn records_of(file: &Integrations) -> Result<Vec<Record>, InvalidOpaque> {
    let rules = file.rules.iter().map(|rule| Opaque::of(&RuleRecord(rule.clone())));
    let sinks = file.sinks.iter().cloned().map(|mut sink| {
        sink.secrets_mut().into_iter().for_each(hide);
        Opaque::of(&SinkRecord(sink))
    });
    let bridges = file.bridges.iter().cloned().map(|mut bridge| {
        bridge.secrets_mut().into_iter().for_each(hide);
        Opaque::of(&BridgeRecord(bridge))
    });
    let schemas = file.schemas.iter().map(|schema| Opaque::of(&SchemaRecord(schema.clone())));
    let streams = file.streams.iter().map(|stream| Opaque::of(&StreamRecord(stream.clone())));
    let all = rules.chain(sinks).chain(bridges).chain(schemas).chain(streams);
    let all = all.chain(extensions::files::records_of(&file.extensions)?.into_iter().map(Ok));
    all.map(|opaque| opaque.map(Record::Other)).collect()
}

fn hide(secret: &mut Secret) {
    if let Secret::Text(text) = secret {
        *text = "redacted".to_owned();
    }
}

pub(super) fn feed_of(key: &Key, definition: &Definition) -> Option<FeedSpec> {
    let feed = |queue: QueueSpec, filters| FeedSpec {
        name: key.feed(),
        filters,
        messages_max: queue.messages_max,
        bytes_max: queue.bytes_max,
        when_full: queue.when_full,
        ..FeedSpec::default()
    };
    match definition {
        Definition::Rule(rule) => {
            let query = Query::parse(&rule.spec.sql).ok()?;
            let events = query.events().iter().map(|event| event.topic().to_owned());
            let filters = match rule.spec.stream {
                Some(_) => Vec::new(),
                None => query.filters().iter().cloned().chain(events).collect(),
            };
            Some(FeedSpec { is_ordered: rule.spec.ordered, ..feed(rule.spec.queue, filters) })
        }
        Definition::Bridge(spec) => Some(FeedSpec {
            is_ordered: true,
            skips_own: true,
            wants_retained: true,
            ..feed(spec.queue, broker_bridge::local_filters(spec))
        }),
        Definition::Sink(_) | Definition::Stream(_) | Definition::Unreadable => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_outlasts_an_unreadable_record_but_not_its_removal() {
        let record =
            Opaque { kind: "stream".into(), name: "s".into(), body: r#"{"new": 1}"#.into() };
        let policy = Policy::from_records([Record::Other(record)]).unwrap();
        let declared =
            ["s", "removed"].map(|name| StreamSpec { name: name.into(), ..StreamSpec::default() });
        assert_eq!(Plan::of(&policy, &Integrations::default()).streams(&declared), declared[..1]);
    }

    #[test]
    fn an_unreadable_rule_keeps_the_feeds_that_a_newer_broker_declares_later() {
        let new_function = r#"{"name": "r", "sql": "SELECT new() FROM 'a'",
            "actions": [{"republish": {"topic": "b"}}]}"#;
        for body in [r#"{"new": 1}"#, new_function] {
            let record = Opaque { kind: "rule".into(), name: "r".into(), body: body.into() };
            let policy = Policy::from_records([Record::Other(record)]).unwrap();
            let plan = Plan::of(&policy, &Integrations::default());
            assert_eq!(plan.feeds(&[]), []);
            let declared = ["dead/rule/r", "rule/r", "rule/removed"]
                .map(|name| FeedSpec { name: name.into(), ..FeedSpec::default() });
            assert_eq!(plan.feeds(&declared), declared[..2]);
        }
    }
}
