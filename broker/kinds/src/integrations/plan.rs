//! Derives the required queues, streams and threads from the records. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_admin_api::IntegrationKind;
use broker_config::{ActionSpec, BridgeSpec, QueueSpec, RuleSpec, SinkSpec};
use broker_core::feed::{FeedSpec, Stamp};
use broker_core::state::streams::StreamSpec;
use broker_integration_spec::Rule;
use broker_records::{Digest, Opaque};
use broker_sql::Query;

use crate::schemas::flagged_feed;

/// Identifies an integration.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) kind: IntegrationKind,
    pub(crate) name: String,
}

impl Key {
    pub(crate) fn new(kind: IntegrationKind, name: &str) -> Self {
        Self { kind, name: name.to_owned() }
    }

    /// The name of its queue, such as `rule/hot`.
    pub(crate) fn feed(&self) -> String {
        format!("{}/{}", self.kind.as_str(), self.name)
    }

    /// The name of the queue of its dead letters, or of a schema's flagged messages.
    pub(crate) fn dead_letter_feed(&self) -> String {
        match self.kind {
            IntegrationKind::Schema => flagged_feed(&self.name),
            _ => format!("dead/{}", self.feed()),
        }
    }

    /// The metadata for a derived message, which keeps the original's timestamp.
    pub(crate) fn derived_stamp(&self, cause: &Stamp) -> Stamp {
        let (hops, feed) = (cause.hops.saturating_add(1), Some(self.feed()));
        Stamp { hops, feed, ..Stamp::of(cause.received_at, &self.name, None) }
    }
}

/// Everything that an integration's thread depends on. The thread is replaced when this changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Definition {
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
pub(crate) struct RuleDefinition {
    pub(crate) spec: RuleSpec,
    pub(crate) sinks: Vec<SinkSpec>,
    bridges: Vec<String>,
}

impl RuleDefinition {
    pub(crate) fn new(spec: RuleSpec, others: &BTreeMap<Key, Planned>) -> Self {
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

    pub(crate) fn compile(&self) -> Result<Rule, String> {
        let sink = |name: &str| self.sinks.iter().find(|sink| sink.name == name)?.kind();
        let has_bridge = |name: &str| self.bridges.iter().any(|bridge| bridge == name);
        Rule::compile(&self.spec, sink, has_bridge).map_err(|error| error.to_string())
    }
}

/// One version of an integration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Planned {
    pub(crate) version: String,
    pub(crate) definition: Definition,
}

/// The desired integrations of a broker.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) integrations: BTreeMap<Key, Planned>,
    pub(crate) feeds: Vec<FeedSpec>,
    /// Feeds to preserve: those with unreadable records, or of schemas that no longer flag.
    pub(crate) preserved: BTreeSet<String>,
}

impl Plan {
    /// Adds a supervised object and its queues. `definition` is `None` if the record is unreadable.
    pub(crate) fn add(&mut self, key: Key, record: &Opaque, definition: Option<Definition>) {
        let definition = definition.unwrap_or(Definition::Unreadable);
        if let Some(feed) = feed_of(&key, &definition) {
            let FeedSpec { messages_max, bytes_max, when_full, .. } = feed;
            let dead = FeedSpec { messages_max, bytes_max, when_full, ..FeedSpec::default() };
            self.feeds.extend([feed, FeedSpec { name: key.dead_letter_feed(), ..dead }]);
        } else {
            self.preserved.extend([key.feed(), key.dead_letter_feed()]);
        }
        let version = Digest::of(record.body.as_bytes()).to_string();
        self.integrations.insert(key, Planned { version, definition });
    }

    /// The feeds to declare. Those of an unreadable record stay as they are `declared` now, because
    /// a newer broker may create or change them at any time.
    pub(crate) fn feeds(&self, declared: &[FeedSpec]) -> Vec<FeedSpec> {
        let kept = declared.iter().filter(|feed| self.preserved.contains(&feed.name));
        self.feeds.iter().chain(kept).cloned().collect()
    }

    /// The streams to declare. One with an unreadable record stays as `declared`, with its data.
    pub(crate) fn streams(&self, declared: &[StreamSpec]) -> Vec<StreamSpec> {
        let all = self.integrations.iter().filter(|(key, _)| key.kind == IntegrationKind::Stream);
        let specs = all.filter_map(|(key, planned)| match &planned.definition {
            Definition::Stream(spec) => Some(&**spec),
            _ => declared.iter().find(|spec| spec.name == key.name),
        });
        specs.cloned().collect()
    }
}

pub(crate) fn feed_of(key: &Key, definition: &Definition) -> Option<FeedSpec> {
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
