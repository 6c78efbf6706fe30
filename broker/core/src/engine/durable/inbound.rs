//! Proposes publishes to durable sessions, and tracks the inbound QoS 2 state of such sessions.

use super::super::output_buffers::AckPacket;
use super::super::publish::{Publisher, expiry};
use super::super::{EngineConfig, ProposalId};
use super::{CommitLevel, Completion, DISK_FULL, DiskSpace, DurableRecipients};
use crate::budget::Load;
use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::connection::slot_of;
use crate::engine::Profile;
use crate::engine::durable::RaftAccess;
use crate::engine::losses::Lost;
use crate::engine::reason::of_limit;
use crate::engine::split_borrows::{Deliveries, Proposals};
use crate::feed::Stamp;
use crate::forward_batch_format::Forwarded;
use crate::loss_reason::LossReason;
use crate::router::{Author, Message, Route};
use crate::session::SessionSlot;
use crate::state::{
    ALL_SHARDS, DelayForm, MessageForm, Operation, PublisherForm, SessionRef, StampedForm,
};
use crate::types::{ConnectionId, Millis, PacketId, QoS};

/// The context of a publish that may need a Raft proposal.
#[derive(Debug, Clone, Copy)]
pub(in crate::engine) struct Published {
    pub(in crate::engine) publisher: Publisher,
    /// The packet's identifier, for QoS 2.
    pub(in crate::engine) packet_id: Option<PacketId>,
    /// Whether the proposal, if any, also retains the message.
    pub(in crate::engine) is_retained: bool,
    /// Whether the publisher chose the topic. Only then does a retained message name its author.
    pub(in crate::engine) is_own_topic: bool,
    /// Whether an acknowledgement waits for the outcome.
    pub(in crate::engine) is_awaited: bool,
    /// Whether a feed matches. If so, the publisher is a session.
    pub(in crate::engine) has_feed: bool,
    pub(in crate::engine) space: DiskSpace,
}

/// The result of proposing a message.
#[derive(Debug, Clone, Copy)]
pub(in crate::engine) struct Proposed {
    /// `None` if no proposal was needed.
    pub(in crate::engine) proposal: Option<ProposalId>,
    /// Durable sessions miss the message because their combined queue limit is reached.
    pub(in crate::engine) is_full: bool,
}

