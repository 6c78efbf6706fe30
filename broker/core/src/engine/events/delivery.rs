//! Events for messages that are sent to subscribers, and for their acknowledgements.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::client::snake_case;
use super::details::{reason_string, user_properties};
use super::message::{has_loop_guard, message_fields, with_author};
use super::{Event, without_nulls};
use crate::codec::PublishHeader;
use crate::codec::packet::{Publish, PublishAck};
use crate::connection::ConnectionSlot;
use crate::engine::durable::RaftAccess;
use crate::engine::outgoing::Outgoing;
use crate::engine::publish::CONTROL_PREFIX;
use crate::engine::split_borrows::Outputs;
use crate::engine::sys::is_broker_sys_topic;
use crate::types::{Millis, PacketId};

/// Above this, an acknowledgement's event does not describe the message.
const UNACKED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The event fields of messages in flight, as JSON. Clean sessions do not keep the messages.
#[derive(Debug, Default)]
pub(super) struct Unacked {
    fields: BTreeMap<(ConnectionSlot, u16), Box<str>>,
    bytes: usize,
}

impl Unacked {
    /// Calls `fields` only if there is room, because a message may have many subscribers.
    fn insert(&mut self, key: (ConnectionSlot, u16), fields: impl FnOnce() -> Value) {
        self.take(key);
        let text =
            if self.bytes < UNACKED_BYTES_MAX { fields().to_string() } else { String::new() };
        self.bytes += text.len();
        self.fields.insert(key, text.into());
    }

    fn take(&mut self, key: (ConnectionSlot, u16)) -> Option<Box<str>> {
        self.fields.remove(&key).inspect(|text| self.bytes -= text.len())
    }
}

impl RaftAccess {
    /// Forgets the messages in flight on a connection that has closed.
    pub(in crate::engine) fn clear_unacked(&mut self, slot: ConnectionSlot) {
        let Some(unacked) = self.events().map(|events| &mut events.unacked) else { return };
        while let Some((&key, _)) = unacked.fields.range((slot, 0)..=(slot, u16::MAX)).next() {
            unacked.take(key);
        }
    }
}

impl Outputs<'_> {
    /// Emits the event for a PUBLISH that was sent, and prepares that of its acknowledgement.
    #[inline(always)]
    pub(in crate::engine) fn emit_delivered(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        outgoing: &Outgoing<'_>,
        header: PublishHeader,
    ) {
        if self.durable.has_feeds()
            && (self.durable.wants_event(Event::Delivered)
                || self.durable.wants_event(Event::Acked))
        {
            self.describe_delivery(now, slot, outgoing, header);
        }
    }

    #[cold]
    fn describe_delivery(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        outgoing: &Outgoing<'_>,
        PublishHeader { dup, qos, retain, packet_id }: PublishHeader,
    ) {
        let publish = outgoing.publish;
        // A command's response may hold credentials.
        let is_internal =
            is_broker_sys_topic(publish.topic) || publish.topic.starts_with(CONTROL_PREFIX);
        if is_internal || has_loop_guard(publish) || !self.durable.has_event_capacity() {
            return;
        }
        let fields = || {
            let mut fields = with_author(
                message_fields(&Publish { qos, retain, ..*publish }),
                outgoing.author(),
            );
            fields["flags"]["dup"] = dup.into();
            fields["packet_id"] = json!(packet_id.map(PacketId::get));
            fields
        };
        if let Some(packet_id) = packet_id.filter(|_| self.durable.wants_event(Event::Acked))
            && let Some(events) = self.durable.events()
        {
            events.unacked.insert((slot, packet_id.get()), fields);
        }
        if self.durable.wants_event(Event::Delivered) {
            self.emit_to(now, slot, Event::Delivered, fields());
        }
    }

    /// Emits the event for a PUBACK or PUBREC.
    #[inline(always)]
    pub(in crate::engine) fn emit_acked(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        ack: &PublishAck<'_>,
    ) {
        if self.durable.events().is_some_and(|events| !events.unacked.fields.is_empty()) {
            self.describe_ack(now, slot, ack);
        }
    }

    #[cold]
    fn describe_ack(&mut self, now: Millis, slot: ConnectionSlot, ack: &PublishAck<'_>) {
        let packet_id = ack.packet_id.get();
        if let Some(text) = self.durable.events().and_then(|it| it.unacked.take((slot, packet_id)))
            && self.durable.has_event_capacity()
        {
            let mut fields =
                serde_json::from_str(&text).unwrap_or_else(|_| json!({"packet_id": packet_id}));
            fields["reason_code"] = snake_case(&format!("{:?}", ack.reason_code)).into();
            fields["puback_props"] = without_nulls(json!({
                "User-Property": user_properties(ack.user_properties),
                "Reason-String": reason_string(ack.reason_string),
            }));
            self.emit_to(now, slot, Event::Acked, fields);
        }
    }

    fn emit_to(&mut self, now: Millis, slot: ConnectionSlot, event: Event, fields: Value) {
        let session = self.connections.at(slot).and_then(|connection| connection.session);
        if let Some(stamp) =
            session.and_then(|session| self.feeds().event_stamp(now, event, session))
        {
            self.durable.emit(event, stamp, fields);
        }
    }
}
