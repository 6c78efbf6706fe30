//! Publishes messages that no engine has routed: wills, delayed messages, and those of rules and bridges.

use std::sync::Arc;

use broker_config::SharedSubscriptionStrategy as Strategy;
use broker_policy::Action;

use super::apply::Applier;
use super::delayed::DelayedEntry;
use super::sessions::record::StoredWill;
use super::{
    BatchOrigin, DurableGroup, DurableRoute, GroupForm, LiveAudience, LiveBody, MessageForm,
    OperationOutcome, Pick,
};
use crate::budget::Owner;
use crate::cluster_state::Feature;
use crate::feed::{EVENTS_PREFIX, Stamp};
use crate::forward_batch_format::Mark;
use crate::loss_reason::LossReason;
use crate::router::{Author, Message, hash_topic, scale};
use crate::topic::SYS_PREFIX;
use crate::types::{ClientId, Millis, QoS};

/// A due will and its publisher.
pub(super) struct DueWill {
    pub(super) client_id: ClientId,
    pub(super) username: Option<Arc<str>>,
    /// That of its durable session, or else `u64::MAX`.
    pub(super) attachment: u64,
    pub(super) will: StoredWill,
}

/// A due message and its publisher.
pub(super) struct Due {
    pub(super) client_id: ClientId,
    pub(super) username: Option<Arc<str>>,
    pub(super) message: Arc<Message>,
    pub(super) expires_at: Millis,
    /// See [`DelayedEntry::delayed_as`].
    pub(super) delayed_as: Option<u64>,
}

