//! What a session remembers while its Subscriptions are new. Pure.

use std::sync::Arc;

use crate::topic::matches;
use crate::types::Millis;

/// Most new Subscriptions that are told apart. A client with more may get a retained message twice.
const FILTERS_MAX: usize = 64;

/// Most values that are remembered each way.
const VALUES_MAX: usize = 4096;

/// What a topic was given: the payload by its digest.
#[derive(Debug, PartialEq, Eq)]
struct Value {
    topic: Box<str>,
    payload: u64,
}

/// Some Subscriptions of a session are so new that a message may be about to be retained which was
/// published before they were heard of.
#[derive(Debug, Default)]
pub(crate) struct NewSubscriptions {
    /// From then on they are as good as old ones.
    pub(crate) until: Millis,
    /// Filters, each with the latest change of the retained messages before it was searched for.
    filters: Vec<(Arc<str>, u64)>,
    /// The same of all others, where there are more new ones.
    others: Option<u64>,
    /// Values that the session got live, and that are not retained yet.
    live: Vec<Value>,
    /// Values that it got as they were retained, before they came live.
    early: Vec<Value>,
    /// Live values equal to an early one. Each is either its late copy or a new publish, so a commit
    /// may or may not follow. The topic's next value ends the doubt.
    repeated: Vec<Value>,
    /// While a moved session waits for its rest: the latest change when it arrived.
    pub(crate) arrived: Option<u64>,
}

impl NewSubscriptions {
    /// The session subscribes to a filter, perhaps anew: what it had before counts no more.
    pub(crate) fn subscribed(&mut self, filter: &str) {
        self.live.retain(|value| !matches(filter, &value.topic));
        self.repeated.retain(|value| !matches(filter, &value.topic));
    }

    /// The search for a filter's retained messages begins.
    pub(crate) fn searched(&mut self, filter: &Arc<str>, change: u64) {
        if self.others.is_some() {
            return;
        }
        self.filters.retain(|(known, _)| known != filter);
        if self.filters.len() == FILTERS_MAX {
            self.others = Some(change);
        } else {
            self.filters.push((Arc::clone(filter), change));
        }
    }

    /// Whether the search for a topic's retained message may have been before this change.
    pub(crate) fn may_have_missed(&self, topic: &str, change: u64) -> bool {
        let is_before =
            |(filter, searched): &(Arc<str>, u64)| *searched < change && matches(filter, topic);
        self.others.is_some_and(|searched| searched < change) || self.filters.iter().any(is_before)
    }

    /// Whether a Subscription is among the new ones.
    pub(crate) fn includes(&self, filter: &str) -> bool {
        self.others.is_some() || self.filters.iter().any(|(known, _)| **known == *filter)
    }

    /// Whether the search of any Subscription has begun.
    pub(crate) const fn has_searched(&self) -> bool {
        !self.filters.is_empty()
    }

    /// The session gets a value live.
    pub(crate) fn got_live(&mut self, topic: &str, payload: u64) {
        self.repeated.retain(|value| *value.topic != *topic);
        match take(&mut self.early, topic, payload) {
            true => note(&mut self.repeated, topic, payload),
            false => note(&mut self.live, topic, payload),
        }
    }

    /// Topics and digests of the live values that are not retained yet.
    pub(crate) fn into_live(self) -> Vec<(Box<str>, u64)> {
        self.live.into_iter().map(|value| (value.topic, value.payload)).collect()
    }

    /// Adds the live values of the previous engine. A value that reached both engines counts once.
    pub(crate) fn inherit_live(&mut self, earlier: &[(Box<str>, u64)]) {
        let mut later = std::mem::take(&mut self.live);
        for (topic, payload) in earlier {
            take(&mut later, topic, *payload);
            note(&mut self.live, topic, *payload);
        }
        for value in later {
            note(&mut self.live, &value.topic, value.payload);
        }
    }

    /// The session gets a value as it is retained now.
    pub(crate) fn given(&mut self, topic: &str, payload: u64) {
        note(&mut self.early, topic, payload);
    }

    /// A value is retained; whether the session had it live.
    pub(crate) fn has_had(&mut self, topic: &str, payload: u64) -> bool {
        let had = take(&mut self.live, topic, payload) || take(&mut self.repeated, topic, payload);
        self.repeated.retain(|value| *value.topic != *topic);
        had
    }

    /// The last value of the topic that the session had live, if that is yet to be retained.
    pub(crate) fn ahead(&self, topic: &str) -> Option<u64> {
        self.live.iter().rev().find(|value| *value.topic == *topic).map(|value| value.payload)
    }
}

fn note(values: &mut Vec<Value>, topic: &str, payload: u64) {
    if values.len() == VALUES_MAX {
        values.remove(0);
    }
    values.push(Value { topic: topic.into(), payload });
}

fn take(values: &mut Vec<Value>, topic: &str, payload: u64) -> bool {
    let is_it = |value: &Value| value.payload == payload && *value.topic == *topic;
    let position = values.iter().position(is_it);
    position.map(|position| values.remove(position)).is_some()
}
