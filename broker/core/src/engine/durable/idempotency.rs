//! Publishes with an idempotency key, which are deduplicated through Raft before delivery.

use super::disk_pressure::DISK_FULL;
use super::outcomes::ProposalResult;
use super::{CommitLevel, Completion};
use crate::codec::ReasonCode;
use crate::codec::packet::{Packet, Publish, PublishAck};
use crate::connection::slot_of;
use crate::engine::publish::expiry;
use crate::engine::reason::of_caller;
use crate::engine::reason::of_limit;
use crate::engine::split_borrows::Outputs;
use crate::engine::{Engine, REPEATED};
use crate::router::{Message, Presence, Route};
use crate::session::SessionSlot;
use crate::state::{IdempotencyKey, KeyOutcome, KeyedForm, MessageForm, Operation};
use crate::types::{ConnectionId, Millis, PacketId, QoS};

/// The publisher of a message with an idempotency key.
#[derive(Debug, Clone, Copy)]
pub(in crate::engine) struct KeyedPublisher {
    pub(in crate::engine) connection: ConnectionId,
    pub(in crate::engine) packet_id: PacketId,
    pub(in crate::engine) session: SessionSlot,
    pub(in crate::engine) key: IdempotencyKey,
    /// Whether the publisher chose the topic. Only then does a retained message name its author.
    pub(in crate::engine) is_own_topic: bool,
}

impl Engine {
    /// Proposes an admitted message with its key, and returns the route to the cache.
    pub(in crate::engine) fn propose_keyed(
        &mut self,
        now: Millis,
        keyed: KeyedPublisher,
        publish: &Publish<'_>,
        mut route: Box<Route>,
        others: &[Message],
    ) {
        let KeyedPublisher { connection, packet_id, session, key, .. } = keyed;
        self.durable.refresh_subscribers(&mut route, publish.qos);
        let is_queued = publish.qos != QoS::AtMostOnce && route.has_durable();
        let is_wanted = is_queued
            || !route.targets.is_empty()
            || !route.groups.is_empty()
            || route.remote_for(publish.qos) != 0
            || self.durable.route_has_feed(&mut route)
            || self.durable.fallback_recipients(now, publish.qos).is_some();
        match self.keyed_message(now, keyed, publish, is_queued) {
            Ok(message) => {
                let live = route.groups.iter().filter(|group| group.total(Presence::Live) > 0);
                let operation = Operation::PublishKeyed(KeyedForm {
                    key,
                    is_wanted,
                    live: live.map(|group| &*group.key).collect(),
                    stamp: self.feeds().origin_stamp(now, session),
                    message: MessageForm::of(&message),
                    others: others.iter().map(MessageForm::of).collect(),
                });
                // This node delivers to in-memory sessions when it applies the entry.
                let wait = Completion::Keyed(connection, packet_id, is_wanted);
                self.durable.push_operation(&operation, wait, CommitLevel::AppliedHere);
            }
            Err(why) => {
                self.deliveries().record_refusal(now, connection, why);
                let text = (why == DISK_FULL).then_some(why);
                self.outputs().send_keyed_puback(
                    connection,
                    packet_id,
                    ReasonCode::QuotaExceeded,
                    text,
                );
            }
        }
        self.router.put_route(route);
    }

    /// The stored form of the message, or why there is no capacity for it.
    fn keyed_message(
        &mut self,
        now: Millis,
        keyed: KeyedPublisher,
        publish: &Publish<'_>,
        is_queued: bool,
    ) -> Result<Message, &'static str> {
        if self.disk_checks().lacks_disk_space(now, publish) {
            self.counters.dropped.disk_full += 1;
            return Err(DISK_FULL);
        }
        if self.backpressure().is_refused_in_memory(publish) {
            self.counters.dropped.queue_full += 1;
            return Err(of_limit::QUEUE);
        }
        let mut proposals = self.proposals();
        let message = if publish.retain {
            let expires_at = proposals.outputs().retained_expiry(now, publish);
            let author = proposals.sessions.author(keyed.session).filter(|_| keyed.is_own_topic);
            proposals
                .to_retained_message(publish, author)
                .map(|message| message.expiring_at(expires_at))
        } else {
            Message::new(publish, expiry(now, publish)).ok()
        };
        let to_retain = message.as_ref().filter(|_| publish.retain);
        if is_queued && !proposals.durable.has_capacity(proposals.config, to_retain) {
            self.counters.dropped.queue_full += 1;
            return Err(of_limit::ALL_QUEUES);
        }
        self.counters.dropped.too_large += u64::from(message.is_none());
        message.ok_or("the message is too large to store")
    }
}

impl Outputs<'_> {
    pub(super) fn on_keyed_result(
        &mut self,
        id: ConnectionId,
        packet_id: PacketId,
        is_wanted: bool,
        result: ProposalResult,
        why_refused: &'static str,
    ) {
        let success = |is_wanted| match is_wanted {
            true => ReasonCode::Success,
            false => ReasonCode::NoMatchingSubscribers,
        };
        let (code, text) = match result {
            ProposalResult::Done => (success(is_wanted), None),
            ProposalResult::Key(KeyOutcome::Repeated { is_wanted }) => {
                (success(is_wanted), Some(REPEATED))
            }
            ProposalResult::Key(KeyOutcome::OtherMessage) => {
                (ReasonCode::PacketIdentifierInUse, Some(of_caller::OTHER_MESSAGE))
            }
            ProposalResult::Key(KeyOutcome::TooMany) => {
                (ReasonCode::QuotaExceeded, Some(of_caller::TOO_MANY_KEYS))
            }
            ProposalResult::Full => (ReasonCode::QuotaExceeded, None),
            ProposalResult::Refused => (ReasonCode::QuotaExceeded, Some(why_refused)),
            _ => (ReasonCode::ImplementationSpecificError, None),
        };
        self.send_keyed_puback(id, packet_id, code, text);
    }

    /// Sends PUBACK immediately, because HTTP callers accept acknowledgements in any order.
    pub(in crate::engine) fn send_keyed_puback(
        &mut self,
        id: ConnectionId,
        packet_id: PacketId,
        code: ReasonCode,
        text: Option<&str>,
    ) {
        if self.connections.get(id).is_some_and(|connection| connection.is_open()) {
            self.connections.record_refusal(slot_of(id), code);
            let packet = Packet::PubAck(PublishAck::new(packet_id, code));
            match text {
                Some(text) => self.send_reason(slot_of(id), packet, text),
                None => self.send_rejection_ack(slot_of(id), packet, &[code]),
            }
        }
    }
}