impl Applier<'_> {
    pub(super) fn publish_will(&mut self, due: DueWill) {
        let DueWill { client_id, username, attachment, will } = due;
        if self
            .access()
            .is_some_and(|it| !it.admits(username.as_deref(), client_id.as_str(), attachment))
        {
            return self.applied.drops.add_deferred(
                client_id,
                username,
                LossReason::WillDenied,
                &will.message,
            );
        }
        let expires_at = match will.message_expiry_seconds {
            Some(seconds) => self.now.plus_seconds(seconds),
            None => Millis::NEVER,
        };
        let earlier = self.applied.live.len();
        let due = Due { client_id, username, message: will.message, expires_at, delayed_as: None };
        self.with_will_limits(|it| it.publish_due(due));
        self.applied.live[earlier..].iter_mut().for_each(|live| live.will_at = Some(self.now));
    }

    /// Takes over an engine's will or delayed message.
    pub(super) fn adopt_deferred(
        &mut self,
        client_id: &str,
        username: Option<&str>,
        form: MessageForm<'_>,
    ) -> OperationOutcome {
        let (client_id, username, message) =
            (ClientId::new(client_id), username.map(Arc::from), Arc::new(form.to_message()));
        let due = Due {
            client_id,
            username,
            expires_at: message.expires_at(),
            message,
            delayed_as: None,
        };
        self.with_will_limits(|it| it.publish_due(due));
        OperationOutcome::Done
    }

    /// A will cannot be refused. But each refusal disconnects an MQTT 3 client, so wills need a limit.
    pub(super) fn with_will_limits(&mut self, publish: impl FnOnce(&mut Self)) {
        let limits = self.limits;
        self.limits = limits.times(1 + u64::from(limits.refuses));
        publish(self);
        self.limits = limits;
    }

    /// Whether the topic is reserved for broker commands, regardless of ACLs.
    fn is_reserved_topic(&self, topic: &str) -> bool {
        let is_below_sys =
            !self.store.has_feature(Feature::BridgeStateWills) && topic.starts_with(SYS_PREFIX);
        let is_presence = self.store.has_feature(Feature::DeviceRegistry)
            && topic.starts_with(super::PRESENCE_PREFIX);
        is_below_sys || is_presence || topic.starts_with(CONTROL_PREFIX)
    }

    /// Publishes a message if its user is authorised: directly to durable sessions, and through the
    /// proposing node to all others.
    pub(super) fn publish_due(&mut self, due: Due) {
        let Due { client_id, username, message, expires_at, delayed_as } = due;
        let Some(publish) = message.as_publish() else { return };
        let mut authorizer =
            self.context.policy.authorizer(username.as_deref(), client_id.as_str());
        if !self.store.has_feature(Feature::LoginAcls) {
            authorizer.emulate_below_level_9();
        }
        if self.is_reserved_topic(publish.topic)
            || !authorizer.allows(Action::Publish, publish.topic)
            || !authorizer.allows_flags(Action::Publish, publish.topic, publish.qos, publish.retain)
        {
            return self.applied.drops.add_deferred(
                client_id,
                username,
                LossReason::WillDenied,
                &message,
            );
        }
        let Ok(message) = Message::new(&publish, expires_at) else { return };
        if self.needs_validation(publish.topic) {
            return self.queue_for_validation(DelayedEntry {
                message: Arc::new(message),
                client_id,
                username,
                delayed_as,
            });
        }
        self.publish_as(&client_id, username.as_deref(), message, true);
    }

    /// Publishes a due message that has passed all checks. With `is_own_topic`, the client chose
    /// the topic, so a retained message depends on that client's ACLs.
    pub(super) fn publish_as(
        &mut self,
        client_id: &ClientId,
        username: Option<&str>,
        message: Message,
        is_own_topic: bool,
    ) {
        let Some(publish) = message.as_publish() else { return };
        // The state machine cannot know whether a broker will need the publisher.
        let is_retained = publish.retain && !publish.payload.is_empty();
        let message =
            if is_retained && is_own_topic && self.store.has_feature(Feature::RetainedAuthors) {
                message.with_author(Some(Author { client_id: client_id.as_str(), username }))
            } else if is_retained && self.store.has_feature(Feature::Reserves) {
                message.owned_by(Owner::of(client_id.as_str(), username))
            } else {
                message
            };
        let topic = message.topic();
        if !topic.starts_with(EVENTS_PREFIX) && self.store.feeds().matches_topic(topic) {
            let stamp = Stamp::of(self.now, client_id.as_str(), username);
            self.offer_to_feeds(topic, MessageForm::of(&message), stamp);
        }
        let earlier = self.applied.live.len();
        self.distribute(client_id.clone(), &Arc::new(message));
        if self.store.has_feature(Feature::LocalWills)
            && let Some(live) = self.applied.live[earlier..].last_mut()
        {
            let BatchOrigin { node, seq, .. } = self.origin;
            // A validated will cannot be told from a delayed message here.
            live.local_number = Some(Mark::Will.set_in(node.0 ^ (seq << 24) ^ earlier as u64));
        }
    }

    /// Publishes the message of a rule or a bridge.
    pub(super) fn publish_for_member(
        &mut self,
        form: MessageForm<'_>,
        stamp: Stamp,
    ) -> OperationOutcome {
        let is_open =
            |topic: &&str| !self.is_reserved_topic(topic) && !topic.starts_with(EVENTS_PREFIX);
        let Some(topic) = form.topic().filter(is_open) else { return OperationOutcome::Malformed };
        // A smaller or QoS 0 message must not overtake one that will be retried.
        if self.refused_topics.contains(topic) {
            return OperationOutcome::QueueFull;
        }
        if form.qos != QoS::AtMostOnce && self.is_refused_by_stream(topic, form, &stamp) {
            return OperationOutcome::Refused;
        }
        if self.is_refused_by_any_queue(topic, form, &stamp) {
            self.refused_topics.insert(topic.into());
            return OperationOutcome::QueueFull;
        }
        // No client ID contains U+0000, so No Local never suppresses this message.
        let client_id = ClientId::new(&format!("\0{}", stamp.client_id));
        self.offer_to_feeds(topic, form, stamp);
        self.distribute(client_id, &Arc::new(form.to_message()))
    }

    /// Applies the strategy to a group's durable members, as an engine would.
    pub(super) fn select_member<'a>(
        &self,
        group: &'a DurableGroup,
        topic: &str,
        client_id: &str,
    ) -> GroupForm<'a> {
        let by_hash = |text| Pick::At(scale(hash_topic(text), group.connected()));
        let pick = match self.limits.strategy {
            Strategy::HashTopic => by_hash(topic),
            Strategy::HashClient => by_hash(client_id),
            Strategy::Sticky => Pick::Sticky,
            Strategy::RoundRobin | Strategy::Random | Strategy::LocalFirst => Pick::Next,
        };
        GroupForm { key: &group.key, pick, has_live: false }
    }

    /// Retains the message if RETAIN is set, and delivers it to all subscribers.
    pub(super) fn distribute(
        &mut self,
        client_id: ClientId,
        message: &Arc<Message>,
    ) -> OperationOutcome {
        let Some(publish) = message.as_publish() else { return OperationOutcome::Malformed };
        let mut is_full = publish.retain && !self.retain(message);
        self.applied.drops.not_retained += u64::from(is_full);
        let mut served = Vec::new();
        if publish.qos != QoS::AtMostOnce {
            let mut route = DurableRoute::default();
            self.store.sessions().fill_route(publish.topic, &mut route);
            // A group without connected durable members may have a connected non-durable one.
            // A refusing group must count the message at once, and reassigns it later.
            let groups =
                route.groups.iter().filter(|it| it.connected() > 0 || self.batch_limits.refuses);
            let select = |group| self.select_member(group, publish.topic, client_id.as_str());
            served = groups.clone().map(|group| Arc::clone(&group.key)).collect();
            let groups = Vec::from_iter(groups.map(select));
            let from = Some(client_id.as_str());
            if route.shards != 0 || !groups.is_empty() {
                let kept = self.enqueue_all(message, publish.topic, from, route.shards, &groups);
                is_full |= kept.sessions == 0 && kept.full > 0;
            }
        }
        let message = LiveBody::New(Arc::clone(message));
        self.send_live(LiveAudience::Others { client_id, served }, message);
        if is_full { OperationOutcome::Full } else { OperationOutcome::Done }
    }
}

/// The prefix of broker command topics, which are never routed.
const CONTROL_PREFIX: &str = "$CONTROL";
