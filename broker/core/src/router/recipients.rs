//! A topic's route: its recipients and their delivery options. Pure.

use broker_policy::Action;

use super::entry::Subscriber;
use super::shared_route::SharedRoute;
use crate::session::{Session, SessionSlot, Sessions};
use crate::state::DurableRoute;
use crate::topic::is_shared;
use crate::types::{QoS, SubscriptionId};
use crate::validation::Checks;

/// Whether a session receives its own messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OwnMessages {
    /// No matching subscription has No Local.
    Delivered,
    /// All matching subscriptions have No Local.
    Kept,
    /// Some have No Local, and are skipped for the session's own messages.
    Mixed,
}

/// A session that gets one copy of each message, whatever the number of its Subscriptions that
/// match. Spec: MQTT 5.0 section 3.3.4.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) session: SessionSlot,
    /// The highest Maximum QoS of the matching Subscriptions. [MQTT-3.3.4-2]
    pub(crate) qos: QoS,
    pub(crate) retain_as_published: bool,
    pub(crate) own_messages: OwnMessages,
    /// Identifiers of all matching Subscriptions that have one. [MQTT-3.3.4-4]
    pub(crate) subscription_ids: Option<Box<[SubscriptionId]>>,
}

/// A topic's cached validation checks.
#[derive(Debug, Default)]
pub(crate) enum RouteChecks {
    /// Not yet looked up in the current `MessageValidator`.
    #[default]
    Unknown,
    None,
    /// The schema checks, and whether a publish hook applies.
    Some(Option<Checks>, bool),
}

/// Where messages of one topic go, as long as no Subscription and no policy changes.
#[derive(Debug, Default)]
pub(crate) struct Route {
    pub(crate) topic: String,
    pub(crate) hash: u64,
    /// The latest subscription or ACL change that the route reflects.
    pub(crate) epoch: u64,
    /// Unique across all routes, so that check results can be cached by it.
    pub(crate) stamp: u64,
    pub(crate) targets: Vec<Target>,
    /// Bit set of remote destinations.
    pub(crate) remote: u64,
    /// The subset that also needs QoS 1 and 2.
    pub(crate) remote_above_qos0: u64,
    /// Sessions that lack permission to receive the topic.
    pub(crate) denied: Vec<SessionSlot>,
    /// Groups of which one member each gets the message.
    pub(crate) groups: Vec<SharedRoute>,
    /// Durable recipients of QoS 1 and 2 messages, as of this version of the state.
    pub(crate) durable: DurableRoute,
    pub(crate) durable_version: Option<u64>,
    /// Whether a feed matches, as of this version of the feeds.
    pub(crate) has_feed: bool,
    pub(crate) feeds_version: u64,
    /// Whether messages of QoS 1 and 2 are acknowledged before they are committed.
    pub(crate) acks_before_commit: bool,
    pub(crate) checks: RouteChecks,
    /// Whether a delivery hook applies.
    pub(crate) has_delivery_hook: bool,
}

impl Route {
    /// The cache cost: the number of sessions, including group members.
    pub(super) fn size(&self) -> usize {
        let sessions = self.targets.len() + self.denied.len();
        sessions + self.groups.iter().map(SharedRoute::size).sum::<usize>()
    }

    /// Where messages of a QoS are to be forwarded.
    pub(crate) const fn remote_for(&self, qos: QoS) -> u64 {
        match qos {
            QoS::AtMostOnce => self.remote,
            _ => self.remote_above_qos0,
        }
    }

    /// Whether a durable session receives QoS 1 and 2 messages.
    pub(crate) const fn has_durable(&self) -> bool {
        self.durable.shards != 0 || !self.durable.groups.is_empty()
    }

    /// Fills `targets` with one target per session that may receive from the topic. `matched` is
    /// emptied; it is scratch space.
    pub(super) fn fill_targets(&mut self, matched: &mut Vec<Subscriber>, sessions: &Sessions) {
        self.targets.clear();
        self.denied.clear();
        if !matched.is_sorted_by_key(|subscriber| subscriber.session) {
            matched.sort_by_key(|subscriber| subscriber.session);
        }
        for group in matched.chunk_by(|a, b| a.session == b.session) {
            let slot = group[0].session;
            let Some(session) = sessions.get(slot) else { continue };
            if session.authorizer.allows(Action::Receive, &self.topic) {
                match session.has_unchecked_filters {
                    false => self.targets.push(merge(slot, group.iter())),
                    true => self.targets.extend(allowed_target(slot, session, &self.topic)),
                }
            } else {
                self.denied.push(slot);
            }
        }
        matched.clear();
    }
}

/// Builds a target from the session's subscriptions that are still authorised.
fn allowed_target(slot: SessionSlot, session: &Session, topic: &str) -> Option<Target> {
    let held = session.subscriptions.matching(topic);
    let allowed =
        held.filter(|sub| !is_shared(&sub.filter) && session.may_keep_subscription(&sub.filter));
    let subscribers: Vec<Subscriber> = allowed
        .map(|sub| Subscriber::new(slot, sub.options, sub.id))
        .map(|subscriber| subscriber.with_durability(session.durable.is_some()))
        .collect();
    (!subscribers.is_empty()).then(|| merge(slot, subscribers.iter()))
}

/// Merges a session's matching subscriptions (at least one) into a target.
pub(crate) fn merge<'a>(
    session: SessionSlot,
    subscribers: impl Iterator<Item = &'a Subscriber> + Clone,
) -> Target {
    let local = subscribers.clone().filter(|subscriber| !subscriber.no_local).count();
    let own_messages = match local {
        0 => OwnMessages::Kept,
        _ if subscribers.clone().all(|subscriber| !subscriber.no_local) => OwnMessages::Delivered,
        _ => OwnMessages::Mixed,
    };
    let has_ids = subscribers.clone().any(|subscriber| subscriber.id.is_some());
    let ids = has_ids.then(|| subscribers.clone().filter_map(|subscriber| subscriber.id).collect());
    Target {
        session,
        qos: subscribers.clone().map(|subscriber| subscriber.qos).max().unwrap_or_default(),
        retain_as_published: subscribers.clone().any(|subscriber| subscriber.retain_as_published),
        own_messages,
        subscription_ids: ids,
    }
}
