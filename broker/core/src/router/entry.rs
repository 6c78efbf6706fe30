//! The router's entry for one topic filter and its subscribers. Pure.

use std::sync::Arc;

use crate::codec::packet::SubscriptionOptions;
use crate::interest::InterestSeq;
use crate::session::SessionSlot;
use crate::sorted_list::Sorted;
use crate::types::{QoS, SubscriptionId};

/// A session's Subscription as the router keeps it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Subscriber {
    pub(crate) session: SessionSlot,
    pub(crate) qos: QoS,
    pub(crate) no_local: bool,
    pub(crate) retain_as_published: bool,
    pub(crate) id: Option<SubscriptionId>,
    /// Whether the replicated state gives it messages of QoS 1 and 2.
    pub(crate) is_served_by_state: bool,
    /// Whether it is a connected group member without a free in-flight slot. For QoS 1 and 2, it
    /// then counts as offline.
    pub(crate) is_busy: bool,
}

impl Subscriber {
    pub(crate) const fn new(
        session: SessionSlot,
        options: SubscriptionOptions,
        id: Option<SubscriptionId>,
    ) -> Self {
        let SubscriptionOptions { qos, no_local, retain_as_published, .. } = options;
        let is_served_by_state = false;
        Self { session, qos, no_local, retain_as_published, id, is_served_by_state, is_busy: false }
    }

    /// Whether engines can send this connected member a QoS 1 or 2 message now.
    pub(crate) const fn is_live(&self) -> bool {
        !self.is_served_by_state && !self.is_busy
    }

    /// Applies the session's durability. The replicated state never serves QoS 0.
    pub(crate) fn with_durability(self, is_durable: bool) -> Self {
        Self { is_served_by_state: is_durable && self.qos != QoS::AtMostOnce, ..self }
    }
}

/// The messages that other engines must forward for a filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    Nothing,
    /// Only QoS 0: the replicated state delivers the rest.
    QoS0,
    Everything,
}

#[derive(Debug)]
enum Subscribers {
    /// A device's own filter needs no list.
    Single(Option<Subscriber>),
    /// By session. Joining or leaving a filter of a whole fleet moves one chunk.
    Many(Box<Sorted<Subscriber>>),
}

/// A filter's subscribers in this engine.
#[derive(Debug)]
pub(super) struct FilterEntry {
    pub(super) filter: Arc<str>,
    /// At most one entry per session.
    subscribers: Subscribers,
    /// How many of them the replicated state serves.
    served_by_state: usize,
    /// The interest change that advertised this filter.
    pub(super) interest_seq: InterestSeq,
}

impl FilterEntry {
    pub(super) fn new(filter: &str) -> Self {
        Self {
            filter: filter.into(),
            subscribers: Subscribers::Single(None),
            served_by_state: 0,
            interest_seq: InterestSeq(0),
        }
    }

    pub(super) fn append_subscribers(&self, into: &mut Vec<Subscriber>) {
        match &self.subscribers {
            Subscribers::Single(one) => into.extend(one),
            Subscribers::Many(all) => all.append_to(into),
        }
    }

    fn count(&self) -> usize {
        match &self.subscribers {
            Subscribers::Single(one) => one.iter().len(),
            Subscribers::Many(all) => all.len(),
        }
    }

    pub(super) fn interest(&self) -> Wanted {
        match self.count() {
            0 => Wanted::Nothing,
            count if count == self.served_by_state => Wanted::QoS0,
            _ => Wanted::Everything,
        }
    }

    pub(super) fn is_unused(&self) -> bool {
        self.count() == 0
    }

    /// Adds the session's Subscription, or replaces it.
    pub(super) fn insert(&mut self, subscriber: Subscriber) {
        self.served_by_state += usize::from(subscriber.is_served_by_state);
        let add = |all: &mut Sorted<Subscriber>, new: Subscriber| {
            all.insert(new, |other| other.session.cmp(&new.session))
        };
        let earlier = match &mut self.subscribers {
            Subscribers::Single(Some(first)) if first.session != subscriber.session => {
                let mut all = Sorted::default();
                add(&mut all, *first);
                add(&mut all, subscriber);
                self.subscribers = Subscribers::Many(Box::new(all));
                None
            }
            Subscribers::Single(one) => one.replace(subscriber),
            Subscribers::Many(all) => add(all, subscriber),
        };
        self.served_by_state -= usize::from(earlier.is_some_and(|it| it.is_served_by_state));
    }

    /// Removes the session's subscription. Returns `false` if there was none.
    pub(super) fn remove(&mut self, session: SessionSlot) -> bool {
        let earlier = match &mut self.subscribers {
            Subscribers::Single(one) => one.take_if(|it| it.session == session),
            Subscribers::Many(all) => all.remove(|other| other.session.cmp(&session)),
        };
        self.served_by_state -= usize::from(earlier.is_some_and(|it| it.is_served_by_state));
        earlier.is_some()
    }
}
