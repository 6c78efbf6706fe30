//! Deliveries dropped by the state machine. The proposing node creates their events, because the
//! state machine never reads messages from disk. Pure.

use std::borrow::Borrow;
use std::sync::Arc;

use super::apply_result::{Drops, SessionBatchResult};
use super::sessions::record::SessionRecord;
use crate::loss_reason::LossReason;
use crate::message_store::StoredMessage;
use crate::router::Message;
use crate::types::{ClientId, Millis};

/// The topic of these events.
pub const UNDELIVERED_TOPIC: &str = "$events/delivery_dropped";
/// Maximum drops that await an event. Further drops are only counted.
const UNDELIVERED_MAX: usize = 10_000;

/// A dropped delivery to a durable session.
#[derive(Debug, Clone, PartialEq)]
pub struct Undelivered {
    pub(crate) at: Millis,
    pub(crate) client_id: ClientId,
    pub(crate) username: Option<Arc<str>>,
    pub(crate) message: StoredMessage,
    pub(crate) cause: LossReason,
}

/// A loss that the replicated state attributes to a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientLoss {
    pub(crate) client_id: ClientId,
    pub(crate) username: Option<Arc<str>>,
    pub(crate) reason: LossReason,
    pub(crate) topic: Option<Box<str>>,
}

impl Drops {
    /// Adds the drops of a later batch.
    pub fn add(&mut self, more: Self) {
        self.queue_full += more.queue_full;
        self.expired += more.expired;
        self.session_ended += more.session_ended;
        self.not_retained += more.not_retained;
        self.clients.extend(more.clients);
        self.add_undelivered(more.undelivered);
    }

    /// Extends [`Self::undelivered`] up to its limit.
    fn add_undelivered(&mut self, more: impl IntoIterator<Item = Undelivered>) {
        let capacity = UNDELIVERED_MAX.saturating_sub(self.undelivered.len());
        self.undelivered.extend(more.into_iter().take(capacity));
    }

    /// Lists a will or delayed message that is not published.
    pub(super) fn add_deferred(
        &mut self,
        client_id: ClientId,
        username: Option<Arc<str>>,
        reason: LossReason,
        message: &Message,
    ) {
        let topic = Some(message.topic().into());
        self.clients.push(ClientLoss { client_id, username, reason, topic });
    }

    /// Lists a session whose full queue drops or refuses a message.
    pub(super) fn add_full_queue(&mut self, record: &mut SessionRecord) {
        if !std::mem::replace(&mut record.is_dropping, true) {
            let (client_id, username) = (record.client_id.clone(), record.username.clone());
            self.clients.push(ClientLoss {
                client_id,
                username,
                reason: LossReason::QueueFull,
                topic: None,
            });
        }
    }
}

impl SessionBatchResult {
    /// Records a session's dropped deliveries, if a feed or a trace needs them.
    pub(super) fn record_undelivered(
        &mut self,
        at: Millis,
        record: &SessionRecord,
        messages: impl IntoIterator<Item = impl Borrow<StoredMessage>>,
        cause: LossReason,
    ) {
        if self.lists_undelivered {
            self.drops.add_undelivered(messages.into_iter().map(|message| {
                let (client_id, username) = (record.client_id.clone(), record.username.clone());
                Undelivered { at, client_id, username, message: message.borrow().clone(), cause }
            }));
        }
    }
}
