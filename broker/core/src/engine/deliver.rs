//! Delivers messages to sessions: sends them immediately if possible, or else queues them.

use super::outgoing::{Outgoing, Sent};
use super::publish_frame_cache::{
    AliasedTopic, Encoding, append_aliased, append_with_properties, mount_bytes,
};
use super::sys::is_broker_sys_topic;
use super::{Counters, Engine, EngineConfig, Profile};
use crate::budget::{Budget, Load};
use crate::codec::packet::Publish;
use crate::codec::{PublishHeader, ReceiverProperties};
use crate::connection::{ClientOutput, ConnectionSlot};
use crate::engine::losses::Lost;
use crate::engine::split_borrows::{Deliveries, Outputs};
use crate::forward_batch_format::Mark;
use crate::loss_reason::LossReason;
use crate::router::Target;
use crate::session::{Delivery, QueueLimits, Session, SessionSlot, Sessions, Since, WillOrder};
use crate::types::{Millis, PacketId, QoS, SubscriptionId};

pub(super) fn queue_limits(config: &EngineConfig) -> QueueLimits {
    QueueLimits {
        messages_max: config.sessions.queued_messages_max as usize,
        bytes_max: super::config::to_usize(config.sessions.queued_bytes_max),
    }
}

impl Engine {
    /// Sends a session's pending messages while the in-flight window and output buffer allow: first
    /// retransmissions, then the queue, then retained messages.
    pub(super) fn send_pending(&mut self, now: Millis, slot: SessionSlot) {
        self.readers.wake_on_capacity(slot);
        let Some(session) = self.sessions.get(slot) else { return };
        let Some(connection) = session.connection else { return };
        if session.in_flight.is_all_sent()
            && session.queue.is_empty()
            && session.retained_cursors.is_empty()
            && session.durable.as_ref().is_none_or(|view| !view.has_more)
            // The recheck decides whether the queue waits, and calls this again.
            || session.has_unchecked_filters
            || session.subscriptions.is_empty() && self.membership().is_queue_dormant(slot, session)
        {
            return;
        }
        self.send_durable_pending(now, slot, connection);
        while self.outputs().has_output_space(connection)
            && self.proposals().resend_one(now, slot, connection)
        {}
        while self.outputs().has_output_space(connection) && self.send_queued(now, slot, connection)
        {
            self.send_durable_pending(now, slot, connection);
        }
        self.deliveries().mark_queue_changed(now, slot);
        self.sessions.end_recheck(slot);
        self.lookups().send_retained(now, slot);
        self.deliveries().end_new_subscriptions(slot);
    }

    /// Sends the oldest queued message.
    fn send_queued(&mut self, now: Millis, slot: SessionSlot, connection: ConnectionSlot) -> bool {
        let Some(state) = self.connections.at(connection) else { return false };
        let Some(session) = self.sessions.get_mut(slot) else { return false };
        let Some(next) = session.queue.front() else { return false };
        if session.durable_ahead().is_some_and(|count| count > 0) {
            return false;
        }
        let is_dead = next.message.expires_at() <= now;
        let is_denied = !session.may_still_receive(next);
        let (window, bytes, has_provider) =
            (state.send_window, next.message.bytes(), state.topic_auth.is_some());
        let needs_window = !is_dead && !is_denied && next.qos != QoS::AtMostOnce;
        if needs_window && !self.deliveries().has_window_space(slot, window, bytes) {
            return false;
        }
        let mut is_refused = false;
        if has_provider && !is_dead && !is_denied {
            let Some(is_allowed) =
                self.deliveries().provider_allows_queue_head(now, slot, connection)
            else {
                return false;
            };
            is_refused = !is_allowed;
        }
        let Some(session) = self.sessions.get_mut(slot) else { return false };
        let Some(delivery) = session.queue.pop() else { return false };

        self.counters.queued_messages -= 1;
        self.counters.queued_bytes -= delivery.message.bytes() as u64;
        if (is_dead || is_denied) && delivery.qos != QoS::AtMostOnce {
            self.deliveries().consume_packet_id(slot);
        }
        if is_dead {
            let lost = Lost::Queued(&delivery.message);
            self.deliveries().record_loss(now, slot, LossReason::Expired, lost, "");
        } else if is_denied && delivery.share.is_some() {
            // Another group member may still be authorised.
            self.sharing().redispatch(now, vec![delivery]);
        } else if is_denied || is_refused {
            let lost = Lost::Queued(&delivery.message);
            self.deliveries().record_loss(now, slot, LossReason::ReceiveDenied, lost, "");
            self.connections.decline(now, delivery.share.as_ref(), || Some(delivery.message));
        } else {
            self.order.conflicts.record_queued(now, (&self.sessions, slot), &delivery.message);
            self.deliveries().start_delivery(now, slot, connection, delivery);
        }
        true
    }
}

