//! Messages from clients to durable sessions, and QoS 2 messages from clients that have one.

use super::super::output::AckPacket;
use super::super::publish::{Publisher, expiry};
use super::super::{DropReason, Engine, EngineConfig, ProposalId};
use super::{ForState, Reach, Wait};
use crate::cluster_state::Feature;
use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::connection::slot_of;
use crate::engine::durable::DurablePart;
use crate::engine::parts::{Deliveries, Proposals};
use crate::feed::Stamp;
use crate::forward::Forwarded;
use crate::router::{Message, Route};
use crate::session::SessionSlot;
use crate::state::{
    ALL_SHARDS, DelayForm, Drops, MessageForm, Operation, PublisherForm, SessionRef, StampedForm,
};
use crate::types::{ConnectionId, Millis, PacketId, QoS};

/// What a publisher waits for.
#[derive(Debug, Clone, Copy)]
pub(in crate::engine) struct Published {
    pub(in crate::engine) publisher: Publisher,
    /// The packet's identifier, for QoS 2.
    pub(in crate::engine) packet_id: Option<PacketId>,
    /// Whether the state is to retain it, should it be proposed.
    pub(in crate::engine) is_retained: bool,
    /// Whether the publisher chose the topic. Only then does a retained message name its author.
    pub(in crate::engine) is_own_topic: bool,
    /// Whether somebody waits for what becomes of it.
    pub(in crate::engine) is_awaited: bool,
    /// Whether a feed wants it. The publisher is a session then.
    pub(in crate::engine) is_fed: bool,
}

/// What was proposed for a message.
#[derive(Debug, Clone, Copy)]
pub(in crate::engine) struct Proposed {
    /// `None`: nothing.
    pub(in crate::engine) proposal: Option<ProposalId>,
    /// Durable sessions go without the message, as all of them together hold as much as they may.
    pub(in crate::engine) is_full: bool,
}

impl Engine {
    /// Messages that the state has dropped, by what this node proposed.
    pub fn count_drops(&mut self, drops: &Drops) {
        let dropped = &mut self.counters.dropped;
        dropped.queue_full += drops.queue_full;
        dropped.publish_denied += drops.publish_denied;
        dropped.expired += drops.expired;
        self.deliveries().emit_state_drops(&drops.undelivered);
    }
}

impl Proposals<'_> {
    /// Proposes a message for the durable sessions and groups that are the state's to serve, or for the
    /// memory of the durable session that publishes it. No proposal when the state has nothing to do
    /// with it.
    #[inline(always)]
    pub(in crate::engine) fn propose_publish(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        published: Published,
        for_state: &mut ForState,
    ) -> Proposed {
        let may_matter = !for_state.is_empty()
            || published.is_retained
            || published.packet_id.is_some()
            || published.is_fed;
        if publish.qos == QoS::AtMostOnce || !may_matter {
            if published.is_fed
                && let Some(slot) = published.publisher.session()
            {
                self.offer_from(now, publish, slot);
            }
            return Proposed { proposal: None, is_full: false };
        }
        self.propose_to_keep(now, publish, published, for_state)
    }

    fn propose_to_keep(
        &mut self,
        now: Millis,
        publish: &Publish<'_>,
        published: Published,
        for_state: &mut ForState,
    ) -> Proposed {
        let Some(durable) =
            self.durable.proposer().filter(|d| d.keeps_sessions || published.is_fed)
        else {
            return Proposed { proposal: None, is_full: false };
        };
        let is_wanted = !for_state.is_empty();
        // What takes a message away is let through where nothing else is.
        let is_let_by = publish.payload.is_empty() && durable.store.is_disk_low();
        let is_retained_here = published.is_retained && !is_let_by;
        // Its bytes are looked at before anything is done, so it is encoded here already.
        let slot = published.publisher.session();
        let author = slot.filter(|_| published.is_own_topic);
        let kept = match published.is_retained {
            true => self.to_retain(publish, author.and_then(|slot| self.sessions.author(slot))),
            false => None,
        };
        let has_room = (is_wanted || is_retained_here)
            && self.durable.has_capacity(self.config, kept.as_ref());
        let is_full = is_wanted && !has_room;
        if is_retained_here && has_room {
            // A session that subscribes before it is retained has it as any message.
            for_state.shards = ALL_SHARDS;
        }
        let key = slot.and_then(|slot| self.sessions.durable_key(slot));
        let mut is_remembered = published.packet_id.is_some() && key.is_some();
        let mut is_retained = published.is_retained;
        if is_full {
            self.counters.dropped.count(DropReason::QueueFull);
            (*for_state, is_retained) = (ForState::NONE, false);
            // The PUBREC that refuses ends the exchange. 3.1.1 knows none.
            is_remembered &= slot.is_some_and(|slot| !self.deliveries().is_v5_session(slot));
        }
        if for_state.is_empty() && !is_remembered && !published.is_fed {
            return Proposed { proposal: None, is_full };
        }
        if let Some(proposal) = self.turn_down(now) {
            return Proposed { proposal: Some(proposal), is_full };
        }
        // One message is retained and queued: the lesser time holds for both.
        let expires_at = match is_retained {
            true => self.outputs().retained_expiry(now, publish),
            false => expiry(now, publish),
        };
        let message = match kept {
            Some(message) => Some(message.expiring_at(expires_at)),
            None => Message::new(publish, expires_at).ok(),
        };
        let Some(message) = message else { return Proposed { proposal: None, is_full } };
        let publisher = key.as_ref().map(|(client_id, attachment)| PublisherForm {
            session: SessionRef { client_id, attachment: *attachment },
            packet_id: published.packet_id.filter(|_| is_remembered),
        });
        let proposal = self.proposal_ids.next();
        let wait = self.wait_of(published, proposal, &message);
        let stamp = slot.filter(|_| published.is_fed).map(|slot| self.stamp_of(now, slot));
        let operation = publish_operation(&message, publisher, for_state, is_retained, stamp);
        self.durable.push_publish(&operation, is_retained, wait);
        Proposed { proposal: Some(proposal), is_full }
    }

    fn wait_of(&mut self, published: Published, proposal: ProposalId, message: &Message) -> Wait {
        match published.publisher.session() {
            _ if published.is_awaited => Wait::Ack(proposal),
            Some(slot) if published.is_fed => {
                self.slow_if_ahead(slot);
                self.durable.begin_offer(message)
            }
            _ => Wait::Nothing,
        }
    }

    /// Has the state keep a delayed message, which is under its real topic.
    pub(in crate::engine) fn propose_delay(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        message: &Message,
        packet_id: Option<PacketId>,
        seconds: u32,
    ) -> Option<ProposalId> {
        if let Some(proposal) = self.turn_down(now) {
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
            limits: self.config.delayed.kept,
            message: MessageForm::of(message),
        });
        let proposal = self.proposal_ids.next();
        self.durable.push_operation(&operation, Wait::Delay(proposal), Reach::Committed);
        Some(proposal)
    }

    /// PUBREL: the state forgets the message; then PUBCOMP leaves. Had it not, another message of
    /// the same identifier would pass for a repetition after a change of brokers.
    pub(in crate::engine) fn propose_release(&mut self, slot: SessionSlot, packet_id: PacketId) {
        if let Some(view) = self.sessions.get_mut(slot).and_then(|s| s.durable.as_mut()) {
            view.releases.push(packet_id);
            self.mark(slot);
        }
    }
}

