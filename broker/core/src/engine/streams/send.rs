//! Sends one stream message to one client, subject to the current ACLs.

use std::borrow::Cow;

use broker_config::stream_address::StreamAddress;
use broker_policy::{Action, Authorizer};

use super::scheduler::{Key, Readers};
use super::{Turn, WaitFor};
use crate::budget::Load;
use crate::codec::PublishHeader;
use crate::codec::packet::Publish;
use crate::connection::{Connection, ConnectionSlot};
use crate::engine::config::to_usize;
use crate::engine::durable::{CommitLevel, Completion};
use crate::engine::losses::Lost;
use crate::engine::outgoing::{HookStage, Outgoing, Sent};
use crate::engine::publish_frame_cache::mount_bytes;
use crate::engine::split_borrows::{Deliveries, Proposals, Streams};
use crate::loss_reason::LossReason;
use crate::router::Message;
use crate::session::{Delivery, ReaderTag, SessionSlot, Since};
use crate::state::streams::{ID_PROPERTY as ID, Item, ReaderProperties, TRY_PROPERTY as TRY};
use crate::state::{ConsumerOperation, Operation, Position, ReaderState, Selection, SessionRef};
use crate::types::{Millis, PacketId, QoS, SubscriptionId};

/// A reader's share of the output buffer. The remainder is reserved for live messages.
const OUTPUT_BYTES: usize = 128 * 1024;

/// Maximum messages per proposal for a durable queue, capped at a quarter of the queue.
const BATCH_MESSAGES: usize = 256;
const BATCH_BYTES: usize = 128 * 1024;

/// The result of sending a stream message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SendResult {
    Sent(Option<PacketId>),
    /// It was added to the batch for the durable queue.
    Queued,
    /// The client is not authorised, or the message is too large.
    Refused,
    Waits(WaitFor),
}

fn may_receive(permissions: &Authorizer, topic: &str, is_past: bool) -> bool {
    permissions.allows(Action::Receive, topic)
        && (!is_past || permissions.allows(Action::Replay, topic))
}

/// Whether a delivery that began before UNSUBSCRIBE may be completed. [MQTT-3.10.4-3]
fn may_complete_delivery(client: &Authorizer, topic: &str) -> bool {
    client.allows(Action::Subscribe, topic) && may_receive(client, topic, true)
}

/// Whether the client may still use this reader for a message that it has not acknowledged.
fn may_read(client: &Authorizer, on: Option<&Connection>, reader: &ReaderState, id: u64) -> bool {
    let (Selection { stream, group, filter, .. }, qos) = (&reader.selection, reader.options.qos);
    let needs_replay = id <= reader.past_id || group.is_some();
    !(client.uses_http_authorizer() && on.is_some_and(|it| it.provider_denies(client, filter, qos)))
        && client.allows_stream_filter(filter, group.as_deref(), qos)
        && client.stream_denial(stream, group.as_deref(), needs_replay).is_none()
        && (!needs_replay || client.allows(Action::Replay, filter))
}

fn user_property<'a>(publish: &Publish<'a>, name: &str) -> Option<&'a str> {
    Some(publish.properties.user_properties.iter().find(|it| it.0 == name)?.1)
}

/// A reader that has lost its permission, and the ID of the message that it must read again.
pub(in crate::engine) struct Rewind(Key, u64);

impl Readers {
    /// Whether an in-memory session's unacknowledged message may be resent. `None` unless it is from
    /// a stream.
    pub(in crate::engine) fn may_resend(
        &self,
        (slot, client): (SessionSlot, &Authorizer),
        connection: &Connection,
        delivery: &Delivery,
    ) -> Option<Result<bool, Rewind>> {
        let (_, text) = ReaderTag::split(delivery.share.as_deref()?)?;
        let publish = delivery.message.as_publish()?;
        let Some((key, reader)) = self.get(slot, text) else {
            return Some(Ok(may_complete_delivery(client, publish.topic)));
        };
        let id = user_property(&publish, ID)?.parse().ok()?;
        Some(match may_read(client, Some(connection), reader, id) {
            true => Ok(may_receive(client, publish.topic, id <= reader.past_id)),
            false => Err(Rewind(key, id)),
        })
    }
}

