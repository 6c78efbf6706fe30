//! Types for admin API scans of subscriptions and delayed messages, shared by engines and the
//! replicated state. Pure.

use std::collections::HashMap;

use crate::codec::packet::SubscriptionOptions;
use crate::router::Message;
use crate::topic::{TopicFilter, is_shared, matches};
use crate::types::{Millis, NodeId};

/// Sessions, subscriptions and queued messages visited per batch: under a millisecond.
pub(crate) const STEP_WORK: usize = 2_048;
/// Delayed messages visited per batch.
pub(crate) const DELAYED_STEP: usize = 256;
/// Filter bytes that cost as much as one subscription.
const WORK_BYTES: usize = 256;

/// A session that holds Subscriptions.
#[derive(Debug, Clone, Copy)]
pub struct SessionInfo<'a> {
    /// Its Client Identifier.
    pub client_id: &'a str,
    /// Its username, in the session's stored form.
    pub username: Option<&'a str>,
    /// Whether its client is connected.
    pub is_connected: bool,
    /// Whether the replicated state keeps it.
    pub is_durable: bool,
    /// The client's node according to the replicated state. Engines leave it unset.
    pub node: Option<NodeId>,
}

/// A Subscription with its session.
#[derive(Debug, Clone, Copy)]
pub struct SubscriptionInfo<'a> {
    /// The session.
    pub session: SessionInfo<'a>,
    /// The whole Topic Filter.
    pub filter: &'a str,
    /// Its options.
    pub options: SubscriptionOptions,
    /// The session's backlog as a member of this group, if the visitor requests it.
    pub backlog: u64,
}

/// Visits subscriptions. Called under a lock or on a worker.
pub trait SubscriptionVisitor {
    /// Whether backlogs are counted, which takes a pass over the members' queues.
    const COUNTS_BACKLOG: bool = false;

    /// Visits one subscription.
    fn visit(&mut self, held: SubscriptionInfo<'_>);

    /// Whether the scan can skip this and all greater client IDs.
    fn is_done_at(&self, _client_id: &str) -> bool {
        false
    }
}

/// The time when a delayed message is due, and its number.
pub type DelayedKey = (Millis, u64);

/// A delayed message.
#[derive(Debug, Clone, Copy)]
pub struct DelayedMessageInfo<'a> {
    /// Its sort key.
    pub key: DelayedKey,
    /// The message, under its real topic.
    pub message: &'a Message,
    /// Its publisher's Client Identifier.
    pub client_id: &'a str,
    /// Its publisher's username, in the session's stored form.
    pub username: Option<&'a str>,
}

/// Whether a Subscription, shared or not, matches a Topic Name.
#[must_use]
pub fn covers_topic(filter: &str, topic: &str) -> bool {
    match is_shared(filter) {
        true => TopicFilter::parse_unbounded(filter).is_ok_and(|it| matches(it.filter(), topic)),
        false => matches(filter, topic),
    }
}

/// The cost of visiting this filter, counted towards [`STEP_WORK`].
pub(crate) const fn visit_cost(filter: &str) -> usize {
    1 + filter.len() / WORK_BYTES
}

/// Visits one session's subscriptions, and returns the cost. `shares` has the group of each queued
/// message.
pub(crate) fn visit_subscriptions<'a, V: SubscriptionVisitor>(
    session: SessionInfo<'_>,
    subscriptions: impl Iterator<Item = (&'a str, SubscriptionOptions)> + Clone,
    shares: impl Iterator<Item = Option<&'a str>>,
    visitor: &mut V,
) -> usize {
    let (mut backlogs, mut work) = (HashMap::<&str, u64>::new(), 0);
    if V::COUNTS_BACKLOG && subscriptions.clone().any(|(filter, _)| is_shared(filter)) {
        for share in shares {
            work += share.map_or(1, visit_cost);
            if let Some(share) = share {
                *backlogs.entry(share).or_default() += 1;
            }
        }
    }
    for (filter, options) in subscriptions {
        work += visit_cost(filter);
        let backlog = backlogs.get(filter).copied().unwrap_or(0);
        visitor.visit(SubscriptionInfo { session, filter, options, backlog });
    }
    work
}
