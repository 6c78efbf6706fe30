//! Delayed publishing through `$delayed/<seconds>/<topic>`.
//!
//! QoS 1 and 2 messages are stored in the replicated state, if there is one. The engine holds all
//! others in memory: they outlive the publisher's session, but not the process. A message is
//! authorised on receipt, and again under the then-current policy when it is due.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use broker_admin_api::PersonRequest;
use broker_admin_api::TraceVerdict;
use broker_policy::{Action, Authorizer};

use super::outgoing::seconds_left;
use super::publish::{Publisher, expiry, may_publish};
use super::split_borrows::Delays;
use super::{Engine, EngineConfig, ProposalId};
use crate::admin_scan::DelayedKey;
use crate::budget::{Budget, Load, Owner};
use crate::codec::ReasonCode;
use crate::codec::packet::Publish;
use crate::engine::trace::Source;
use crate::loss_reason::LossReason;
use crate::personal_data::{has_topic, is_user};
use crate::router::{Author, Message};
use crate::session::SessionSlot;
use crate::state::{DelayLimits, lock};
use crate::types::{ClientId, Millis, QoS};
use broker_policy::Policy;

const PREFIX: &str = "$delayed/";
/// Maximum messages published per event-loop iteration. The next one follows immediately.
const PASS_MESSAGES_MAX: usize = 256;

/// A broker's limits for delayed messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DelayedLimits {
    /// Maximum number of messages. 0 disables the special handling of `$delayed` topics.
    pub messages_max: usize,
    /// Maximum total size of topics, properties and payloads.
    pub bytes_max: usize,
    /// Longest delay, in seconds.
    pub seconds_max: u32,
    /// Cluster-wide limits for QoS 1 and 2 messages in the replicated state.
    pub replicated: DelayLimits,
}

impl DelayedLimits {
    /// Disables delayed publishing.
    pub const NONE: Self = Self {
        messages_max: 0,
        bytes_max: 0,
        seconds_max: 0,
        replicated: DelayLimits { messages_max: 0, bytes_max: 0 },
    };
}

/// Pending delayed messages, ordered by due time and then by arrival.
#[derive(Debug, Default)]
pub(super) struct Delayed {
    messages: BTreeMap<DelayedKey, Held>,
    count: u64,
}

#[derive(Debug)]
pub(super) struct Held {
    /// The message, without the `$delayed` topic prefix.
    pub(super) message: Message,
    pub(super) client_id: ClientId,
    pub(super) username: Option<Arc<str>>,
}

impl Held {
    fn owner(&self) -> Owner {
        Owner::of(self.client_id.as_str(), self.username.as_deref())
    }

    fn belongs_to(&self, person: &PersonRequest) -> bool {
        is_user(person, self.username.as_deref()) || has_topic(person, self.message.topic())
    }
}

impl Delayed {
    /// The messages that a user sent, and those to its topics.
    pub(super) fn messages_of(&self, person: &PersonRequest) -> impl Iterator<Item = &Message> {
        self.messages.values().filter(|held| held.belongs_to(person)).map(|held| &held.message)
    }

    /// The earliest due time.
    pub(super) fn next_due_at(&self) -> Option<Millis> {
        self.messages.first_key_value().map(|((at, _), _)| *at)
    }

    /// The messages from this key on, in the order that they are due.
    pub(super) fn range(&self, first: DelayedKey) -> impl Iterator<Item = (&DelayedKey, &Held)> {
        self.messages.range(first..)
    }

    pub(super) fn get(&self, key: DelayedKey) -> Option<&Message> {
        self.messages.get(&key).map(|held| &held.message)
    }
}

/// The delay in seconds and the real topic.
pub(super) fn parse(topic: &str) -> Option<(u32, &str)> {
    let (seconds, topic) = topic.strip_prefix(PREFIX)?.split_once('/')?;
    let is_number = !seconds.is_empty() && seconds.bytes().all(|byte| byte.is_ascii_digit());
    let is_real = !topic.is_empty() && !topic.starts_with(PREFIX);
    let seconds = seconds.parse().ok().filter(|_| is_number)?;
    is_real.then_some((seconds, topic))
}

impl Engine {
    /// Cancels a delayed message and returns it.
    pub fn delete_delayed(&mut self, key: DelayedKey) -> Option<Message> {
        Some(self.delays().take_delayed(key)?.message)
    }

    /// Publishes the delayed messages that are due.
    pub(super) fn publish_delayed(&mut self, now: Millis) {
        for _ in 0..PASS_MESSAGES_MAX {
            let first = self.delayed.messages.keys().next().copied();
            let due = first.filter(|(at, _)| *at <= now && self.validation.has_deferred_capacity());
            let Some(held) = due.and_then(|key| self.delays().take_delayed(key)) else { return };
            self.publish_one_delayed(now, &held);
            if self.validation.is_budget_exhausted() {
                return;
            }
        }
    }

    fn publish_one_delayed(&mut self, now: Millis, held: &Held) {
        let Held { message, client_id, username } = held;
        let Some(mut publish) = message.as_publish() else { return };
        let username = username.as_deref();
        let author = Author { client_id: client_id.as_str(), username };
        let source = Source("a delayed message", client_id.as_str(), username);
        if !author.may_publish(&self.policy, &publish) {
            self.deliveries().record_deferred_loss(
                now,
                author,
                LossReason::WillDenied,
                (publish.topic, ""),
            );
            self.outputs().tap(|tap| {
                tap.trace_withheld(
                    source,
                    &publish,
                    "its user is no longer authorised to publish it",
                )
            });
            return;
        }
        if message.expires_at() <= now {
            self.counters.dropped.expired += 1;
            self.outputs().tap(|tap| tap.trace_withheld(source, &publish, "it has expired"));
            return;
        }
        publish.properties.message_expiry_seconds = seconds_left(now, message.expires_at());
        let publisher = match self.sessions.slot_of(client_id.as_str()) {
            Some(slot) => Publisher::Session(slot),
            None => Publisher::disconnected(client_id),
        };
        self.validate_and_publish(now, &publish, publisher, source);
    }
}