impl Streams<'_> {
    pub(super) fn send_stream_item(
        &mut self,
        turn: &mut Turn<'_>,
        reader: &mut ReaderState,
        item: &Item<'_>,
        failures: u32,
    ) -> SendResult {
        let (slot, qos) = (turn.key.slot, reader.options.qos);
        if let Some(next) = self.send_blocker(turn, qos, item.bytes()) {
            return SendResult::Waits(next);
        }
        let (Some(session), Some(mut publish)) = (self.sessions.get(slot), item.as_publish())
        else {
            return SendResult::Refused;
        };
        let is_allowed =
            if may_receive(&session.authorizer, publish.topic, item.id <= reader.past_id) {
                // A durable queue queries the provider at send time; an HTTP service, only per filter.
                let is_settled = turn.is_queued || session.authorizer.uses_http_authorizer();
                let mut deliveries = self.deliveries();
                let query = || deliveries.provider_allows(turn.now, turn.connection, publish.topic);
                is_settled.then_some(true).or_else(query)
            } else {
                Some(false)
            };
        let Some(is_allowed) = is_allowed else { return SendResult::Waits(WaitFor::Capacity) };
        if !is_allowed {
            let lost = Lost::Outbound(&publish, None);
            self.deliveries().record_loss(turn.now, slot, LossReason::ReceiveDenied, lost, "");
            return SendResult::Refused;
        }
        self.durable
            .devices
            .activity
            .record_read(slot, [reader.tag.text(), &reader.selection.filter]);
        (publish.qos, publish.retain) = (qos, publish.retain && reader.options.retain_as_published);
        let properties = ReaderProperties { id: item.id, missed: reader.position.missed, failures };
        let has_properties =
            qos != QoS::AtMostOnce || self.connections.version(turn.connection).is_v5();
        turn.needs_bodies |= properties.missed > 0 || failures > 0;
        let mut id = std::mem::take(&mut turn.id_text);
        let mut send = |publish: &Publish<'_>| match turn.is_queued {
            true => turn.add_to_batch(item, publish),
            false => {
                self.send_stream_message(turn, reader, Outgoing::new(publish, item.expires_at))
            }
        };
        let sending =
            if has_properties { properties.add(&publish, &mut id, send) } else { send(&publish) };
        turn.id_text = id;
        if sending != SendResult::Refused {
            reader.position.missed = 0;
            self.counters.stream_messages_sent += 1;
        }
        sending
    }

    /// The condition, if any, that a message of this size must wait for.
    fn send_blocker(&mut self, turn: &Turn<'_>, qos: QoS, bytes: usize) -> Option<WaitFor> {
        let (slot, config) = (turn.key.slot, self.config);
        if turn.is_queued {
            let messages_max = BATCH_MESSAGES.min(config.sessions.queued_messages_max as usize / 4);
            let bytes_max = BATCH_BYTES.min(to_usize(config.sessions.queued_bytes_max) / 4);
            // Many readers together must not exhaust the disk or the total queue capacity.
            let is_tight = turn.store.is_disk_low()
                || turn.store.queued_bytes() > config.sessions.durable_bytes_max / 2;
            let is_full = is_tight
                || turn.batch.len() >= messages_max
                || turn.batch_bytes + bytes > bytes_max;
            return match turn.batch.is_empty() {
                false => is_full.then_some(WaitFor::Outcome),
                true if self.sessions.has_durable_pending(slot) => Some(WaitFor::Capacity),
                true if !turn.store.allowance().try_charge_copy(bytes)
                    && self.sessions.get(slot).is_some_and(|it| !it.in_flight.can_send(1)) =>
                {
                    Some(WaitFor::Capacity)
                }
                true => (!self.readers.may_propose_batch()).then_some(WaitFor::Log),
            };
        }
        let connection = self.connections.at(turn.connection)?;
        // Streams can wait, so a reader leaves half of the total limit to live messages.
        let mut budget = self.sessions.budget(config, self.counters, Load::default());
        budget.used = budget.used + budget.used;
        let is_tight = !self.sessions.get(slot)?.has_budget_for(&budget, bytes);
        let (unwritten, window) =
            (connection.unwritten_bytes(), if is_tight { 1 } else { connection.send_window });
        let has_capacity = unwritten <= OUTPUT_BYTES.min(config.mqtt.output_bytes_max as usize / 2)
            && !self.connections.is_output_full(connection, config.mqtt.output_bytes_max)
            && (qos == QoS::AtMostOnce
                || self.sessions.get(slot)?.queue.is_empty()
                    && self.deliveries().has_window_space(slot, window, bytes));
        (!has_capacity).then_some(WaitFor::Capacity)
    }

    fn send_stream_message(
        &mut self,
        turn: &Turn<'_>,
        reader: &ReaderState,
        mut out: Outgoing<'_>,
    ) -> SendResult {
        let (slot, ids) = (turn.key.slot, reader.id.as_slice());
        let Publish { qos, retain, .. } = *out.publish;
        out.share = reader.tag.wraps().then(|| reader.tag.to_share());
        let is_persistent = self.sessions.get(slot).is_some_and(|it| it.is_persistent());
        let packet_id = (qos != QoS::AtMostOnce).then(|| {
            // A member's unacknowledged messages return to its group.
            let is_kept = is_persistent && reader.selection.group.is_none();
            let delivery = is_kept.then(|| out.delivery(qos, retain, ids)).flatten();
            let delivery = delivery.map(|it| Delivery { share: Some(reader.tag.to_share()), ..it });
            let delivery = delivery.map(|it| self.sessions.charge_delivery(slot, it));
            Some(self.sessions.get_mut(slot)?.in_flight.push(qos, delivery, Since::at(turn.now)))
        });
        let packet_id = packet_id.flatten();
        let header = PublishHeader { dup: false, qos, retain, packet_id };
        let sent = self.deliveries().send_publish(turn.now, turn.connection, &mut out, header, ids);
        if let Some(packet_id) = packet_id {
            if sent == Sent::TooLarge {
                self.deliveries().remove_oversized(slot, packet_id);
            }
            self.deliveries().count_in_flight(slot);
        }
        if sent == Sent::Yes { SendResult::Sent(packet_id) } else { SendResult::Refused }
    }
}

