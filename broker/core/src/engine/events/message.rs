//! Events for messages that are dropped, expire or fail schema validation, and for other losses.

use broker_policy::external_user::displayed_username;
use data_encoding::HEXLOWER;
use serde_json::{Value, json};

use super::client::snake_case;
use super::{ACKED_TOPIC, DELIVERED_TOPIC, Event, event_payload, without_nulls};
use crate::codec::ReasonCode;
use crate::codec::packet::{Publish, PublishProperties};
use crate::connection_history::truncate;
use crate::engine::devices::refusals::deciding_acl;
use crate::engine::durable::RaftAccess;
use crate::engine::losses::Affected;
use crate::engine::publish::CONTROL_PREFIX;
use crate::engine::split_borrows::{Deliveries, Feeds};
use crate::feed::Stamp;
use crate::loss_reason::LossReason;
use crate::router::Author;
use crate::session::SessionSlot;
use crate::state::{Selection, UNDELIVERED_TOPIC, Undelivered};
use crate::types::Millis;
use crate::validation::Failure;

/// A User Property on all messages derived from an event about a delivery. The delivery of such a
/// message emits no further event, or a rule could trigger itself endlessly.
pub const LOOP_GUARD_PROPERTY: &str = "dunlin-after-drop";

/// Whether messages derived from this one need the [`LOOP_GUARD_PROPERTY`].
#[must_use]
pub fn needs_loop_guard(cause: &Publish<'_>) -> bool {
    [UNDELIVERED_TOPIC, DELIVERED_TOPIC, ACKED_TOPIC].contains(&cause.topic)
        || has_loop_guard(cause)
}

pub(super) fn has_loop_guard(publish: &Publish<'_>) -> bool {
    publish.properties.user_properties.iter().any(|(name, _)| name == LOOP_GUARD_PROPERTY)
}

/// Events omit larger payloads, because one message may be dropped for many subscribers.
const PAYLOAD_BYTES_MAX: usize = 64 * 1024;

impl Feeds<'_> {
    /// Emits the event for a client's message that reaches no subscriber.
    #[inline]
    pub(in crate::engine) fn emit_message_dropped(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        publish: &Publish<'_>,
        reason_code: ReasonCode,
    ) {
        if let Some(stamp) = self.event_stamp(now, Event::MessageDropped, slot)
            && self.durable.has_event_capacity()
            // A command may hold a password.
            && !publish.topic.starts_with(CONTROL_PREFIX)
        {
            let reason = match reason_code {
                ReasonCode::NoMatchingSubscribers => "no_subscribers".to_owned(),
                _ => snake_case(&format!("{reason_code:?}")),
            };
            self.durable.emit(Event::MessageDropped, stamp, drop_fields(publish, &reason));
            self.propose_client_events(slot);
        }
    }

    /// Emits the event for any loss.
    pub(in crate::engine) fn emit_client_problem(
        &mut self,
        now: Millis,
        client: Affected<'_>,
        reason: LossReason,
        topic: Option<&str>,
        detail: &str,
    ) {
        if !self.durable.wants_event(Event::Problem) || !self.durable.has_event_capacity() {
            return;
        }
        let mut rule = detail.to_owned();
        let stamp = match client {
            Affected::Session(slot) => {
                if let Some(session) = self.sessions.get(slot).filter(|_| detail.is_empty()) {
                    rule = deciding_acl(&session.authorizer, reason, topic);
                }
                self.origin_stamp(now, slot)
            }
            Affected::Client(it) => Stamp::of(now, it.client_id, it.username),
            Affected::Rejected(it) => {
                let client_id = truncate(it.client_id.unwrap_or_default());
                Stamp {
                    address: it.address,
                    ..Stamp::of(now, client_id, it.username.map(truncate))
                }
            }
        };
        let fields = json!({"reason": reason.name(), "topic": topic.map(truncate), "detail": rule});
        self.durable.emit(Event::Problem, Stamp { from_bridge: false, ..stamp }, fields);
    }
}

