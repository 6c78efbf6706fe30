//! The one path for a client's drops, refusals and forced disconnects. It feeds the metrics, the
//! trace, the rule events, the log and the device registry.

use std::sync::Arc;

use broker_policy::Action;

use super::hooks::subscriptions_after_hooks;
use super::reason::of_limit;
use super::split_borrows::Deliveries;
use super::streams::StreamResults;
use super::{Effect, Engine, RejectedClient};
use crate::codec::ReasonCode;
use crate::codec::packet::{Publish, Subscribe};
use crate::hooks::HookResult;
use crate::loss_reason::LossReason;
use crate::message_store::StoredMessage;
use crate::router::{Author, Message};
use crate::session::SessionSlot;
use crate::state::{ClientLoss, Drops};
use crate::types::{ClientId, ConnectionId, Millis};

/// The client that has a loss.
#[derive(Debug, Clone, Copy)]
pub(super) enum Affected<'a> {
    /// A session of this engine.
    Session(SessionSlot),
    /// A client that need not be on this engine, such as the owner of a will.
    Client(Author<'a>),
    /// A client whose connection is rejected.
    Rejected(RejectedClient<'a>),
}

impl From<SessionSlot> for Affected<'_> {
    fn from(slot: SessionSlot) -> Self {
        Self::Session(slot)
    }
}