impl Proposals<'_> {
    /// Proposes a message for durable sessions and groups, or for a durable publisher's QoS 2
    /// deduplication. Proposes nothing if the replicated state is not involved.
    #[inline(always)]
    pub(in crate::engine) fn propose_publish(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        published: Published,
        for_state: &mut DurableRecipients,
    ) -> Proposed {
        let is_durable = |slot| self.sessions.get(slot).is_some_and(|it| it.durable.is_some());
        let may_matter = !for_state.is_empty()
            || published.is_retained
            || published.packet_id.is_some()
                && published.publisher.session().is_some_and(is_durable)
            || published.has_feed;
        if publish.qos == QoS::AtMostOnce || !may_matter {
            if published.has_feed
                && let Some(slot) = published.publisher.session()
            {
                self.feeds().feed_qos0_message(now, publish, slot);
                if self.durable.store().is_some_and(|it| it.is_disk_low()) {
                    let lost = Lost::Other(Some(publish.topic));
                    self.deliveries().record_loss(
                        now,
                        slot,
                        LossReason::LimitReached,
                        lost,
                        DISK_FULL,
                    );
                }
            }
            return Proposed { proposal: None, is_full: false };
        }
        self.propose_storage(now, publish, published, for_state)
    }

    fn propose_storage(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        published: Published,
        for_state: &mut DurableRecipients,
    ) -> Proposed {
        let Some(durable) =
            self.durable.proposer_state().filter(|d| d.stores_sessions || published.has_feed)
        else {
            return Proposed { proposal: None, is_full: false };
        };
        let is_wanted = !for_state.is_empty();
        // Deleting a retained message is allowed even when the disk is nearly full.
        let is_exempt = publish.payload.is_empty() && durable.store.is_disk_low();
        let is_retained_here = published.is_retained && !is_exempt;
        // Encode early, because the size is checked before any change is made.
        let slot = published.publisher.session();
        let author = slot.filter(|_| published.is_own_topic);
        let kept = match published.is_retained {
            true => self
                .to_retained_message(publish, author.and_then(|slot| self.sessions.author(slot))),
            false => None,
        };
        let has_capacity = (is_wanted || is_retained_here)
            && self.durable.has_capacity(self.config, kept.as_ref());
        let is_full = is_wanted && !has_capacity;
        if is_full && self.config.sessions.rejects_when_full() {
            return Proposed { proposal: self.failed_proposal(now, of_limit::ALL_QUEUES), is_full };
        }
        if is_retained_here && has_capacity {
            // A session that subscribes before the commit receives it as a live message.
            for_state.shards = ALL_SHARDS;
        }
        let key = slot.and_then(|slot| self.sessions.durable_key(slot));
        let is_remembered = published.packet_id.is_some() && key.is_some();
        let is_retained = published.is_retained && !is_full;
        if is_full {
            self.counters.dropped.queue_full += 1;
            *for_state = DurableRecipients::NONE;
        }
        // An MQTT 5.0 publisher learns of a rejection and may retry, so nothing must store the message.
        let is_reported =
            (is_full || is_retained) && slot.is_some_and(|it| self.deliveries().is_v5_session(it));
        if is_full && is_reported || for_state.is_empty() && !is_remembered && !published.has_feed {
            return Proposed { proposal: None, is_full };
        }
        if let Some(proposal) = self.reject_if_disk_low(now, published.space) {
            return Proposed { proposal: Some(proposal), is_full };
        }
        // The retained and queued message share one copy, so the earlier expiry applies.
        let expires_at = match is_retained {
            true => self.outputs().retained_expiry(now, publish),
            false => expiry(now, publish),
        };
        let message = kept.map(|it| it.expiring_at(expires_at));
        let author =
            slot.filter(|_| self.durable.wants_authors()).and_then(|it| self.sessions.author(it));
        let new = || Message::new(publish, expires_at).ok();
        let message = message.or_else(|| Some(new()?.with_author(author.map(Author::plain_user))));
        let Some(message) = message else { return Proposed { proposal: None, is_full } };
        let publisher = key.as_ref().map(|(client_id, attachment)| PublisherForm {
            session: SessionRef { client_id, attachment: *attachment },
            packet_id: published.packet_id.filter(|_| is_remembered),
        });
        let proposal = self.proposal_ids.next();
        let wait = self.completion_for(published, proposal, &message);
        let is_conditional = is_reported && published.is_awaited && self.rejects_atomically();
        let stamp = slot
            .filter(|_| published.has_feed || is_conditional)
            .map(|slot| self.feeds().origin_stamp(now, slot));
        let operation = match publish_operation(&message, publisher, for_state, is_retained, stamp)
        {
            Operation::PublishStamped(form) if is_conditional => Operation::PublishIfRetained(form),
            operation => operation,
        };
        // Throttling counts pending and applied messages, so none may be acknowledged in between.
        let may_throttle = self.durable.session_store().is_some_and(|it| it.is_crowded())
            || self.durable.session_store().is_some_and(|it| it.is_congested(now))
                && slot.is_some_and(|it| !self.deliveries().is_v5_session(it));
        let level = if may_throttle { CommitLevel::AppliedHere } else { CommitLevel::Committed };
        self.durable.push_publish(&operation, is_retained, wait, level);
        Proposed { proposal: Some(proposal), is_full }
    }

    /// Mosquitto acknowledges a message that it cannot retain.
    fn rejects_atomically(&self) -> bool {
        self.config.mqtt.profile != Profile::Mosquitto && self.durable.store().is_some()
    }

    fn completion_for(
        &mut self,
        published: Published,
        proposal: ProposalId,
        message: &Message,
    ) -> Completion {
        match published.publisher.session() {
            _ if published.is_awaited => Completion::Ack(proposal, published.is_retained),
            Some(_) if published.has_feed => self.durable.track_feed_proposal(message),
            _ => Completion::Nothing,
        }
    }

    /// Proposes a delayed message, whose `$delayed` prefix is already removed.
    pub(in crate::engine) fn propose_delay(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        message: &Message,
        packet_id: Option<PacketId>,
        seconds: u32,
    ) -> Option<ProposalId> {
        if let Some(proposal) = self.reject_if_disk_low(now, DiskSpace::Unreserved) {
            return Some(proposal);
        }
        let session = self.sessions.get(slot)?;
        let (client_id, username) = (session.client_id.clone(), session.identity.username.clone());
        let key = self.sessions.durable_key(slot);
        let publisher = key.as_ref().map(|(client_id, attachment)| PublisherForm {
            session: SessionRef { client_id, attachment: *attachment },
            packet_id,
        });
        let operation = Operation::Delay(DelayForm {
            publisher,
            client_id: client_id.as_str(),
            username: username.as_deref(),
            seconds,
            limits: self.config.delayed.replicated,
            message: MessageForm::of(message),
        });
        let proposal = self.proposal_ids.next();
        self.durable.push_operation(
            &operation,
            Completion::Delay(proposal),
            CommitLevel::Committed,
        );
        Some(proposal)
    }

    /// Handles PUBREL: releases the packet ID in the replicated state before PUBCOMP. Otherwise a
    /// new message with that ID would look like a duplicate on another broker.
    pub(in crate::engine) fn propose_release(&mut self, slot: SessionSlot, packet_id: PacketId) {
        if let Some(view) = self.sessions.get_mut(slot).and_then(|s| s.durable.as_mut()) {
            view.releases.push(packet_id);
            self.mark_for_flush(slot);
        }
    }
}

