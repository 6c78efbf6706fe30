//! Topic mappings between the local and the remote broker.

use broker_config::{BridgeSpec, BridgeTopic, Direction};
use broker_core::topic::{LEVELS_MAX, TopicFilter, matches};

/// A shared subscription in EMQX and Dunlin, and an ordinary level in other brokers.
pub(super) const QUEUE: &str = "$queue/";

/// The topic filters of a bridge's feed.
pub fn local_filters(spec: &BridgeSpec) -> Vec<String> {
    Mappings::outgoing(spec).0.into_iter().map(|mapping| mapping.filter).collect()
}

struct Mapping<'a> {
    /// With the prefix, and without `$share/NAME/`.
    filter: String,
    from: &'a str,
    to: &'a str,
    qos: u8,
}

impl<'a> Mapping<'a> {
    fn new(topic: &BridgeTopic, from: &'a str, to: &'a str) -> Self {
        let whole = format!("{from}{}", topic.filter);
        let filter =
            TopicFilter::parse(&whole, LEVELS_MAX).map_or(&*whole, |parsed| parsed.filter());
        let from = from.get(whole.len() - filter.len()..).unwrap_or_default();
        Self { filter: filter.to_owned(), from, to, qos: topic.qos }
    }

    /// The mapping for a remote broker that reads `$queue/` as a shared subscription.
    fn without_queue_prefix(&self) -> Option<Self> {
        let filter = self.filter.strip_prefix(QUEUE)?.to_owned();
        Some(Self { filter, from: self.from.get(QUEUE.len()..).unwrap_or_default(), ..*self })
    }
}

/// The topic mappings for one direction.
pub(super) struct Mappings<'a>(Vec<Mapping<'a>>);

impl<'a> Mappings<'a> {
    pub(super) fn outgoing(spec: &'a BridgeSpec) -> Self {
        let topics = spec.topics.iter().filter(|topic| topic.direction != Direction::In);
        Self(topics.map(|t| Mapping::new(t, &t.local_prefix, &t.remote_prefix)).collect())
    }

    pub(super) fn incoming(spec: &'a BridgeSpec) -> Self {
        let topics = spec.topics.iter().filter(|topic| topic.direction != Direction::Out);
        let mut all =
            Vec::from_iter(topics.map(|t| Mapping::new(t, &t.remote_prefix, &t.local_prefix)));
        all.extend(Vec::from_iter(all.iter().filter_map(Mapping::without_queue_prefix)));
        Self(all)
    }

    /// Returns the topic mapped by the first match, and the highest QoS of all matches.
    pub(super) fn map(&self, topic: &str) -> Option<(String, u8)> {
        let mut matching = self.0.iter().filter(|mapping| matches(&mapping.filter, topic));
        let Mapping { from, to, qos, .. } = *matching.next()?;
        let mapped = match topic.strip_prefix(from) {
            Some(rest) => [to, rest].concat(),
            // `a/#` also matches `a`, which is shorter than the prefix `a/`.
            None => to.strip_suffix('/').unwrap_or(topic).to_owned(),
        };
        Some((mapped, matching.fold(qos, |qos, mapping| qos.max(mapping.qos))))
    }
}