/// What a client has lost.
#[derive(Debug, Clone, Copy)]
pub(super) enum Lost<'a> {
    /// A message from it, with the reason code of its acknowledgement.
    Inbound(&'a Publish<'a>, ReasonCode),
    /// A message for it, with its publisher if that is known.
    Outbound(&'a Publish<'a>, Option<Author<'a>>),
    /// A message in its in-memory queue, or a retained message.
    Queued(&'a Message),
    /// A message in its durable queue, which is read only if a trace or a rule needs it.
    Stored(&'a StoredMessage),
    /// Anything else, with its topic or filter.
    Other(Option<&'a str>),
}

impl<'a> Lost<'a> {
    fn topic(self) -> Option<&'a str> {
        match self {
            Self::Inbound(publish, _) | Self::Outbound(publish, _) => Some(publish.topic),
            Self::Queued(message) => Some(message.topic()),
            Self::Stored(_) => None,
            Self::Other(topic) => topic,
        }
    }
}

impl LossReason {
    /// The action that the ACLs have denied.
    pub(super) const fn denied_action(self) -> Option<Action> {
        Some(match self {
            Self::PublishDenied | Self::WillDenied => Action::Publish,
            Self::SubscribeDenied => Action::Subscribe,
            Self::ReplayDenied => Action::Replay,
            Self::ReceiveDenied => Action::Receive,
            _ => return None,
        })
    }
}

impl Engine {
    /// Records the messages that the replicated state dropped from this node's proposals.
    pub fn record_drops(&mut self, now: Millis, drops: &Drops) {
        self.counters.count_losses(LossReason::QueueFull, drops.queue_full);
        self.counters.count_losses(LossReason::Expired, drops.expired);
        self.counters.dropped.session_ended += drops.session_ended;
        self.counters.limits.retained += drops.not_retained;
        self.deliveries().emit_state_drops(&drops.undelivered);
        for ClientLoss { client_id, username, reason, topic } in &drops.clients {
            // A full queue is listed once, however many messages it drops.
            self.counters.count_losses(*reason, u64::from(*reason != LossReason::QueueFull));
            let client = Author { client_id: client_id.as_str(), username: username.as_deref() };
            self.deliveries().announce_loss(
                now,
                Affected::Client(client),
                *reason,
                topic.as_deref(),
                "",
            );
        }
    }
}

impl Deliveries<'_> {
    /// Records a loss. `detail` names the deciding rule or limit, and must not reveal a payload.
    /// For an ACL it is empty.
    #[cold]
    #[inline(never)]
    pub(super) fn record_loss<'a>(
        &mut self,
        now: Millis,
        client: impl Into<Affected<'a>>,
        reason: LossReason,
        lost: Lost<'_>,
        detail: &str,
    ) {
        let client = client.into();
        self.counters.count_losses(reason, 1);
        self.announce_loss(now, client, reason, lost.topic(), detail);
        let Affected::Session(slot) = client else { return };
        let Some(session) = self.sessions.get_mut(slot) else { return };
        match reason {
            LossReason::PublishDenied => session.drops.publish_denied += 1,
            LossReason::QueueFull => session.drops.queue_full += 1,
            LossReason::SlowConsumer => session.drops.slow_consumer += 1,
            LossReason::Expired => session.drops.expired += 1,
            _ => {}
        }
        let (loaded, queued);
        let (publish, author) = match lost {
            Lost::Other(_) => return,
            Lost::Inbound(publish, code) => {
                return self.feeds().emit_message_dropped(now, slot, publish, code);
            }
            Lost::Outbound(publish, author) => (Some(publish), author),
            _ if self.connections.taps.is_none() && !self.durable.wants_undelivered() => return,
            Lost::Queued(message) => {
                queued = message.as_publish();
                (queued.as_ref(), message.author())
            }
            Lost::Stored(message) => {
                loaded = message.load().ok();
                queued = loaded.as_ref().and_then(|it| it.as_publish());
                (queued.as_ref(), loaded.as_ref().and_then(|it| it.author()))
            }
        };
        if let Some(publish) = publish {
            self.outputs().tap(|tap| tap.trace_loss(slot, publish, reason, detail));
            self.emit_undelivered(now, slot, publish, author, reason);
        }
    }

    /// Passes a loss to the device registry, the log and the rules, unless it repeats an earlier one.
    pub(super) fn announce_loss(
        &mut self,
        now: Millis,
        client: Affected<'_>,
        reason: LossReason,
        topic: Option<&str>,
        detail: &str,
    ) {
        match client {
            Affected::Session(slot) => {
                let is_new = self.devices().report_loss(now, slot, reason, topic, detail);
                self.log_loss(slot, reason, (topic, detail), is_new);
                if !is_new {
                    return;
                }
            }
            Affected::Client(author) => {
                self.devices().report_loss_of(author, reason, (topic, detail));
                let (client_id, topic) = (ClientId::new(author.client_id), topic.map(Arc::from));
                self.effects.push(match reason {
                    LossReason::QueueFull => Effect::Dropping { client_id },
                    _ => Effect::Loss { client_id, reason, topic, detail: detail.into() },
                });
            }
            // The driver logs it.
            Affected::Rejected(client) => self.devices().report_rejected(now, client, detail),
        }
        self.feeds().emit_client_problem(now, client, reason, topic, detail);
    }

    fn log_loss(
        &mut self,
        slot: SessionSlot,
        reason: LossReason,
        (topic, detail): (Option<&str>, &str),
        is_new: bool,
    ) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        if matches!(reason, LossReason::QueueFull | LossReason::SlowConsumer) {
            if session.queue.record_drop() {
                self.effects.push(Effect::Dropping { client_id: session.client_id.clone() });
            }
        } else if let Some((action, topic)) = reason.denied_action().zip(topic)
            && action != Action::Receive
        {
            // Devices retry, and each new topic belongs in the audit trail.
            let digest = crc32fast::hash(topic.as_bytes()) ^ action as u32;
            if session.denied.replace(digest) != Some(digest) {
                self.effects.push(Effect::Denied {
                    connection: self.connections.of_session(session).map(|it| it.id),
                    client_id: session.client_id.clone(),
                    username: session.identity.username.clone(),
                    action,
                    topic: topic.into(),
                });
            }
        } else if is_new && reason != LossReason::NoSubscribers {
            let (client_id, topic) = (session.client_id.clone(), topic.map(Arc::from));
            self.effects.push(Effect::Loss { client_id, reason, topic, detail: detail.into() });
        }
    }

    /// Records how a client's PUBLISH is acknowledged. `is_proposed`: the commit can still refuse it.
    #[inline(always)]
    pub(super) fn record_publish(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        publish: &Publish<'_>,
        (code, is_proposed): (ReasonCode, bool),
    ) {
        if code == ReasonCode::Success {
            self.record_accepted(now, slot, publish);
        } else {
            self.record_undelivered_publish(now, slot, publish, (code, is_proposed));
        }
    }

    /// Records that a message has passed the ACLs, schemas and hooks.
    #[inline(always)]
    pub(super) fn record_accepted(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        publish: &Publish<'_>,
    ) {
        self.durable.devices.activity.record_accepted(now, slot, publish);
    }

    #[inline(never)]
    fn record_undelivered_publish(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        publish: &Publish<'_>,
        (code, is_proposed): (ReasonCode, bool),
    ) {
        let connection = || self.sessions.get(slot).and_then(|it| it.connection);
        let (reason, detail) = match code {
            ReasonCode::NoMatchingSubscribers => {
                self.record_accepted(now, slot, publish);
                // A retained message is stored for later subscribers.
                if publish.retain || self.durable.device_registry(self.config).is_none() {
                    return self.feeds().emit_message_dropped(now, slot, publish, code);
                }
                (LossReason::NoSubscribers, "")
            }
            ReasonCode::NotAuthorized => (LossReason::PublishDenied, ""),
            _ if connection()
                .is_some_and(|it| self.listeners().is_payload_too_large(it, publish)) =>
            {
                (LossReason::PayloadTooLarge, "")
            }
            _ if self.config.is_delayed(publish.topic) => (LossReason::DelayedRejected, ""),
            // Its failed proposal counts it, but no longer knows the message.
            _ if is_proposed => {
                self.record_accepted(now, slot, publish);
                let (reason, topic) = (LossReason::LimitReached, Some(publish.topic));
                self.announce_loss(now, slot.into(), reason, topic, of_limit::QUEUE);
                return self.feeds().emit_message_dropped(now, slot, publish, code);
            }
            _ => {
                self.record_accepted(now, slot, publish);
                (LossReason::LimitReached, of_limit::ALL_QUEUES)
            }
        };
        self.record_loss(now, slot, reason, Lost::Inbound(publish, code), detail);
    }

    /// Records that a full queue, stream, store or disk has refused a client's message.
    pub(super) fn record_refusal(&mut self, now: Millis, id: ConnectionId, why: &str) {
        let Some(slot) = self.connections.get(id).and_then(|it| it.session) else { return };
        self.record_loss(now, slot, LossReason::LimitReached, Lost::Other(None), why);
    }

    /// Records a subscription that was rejected, other than by the ACLs.
    pub(super) fn record_rejected_filter(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        filter: &str,
        (code, why): (ReasonCode, &str),
    ) {
        let reason = match code {
            ReasonCode::QuotaExceeded => LossReason::SubscriptionLimit,
            _ => LossReason::SubscribeRejected,
        };
        self.record_loss(now, slot, reason, Lost::Other(Some(filter)), why);
    }

    /// Records the rejections among the reason codes of a SUBSCRIBE. ACLs and streams record their own.
    pub(super) fn record_subscribe(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        subscribe: &Subscribe<'_>,
        (hook_results, served): (&[HookResult], &StreamResults),
        codes: impl Iterator<Item = ReasonCode>,
    ) {
        let filters =
            subscribe.filters.iter().zip(subscriptions_after_hooks(subscribe, hook_results));
        for (position, (code, (sent, after_hooks))) in codes.zip(filters).enumerate() {
            let why = match (after_hooks, code) {
                _ if !code.is_error() || served.contains_key(&position) => continue,
                (Err(_), _) => "an extension rejected it",
                (_, ReasonCode::NotAuthorized) => continue,
                (_, ReasonCode::QuotaExceeded) => "sessions.subscriptions_max",
                (_, ReasonCode::TopicFilterInvalid) => "the topic filter is not valid",
                _ => "the broker does not support it",
            };
            let filter = after_hooks.unwrap_or(sent).filter;
            let own =
                self.config.effective_filter(self.listeners().options_of_session(slot), filter);
            self.record_rejected_filter(now, slot, own.as_deref().unwrap_or(filter), (code, why));
        }
    }

    /// Records that the ACLs deny a subscription, or pause a stream reader.
    pub(super) fn record_denial(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        action: Action,
        filter: &str,
    ) {
        let reason = match action {
            Action::Replay => LossReason::ReplayDenied,
            _ => LossReason::SubscribeDenied,
        };
        self.record_loss(now, slot, reason, Lost::Other(Some(filter)), "");
    }

    /// Records a will or delayed message that is not published. Its client may have left this engine.
    pub(super) fn record_deferred_loss(
        &mut self,
        now: Millis,
        client: Author<'_>,
        reason: LossReason,
        (topic, detail): (&str, &str),
    ) {
        self.record_loss(now, Affected::Client(client), reason, Lost::Other(Some(topic)), detail);
    }

    /// Records that a session's will, if it has one, is discarded because its client has lost access.
    pub(super) fn record_discarded_will(&mut self, now: Millis, slot: SessionSlot, why: &str) {
        let Some(session) = self.sessions.get(slot) else { return };
        if session.will.is_some() || session.durable.as_ref().is_some_and(|it| it.has_will) {
            let (client_id, username) =
                (session.client_id.clone(), session.identity.username.clone());
            let client = Author { client_id: client_id.as_str(), username: username.as_deref() };
            self.record_loss(
                now,
                Affected::Client(client),
                LossReason::WillDenied,
                Lost::Other(None),
                why,
            );
        }
    }

    /// Records a shared subscription's message that no member takes. No single client has this loss.
    #[cold]
    pub(super) fn record_no_member(&mut self, publish: &Publish<'_>, group: &str) {
        self.counters.dropped.no_shared_member += 1;
        self.outputs().tap(|tap| tap.trace_no_member(publish, group));
    }

    /// Records a shared subscription's message that expires before a member is chosen.
    #[cold]
    pub(super) fn record_group_expiry(&mut self, publish: &Publish<'_>) {
        self.counters.dropped.expired += 1;
        self.outputs().tap(|tap| tap.trace_loss(None, publish, LossReason::Expired, ""));
    }
}