impl Deliveries<'_> {
    /// Delivers a message to one session.
    pub(super) fn deliver_one(
        &mut self,
        now: Millis,
        outgoing: &mut Outgoing<'_>,
        target: &Target,
    ) {
        let mut qos = self.config.delivery_qos(outgoing.publish.qos, target.qos);
        let retain = outgoing.publish.retain && target.retain_as_published;
        let ids = target.subscription_ids.as_deref().unwrap_or_default();
        let Some(session) = self.sessions.get_mut(target.session) else { return };
        if session.durable.is_some() {
            // The replicated state delivers QoS 1 and 2, except periodic `$SYS` values.
            let is_kept = outgoing.publish.qos.min(target.qos) != QoS::AtMostOnce;
            if is_kept && !is_broker_sys_topic(outgoing.publish.topic) {
                return session.expect_will(now, outgoing.number);
            }
            qos = QoS::AtMostOnce;
        }
        let Some(connection) = self.connections.of_session(session).filter(|it| it.is_open())
        else {
            let (slot, publish) = (target.session, outgoing.publish);
            return match qos {
                QoS::AtMostOnce => self.outputs().tap(move |tap| {
                    tap.trace_skipped(
                        slot,
                        publish,
                        "the client is not connected, and QoS 0 is not queued",
                    );
                }),
                _ => self.enqueue(now, slot, publish, outgoing.delivery(qos, retain, ids)),
            };
        };
        let slot = connection.id.0 as ConnectionSlot;
        let is_behind =
            self.connections.is_output_full(connection, self.config.mqtt.output_bytes_max);
        if let Some(cache) = &connection.topic_auth
            && cache.must_wait(now, session, outgoing.publish.topic)
        {
            let delivery = outgoing.delivery(qos, retain, ids);
            return self.queue_for_provider(now, target.session, slot, outgoing.publish, delivery);
        }
        let header = PublishHeader { dup: false, qos, retain, packet_id: None };
        if qos == QoS::AtMostOnce {
            if is_behind {
                let lost = Lost::Outbound(outgoing.publish, outgoing.author());
                self.record_loss(now, target.session, LossReason::SlowConsumer, lost, "");
            } else if !(session.is_near_will(outgoing.number)
                && self.queue_behind_will(now, outgoing, target))
            {
                self.send_publish(now, slot, outgoing, header, ids);
            }
            return;
        }
        let window = connection.send_window;
        if is_behind || !session.queue.is_empty() || !session.in_flight.can_send(window) {
            let delivery = outgoing.delivery(qos, retain, ids);
            self.enqueue(now, target.session, outgoing.publish, delivery);
            return;
        }
        // Another member of the group may get it should this session end.
        let is_kept = session.is_persistent() || outgoing.share.is_some();
        let is_kept = is_kept || self.config.may_reach_byte_limit(window);
        let delivery = if is_kept { outgoing.delivery(qos, retain, ids) } else { None };
        let delivery = delivery.map(|it| self.sessions.charge_delivery(target.session, it));
        if let Some(kept) = &delivery
            && !self.can_store(now, target.session, kept.message.bytes())
        {
            self.enqueue(now, target.session, outgoing.publish, delivery);
            return;
        }
        let Some(session) = self.sessions.get_mut(target.session) else { return };
        let packet_id = session.in_flight.push(qos, delivery, Since::at(now));
        self.counters.count_in_flight(session);
        let header = PublishHeader { packet_id: Some(packet_id), ..header };
        if self.send_publish(now, slot, outgoing, header, ids) == Sent::TooLarge {
            self.remove_oversized(target.session, packet_id);
            self.count_in_flight(target.session);
        }
    }

    /// Removes a message that is too large for the client from the in-flight window.
    pub(super) fn remove_oversized(&mut self, slot: SessionSlot, packet_id: PacketId) {
        if let Some(session) = self.sessions.get_mut(slot) {
            session.in_flight.remove_unsent(packet_id);
        }
        self.consume_packet_id(slot);
    }

    /// Consumes a packet ID for an undeliverable message, as Mosquitto does.
    fn consume_packet_id(&mut self, slot: SessionSlot) {
        if self.config.mqtt.profile == Profile::Mosquitto
            && let Some(session) = self.sessions.get_mut(slot)
        {
            session.in_flight.skip_packet_id();
        }
    }

    /// Updates the engine's in-flight total after a change to this session.
    pub(super) fn count_in_flight(&mut self, slot: SessionSlot) {
        if let Some(session) = self.sessions.get_mut(slot) {
            self.counters.count_in_flight(session);
        }
    }

    pub(super) fn enqueue(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        publish: &Publish<'_>,
        delivery: Option<Delivery>,
    ) {
        let Some(delivery) = delivery else { return };
        let delivery = self.sessions.charge_delivery(slot, delivery);
        let budget = self.sessions.budget(self.config, self.counters, Load::one(0));
        self.mark_queue_changed(now, slot);
        self.track_growth(now, slot, &budget, delivery.message.bytes());
        let Some(session) = self.sessions.get_mut(slot) else { return };
        let limits = self.config.drop_limits(now, &budget, session, publish.qos, &delivery);
        if session.durable.is_none() && Mark::Will.is_in(delivery.number) {
            session.queue.will = Some(WillOrder::Queued);
        }
        let bytes = delivery.message.bytes() as u64;
        let named = self.durable.wants_authors().then(|| delivery.message.clone());
        if let Some(limits) = limits
            && session.queue.push(Delivery { since: Since::at(now), ..delivery }, limits)
        {
            self.counters.queued_messages += 1;
            self.counters.queued_bytes += bytes;
            self.sessions.account.report(self.counters.queued_messages);
            self.sessions.track_fullest_queue(slot, queue_limits(self.config));
            self.outputs().tap(move |tap| tap.trace_queued(slot, publish));
        } else {
            let lost = Lost::Outbound(publish, named.as_ref().and_then(|it| it.author()));
            self.record_loss(now, slot, LossReason::QueueFull, lost, "");
        }
    }

    fn mark_queue_changed(&mut self, now: Millis, slot: SessionSlot) {
        if self.config.sessions.rejects_when_full() {
            self.sessions.changed_queues.insert(slot, now);
        }
    }

    /// Notes a queue that publishers must wait for once it has a message of this size.
    #[inline]
    fn track_growth(&mut self, now: Millis, slot: SessionSlot, budget: &Budget, bytes: usize) {
        let more = Load::one(bytes as u64);
        if self.sessions.get(slot).is_some_and(|it| it.is_awaited(now, budget, more)) {
            self.sessions.changed_queues.insert(slot, now);
        }
    }

    /// Sends a message for the first time. QoS 1 and 2 require a free in-flight slot.
    pub(super) fn start_delivery(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        connection: ConnectionSlot,
        delivery: Delivery,
    ) {
        let Some(session) = self.sessions.get(slot) else { return };
        let window = self.connections.at(connection).map_or(0, |state| state.send_window);
        if delivery.qos == QoS::AtMostOnce {
            self.send_delivery(now, connection, &delivery, None, false);
            return;
        }
        let is_kept = session.is_persistent() || delivery.share.is_some();
        let kept = (is_kept || self.config.may_reach_byte_limit(window))
            .then(|| self.sessions.charge_delivery(slot, delivery.clone()));
        let Some(session) = self.sessions.get_mut(slot) else { return };
        let packet_id =
            session.in_flight.push(delivery.qos, kept, delivery.since.or(Since::at(now)));
        if self.send_delivery(now, connection, &delivery, Some(packet_id), false) == Sent::TooLarge
        {
            self.remove_oversized(slot, packet_id);
        }
        self.count_in_flight(slot);
    }

    /// Whether the limits allow storing a charged message until it is acknowledged.
    fn can_store(&mut self, now: Millis, slot: SessionSlot, bytes: usize) -> bool {
        let budget = self.sessions.budget(self.config, self.counters, Load::default());
        self.track_growth(now, slot, &budget, bytes);
        self.sessions.get(slot).is_some_and(|it| self.config.can_store(&budget, it, bytes))
    }

    /// Whether another message of this size fits in the session's in-flight window.
    pub(super) fn has_window_space(&self, slot: SessionSlot, window: u16, bytes: usize) -> bool {
        self.sessions.get(slot).is_some_and(|session| {
            session.in_flight.can_send(window)
                && session.in_flight.can_store(bytes, self.config.in_flight_bytes_max())
        })
    }

    /// Appends a PUBLISH to a connection's output.
    pub(super) fn send_publish(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        outgoing: &mut Outgoing<'_>,
        header: PublishHeader,
        ids: &[SubscriptionId],
    ) -> Sent {
        if self.outputs().may_need_hold(outgoing)
            && let Some(sent) = self.outputs().hold_for_hook(now, slot, outgoing, header, ids)
        {
            return sent;
        }
        self.frames.select(&mut outgoing.frames_key);
        let outgoing = &*outgoing;
        if outgoing.share.is_some()
            && let Some(sent) = self.send_stream_publish(now, slot, outgoing, header, ids)
        {
            return sent;
        }
        let Some(ClientOutput { version, listener, packet_bytes_max, aliases, counts, out }) =
            self.connections.outlet(slot)
        else {
            return Sent::TooLarge;
        };
        let bytes_max = packet_bytes_max as usize;
        let Outgoing { publish, expires_at, .. } = *outgoing;
        let Some(mount_bytes) = mount_bytes(self.config, listener, publish.topic) else {
            let why = "the topic is outside the listener's mount point";
            return self.drop_unsent(now, slot, outgoing, header, (LossReason::ReceiveDenied, why));
        };
        let start = out.len();
        let is_plain = self.frames.is_first_receiver()
            && aliases.is_none()
            && ids.is_empty()
            && (mount_bytes, expires_at) == (0, Millis::NEVER);
        if !(is_plain && publish.append_plain(header, version, bytes_max, out)) {
            let encoding = Encoding { version, mount_bytes, qos: header.qos };
            let frame = self.frames.frame(now, publish, expires_at, encoding);
            let Some(frame) = frame else { return Sent::TooLarge };
            if let Some(aliases) = aliases {
                let topic = &publish.topic[mount_bytes..];
                append_aliased(AliasedTopic { topic, aliases }, frame, header, ids, bytes_max, out);
            } else if ids.is_empty() || !version.is_v5() {
                if frame.packet_bytes() <= bytes_max {
                    frame.append_to(header, out);
                }
            } else {
                let own = ReceiverProperties { topic_alias: None, subscription_ids: ids };
                append_with_properties(frame, header, &own, bytes_max, out);
            }
        }
        if out.len() == start {
            counts.too_large = counts.too_large.saturating_add(1);
            return self.drop_unsent(
                now,
                slot,
                outgoing,
                header,
                (LossReason::DeliveryTooLarge, ""),
            );
        }
        counts.sent += 1;
        self.counters.publishes_sent[usize::from(header.qos.as_u8())] += 1;
        self.counters.payload_bytes_sent += publish.payload.len() as u64;
        self.outputs().tap(move |tap| tap.trace_delivered(slot, outgoing, header));
        self.outputs().emit_delivered(now, slot, outgoing, header);
        Sent::Yes
    }

    /// A QoS 2 message that the client may have must not go to another member. [MQTT-4.8.2-5]
    #[cold]
    #[inline(never)]
    pub(super) fn decline(&mut self, now: Millis, outgoing: &Outgoing<'_>, header: PublishHeader) {
        let tag = outgoing.share.as_ref().filter(|_| !header.dup || header.qos != QoS::ExactlyOnce);
        self.connections.decline(now, tag, || {
            Outgoing::new(outgoing.publish, outgoing.expires_at).stored_message()
        });
    }

    #[cold]
    #[inline(never)]
    fn drop_unsent(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        outgoing: &Outgoing<'_>,
        header: PublishHeader,
        (reason, detail): (LossReason, &str),
    ) -> Sent {
        self.decline(now, outgoing, header);
        if let Some(session) = self.connections.at(slot).and_then(|it| it.session) {
            self.record_loss(now, session, reason, Lost::Outbound(outgoing.publish, None), detail);
        }
        Sent::TooLarge
    }

    pub(super) fn send_delivery(
        &mut self,
        now: Millis,
        connection: ConnectionSlot,
        delivery: &Delivery,
        packet_id: Option<PacketId>,
        dup: bool,
    ) -> Sent {
        let Some(publish) = delivery.message.as_publish() else { return Sent::TooLarge };
        let (qos, retain) = (delivery.qos, delivery.retain);
        let mut outgoing = match self.durable.wants_authors() {
            true => Outgoing::from_stored(&publish, &delivery.message),
            false => Outgoing::new(&publish, delivery.message.expires_at()),
        };
        outgoing.share.clone_from(&delivery.share);
        let header = PublishHeader { dup, qos, retain, packet_id };
        self.send_publish(now, connection, &mut outgoing, header, delivery.ids())
    }
}

