//! The one path for a client's drops, refusals and forced disconnects. It feeds the metrics, the
//! trace, the rule events, the log and the device registry.

use std::sync::Arc;

use broker_policy::Action;

use super::hooks::subscriptions_after_hooks;
use super::reason::of_limit;
use super::split_borrows::Deliveries;
use super::streams::StreamResults;
use super::{DropReason, Effect};
use crate::codec::ReasonCode;
use crate::codec::packet::{Publish, Subscribe};
use crate::hooks::HookResult;
use crate::loss_reason::LossReason;
use crate::message_store::StoredMessage;
use crate::router::{Author, Message};
use crate::session::SessionSlot;
use crate::types::{ClientId, ConnectionId, Millis};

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
    /// The label in `messages_dropped_total`. The limits and the storage count their own refusals.
    const fn metric(self) -> Option<DropReason> {
        Some(match self {
            Self::PublishDenied | Self::WillDenied => DropReason::PublishDenied,
            Self::ReceiveDenied => DropReason::ReceiveDenied,
            Self::SchemaRejected => DropReason::SchemaRefused,
            Self::ExtensionRejected | Self::ExtensionWithheld => DropReason::ExtensionRefused,
            Self::PayloadTooLarge | Self::DeliveryTooLarge => DropReason::TooLarge,
            Self::DelayedRejected => DropReason::DelayedRefused,
            Self::QueueFull | Self::RetainedSkipped => DropReason::QueueFull,
            Self::SlowConsumer => DropReason::SlowConsumer,
            Self::Expired => DropReason::Expired,
            _ => return None,
        })
    }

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

impl Deliveries<'_> {
    /// Records a loss. `detail` names the deciding rule or limit, and must not reveal a payload.
    /// For an ACL it is empty.
    #[cold]
    #[inline(never)]
    pub(super) fn record_loss(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        reason: LossReason,
        lost: Lost<'_>,
        detail: &str,
    ) {
        reason.metric().into_iter().for_each(|it| self.counters.dropped.count(it));
        let is_new = self.devices().report_loss(now, slot, reason, lost.topic(), detail);
        self.count_and_log(slot, reason, (lost.topic(), detail), is_new);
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

    /// Updates the session's counters, and logs the loss unless it repeats an earlier one.
    fn count_and_log(
        &mut self,
        slot: SessionSlot,
        reason: LossReason,
        (topic, detail): (Option<&str>, &str),
        is_new: bool,
    ) {
        let Some(session) = self.sessions.get_mut(slot) else { return };
        match reason {
            LossReason::PublishDenied => session.drops.publish_denied += 1,
            LossReason::QueueFull => session.drops.queue_full += 1,
            LossReason::SlowConsumer => session.drops.slow_consumer += 1,
            LossReason::Expired => session.drops.expired += 1,
            _ => {}
        }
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
            self.record_accepted(now, slot, publish, is_proposed);
        } else {
            self.record_undelivered_publish(now, slot, publish, (code, is_proposed));
        }
    }

    /// Nothing waits for the commit of a QoS 0 message.
    #[inline(always)]
    fn record_accepted(
        &mut self,
        now: Millis,
        slot: SessionSlot,
        publish: &Publish<'_>,
        is_proposed: bool,
    ) {
        let is_stored = !is_proposed || publish.packet_id.is_none();
        self.durable.devices.activity.record_accepted(now, slot, publish.topic, is_stored);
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
                self.record_accepted(now, slot, publish, is_proposed);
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
            _ => {
                self.durable.devices.activity.record_accepted(now, slot, publish.topic, false);
                (
                    LossReason::LimitReached,
                    if is_proposed { of_limit::QUEUE } else { of_limit::ALL_QUEUES },
                )
            }
        };
        self.record_loss(now, slot, reason, Lost::Inbound(publish, code), detail);
    }

    /// Records that a client's message is committed, or why the commit has refused it.
    #[inline]
    pub(super) fn record_commit(&mut self, now: Millis, id: ConnectionId, refusal: Option<&str>) {
        let Some(slot) = self.connections.get(id).and_then(|it| it.session) else { return };
        match refusal {
            Some(why) => {
                self.record_loss(now, slot, LossReason::LimitReached, Lost::Other(None), why)
            }
            None => self.durable.devices.activity.record_stored(slot),
        }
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

    /// Records a rejected will or delayed message, whose client may have left this engine.
    pub(super) fn record_deferred_loss(
        &mut self,
        (client_id, username): (&str, Option<&str>),
        reason: LossReason,
        topic: &str,
        detail: &str,
    ) {
        reason.metric().into_iter().for_each(|it| self.counters.dropped.count(it));
        let client_id = ClientId::new(client_id);
        let is_user = |it: Option<&str>| it == broker_policy::realm::login_name(username);
        self.devices().report_loss_of(&client_id, is_user, reason, (Some(topic), detail));
        self.effects.push(Effect::Loss {
            client_id,
            reason,
            topic: Some(topic.into()),
            detail: detail.into(),
        });
    }
}
