//! What an administrator sees of Subscriptions and delayed messages, in engines and in the replicated
//! state alike. Pure.

use std::collections::HashMap;

use crate::codec::packet::SubscriptionOptions;
use crate::router::Message;
use crate::topic::{TopicFilter, is_shared, matches};
use crate::types::{Millis, NodeId};

/// Sessions, Subscriptions and queued messages that one step visits: less than a millisecond.
pub(crate) const STEP_WORK: usize = 2_048;
/// Delayed messages that one step visits.
pub(crate) const DELAYED_STEP: usize = 256;
/// So many bytes of a filter count as one more Subscription.
const WORK_BYTES: usize = 256;

/// A session that holds Subscriptions.
#[derive(Debug, Clone, Copy)]
pub struct Holder<'a> {
    /// Its Client Identifier.
    pub client_id: &'a str,
    /// Its user name, as a session holds it.
    pub username: Option<&'a str>,
    /// Whether its client is connected.
    pub is_connected: bool,
    /// Whether the replicated state keeps it.
    pub is_durable: bool,
    /// Where the state knows its client to be connected. An engine names no node.
    pub node: Option<NodeId>,
}

/// A Subscription with its session.
#[derive(Debug, Clone, Copy)]
pub struct HeldSubscription<'a> {
    /// The session.
    pub holder: Holder<'a>,
    /// The whole Topic Filter.
    pub filter: &'a str,
    /// Its options.
    pub options: SubscriptionOptions,
    /// Messages that the session has as a member of this group, if the visitor asks for that.
    pub backlog: u64,
}

/// Looks at Subscriptions. It is called under a lock, or on a worker.
pub trait SubscriptionVisitor {
    /// Whether backlogs are counted, which takes a pass over the members' queues.
    const COUNTS_BACKLOG: bool = false;

    /// Looks at one Subscription.
    fn visit(&mut self, held: HeldSubscription<'_>);

    /// Whether this Client Identifier, and every greater one, is of no interest.
    fn is_done_at(&self, _client_id: &str) -> bool {
        false
    }
}

/// The time when a delayed message is due, and its number.
pub type DelayedKey = (Millis, u64);

/// A delayed message.
#[derive(Debug, Clone, Copy)]
pub struct HeldMessage<'a> {
    /// Its place among the others.
    pub key: DelayedKey,
    /// The message, under its real topic.
    pub message: &'a Message,
    /// Its publisher's Client Identifier.
    pub client_id: &'a str,
    /// Its publisher's user name, as a session holds it.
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

/// What a look at this filter counts towards [`STEP_WORK`].
pub(crate) const fn work_of(filter: &str) -> usize {
    1 + filter.len() / WORK_BYTES
}

/// Shows the Subscriptions of one session, and returns the work done. `shares` has the group of each
/// queued message.
pub(crate) fn show<'a, V: SubscriptionVisitor>(
    holder: Holder<'_>,
    subscriptions: impl Iterator<Item = (&'a str, SubscriptionOptions)> + Clone,
    shares: impl Iterator<Item = Option<&'a str>>,
    visitor: &mut V,
) -> usize {
    let (mut backlogs, mut work) = (HashMap::<&str, u64>::new(), 0);
    if V::COUNTS_BACKLOG && subscriptions.clone().any(|(filter, _)| is_shared(filter)) {
        for share in shares {
            work += share.map_or(1, work_of);
            if let Some(share) = share {
                *backlogs.entry(share).or_default() += 1;
            }
        }
    }
    for (filter, options) in subscriptions {
        work += work_of(filter);
        let backlog = backlogs.get(filter).copied().unwrap_or(0);
        visitor.visit(HeldSubscription { holder, filter, options, backlog });
    }
    work
}