impl Outputs<'_> {
    /// Whether the output buffer has space for messages that could be queued instead.
    pub(super) fn has_output_space(&self, connection: ConnectionSlot) -> bool {
        self.connections.at(connection).is_some_and(|connection| {
            connection.is_open()
                && !self.connections.is_output_full(connection, self.config.mqtt.output_bytes_max)
        })
    }
}

impl Counters {
    /// Updates the in-flight total after a change to this session.
    #[inline]
    pub(super) fn count_in_flight(&mut self, session: &mut Session) {
        let bytes = session.in_flight.bytes() as u64;
        let counted = std::mem::replace(&mut session.in_flight_counted, bytes);
        self.in_flight_bytes = self.in_flight_bytes + bytes - counted;
    }
}

impl Sessions {
    /// Stops rechecking ACLs once no message queued under an earlier policy remains.
    fn end_recheck(&mut self, slot: SessionSlot) {
        if let Some(session) = self.get_mut(slot)
            && session.queue.is_empty()
            && session.in_flight.is_all_sent()
        {
            session.needs_recheck = false;
        }
    }
}

impl EngineConfig {
    /// Whether the session's and the total limits allow storing a message until it is acknowledged.
    pub(super) fn can_store(&self, budget: &Budget, session: &Session, bytes: usize) -> bool {
        session.has_budget_for(budget, bytes)
            && session.in_flight.can_store(bytes, self.in_flight_bytes_max())
    }
}
