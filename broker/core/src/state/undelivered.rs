//! Deliveries that the state drops. The proposing node makes events of them, because the state
//! itself never reads a message from a file. Pure.

use std::borrow::Borrow;
use std::sync::Arc;

use super::applied::{Drops, SessionBatchResult};
use super::sessions::record::SessionRecord;
use crate::stored::StoredMessage;
use crate::types::{ClientId, Millis};

/// The topic of these events.
pub const UNDELIVERED_TOPIC: &str = "$events/delivery_dropped";
/// The most that wait for their events. Further ones are only counted.
const UNDELIVERED_MAX: usize = 10_000;

/// Why a session does not get a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// Its queue is full.
    QueueFull,
    /// The message has QoS 0, and the client does not keep up.
    SlowConsumer,
    /// The message or the session has expired.
    Expired,
}

/// A message that a durable session does not get.
#[derive(Debug, Clone, PartialEq)]
pub struct Undelivered {
    pub(crate) at: Millis,
    pub(crate) client_id: ClientId,
    pub(crate) username: Option<Arc<str>>,
    pub(crate) message: StoredMessage,
    pub(crate) loss: Loss,
}

impl Drops {
    /// Extends [`Self::undelivered`] up to its limit.
    pub fn list(&mut self, more: impl IntoIterator<Item = Undelivered>) {
        let room = UNDELIVERED_MAX.saturating_sub(self.undelivered.len());
        self.undelivered.extend(more.into_iter().take(room));
    }
}

impl SessionBatchResult {
    /// Lists messages that a session does not get, if a feed or a trace wants to know.
    pub(super) fn note_undelivered(
        &mut self,
        at: Millis,
        record: &SessionRecord,
        messages: impl IntoIterator<Item = impl Borrow<StoredMessage>>,
        loss: Loss,
    ) {
        if self.lists_undelivered {
            self.drops.list(messages.into_iter().map(|message| {
                let (client_id, username) = (record.client_id.clone(), record.username.clone());
                Undelivered { at, client_id, username, message: message.borrow().clone(), loss }
            }));
        }
    }
}
