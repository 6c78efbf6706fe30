//! The delivery state of an outbound message, shared by all its receivers.

use std::sync::Arc;

use super::durable::DurableRecipients;
use super::order::HeldMessage;
use crate::codec::packet::Publish;
pub(super) use crate::router::seconds_left;
use crate::router::{Author, Message};
use crate::session::Delivery;
use crate::types::{Millis, QoS, SubscriptionId};

/// A message that is being delivered.
#[derive(Debug)]
pub(super) struct Outgoing<'a> {
    pub(super) publish: &'a Publish<'a>,
    pub(super) expires_at: Millis,
    /// The shared subscription that it is currently being delivered to.
    pub(super) share: Option<Arc<str>>,
    /// Deduplicates the message during a session handover; 0 disables that.
    pub(super) number: u64,
    /// Allocated when the first session needs to store the message.
    stored: Option<Arc<Message>>,
    /// Whether `kept` may name the publisher, for the events about deliveries.
    has_author: bool,
    /// The recipients that the replicated state delivers to.
    pub(super) stored_for: DurableRecipients,
    /// Present if in-memory sessions receive it later.
    pub(super) held: Option<Box<HeldMessage>>,
    /// Whether a delivery hook applies.
    pub(super) hook_stage: HookStage,
    /// Identifies its cached frames; 0 before the first send.
    pub(super) frames_key: u64,
}

/// Whether a message passes a hook on its way to a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HookStage {
    /// Not yet determined from the topic.
    Unknown,
    /// The route has no hook. The message still waits behind held ones.
    Plain,
    /// The hooks have already run.
    Released,
}

impl<'a> Outgoing<'a> {
    pub(super) const fn new(publish: &'a Publish<'a>, expires_at: Millis) -> Self {
        let stored_for = DurableRecipients::NONE;
        Self {
            publish,
            expires_at,
            share: None,
            number: 0,
            stored: None,
            has_author: false,
            stored_for,
            held: None,
            hook_stage: HookStage::Unknown,
            frames_key: 0,
        }
    }

    /// Sets the deduplication number.
    pub(super) fn with_number(self, number: u64) -> Self {
        Self { number, ..self }
    }

    /// Wraps a stored message. `publish` is its decoded form.
    pub(super) fn from_stored(publish: &'a Publish<'a>, message: &Arc<Message>) -> Self {
        let stored = Some(Arc::clone(message));
        Self { stored, has_author: true, ..Self::new(publish, message.expires_at()) }
    }

    /// Names the publisher in all copies of the message.
    #[cold]
    pub(super) fn set_author(&mut self, author: Option<Author<'_>>) {
        let message = author.and_then(|_| Message::new(self.publish, self.expires_at).ok());
        if let Some(message) = message {
            (self.stored, self.has_author) =
                (Some(Arc::new(message.with_author(author.map(Author::plain_user)))), true);
        }
    }

    #[inline]
    pub(super) fn author(&self) -> Option<Author<'_>> {
        self.stored.as_ref().filter(|_| self.has_author)?.author()
    }

    pub(super) fn stored_message(&mut self) -> Option<Arc<Message>> {
        if self.stored.is_none() {
            self.stored = Message::new(self.publish, self.expires_at).ok().map(Arc::new);
        }
        self.stored.clone()
    }

    pub(super) fn delivery(
        &mut self,
        qos: QoS,
        retain: bool,
        ids: &[SubscriptionId],
    ) -> Option<Delivery> {
        let subscription_ids = (!ids.is_empty()).then(|| ids.into());
        let (share, number) = (self.share.clone(), self.number);
        Some(Delivery {
            subscription_ids,
            share,
            number,
            ..Delivery::new(self.stored_message()?, qos, retain)
        })
    }
}

/// The result of a send attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sent {
    Yes,
    /// The packet exceeds the client's Maximum Packet Size.
    TooLarge,
}
