//! Tracks the retained values that a session receives as a subscriber, so that the lookups of its new
//! subscriptions neither repeat them nor send older ones. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::recent_map::RecentMap;
use crate::retained::payload_digest;
use crate::router::hash_topic;

/// How many topics are remembered at least. Older values are committed by then.
const TOPICS_MAX: usize = 2_048;

/// What happened to a topic's last value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LastValue {
    /// It was delivered live.
    Live,
    /// It was a deletion that was delivered live, and may also be in the durable queue.
    LiveDeletion,
    /// It was sent from the durable queue, with this payload digest. A QoS 0 value may be newer.
    Queued(u64),
    /// The session has yet to receive it.
    Missing,
}

/// Exists from a SUBSCRIBE until the session has received all retained messages.
#[derive(Debug, Default)]
pub(crate) struct NewSubscriptions {
    /// The number of the latest SUBSCRIBE.
    latest: u32,
    /// Each value with the number of the SUBSCRIBE that preceded it.
    values: RecentMap<(u32, LastValue), TOPICS_MAX>,
    /// The end of a durable session's queue at its last SUBSCRIBE.
    pub(crate) first_seq: Option<u64>,
    /// A durable session's filters that are being committed at QoS 1 or 2.
    pub(crate) upgrading: BTreeSet<Arc<str>>,
}

impl NewSubscriptions {
    /// Numbers a SUBSCRIBE.
    pub(crate) const fn begin(&mut self) -> u32 {
        self.latest = self.latest.saturating_add(1);
        self.latest
    }

    pub(crate) fn record(&mut self, topic: &str, value: LastValue) {
        self.values.insert(hash_topic(topic), (self.latest, value));
    }

    /// Decides whether a value is delivered live while its subscription changes from QoS 0. Only a deletion
    /// is, and only once, because the lookup sends any other value that the queue lacks.
    pub(crate) fn admit_upgrading(&mut self, topic: &str, digest: u64) -> bool {
        let last = self.last_since(0, topic);
        let is_admitted = digest == payload_digest(b"") && last != Some(LastValue::Queued(digest));
        if is_admitted {
            self.record(topic, LastValue::LiveDeletion);
        } else if matches!(last, Some(LastValue::Live | LastValue::LiveDeletion)) {
            self.record(topic, LastValue::Missing);
        }
        is_admitted
    }

    /// The topic's last value since a SUBSCRIBE.
    pub(crate) fn last_since(&self, subscribe: u32, topic: &str) -> Option<LastValue> {
        self.values.get(hash_topic(topic)).filter(|it| it.0 >= subscribe).map(|it| it.1)
    }
}