impl Deliveries<'_> {
    /// Emits the event for a delivery dropped for this session.
    pub(in crate::engine) fn emit_undelivered(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        publish: &Publish<'_>,
        author: Option<Author<'_>>,
        reason: LossReason,
    ) {
        if matches!(reason, LossReason::QueueFull | LossReason::SlowConsumer | LossReason::Expired)
            && let Some(stamp) = self.feeds().event_stamp(now, Event::DeliveryDropped, slot)
        {
            self.emit_delivery_drop(stamp, publish, author, reason);
        }
    }

    /// Emits events for an expiring in-memory session's queue, except redispatched messages.
    #[cold]
    pub(in crate::engine) fn emit_expired_queue(&mut self, now: Millis, slot: SessionSlot) {
        let is_wanted = self.durable.wants_undelivered() || self.connections.taps.is_some();
        let Some(session) = self.sessions.get(slot).filter(|_| is_wanted) else { return };
        let own = session.queue.iter().filter(|delivery| delivery.share.is_none());
        let messages: Vec<_> = own.map(|delivery| delivery.message.clone()).collect();
        for (publish, message) in messages.iter().filter_map(|it| Some((it.as_publish()?, it))) {
            self.outputs().tap(|tap| tap.trace_loss(slot, &publish, LossReason::Expired, ""));
            self.emit_undelivered(now, slot, &publish, message.author(), LossReason::Expired);
        }
    }

    /// Emits events for deliveries dropped by the replicated state.
    pub(in crate::engine) fn emit_state_drops(&mut self, drops: &[Undelivered]) {
        self.outputs().tap(|tap| tap.trace_state_drops(drops));
        if !self.durable.wants_undelivered() {
            return;
        }
        for Undelivered { at, client_id, username, message, cause } in drops {
            let stamp = Stamp::of(*at, client_id.as_str(), username.as_deref());
            if self.durable.has_event_capacity()
                && let Ok(message) = message.load()
                && let Some(publish) = message.as_publish()
            {
                self.emit_delivery_drop(stamp, &publish, message.author(), *cause);
            }
        }
    }

    /// Emits the event for stream messages that retention removed before they were read.
    pub(in crate::engine) fn emit_stream_gap(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        of: &Selection,
        missed: u64,
    ) {
        if let Some(stamp) = self.feeds().event_stamp(now, Event::Overtaken, slot)
            && self.durable.has_event_capacity()
        {
            let fields = json!({
                "stream_name": of.stream,
                "stream_group": of.group,
                "stream_missed": missed,
                "topic": of.filter,
            });
            self.durable.emit(Event::Overtaken, stamp, fields);
        }
    }

    fn emit_delivery_drop(
        &mut self,
        stamp: Stamp,
        publish: &Publish<'_>,
        author: Option<Author<'_>>,
        loss: LossReason,
    ) {
        if !self.durable.has_event_capacity() || has_loop_guard(publish) {
            return;
        }
        let reason = match loss {
            LossReason::SlowConsumer => "qos0_msg",
            _ => loss.name(),
        };
        self.durable.emit(
            Event::DeliveryDropped,
            stamp,
            with_author(drop_fields(publish, reason), author),
        );
    }
}

impl RaftAccess {
    /// Whether a rule receives dropped deliveries.
    pub(in crate::engine) fn wants_undelivered(&mut self) -> bool {
        self.wants_event(Event::DeliveryDropped)
    }

    /// Emits a schema failure event for a message or, without `publish`, for a connection.
    pub(in crate::engine) fn emit_schema_failure(
        &mut self,
        failure: &Failure,
        stamp: &Stamp,
        publish: Option<&Publish<'_>>,
    ) {
        if self.wants_event(Event::SchemaFailed) && self.has_event_capacity() {
            self.emit(Event::SchemaFailed, stamp.clone(), failure_fields(failure, publish));
        }
    }
}

/// Builds the payload of a schema failure event.
pub(crate) fn failure_event(
    failure: &Failure,
    stamp: &Stamp,
    date: Millis,
    publish: Option<&Publish<'_>>,
) -> String {
    event_payload(Event::SchemaFailed, stamp, date, failure_fields(failure, publish))
}

fn failure_fields(failure: &Failure, publish: Option<&Publish<'_>>) -> Value {
    let Failure { schema, reason, outcome } = failure;
    // No redaction is needed, because the event includes the payload.
    let reason = reason.reveal();
    let mut fields =
        publish.map_or_else(|| json!({"reason": reason}), |it| drop_fields(it, reason));
    (fields["validation"], fields["outcome"]) = (json!(schema), json!(outcome));
    fields
}

#[cold]
fn drop_fields(publish: &Publish<'_>, reason: &str) -> Value {
    let mut fields = message_fields(publish);
    fields["reason"] = reason.into();
    fields
}

pub(super) fn with_author(mut fields: Value, author: Option<Author<'_>>) -> Value {
    if let Some(Author { client_id, username }) = author.map(Author::plain_user) {
        (fields["from_clientid"], fields["from_username"]) =
            (json!(client_id), json!(displayed_username(username)));
    }
    fields
}

pub(super) fn message_fields(publish: &Publish<'_>) -> Value {
    let mut fields = json!({
        "topic": publish.topic,
        "qos": publish.qos.as_u8(),
        "flags": {"retain": publish.retain},
        "pub_props": property_fields(&publish.properties),
    });
    if publish.payload.len() <= PAYLOAD_BYTES_MAX {
        match str::from_utf8(publish.payload) {
            Ok(text) => fields["payload"] = text.into(),
            Err(_) => fields["payload_hex"] = HEXLOWER.encode(publish.payload).into(),
        }
    }
    fields
}

fn property_fields(properties: &PublishProperties<'_>) -> Value {
    without_nulls(json!({
        "User-Property": properties.user_properties.iter().collect::<Value>(),
        "Content-Type": properties.content_type,
        "Response-Topic": properties.response_topic,
        "Correlation-Data": properties.correlation_data.and_then(|data| str::from_utf8(data).ok()),
        "Message-Expiry-Interval": properties.message_expiry_seconds,
        "Payload-Format-Indicator": properties.payload_is_utf8.map(u8::from),
    }))
}