impl Turn<'_> {
    fn add_to_batch(&mut self, item: &Item<'_>, publish: &Publish<'_>) -> SendResult {
        let Ok(message) = Message::new(publish, item.expires_at) else {
            return SendResult::Refused;
        };
        self.batch_bytes += message.bytes();
        self.batch.push((item.offset, message));
        SendResult::Queued
    }
}

impl Proposals<'_> {
    /// Whether to send a durable queue's message from the reader `text` now. `None`: the reader or
    /// lease has ended, or the message exceeds the stream's age limit.
    pub(in crate::engine) fn should_send_for_reader(
        &mut self,
        now: Millis,
        (slot, text): (SessionSlot, &str),
        message: &Message,
        packet_id: PacketId,
        dup: bool,
    ) -> Option<bool> {
        let session = self.sessions.get(slot)?;
        let (permissions, publish) = (&session.authorizer, message.as_publish()?);
        let Some((key, reader)) = self.readers.find(slot, text) else {
            let has_begun = dup && StreamAddress::parse(text)?.ok()?.group.is_none();
            return has_begun.then(|| may_complete_delivery(permissions, publish.topic));
        };
        let value = |name| user_property(&publish, name);
        let (id, state): (u64, _) = (value(ID)?.parse().ok()?, &reader.state);
        if state.selection.group.is_some() {
            let failures =
                value(TRY).map_or(Some(0), |it| it.parse::<u32>().ok()?.checked_sub(1))?;
            reader.member.as_mut()?.mark_lease_sent(id, failures, packet_id)?;
        } else if !dup
            && self.durable.store()?.streams().is_too_old(&state.selection.stream, id, now)
        {
            self.deliveries().record_loss(
                now,
                slot,
                LossReason::Expired,
                Lost::Other(Some(publish.topic)),
                "",
            );
            return None;
        }
        if may_read(permissions, self.connections.of_session(session), state, id) {
            return Some(may_receive(permissions, publish.topic, id <= state.past_id));
        }
        if state.selection.group.is_none() {
            self.rewind_reader(Rewind(key, id));
        }
        Some(false)
    }

    /// Moves a reader that has lost its permission back to a message that it had already read.
    pub(in crate::engine) fn rewind_reader(&mut self, Rewind(key, id): Rewind) -> Option<()> {
        self.readers.wake(key);
        let reader = self.readers.get_mut(key)?;
        let offset = self.durable.store()?.streams().seek(&reader.state.selection.stream, id)?;
        if reader.is_rewound || offset > reader.state.position.offset {
            return None;
        }
        reader.state.position = Position { offset, least_id: id, ..reader.state.position };
        let (client_id, attachment) = self.sessions.durable_key(key.slot)?;
        (reader.is_rewound, reader.saved.0) = (true, offset);
        let session = SessionRef { client_id: &client_id, attachment };
        let open = ConsumerOperation::Open {
            session,
            reader: Cow::Borrowed(&reader.state),
            goes_on: false,
        };
        self.durable.push_operation(
            &Operation::Reading(open),
            Completion::Nothing,
            CommitLevel::Committed,
        );
        Some(())
    }
}

impl Deliveries<'_> {
    /// Sends a stream message under the topic that its reader requested; `None` for other messages.
    /// ACLs and hooks have already checked the real topic.
    #[inline(never)]
    pub(in crate::engine) fn send_stream_publish(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        outgoing: &Outgoing<'_>,
        header: PublishHeader,
        ids: &[SubscriptionId],
    ) -> Option<Sent> {
        let (prefix, _) = ReaderTag::split(outgoing.share.as_deref()?)?;
        let wrapped: String;
        let mut publish = *outgoing.publish;
        if !prefix.is_empty() {
            let mount =
                mount_bytes(self.config, self.connections.at(slot)?.listener, publish.topic)?;
            wrapped = [&publish.topic[..mount], prefix, &publish.topic[mount..]].concat();
            publish.topic = &wrapped;
        }
        let mut plain = Outgoing::new(&publish, outgoing.expires_at);
        plain.hook_stage = HookStage::Released;
        Some(self.send_publish(now, slot, &mut plain, header, ids))
    }
}
