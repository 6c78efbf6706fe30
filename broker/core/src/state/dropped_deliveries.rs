//! Deliveries dropped by the state machine. The proposing node creates their events, because the
//! state machine never reads messages from disk. Pure.

use std::borrow::Borrow;
use std::sync::Arc;

use super::apply_result::{Drops, SessionBatchResult};
use super::sessions::record::SessionRecord;
use crate::loss_reason::LossReason;
use crate::message_store::StoredMessage;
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

impl Drops {
    /// Extends [`Self::undelivered`] up to its limit.
    pub fn add_undelivered(&mut self, more: impl IntoIterator<Item = Undelivered>) {
        let capacity = UNDELIVERED_MAX.saturating_sub(self.undelivered.len());
        self.undelivered.extend(more.into_iter().take(capacity));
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
