//! The bridge's subscriptions on the remote broker.

use broker_config::{BridgeProfile, BridgeTopic, Direction};
use broker_core::codec::UserProperties;
use broker_core::codec::packet::{
    RetainHandling, Subscribe, SubscribeFilter, SubscribeFilters, SubscriptionOptions,
};
use broker_core::types::Millis;
use mqtt_client::{Error, PacketId, ReasonCode, request};

use super::Relay;
use super::topics::QUEUE;
use crate::remote_limits;

/// Queued messages to send before a resumed session resubscribes. The remote broker responds with
/// its retained values, which must not be older than the queued ones.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Backlog {
    /// The feed may have more messages from before this time.
    Unread { before: Millis },
    /// The outbox has the rest.
    Read,
}

/// The entries of `topics` whose request has not succeeded yet.
#[derive(Default)]
pub(super) struct Subscriptions<'a> {
    pub(super) backlog: Option<Backlog>,
    unsent: Vec<&'a BridgeTopic>,
    in_flight: Vec<(PacketId, &'a BridgeTopic)>,
    refused: Vec<(ReasonCode, &'a BridgeTopic)>,
    /// The error for a subscription that was skipped because the profile forbids it.
    forbidden: Option<String>,
}

impl Subscriptions<'_> {
    pub(super) fn are_acknowledged(&self) -> bool {
        self.unsent.is_empty() && self.in_flight.is_empty()
    }

    pub(super) fn are_granted(&self) -> bool {
        self.are_acknowledged() && self.refused.is_empty()
    }

    pub(super) fn problem(&self) -> Option<String> {
        let Some((reason, topic)) = self.refused.first() else { return self.forbidden.clone() };
        let filter = topic.remote_filter();
        Some(format!(
            "the remote broker refused the subscription to {filter} ({reason:?}): check its ACLs \
             for the bridge"
        ))
    }

    pub(super) fn retry_refused(&mut self) {
        self.unsent.extend(self.refused.drain(..).map(|(_, topic)| topic));
    }
}

impl Relay<'_> {
    /// Plans the subscription requests of a new session. A resumed session repeats none: the remote
    /// broker would resend its retained messages and overwrite newer local ones.
    pub(super) fn plan_subscriptions(&mut self, now: Millis) {
        let spec = self.bridge.spec;
        let (mut unsent, incoming): (Vec<_>, Vec<_>) =
            spec.topics.iter().partition(|topic| topic.direction == Direction::Out);
        let wanted: Vec<_> = incoming.iter().map(|topic| topic.remote_filter()).collect();
        unsent.retain(|topic| {
            spec.remote.attempt_unsubscribe && !wanted.contains(&topic.remote_filter())
        });
        unsent.extend(incoming);
        let mut forbidden = None;
        unsent.retain(|topic| {
            let filter = topic.remote_filter();
            let Err(limit) = remote_limits::check_filter(spec.remote.profile, &filter) else {
                return true;
            };
            if topic.direction != Direction::Out {
                forbidden = Some(format!("{limit}: change the topic filter {filter}"));
            }
            false
        });
        let waits = self.remote.session_present && !unsent.is_empty();
        let backlog = waits.then_some(Backlog::Unread { before: now });
        self.subscriptions =
            Subscriptions { backlog, unsent, forbidden, ..Subscriptions::default() };
    }

    /// Whether subscribing is deferred until the feed's backlog has been read.
    pub(crate) fn is_reading_backlog(&self) -> bool {
        matches!(self.subscriptions.backlog, Some(Backlog::Unread { .. }))
    }

    /// Records that all feed messages from before `time` have been read.
    pub(crate) fn mark_read_until(&mut self, time: Millis) {
        let backlog = &mut self.subscriptions.backlog;
        if matches!(*backlog, Some(Backlog::Unread { before }) if before <= time) {
            *backlog = Some(Backlog::Read);
        }
    }

    /// Appends the planned requests. Each has one filter, which suits every server's limits.
    pub(super) fn subscribe(&mut self, out: &mut Vec<u8>) -> Result<(), Error> {
        self.subscriptions.backlog.take_if(|it| *it == Backlog::Read && self.outbox.is_empty());
        if self.subscriptions.backlog.is_some() {
            return Ok(());
        }
        let limits = self.remote.limits;
        let has_options =
            limits.version.is_v5() && self.bridge.spec.remote.profile == BridgeProfile::Generic;
        while !self.subscriptions.unsent.is_empty()
            && let Some(packet_id) = self.outbox.free_ids.pop_front()
        {
            let topic = self.subscriptions.unsent.remove(0);
            self.subscriptions.in_flight.push((packet_id, topic));
            let filter = topic.remote_filter();
            if topic.direction == Direction::Out {
                request::unsubscribe(limits.version, packet_id, &[filter], out)?;
                continue;
            }
            let mut options =
                SubscriptionOptions { qos: limits.cap_qos(topic.qos), ..Default::default() };
            if has_options {
                let is_queue = topic.direction == Direction::In && filter.starts_with(QUEUE);
                options.no_local = !filter.starts_with("$share/") && !is_queue;
                options.retain_as_published = true;
                // This broker may have lost its retained messages since the session began.
                options.retain_handling = RetainHandling::SendAtSubscribe;
            }
            let filters = [SubscribeFilter { filter: &filter, options }];
            let (filters, user_properties) =
                (SubscribeFilters::from_slice(&filters), UserProperties::NONE);
            Subscribe { packet_id, subscription_id: None, user_properties, filters }
                .encode(limits.version, out)?;
        }
        Ok(())
    }

    /// Applies a SUBACK or an UNSUBACK.
    pub(super) fn handle_suback(&mut self, packet_id: PacketId, refusal: Option<ReasonCode>) {
        let Subscriptions { in_flight, refused, .. } = &mut self.subscriptions;
        for (id, topic) in in_flight.extract_if(.., |(id, _)| *id == packet_id) {
            self.outbox.free_ids.push_back(id);
            refused.extend(refusal.map(|reason| (reason, topic)));
        }
    }

    /// Keeps the unfinished requests for the next connection.
    pub(super) fn requeue_subscriptions(&mut self) {
        self.subscriptions.retry_refused();
        for (id, topic) in self.subscriptions.in_flight.drain(..) {
            self.outbox.free_ids.push_back(id);
            self.subscriptions.unsent.push(topic);
        }
    }
}
