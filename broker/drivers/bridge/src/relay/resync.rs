//! Resynchronisation after a bridge reconnects: resends retained messages, and drops outdated
//! messages from the outage.

use std::collections::HashSet;

use broker_config::Notifications;
use broker_core::feed::Queued;
use broker_core::types::Millis;

use super::Relay;

/// Maximum rejected topics tracked. Further topics are dead-lettered on every resend.
const REFUSED_MAX: usize = 1_024;

#[derive(Default)]
pub(crate) struct Resync {
    /// Whether the retained messages must be queued again.
    pub(crate) is_resend_pending: bool,
    connected_at: Millis,
    /// The sent count when a resend was last scheduled.
    sent_before: Option<u64>,
    /// Topics whose retained message was dead-lettered. If such a message makes the remote broker
    /// disconnect, resending it would break every new connection.
    refused: HashSet<String>,
}

/// Whether the message was copied from the retained store rather than newly published.
pub(super) fn is_retained_copy(queued: &Queued) -> bool {
    queued.message.retain() && queued.stamp.client_id.is_empty() && queued.stamp.note.is_none()
}

impl Resync {
    /// Whether it is a copy of a retained message that became a dead letter.
    pub(super) fn is_refused(&self, queued: &Queued) -> bool {
        is_retained_copy(queued) && self.refused.contains(queued.message.topic())
    }

    /// Records whether a message was dead-lettered. A newer value unblocks its topic.
    pub(super) fn record_outcome(&mut self, queued: &Queued, is_refused: bool) {
        let topic = queued.message.topic();
        if !queued.message.retain() {
            return;
        }
        if is_refused && self.refused.len() < REFUSED_MAX {
            self.refused.insert(topic.to_owned());
        } else if !is_refused && !is_retained_copy(queued) {
            self.refused.remove(topic);
        }
    }
}

impl Relay<'_> {
    pub(super) fn schedule_resync(&mut self, now: Millis) {
        let spec = self.bridge.spec;
        // Do not queue more copies on each reconnect while the remote broker accepts nothing.
        let still_wait = self.resync.sent_before == Some(self.counts.sent);
        let is_lost = !self.remote.session_present && !still_wait;
        if spec.resend_retained && (is_lost || spec.drop_while_disconnected) {
            (self.resync.is_resend_pending, self.resync.sent_before) =
                (true, Some(self.counts.sent));
        }
        self.resync.connected_at = now;
    }

    /// Whether messages are currently dropped on arrival.
    pub(super) fn is_dropping(&self) -> bool {
        self.bridge.spec.drop_while_disconnected && self.liveness.is_none()
    }

    /// Whether a feed message is outdated and must be skipped.
    pub(super) fn is_outdated(&self, queued: &Queued) -> bool {
        let (spec, topic) = (self.bridge.spec, queued.message.topic());
        // A note marks a rule's message or a replayed dead letter.
        let is_of_outage = spec.drop_while_disconnected
            && queued.stamp.note.is_none()
            && (self.liveness.is_none() || queued.stamp.received_at < self.resync.connected_at);
        // A state notification that is retained or inherited with the queue predates this
        // connection.
        let is_stored =
            is_retained_copy(queued) || queued.stamp.feed.as_deref() == Some(self.bridge.feed);
        let is_state = || {
            spec.notifications != Notifications::Off && topic == self.bridge.notification_topic()
        };
        is_of_outage || is_stored && is_state()
    }
}
