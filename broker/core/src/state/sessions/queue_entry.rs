//! An entry in a durable session's queue. Pure.

use std::sync::Arc;

use crate::message_store::StoredMessage;
use crate::session::Since;
use crate::types::{QoS, SubscriptionId};

/// A message's delivery state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(in crate::state) enum Progress {
    /// Not acknowledged; perhaps not sent.
    Waiting,
    /// QoS 2: PUBREC was received, so PUBREL is resent instead of the message.
    Received,
    /// Complete. The entry remains until all earlier ones are complete.
    Done,
}

/// A message in the session's queue.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::state) struct Entry(Kind);

const _: () = assert!(size_of::<Entry>() <= 16, "a broker holds tens of millions");

#[derive(Debug, Clone, PartialEq)]
enum Kind {
    Plain(StoredMessage<Terms>),
    WithOrigin(Box<WithOrigin>),
    /// The client has the message.
    Spent(Terms, Progress),
}

/// How a message is delivered.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(in crate::state) struct Terms {
    /// The enqueue time; not replicated. A byte array avoids alignment padding.
    since: [u8; 4],
    qos: QoS,
    retain: bool,
}

/// An entry with subscription details, which few messages need.
#[derive(Debug, Clone, PartialEq)]
struct WithOrigin {
    message: StoredMessage<Terms>,
    subscription_ids: Option<Box<[SubscriptionId]>>,
    share: Option<Arc<str>>,
}

impl Entry {
    /// Creates an unsent entry.
    pub(in crate::state) fn new(message: &StoredMessage, qos: QoS, retain: bool) -> Self {
        Self::restored(Some(message), Progress::Waiting, qos, retain)
    }

    /// Restores an entry from a snapshot. Only a waiting entry has a message.
    #[inline]
    pub(in crate::state) fn restored(
        message: Option<&StoredMessage>,
        progress: Progress,
        qos: QoS,
        retain: bool,
    ) -> Self {
        let terms = Terms { since: Since::UNKNOWN.0.to_ne_bytes(), qos, retain };
        Self(match message {
            Some(message) => Kind::Plain(message.tagged(terms)),
            None => Kind::Spent(terms, progress),
        })
    }

    /// Sets the matched Subscription Identifiers and the shared subscription.
    pub(in crate::state) fn with_subscriptions(
        self,
        subscription_ids: Option<Box<[SubscriptionId]>>,
        share: Option<Arc<str>>,
    ) -> Self {
        Self(match self.0 {
            Kind::Plain(message) if subscription_ids.is_some() || share.is_some() => {
                Kind::WithOrigin(Box::new(WithOrigin { message, subscription_ids, share }))
            }
            kind => kind,
        })
    }

    /// The message, until the client has it.
    pub(in crate::state) fn stored(&self) -> Option<&StoredMessage<Terms>> {
        match &self.0 {
            Kind::Plain(message) => Some(message),
            Kind::WithOrigin(entry) => Some(&entry.message),
            Kind::Spent(..) => None,
        }
    }

    /// A message handle that may outlive the entry.
    pub(in crate::state) fn message(&self) -> Option<StoredMessage> {
        self.stored().map(|message| message.tagged(()))
    }

    fn delivery_options(&self) -> Terms {
        match &self.0 {
            Kind::Plain(message) => message.tag,
            Kind::WithOrigin(entry) => entry.message.tag,
            Kind::Spent(terms, _) => *terms,
        }
    }

    pub(in crate::state) const fn progress(&self) -> Progress {
        if let Kind::Spent(_, progress) = self.0 { progress } else { Progress::Waiting }
    }

    pub(in crate::state) fn qos(&self) -> QoS {
        self.delivery_options().qos
    }

    pub(in crate::state) fn retain(&self) -> bool {
        self.delivery_options().retain
    }

    pub(super) fn since(&self) -> Since {
        Since(u32::from_ne_bytes(self.delivery_options().since))
    }

    pub(in crate::state) fn set_since(&mut self, since: Since) {
        let terms = match &mut self.0 {
            Kind::Plain(message) => &mut message.tag,
            Kind::WithOrigin(entry) => &mut entry.message.tag,
            Kind::Spent(terms, _) => terms,
        };
        terms.since = since.0.to_ne_bytes();
    }

    pub(in crate::state) fn bytes(&self) -> u64 {
        self.stored().map_or(0, |message| message.bytes() as u64)
    }

    pub(in crate::state) fn subscription_ids(&self) -> Option<&[SubscriptionId]> {
        let Kind::WithOrigin(entry) = &self.0 else { return None };
        entry.subscription_ids.as_deref()
    }

    /// The shared subscription that it was delivered through.
    pub(in crate::state) fn share(&self) -> Option<&Arc<str>> {
        let Kind::WithOrigin(entry) = &self.0 else { return None };
        entry.share.as_ref()
    }

    /// Releases the message, and returns the previous entry.
    pub(super) fn release_message(&mut self, progress: Progress) -> Self {
        std::mem::replace(self, Self(Kind::Spent(self.delivery_options(), progress)))
    }
}