impl Delays<'_> {
    /// Stores a delayed message. Returns its reason code and any proposal to await.
    pub(super) fn delay_publish(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        publish: &Publish<'_>,
    ) -> (ReasonCode, Option<ProposalId>) {
        match self.store_delayed(now, slot, publish) {
            Ok(proposal) => {
                let why = "held until its delay has passed";
                self.outputs()
                    .tap(|tap| tap.trace_unrouted(slot, publish, TraceVerdict::Queued, why));
                (ReasonCode::Success, proposal)
            }
            Err(reason_code) => (reason_code, None),
        }
    }

    fn store_delayed(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        publish: &Publish<'_>,
    ) -> Result<Option<ProposalId>, ReasonCode> {
        let delay = self.config.parse_delay(publish.topic).ok_or(ReasonCode::TopicNameInvalid)?;
        let (seconds, topic) = (delay.0, &*delay.1);
        let session = self.sessions.get(slot).ok_or(ReasonCode::UnspecifiedError)?;
        if !may_delay(&session.authorizer, seconds, &Publish { topic, ..*publish }) {
            return Err(ReasonCode::NotAuthorized);
        }
        if let Some(watch) = self.sessions.watch.upgrade() {
            session.show_publish(&watch, &Publish { topic, ..*publish }, Some(seconds));
        }
        let message = Message::new(&Publish { topic, ..*publish }, expiry(now, publish))
            .map_err(|_| ReasonCode::TopicNameInvalid)?;
        if self.durable.get().is_some() && publish.qos != QoS::AtMostOnce {
            let packet_id = publish.packet_id.filter(|_| publish.qos == QoS::ExactlyOnce);
            return Ok(self.proposals().propose_delay(now, slot, &message, packet_id, seconds));
        }
        let bytes = message.bytes() as u64;
        let held = Held {
            message,
            client_id: session.client_id.clone(),
            username: session.identity.username.clone(),
        };
        if !self.config.has_delayed_capacity(held.owner(), bytes, self.policy) {
            return Err(ReasonCode::QuotaExceeded);
        }
        let (total, owners) = &mut *lock(&self.config.budgets.delayed);
        *total = *total + Load::one(bytes);
        owners.add(held.owner(), Load::one(bytes));
        self.delayed.count += 1;
        self.delayed.messages.insert((now.plus_seconds(seconds), self.delayed.count), held);
        self.counters.delayed_messages += 1;
        self.counters.delayed_bytes += bytes;
        Ok(None)
    }

    fn take_delayed(&mut self, key: DelayedKey) -> Option<Held> {
        let held = self.delayed.messages.remove(&key)?;
        let load = Load::one(held.message.bytes() as u64);
        self.counters.delayed_messages -= 1;
        self.counters.delayed_bytes -= load.bytes;
        let (total, owners) = &mut *lock(&self.config.budgets.delayed);
        *total = *total - load;
        owners.remove(held.owner(), load);
        Some(held)
    }

    /// Drops the messages that [`Delayed::messages_of`] finds.
    pub(super) fn erase_delayed(&mut self, person: &PersonRequest) {
        let own = self.delayed.messages.iter().filter(|(_, held)| held.belongs_to(person));
        for key in Vec::from_iter(own.map(|(key, _)| *key)) {
            self.take_delayed(key);
        }
    }
}

impl EngineConfig {
    /// Whether the engines may hold another delayed message of this owner and size.
    pub(super) fn has_delayed_capacity(&self, owner: Owner, bytes: u64, policy: &Policy) -> bool {
        let (total, owners) = &*lock(&self.budgets.delayed);
        let limit =
            Load { count: self.delayed.messages_max as u64, bytes: self.delayed.bytes_max as u64 };
        let item = Load::one(bytes);
        owners.fits_quota(policy.team_quotas(), owner.team, item, limit)
            && owners.admits(&Budget { used: *total + item, limit }, owner, item)
    }

    /// The delay in seconds, and the real topic after rewrites; `None` if either is invalid.
    pub(super) fn parse_delay<'a>(&self, topic: &'a str) -> Option<(u32, Cow<'a, str>)> {
        let (seconds, topic) = parse(topic).filter(|it| it.0 <= self.delayed.seconds_max)?;
        Some((seconds, self.rewritten_topic(topic).map_or(Cow::Borrowed(topic), Cow::Owned)))
    }

    /// Whether this topic requests delayed publishing.
    pub(super) fn is_delayed(&self, topic: &str) -> bool {
        self.delayed.messages_max > 0 && topic.starts_with(PREFIX)
    }
}

/// Only an ACL can allow it: the identity provider cannot be queried when it is due.
pub(super) fn may_delay(client: &Authorizer, seconds: u32, publish: &Publish<'_>) -> bool {
    let Publish { topic, qos, retain, .. } = *publish;
    may_publish(client, topic)
        && client.allows_flags(Action::Publish, topic, qos, retain)
        && client.delay_denial(seconds, topic).is_none()
        && !client.is_deferred(Action::Publish, topic)
}
