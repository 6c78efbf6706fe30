//! Broker events for rules: JSON messages under `$events/`, emitted only if a feed matches and
//! delivered only to feeds. Topics and fields follow EMQX; see `docs/reference/rules.md#events`.

mod client;
mod delivery;
mod details;
mod message;
mod sys_topics;

use broker_policy::external_user::displayed_username;
use serde_json::{Value, json};

pub(super) use client::{Attempt, disconnect_reason, snake_case};
pub(super) use details::ConnectionDetails;
pub(crate) use message::failure_event;
pub use message::{LOOP_GUARD_PROPERTY, needs_loop_guard};

use super::durable::RaftAccess;
use super::publish::broker_publish;
use super::split_borrows::Feeds;
use crate::connection::Connection;
use crate::feed::Stamp;
use crate::session::SessionSlot;
use crate::state::{CONNECTED_TOPIC, DISCONNECTED_TOPIC, SESSION_ENDED_TOPIC, UNDELIVERED_TOPIC};
use crate::types::Millis;
use crate::validation::FAILURE_TOPIC;

const DELIVERED_TOPIC: &str = "$events/message_delivered";
const ACKED_TOPIC: &str = "$events/message_acked";
/// Above this many uncommitted bytes, messages and rejections emit no events.
const BACKLOG_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The kinds of event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    Connected,
    Disconnected,
    ConnAck,
    Subscribed,
    Unsubscribed,
    /// A client's message reaches no subscriber.
    MessageDropped,
    /// One subscriber does not get a message.
    DeliveryDropped,
    /// A message or a connection fails schema validation.
    SchemaFailed,
    /// Retention has removed messages that a reader of a stream had not read.
    Overtaken,
    /// A PUBLISH is sent to a subscriber.
    Delivered,
    /// A subscriber sends PUBACK or PUBREC.
    Acked,
    /// An in-memory session ends. The replicated state reports durable ones.
    SessionEnded,
    /// A client has a drop, a refusal or a forced disconnect.
    Problem,
}

/// The topic and the field `event` of each kind, in the order of [`Event`].
const NAMES: [(&str, &str); 13] = [
    (CONNECTED_TOPIC, "client.connected"),
    (DISCONNECTED_TOPIC, "client.disconnected"),
    ("$events/client_connack", "client.connack"),
    ("$events/session_subscribed", "session.subscribed"),
    ("$events/session_unsubscribed", "session.unsubscribed"),
    ("$events/message_dropped", "message.dropped"),
    (UNDELIVERED_TOPIC, "delivery.dropped"),
    (FAILURE_TOPIC, "schema.validation_failed"),
    ("$events/stream_overtaken", "stream.overtaken"),
    (DELIVERED_TOPIC, "message.delivered"),
    (ACKED_TOPIC, "message.acked"),
    (SESSION_ENDED_TOPIC, "session.ended"),
    ("$events/client_problem", "client.problem"),
];

/// The events of the current iteration, and the event kinds that feeds subscribe to.
#[derive(Debug, Default)]
pub(super) struct Events {
    /// The version of the feeds that `wanted` was computed for.
    version: u64,
    wanted: [bool; NAMES.len()],
    /// Topic, payload and stamp of each event.
    buffered: Vec<(&'static str, String, Stamp)>,
    /// The bytes of these payloads.
    bytes: usize,
    unacked: delivery::Unacked,
}

impl RaftAccess {
    #[inline]
    fn wants_event(&mut self, event: Event) -> bool {
        let version = self.feeds_version();
        if self.events().is_some_and(|events| events.version != version) {
            self.refresh_wanted_events(version);
        }
        self.events().is_some_and(|events| events.wanted[event as usize])
    }

