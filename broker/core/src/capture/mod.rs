//! Traffic capture (taps) for live views of a client, a topic filter or all topics. Pure.
//!
//! The driver sets the active taps and drains their captures in one call. Between calls, a tap
//! buffers a bounded amount and counts the overflow, so an engine never waits for a reader.

mod topic_stats;

use std::collections::VecDeque;

use broker_admin_api::{Payload, TraceEvent, WatchedMessage, WatchedProperties};
use serde::{Deserialize, Serialize};

pub use topic_stats::{Count, LastSeen, TopicStats};

use crate::codec::packet::Publish;
use crate::topic::matches;
use crate::types::{ConnectionId, Millis};

/// Maximum taps per engine.
pub const TAPS_MAX: usize = Marks::BITS as usize;
/// Maximum entries that a tap buffers between calls. Further entries are only counted.
const CATCH_ENTRIES_MAX: usize = 1000;
const CATCH_BYTES_MAX: usize = 512 * 1024;
/// Longer names, topics and reasons are truncated.
const TEXT_BYTES_MAX: usize = 512;
const TRACED_PAYLOAD_BYTES_MAX: usize = 4 * 1024;
const WATCHED_PAYLOAD_BYTES_MAX: usize = 16 * 1024;
const USER_PROPERTIES_MAX: usize = 16;
/// Connections without a session that a client's tap follows. A further one replaces the oldest.
const CONNECTING_MAX: usize = 16;

/// One bit for each tap, by its position.
pub(crate) type Marks = u32;

/// The traffic that a tap captures.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// Every packet of the client with this identifier.
    Client(String),
    /// Publishes, deliveries and drops of the topics that this filter matches.
    Topic(String),
    /// The accepted messages that this filter matches.
    Messages(String),
    /// The [`TopicStats`] of all topics.
    AllTopics,
}

/// One tap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TapSpec {
    /// A unique ID, never reused.
    pub number: u64,
    /// The traffic to capture.
    pub subject: Subject,
    /// Whether it keeps payloads.
    pub has_payloads: bool,
}

/// A captured entry, without the broker's name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TapEntry {
    /// A trace event.
    Event(TraceEvent),
    /// A message captured for [`Subject::Messages`].
    Message(WatchedMessage),
}

impl TapEntry {
    /// When it happened.
    #[must_use]
    pub const fn at_ms(&self) -> u64 {
        match self {
            Self::Event(event) => event.at_ms,
            Self::Message(message) => message.at_ms,
        }
    }

    /// Its approximate size in memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let text = |text: &Option<String>| text.as_ref().map_or(0, String::len);
        let data = |data: Option<&Payload>| data.map_or(0, |data| data.base64.len());
        let own = match self {
            Self::Event(TraceEvent { client_id, username, topic, role, why, payload, .. }) => {
                let texts = [client_id, username, topic, role].map(text);
                texts.iter().sum::<usize>() + why.len() + data(payload.as_ref())
            }
            Self::Message(WatchedMessage { topic, client_id, payload, properties, .. }) => {
                let texts = [client_id, &properties.content_type, &properties.response_topic];
                let pairs = properties.user_properties.iter().flatten().map(String::len);
                let binary = data(Some(payload)) + data(properties.correlation_data.as_ref());
                pairs.chain(texts.map(text)).sum::<usize>() + topic.len() + binary
            }
        };
        size_of::<Self>() + own
    }
}

/// The entries captured by one tap.
#[derive(Debug, Default)]
pub struct Capture {
    /// The oldest first.
    pub entries: Vec<TapEntry>,
    /// Later entries dropped because the buffer was full.
    pub dropped: u64,
    bytes: usize,
    /// Number of entries in `seen` that have a timestamp.
    stamped: usize,
}

impl Capture {
    /// Builds the entry only if the buffer has capacity, so overflow is cheap.
    fn add(&mut self, make: impl FnOnce() -> TapEntry) {
        if self.entries.len() >= CATCH_ENTRIES_MAX || self.bytes >= CATCH_BYTES_MAX {
            self.dropped += 1;
            return;
        }
        let seen = make();
        self.bytes += seen.bytes();
        self.entries.push(seen);
    }
}

/// The captures of all of an engine's taps since the last call.
#[derive(Debug, Default)]
pub struct Captures {
    /// By the number of the tap.
    pub by_tap: Vec<(u64, Capture)>,
    /// `None` unless a tap covers all topics.
    pub topic_stats: Option<TopicStats>,
}

#[derive(Debug)]
struct Tap {
    spec: TapSpec,
    capture: Capture,
    /// Connections whose CONNECT has this client ID. Rejected ones have no session to match by.
    connecting: VecDeque<ConnectionId>,
}

/// An engine's taps. Allocated only while a tap is active.
#[derive(Debug, Default)]
pub(crate) struct Taps {
    taps: Vec<Tap>,
    topic_stats: Option<TopicStats>,
    /// The last topic and its matching taps, cached for all deliveries of a message.
    matched: (String, Marks),
    /// The user and reason for a login that the driver is about to reject.
    pub(crate) refusal: Option<(ConnectionId, Option<String>, String)>,
}

