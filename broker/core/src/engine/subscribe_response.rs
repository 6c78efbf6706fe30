//! The result of a SUBSCRIBE, until its SUBACK is sent.

use super::InterestSeq;
use crate::codec::ReasonCode;
use crate::codec::packet::RetainHandling;
use crate::session::{RetainedCursor, Subscription};
use crate::topic::is_shared;
use crate::types::PacketId;

/// A pending SUBACK, and the retained lookups that follow it.
#[derive(Debug)]
pub(super) struct SubscribeResponse {
    pub(super) packet_id: PacketId,
    pub(super) reason_codes: Vec<ReasonCode>,
    pub(super) cursors: Vec<RetainedCursor>,
    /// The last interest change of its filters.
    pub(super) seq: InterestSeq,
    pub(super) has_shared_filter: bool,
}

impl SubscribeResponse {
    pub(super) const fn new(packet_id: PacketId) -> Self {
        Self {
            packet_id,
            reason_codes: Vec::new(),
            cursors: Vec::new(),
            seq: InterestSeq(0),
            has_shared_filter: false,
        }
    }

    /// Adds a granted subscription, whose lookup gets the number `subscribe`.
    pub(super) fn grant(&mut self, added: Added, subscribe: u32) {
        self.reason_codes.push(ReasonCode::granted(added.subscription.options.qos));
        self.seq = self.seq.max(added.seq);
        self.has_shared_filter |= is_shared(&added.subscription.filter);
        self.cursors.extend(added.retained_cursor().map(|it| RetainedCursor { subscribe, ..it }));
    }
}

/// A newly added subscription.
pub(super) struct Added {
    pub(super) subscription: Subscription,
    pub(super) is_new: bool,
    pub(super) seq: InterestSeq,
}

impl Added {
    /// A Subscription whose retained messages are to be sent once more.
    pub(super) const fn for_resend(subscription: Subscription) -> Self {
        Self { subscription, is_new: true, seq: InterestSeq(0) }
    }

    /// The start of the retained lookup, if Retain Handling requires one. [MQTT-3.3.1-9]
    /// [MQTT-3.3.1-10] [MQTT-3.3.1-11]
    pub(super) fn retained_cursor(self) -> Option<RetainedCursor> {
        let wants = match self.subscription.options.retain_handling {
            RetainHandling::SendAtSubscribe => true,
            RetainHandling::SendAtNewSubscription => self.is_new,
            RetainHandling::DoNotSend => false,
        };
        // Shared subscriptions get no retained messages. Spec: MQTT 5.0 section 4.8.2.
        (wants && !is_shared(&self.subscription.filter))
            .then(|| RetainedCursor::new(self.subscription))
    }
}