    /// Whether a feed receives connection or subscription events.
    pub(super) fn wants_client_events(&mut self) -> bool {
        use Event::{ConnAck, Connected, Disconnected, SessionEnded, Subscribed, Unsubscribed};
        self.has_feeds()
            && [Connected, Disconnected, ConnAck, Subscribed, Unsubscribed, SessionEnded]
                .into_iter()
                .any(|it| self.wants_event(it))
    }

    /// Whether messages must name their publisher, for the events about their delivery.
    #[inline(always)]
    pub(super) fn wants_authors(&mut self) -> bool {
        self.has_feeds() && self.wants_delivery_events()
    }

    #[inline(never)]
    fn wants_delivery_events(&mut self) -> bool {
        [Event::Delivered, Event::Acked, Event::DeliveryDropped]
            .into_iter()
            .any(|it| self.wants_event(it))
    }

    #[cold]
    fn refresh_wanted_events(&mut self, version: u64) {
        let wanted = NAMES.map(|(topic, _)| self.has_matching_feed(topic));
        if let Some(events) = self.events() {
            (events.version, events.wanted) = (version, wanted);
        }
    }

    fn has_event_capacity(&mut self) -> bool {
        let offered = self.pending_feed_bytes();
        self.events().is_some_and(|events| offered + events.bytes < BACKLOG_BYTES_MAX)
    }

    /// Buffers an event. `stamp` identifies the client that it concerns.
    fn emit(&mut self, event: Event, stamp: Stamp, fields: Value) {
        let date = self.date(stamp.received_at);
        let Some(events) = self.events() else { return };
        let payload = event_payload(event, &stamp, date, fields);
        events.bytes += payload.len();
        events.buffered.push((NAMES[event as usize].0, payload, stamp));
    }
}

/// Adds the fields that all events have.
fn event_payload(event: Event, stamp: &Stamp, date: Millis, mut fields: Value) -> String {
    fields["event"] = json!(NAMES[event as usize].1);
    fields["timestamp"] = json!(date.0);
    fields["clientid"] = json!(stamp.client_id);
    fields["username"] = json!(displayed_username(stamp.username.as_deref()));
    fields["peername"] = json!(stamp.address);
    fields["peerhost"] = json!(stamp.address.map(|address| address.ip()));
    without_nulls(fields).to_string()
}

impl Feeds<'_> {
    /// The origin metadata for a session's event; `None` if no feed subscribes to it.
    #[inline]
    fn event_stamp(&mut self, now: Millis, event: Event, slot: SessionSlot) -> Option<Stamp> {
        if !self.durable.wants_event(event) {
            return None;
        }
        let session = self.sessions.get(slot)?;
        let connection = self.connections.of_session(session);
        let address = connection.and_then(|connection| self.connections.address(connection.id));
        let username = session.identity.username.as_deref();
        Some(Stamp { address, ..Stamp::of(now, session.client_id.as_str(), username) })
    }

    /// Proposes a client's events, and pauses the client if the Raft log cannot keep up.
    pub(super) fn propose_client_events(&mut self, slot: SessionSlot) {
        self.propose_events();
        let connection = self.sessions.get(slot).and_then(|session| session.connection);
        if connection.and_then(|slot| self.connections.at(slot)).is_some_and(Connection::is_open) {
            self.pause_if_log_behind(slot);
        }
    }

    /// Proposes the buffered events to their feeds.
    #[inline]
    pub(super) fn propose_events(&mut self) {
        if self.durable.devices.is_urgent() {
            self.devices().propose_device_reports();
        }
        let Some(events) = self.durable.events().filter(|events| events.bytes > 0) else { return };
        events.bytes = 0;
        for (topic, payload, stamp) in std::mem::take(&mut events.buffered) {
            let publish = broker_publish(topic, payload.as_bytes());
            self.propose_to_feeds(&publish, stamp);
        }
    }
}

/// A rule sees an unknown field as undefined, not as null.
fn without_nulls(mut object: Value) -> Value {
    if let Value::Object(fields) = &mut object {
        fields.retain(|_, value| !value.is_null());
    }
    object
}
