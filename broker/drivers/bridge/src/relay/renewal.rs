//! What a new connection gets again, and what it must not get: retained messages, and those of an outage.

use std::collections::HashSet;

use broker_config::Notifications;
use broker_core::feed::Queued;
use broker_core::types::Millis;

use super::Relay;

/// Most refused topics that are remembered. Further ones become dead letters at each repetition.
const REFUSED_MAX: usize = 1_024;

#[derive(Default)]
pub(crate) struct Renewal {
    /// Whether the retained messages must be queued again.
    pub(crate) owes_retained: bool,
    connected_at: Millis,
    /// How many messages had been sent when they were last owed.
    sent_before: Option<u64>,
    /// The topics whose retained message became a dead letter. If the far side closes the connection at
    /// one, each new connection would bring it back.
    refused: HashSet<String>,
}

/// Whether the message was copied from the retained ones, and not published just now.
pub(super) fn is_copy(queued: &Queued) -> bool {
    queued.message.retain() && queued.stamp.client_id.is_empty() && queued.stamp.note.is_none()
}

impl Renewal {
    /// Whether it is a copy of a retained message that became a dead letter.
    pub(super) fn is_refused(&self, queued: &Queued) -> bool {
        is_copy(queued) && self.refused.contains(queued.message.topic())
    }

    /// Notes whether a message became a dead letter. A newer value gives its topic a new chance.
    pub(super) fn note(&mut self, queued: &Queued, is_refused: bool) {
        let topic = queued.message.topic();
        if !queued.message.retain() {
            return;
        }
        if is_refused && self.refused.len() < REFUSED_MAX {
            self.refused.insert(topic.to_owned());
        } else if !is_refused && !is_copy(queued) {
            self.refused.remove(topic);
        }
    }
}

impl Relay<'_> {
    pub(super) fn renew(&mut self, now: Millis) {
        let spec = self.bridge.spec;
        // A far side that takes nothing must not fill the queue with a copy for each connection.
        let still_wait = self.renewal.sent_before == Some(self.counts.sent);
        let is_lost = !self.far.session_present && !still_wait;
        if spec.resend_retained && (is_lost || spec.drop_while_disconnected) {
            (self.renewal.owes_retained, self.renewal.sent_before) = (true, Some(self.counts.sent));
        }
        self.renewal.connected_at = now;
    }

    /// Whether messages are dropped as they come.
    pub(super) fn is_dropping(&self) -> bool {
        self.bridge.spec.drop_while_disconnected && self.pulse.is_none()
    }

    /// Whether a message of the feed must not go out.
    pub(super) fn is_outdated(&self, queued: &Queued) -> bool {
        let (spec, topic) = (self.bridge.spec, queued.message.topic());
        // A note marks a rule's message or a replayed dead letter.
        let is_of_outage = spec.drop_while_disconnected
            && queued.stamp.note.is_none()
            && (self.pulse.is_none() || queued.stamp.received_at < self.renewal.connected_at);
        // A state that is stored, or inherited with the queue, is from before this connection.
        let is_stored = is_copy(queued) || queued.stamp.feed.as_deref() == Some(self.bridge.feed);
        let is_state = || {
            spec.notifications != Notifications::Off && topic == self.bridge.notification_topic()
        };
        is_of_outage || is_stored && is_state()
    }
}
