//! Tracks new subscriptions, which may race with retained message commits. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::topic::matches;
use crate::types::Millis;

/// Maximum new subscriptions tracked individually. Beyond it, retained messages may be duplicated.
const FILTERS_MAX: usize = 64;

/// Maximum values per list.
const VALUES_MAX: usize = 4096;

/// A topic and a payload digest.
#[derive(Debug, PartialEq, Eq)]
struct Value {
    topic: Box<str>,
    payload: u64,
}

/// A session's recent subscriptions, which may have missed a retained message that was published
/// before they propagated and is not yet committed.
#[derive(Debug, Default)]
pub(crate) struct NewSubscriptions {
    /// When tracking ends.
    pub(crate) until: Millis,
    /// Each filter, with the retained store's change number when its search started.
    filters: Vec<(Arc<str>, u64)>,
    /// The change number for filters beyond the limit.
    others: Option<u64>,
    /// Values that the session got live, and that are not retained yet.
    live: Vec<Value>,
    /// Values delivered from the retained store before their live copy arrived.
    early: Vec<Value>,
    /// Live values equal to an early one. Each is either its late copy or a new publish, so a commit
    /// may or may not follow. The topic's next value ends the doubt.
    repeated: Vec<Value>,
    /// Each topic's last value that the session receives as a subscriber. Lookups skip it.
    received: BTreeMap<Box<str>, u64>,
    /// The end of a durable session's queue at its last SUBSCRIBE.
    pub(crate) first_seq: Option<u64>,
    /// The change number on arrival, while a moved session awaits its remaining messages.
    pub(crate) arrived: Option<u64>,
}

impl NewSubscriptions {
    /// Resets a filter's state on subscribe or resubscribe. `is_pipelined`: an earlier SUBSCRIBE is
    /// unanswered, and its lookup must not send a value that is older than a live one.
    pub(crate) fn on_subscribed(&mut self, filter: &str, is_pipelined: bool) {
        self.live.retain(|value| is_pipelined || !matches(filter, &value.topic));
        self.repeated.retain(|value| !matches(filter, &value.topic));
        self.filters.retain(|(known, _)| **known != *filter);
        match filter.contains(['+', '#']) {
            true => self.received.retain(|topic, _| !matches(filter, topic)),
            false => _ = self.received.remove(filter),
        }
    }

    pub(crate) fn last_received(&self, topic: &str) -> Option<u64> {
        self.received.get(topic).copied()
    }

    pub(crate) fn set_received(&mut self, topic: &str, payload: u64) {
        if let Some(known) = self.received.get_mut(topic) {
            *known = payload;
        } else if self.received.len() < VALUES_MAX {
            self.received.insert(topic.into(), payload);
        }
    }

    /// Records that a retained copy, which is newer than all received values, is being queued.
    pub(crate) fn on_copy_queued(&mut self, topic: &str) {
        self.received.remove(topic);
    }

    /// Records the start of a filter's retained message search.
    pub(crate) fn record_search_start(&mut self, filter: &Arc<str>, change: u64) {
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

    /// Records a live delivery.
    pub(crate) fn record_live(&mut self, topic: &str, payload: u64) {
        self.repeated.retain(|value| *value.topic != *topic);
        match take_value(&mut self.early, topic, payload) {
            true => record_value(&mut self.repeated, topic, payload),
            false => record_value(&mut self.live, topic, payload),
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
            take_value(&mut later, topic, *payload);
            record_value(&mut self.live, topic, *payload);
        }
        for value in later {
            record_value(&mut self.live, &value.topic, value.payload);
        }
    }

    /// Records a delivery from the retained store.
    pub(crate) fn record_retained_sent(&mut self, topic: &str, payload: u64) {
        record_value(&mut self.early, topic, payload);
    }

    /// Handles a newly retained value. Returns whether it was already delivered live.
    pub(crate) fn take_delivered_live(&mut self, topic: &str, payload: u64) -> bool {
        let had = take_value(&mut self.live, topic, payload)
            || take_value(&mut self.repeated, topic, payload);
        self.repeated.retain(|value| *value.topic != *topic);
        had
    }

    /// The last value of the topic that the session had live, if that is yet to be retained.
    pub(crate) fn last_unretained(&self, topic: &str) -> Option<u64> {
        self.live.iter().rev().find(|value| *value.topic == *topic).map(|value| value.payload)
    }
}

fn record_value(values: &mut Vec<Value>, topic: &str, payload: u64) {
    if values.len() == VALUES_MAX {
        values.remove(0);
    }
    values.push(Value { topic: topic.into(), payload });
}

fn take_value(values: &mut Vec<Value>, topic: &str, payload: u64) -> bool {
    let is_it = |value: &Value| value.payload == payload && *value.topic == *topic;
    let position = values.iter().position(is_it);
    position.map(|position| values.remove(position)).is_some()
}