impl Taps {
    /// Drains the captures of `taps`, and reconfigures them to match `specs`.
    pub(crate) fn drain_and_configure(taps: &mut Option<Box<Self>>, specs: &[TapSpec]) -> Captures {
        let Self { taps: mut earlier, topic_stats, .. } = *taps.take().unwrap_or_default();
        let take = |tap: &mut Tap| (tap.spec.number, std::mem::take(&mut tap.capture));
        let by_tap = earlier.iter_mut().map(take).collect();
        let tap = |spec: &TapSpec| {
            let same = earlier.iter_mut().find(|tap| tap.spec.number == spec.number);
            let connecting = same.map(|tap| std::mem::take(&mut tap.connecting));
            let (spec, connecting) = (spec.clone(), connecting.unwrap_or_default());
            Tap { spec, capture: Capture::default(), connecting }
        };
        let trees = specs.iter().filter(|spec| spec.subject == Subject::AllTopics);
        let next = Self {
            taps: specs.iter().take(TAPS_MAX).map(tap).collect(),
            topic_stats: trees.map(|spec| spec.has_payloads).max().map(TopicStats::new),
            ..Self::default()
        };
        *taps = (!specs.is_empty()).then(|| Box::new(next));
        Captures { by_tap, topic_stats }
    }

    /// Timestamps the entries added since the last call.
    pub(crate) fn timestamp_entries(&mut self, now: Millis) {
        for Tap { capture, .. } in &mut self.taps {
            for seen in &mut capture.entries[capture.stamped..] {
                if let TapEntry::Event(event) = seen {
                    event.at_ms = now.0;
                }
            }
            capture.stamped = capture.entries.len();
        }
    }

    fn select_taps(&self, is_meant: impl Fn(&Tap) -> bool) -> Marks {
        let mark = |(position, tap): (usize, &Tap)| Marks::from(is_meant(tap)) << position;
        self.taps.iter().enumerate().map(mark).sum()
    }

    /// The traces of this client.
    pub(crate) fn client_traces(&self, client_id: &str) -> Marks {
        self.select_taps(|tap| matches!(&tap.spec.subject, Subject::Client(id) if id == client_id))
    }

    /// The traces of the client ID in this connection's CONNECT.
    pub(crate) fn connecting_traces(&self, id: ConnectionId) -> Marks {
        self.select_taps(|tap| tap.connecting.contains(&id))
    }

    /// The traces of this topic.
    pub(crate) fn topic_traces(&mut self, topic: &str) -> Marks {
        if !self.has_topic_traces() {
            return 0;
        }
        if self.matched.0 != topic {
            self.matched.1 = self.select_taps(
                |tap| matches!(&tap.spec.subject, Subject::Topic(filter) if matches(filter, topic)),
            );
            topic.clone_into(&mut self.matched.0);
        }
        self.matched.1
    }

    pub(crate) fn has_topic_traces(&self) -> bool {
        self.taps.iter().any(|tap| matches!(tap.spec.subject, Subject::Topic(_)))
    }

    /// Associates a connection with the client ID from its CONNECT.
    pub(crate) fn track_connect(&mut self, id: ConnectionId, client_id: &str) {
        let marks = self.client_traces(client_id);
        for Tap { connecting, .. } in self.selected_mut(marks) {
            connecting.truncate(CONNECTING_MAX - 1);
            connecting.push_front(id);
        }
    }

    fn selected_mut(&mut self, marks: Marks) -> impl Iterator<Item = &mut Tap> {
        let taps = self.taps.iter_mut().enumerate();
        taps.filter(move |(position, _)| marks >> position & 1 == 1).map(|(_, tap)| tap)
    }

    /// Adds an event to these traces, with the payload of `message` for those that may have it.
    pub(crate) fn record(
        &mut self,
        marks: Marks,
        message: Option<&Publish<'_>>,
        make: impl Fn() -> TraceEvent,
    ) {
        for Tap { spec, capture, .. } in self.selected_mut(marks) {
            capture.add(|| {
                let mut event = make();
                if let Subject::Client(id) = &spec.subject {
                    event.client_id = Some(truncate_text(id));
                }
                let shown = message.filter(|one| spec.has_payloads && !is_secret(one.topic));
                event.payload = shown.map(|one| Payload::of(one.payload, TRACED_PAYLOAD_BYTES_MAX));
                TapEntry::Event(event)
            });
        }
    }

    /// Records a message published on this engine.
    pub(crate) fn record_publish(
        &mut self,
        now: Millis,
        client_id: Option<&str>,
        publish: &Publish<'_>,
    ) {
        if let Some(tally) = &mut self.topic_stats {
            tally.record_publish(now, publish);
        }
        for Tap { spec, capture, .. } in &mut self.taps {
            if let Subject::Messages(filter) = &spec.subject
                && matches(filter, publish.topic)
                && !is_secret(publish.topic)
            {
                capture.add(|| TapEntry::Message(watched_message(now, client_id, publish)));
            }
        }
    }
}

/// Commands and responses contain passwords and hashes. A mount point or `$delayed` may precede.
fn is_secret(topic: &str) -> bool {
    topic.contains("$CONTROL")
}

/// Truncates a long client-supplied string, appending `…`.
pub(crate) fn truncate_text(text: &str) -> String {
    match text.len() > TEXT_BYTES_MAX {
        true => format!("{}…", &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]),
        false => text.to_owned(),
    }
}

fn watched_message(now: Millis, client_id: Option<&str>, publish: &Publish<'_>) -> WatchedMessage {
    let of = &publish.properties;
    let pairs = of.user_properties.iter().take(USER_PROPERTIES_MAX);
    WatchedMessage {
        at_ms: now.0,
        broker: String::new(),
        topic: truncate_text(publish.topic),
        client_id: client_id.map(truncate_text),
        qos: publish.qos.as_u8(),
        retain: publish.retain,
        payload: Payload::of(publish.payload, WATCHED_PAYLOAD_BYTES_MAX),
        properties: WatchedProperties {
            content_type: of.content_type.map(truncate_text),
            response_topic: of.response_topic.map(truncate_text),
            correlation_data: of.correlation_data.map(|data| Payload::of(data, TEXT_BYTES_MAX)),
            message_expiry_seconds: of.message_expiry_seconds,
            user_properties: pairs.map(|(name, value)| [name, value].map(truncate_text)).collect(),
        },
    }
}
