//! The topics that full in-memory queues refuse. Local to one broker, and not replicated.
//!
//! A *marker* is a full queue's filter under a prefix that no client can use. It reaches the peers
//! like a subscription, and so disappears with its broker.

use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, OnceLock};

use super::{ReplicatedState, lock};
use crate::interest::{Destination, FilterTable};
use crate::topic::FilterTrie;

/// Together, these markers refuse every topic.
pub(crate) const ALL_MARKERS: [&str; 2] = ["$\0/#", "$\0$/#"];

/// Wildcards must not match the first level of a `$` topic, so those have their own prefix.
pub(crate) fn marker_filter(text: &str) -> String {
    [if text.starts_with('$') { "$\0$/" } else { "$\0/" }, text].concat()
}

pub(crate) fn is_marker(filter: &str) -> bool {
    filter.starts_with("$\0")
}

#[derive(Debug, Default)]
pub(crate) struct Markers {
    /// One entry per marker and session of this broker.
    own: Mutex<FilterTrie<()>>,
    pub(crate) peers: OnceLock<Arc<FilterTable>>,
}

impl Markers {
    pub(crate) fn set(&self, marker: &str, is_full: bool) {
        match is_full {
            true => lock(&self.own).insert(marker, ()),
            false => _ = lock(&self.own).remove(marker, |()| true),
        }
    }
}

impl ReplicatedState {
    /// Whether a full in-memory queue on any broker refuses a topic's QoS 1 and 2 messages.
    #[must_use]
    #[inline(never)]
    pub fn is_refused_in_memory(&self, topic: &str) -> bool {
        let (Markers { own, peers }, topic) = (&self.markers, marker_filter(topic));
        // The lower half of the destinations are this broker's workers.
        peers
            .get()
            .is_some_and(|it| it.interested_in(0, &topic).all >> (Destination::COUNT / 2) != 0)
            || lock(own).try_for_each_match(&topic, ControlFlow::Break).is_break()
    }
}