impl Deliveries<'_> {
    fn is_v5_session(&self, slot: SessionSlot) -> bool {
        let connection = self.sessions.get(slot).and_then(|session| session.connection);
        connection.is_some_and(|connection| self.connections.version(connection).is_v5())
    }

    pub(super) fn complete_pubrels(&mut self, id: ConnectionId, packet_ids: &[PacketId]) {
        let session = self.connections.get(id).and_then(|connection| connection.session);
        for &packet_id in packet_ids {
            if let Some(session) = session.and_then(|slot| self.sessions.get_mut(slot)) {
                session.inbound_qos2.remove(packet_id);
            }
            self.outputs().send_ack(slot_of(id), AckPacket::Comp, packet_id, ReasonCode::Success);
        }
    }
}

impl RaftAccess {
    /// The durable recipients to target if this node's view may be incomplete; otherwise `None`.
    #[inline(always)]
    pub(in crate::engine) fn fallback_recipients(
        &self,
        now: Millis,
        qos: QoS,
    ) -> Option<DurableRecipients> {
        let durable = self.get().filter(|_| qos != QoS::AtMostOnce)?;
        let is_known = durable.store.is_confirmed_at(now);
        (!is_known).then(DurableRecipients::for_all_shards)
    }

    /// Proposes an acknowledged message for durable sessions, and retries until it is committed.
    pub(in crate::engine) fn propose_acked_message(
        &mut self,
        message: &Message,
        for_state: &DurableRecipients,
    ) {
        if for_state.is_empty() {
            return;
        }
        let (shards, groups, mut encoded) = (for_state.shards, for_state.group_forms(), Vec::new());
        let operation =
            Operation::PublishAccepted { shards, groups, message: MessageForm::of(message) };
        if operation.encode(&mut encoded) {
            self.propose_accepted(encoded);
        }
    }

    /// Gives a will shards, because only a reassigned message, which has none, may exceed every limit.
    pub(in crate::engine) fn limit_will(&self, for_state: &mut DurableRecipients) {
        if self.get().is_some() && !for_state.is_empty() {
            for_state.shards = ALL_SHARDS;
        }
    }

    /// Like [`Self::propose_acked_message`], for a message forwarded by another engine.
    pub(in crate::engine) fn propose_forwarded(
        &mut self,
        forwarded: &Forwarded<'_>,
        for_state: &DurableRecipients,
    ) {
        if !for_state.is_empty()
            && let Ok(message) = Message::new(&forwarded.publish, forwarded.expires_at)
        {
            self.propose_acked_message(&message.with_author(forwarded.author()), for_state);
        }
    }

    fn push_publish(
        &mut self,
        operation: &Operation<'_>,
        is_retained: bool,
        wait: Completion,
        level: CommitLevel,
    ) {
        self.push_operation(operation, wait, level);
        if let Some(durable) = self.get_mut() {
            durable.has_retained |= is_retained;
        }
    }

    /// Whether any durable session subscribes to the message's topic.
    pub(in crate::engine) fn has_durable_subscriber(&self, route: &Route, qos: QoS) -> bool {
        self.get().is_some() && qos != QoS::AtMostOnce && route.durable.shards != 0
    }
}

/// Builds the oldest operation format that can express this publish.
fn publish_operation<'a>(
    message: &'a Message,
    publisher: Option<PublisherForm<'a>>,
    for_state: &'a DurableRecipients,
    is_retained: bool,
    stamp: Option<Stamp>,
) -> Operation<'a> {
    let (shards, groups) = (for_state.shards, for_state.group_forms());
    let message = MessageForm::of(message);
    match (stamp, for_state.served_groups()) {
        (Some(stamp), served) => {
            let form =
                StampedForm { publisher, shards, groups, served, is_retained, stamp, message };
            Operation::PublishStamped(form)
        }
        (None, Some(served)) => {
            Operation::PublishAnywhere { publisher, served, groups, is_retained, message }
        }
        (None, None) if groups.is_empty() => {
            Operation::Publish { publisher, shards, groups: Vec::new(), is_retained, message }
        }
        (None, None) => {
            Operation::PublishShared { publisher, shards, groups, is_retained, message }
        }
    }
}

impl RaftAccess {
    /// Whether durable queues can store another message. A retained message's size is checked here,
    /// because the replicated state would retain it before finding the queues full.
    pub(in crate::engine) fn has_capacity(
        &self,
        config: &EngineConfig,
        retained: Option<&Message>,
    ) -> bool {
        let Some(store) = self.get().map(|durable| &durable.store) else { return false };
        let count = config.sessions.queued_messages_total_max;
        let bytes = retained.map_or(u64::MAX, |_| config.sessions.durable_bytes_max);
        store.has_queue_capacity(Load { count, bytes }, retained.map_or(0, |it| it.bytes() as u64))
    }
}
