//! A message on its way out of the engine: what its receivers share.

use std::sync::Arc;

use super::durable::ForState;
use crate::codec::packet::Publish;
use crate::router::Message;
pub(super) use crate::router::seconds_left;
use crate::session::{Delivery, Since};
use crate::types::{Millis, QoS, SubscriptionId};

/// A message that is being delivered, with what its receivers share.
#[derive(Debug)]
pub(super) struct Outgoing<'a> {
    pub(super) publish: &'a Publish<'a>,
    pub(super) expires_at: Millis,
    /// The Shared Subscription for one member of which it is now.
    pub(super) share: Option<Arc<str>>,
    /// Tells it from others where a session that moves gets it at both places; 0: nothing does.
    pub(super) number: u64,
    /// Made when the first session has to keep it.
    kept: Option<Arc<Message>>,
    /// What the replicated state is to do with it.
    pub(super) for_state: ForState,
    /// What is known of the hook for its deliveries.
    pub(super) exit: Exit,
}

/// Whether a message passes a hook on its way to a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Exit {
    /// Its topic decides.
    Unknown,
    /// Its route knows that it doesn't. It still waits behind those that do.
    Plain,
    /// It has had its turn.
    Released,
}

impl<'a> Outgoing<'a> {
    pub(super) const fn new(publish: &'a Publish<'a>, expires_at: Millis) -> Self {
        let for_state = ForState::NONE;
        Self {
            publish,
            expires_at,
            share: None,
            number: 0,
            kept: None,
            for_state,
            exit: Exit::Unknown,
        }
    }

    /// The same under its number.
    pub(super) fn numbered(self, number: u64) -> Self {
        Self { number, ..self }
    }

    /// A message that a session has kept; `publish` is what it holds.
    pub(super) fn again(publish: &'a Publish<'a>, message: &Arc<Message>) -> Self {
        let kept = Some(Arc::clone(message));
        Self { kept, ..Self::new(publish, message.expires_at()) }
    }

    pub(super) fn kept(&mut self) -> Option<Arc<Message>> {
        if self.kept.is_none() {
            self.kept = Message::new(self.publish, self.expires_at).ok().map(Arc::new);
        }
        self.kept.clone()
    }

    pub(super) fn delivery(
        &mut self,
        qos: QoS,
        retain: bool,
        ids: &[SubscriptionId],
    ) -> Option<Delivery> {
        let subscription_ids = (!ids.is_empty()).then(|| ids.into());
        let (share, number) = (self.share.clone(), self.number);
        let (message, since) = (self.kept()?, Since::UNKNOWN);
        Some(Delivery { message, qos, retain, subscription_ids, share, number, since })
    }
}

/// What became of an attempt to send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sent {
    Yes,
    /// It will never fit.
    TooLarge,
}