impl Deliveries<'_> {
    fn is_v5_session(&self, slot: SessionSlot) -> bool {
        let connection = self.sessions.get(slot).and_then(|session| session.connection);
        connection.is_some_and(|connection| self.connections.version(connection).is_v5())
    }

    pub(super) fn released(&mut self, id: ConnectionId, packet_ids: &[PacketId]) {
        let session = self.connections.get(id).and_then(|connection| connection.session);
        for &packet_id in packet_ids {
            if let Some(session) = session.and_then(|slot| self.sessions.get_mut(slot)) {
                session.inbound_qos2.remove(packet_id);
            }
            self.outputs().send_ack(slot_of(id), AckPacket::Comp, packet_id, ReasonCode::Success);
        }
    }
}

impl DurablePart {
    /// Whether all brokers can read a retained message that names its author.
    pub(in crate::engine) fn knows_authors(&self) -> bool {
        self.proposer().is_some_and(|durable| durable.store.has_feature(Feature::RetainedAuthors))
    }

    /// What the state is to do with a message of which this node may not know everybody who wants it;
    /// `None`: it does.
    #[inline]
    pub(in crate::engine) fn for_unknown_sessions(
        &self,
        now: Millis,
        qos: QoS,
    ) -> Option<ForState> {
        let durable = self.get().filter(|_| qos != QoS::AtMostOnce)?;
        let is_known = durable.store.is_confirmed_at(now);
        let notes_served = durable.store.has_feature(Feature::PublishAnywhere);
        (!is_known).then(|| ForState::of_unknown(notes_served))
    }

    /// Proposes a message for the groups that are the state's to serve. Nobody waits for it.
    pub(in crate::engine) fn propose_left(&mut self, message: &Message, for_state: &ForState) {
        if !for_state.is_empty() {
            let operation = publish_operation(message, None, for_state, false, None);
            self.push_publish(&operation, false, Wait::Nothing);
        }
    }

    /// As [`Self::propose_left`], for a message of another engine.
    pub(in crate::engine) fn propose_forwarded(
        &mut self,
        forwarded: &Forwarded<'_>,
        for_state: &ForState,
    ) {
        if !for_state.is_empty()
            && let Ok(message) = Message::new(&forwarded.publish, forwarded.expires_at)
        {
            self.propose_left(&message, for_state);
        }
    }

    fn push_publish(&mut self, operation: &Operation<'_>, is_retained: bool, wait: Wait) {
        self.push_operation(operation, wait, Reach::Committed);
        if let Some(durable) = self.get_mut() {
            durable.has_retained |= is_retained;
        }
    }

    /// Whether durable sessions have subscribed to what a message is about.
    pub(in crate::engine) fn is_wanted_by_state(&self, route: &Route, qos: QoS) -> bool {
        self.get().is_some() && qos != QoS::AtMostOnce && route.durable.shards != 0
    }
}

/// The oldest form of the operation that says all this.
fn publish_operation<'a>(
    message: &'a Message,
    publisher: Option<PublisherForm<'a>>,
    for_state: &'a ForState,
    is_retained: bool,
    stamp: Option<Stamp>,
) -> Operation<'a> {
    let (shards, groups) = (for_state.shards, for_state.group_forms());
    let message = MessageForm::of(message);
    let served = for_state.served.as_ref().map(|keys| keys.iter().map(|key| &**key).collect());
    match (stamp, served) {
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

impl DurablePart {
    /// Whether durable sessions may keep one more message. For one that is retained the bytes are
    /// looked at here, as the state would retain it before it knows that nobody can keep it.
    pub(in crate::engine) fn has_capacity(
        &self,
        config: &EngineConfig,
        retained: Option<&Message>,
    ) -> bool {
        let Some(store) = self.get().map(|durable| &durable.store) else { return false };
        store.queued_messages() < config.sessions.queued_messages_total_max
            && retained.is_none_or(|message| {
                let bytes = store.queued_bytes().saturating_add(message.bytes() as u64);
                bytes <= config.sessions.durable_bytes_max
            })
    }
}
