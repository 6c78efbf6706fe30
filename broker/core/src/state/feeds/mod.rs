//! The queues of rules and bridges. Pure; members and workers read them while the cluster thread
//! writes.
//!
//! A feed is a durable session that all brokers share. Its messages use the log, files and snapshots
//! of the clients' sessions, but count against its own limits only. See ADR 14.

mod apply;
#[cfg(test)]
mod apply_test;
pub(crate) mod envelope;
mod operation;
pub(crate) mod queue;
mod read;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::task::Waker;

pub use operation::{FeedFill, FeedOperation};
pub(crate) use queue::{Feed, Head};
pub use read::{FeedCursor, MemberRole};

use super::{MessageForm, lock};
use crate::feed::{EVENTS_PREFIX, FeedLag, FeedSpec, Stamp};
use crate::router::Message;
use crate::topic::FilterTrie;
use crate::types::{Millis, NodeId};

/// Message numbers derive from the time in microseconds, so a restored or recreated cluster reuses
/// none.
pub(crate) const NUMBERS_PER_MILLI: u64 = 1_000;

/// The replicated part of all feeds.
#[derive(Debug, Clone, Default)]
pub(crate) struct FeedsState {
    /// The serial of the records that the feeds were declared from.
    pub(crate) serial: u64,
    /// See [`FeedStore::site_id`].
    pub(crate) site: u64,
    /// The number of the latest message.
    pub(crate) last_number: u64,
    /// Sorted by name.
    pub(crate) feeds: Vec<Feed>,
}

impl FeedsState {
    /// `None` unless the names are distinct and sorted.
    pub(crate) fn checked(self) -> Option<Self> {
        self.feeds.is_sorted_by(|a, b| a.head.spec.name < b.head.spec.name).then_some(self)
    }

    /// The number of a new message of a feed or a stream.
    pub(crate) fn next_number(&mut self, by_time: u64) -> u64 {
        self.last_number = by_time.max(self.last_number.saturating_add(1));
        self.last_number
    }

    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        self.feeds.binary_search_by(|feed| feed.head.spec.name.as_str().cmp(name)).ok()
    }

    pub(crate) fn get_mut(&mut self, name: &str) -> Option<&mut Feed> {
        self.position(name).map(|position| &mut self.feeds[position])
    }
}

/// All feeds as of the last applied log entry.
#[derive(Debug, Default)]
pub struct FeedStore {
    state: Mutex<FeedsState>,
    /// It has a lock of its own, so that workers don't wait for the queues.
    index: RwLock<FeedIndex>,
    version: AtomicU64,
}

#[derive(Debug, Default)]
struct FeedIndex {
    /// Positions in [`FeedsState::feeds`]; `None` without feeds.
    filters: Option<FilterTrie<usize>>,
    /// The name at each position.
    names: Vec<String>,
    /// The positions of the feeds that refuse messages when full.
    refusing: Vec<usize>,
    /// The filters of streams, whose messages enter the log as those of feeds do.
    streams: Option<Arc<FilterTrie<usize>>>,
    changes: u64,
}

impl FeedStore {
    /// 0 without feeds and streams. Otherwise it differs after each change of their filters.
    #[inline]
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Whether a filter of any feed or stream matches the topic.
    #[must_use]
    pub fn matches_topic(&self, topic: &str) -> bool {
        let mut is_wanted = false;
        self.for_each_match(topic, |_| is_wanted = true);
        is_wanted || self.is_streamed(topic)
    }

    /// Whether a filter of any stream matches the topic.
    pub(crate) fn is_streamed(&self, topic: &str) -> bool {
        let mut is_wanted = false;
        if self.version() != 0
            && let Some(filters) =
                &self.index.read().unwrap_or_else(PoisonError::into_inner).streams
        {
            filters.for_each_match(topic, |_| is_wanted = true);
        }
        is_wanted
    }

    /// The positions of the matching feeds that refuse messages when full.
    pub(crate) fn refusing_feeds(&self, topic: &str) -> Vec<usize> {
        let (index, mut found) =
            (self.index.read().unwrap_or_else(PoisonError::into_inner), Vec::new());
        if let Some(filters) = index.filters.as_ref().filter(|_| !index.refusing.is_empty()) {
            filters.for_each_match(topic, |at| {
                found.extend(index.refusing.binary_search(at).map(|_| *at))
            });
        }
        found
    }

    /// Whether any feed refuses messages when it is full.
    #[must_use]
    pub fn can_refuse(&self) -> bool {
        !self.index.read().unwrap_or_else(PoisonError::into_inner).refusing.is_empty()
    }

    /// Whether a refusing feed of the topic is full. A feed never refuses its own member, which
    /// would wait forever.
    pub(crate) fn is_refused(&self, topic: &str, stamp: &Stamp) -> bool {
        self.refusing_feeds(topic).into_iter().any(|at| {
            let feed = &self.state().feeds[at];
            !feed.can_accept(1) && stamp.feed.as_ref() != Some(&feed.head.spec.name)
        })
    }

    /// Dry run: the feeds that match a client's message, and whether each has capacity.
    #[must_use]
    pub fn dry_run_offer(&self, stamp: &Stamp, message: &Message) -> BTreeMap<String, bool> {
        let (topic, mut positions) = (message.topic(), Vec::new());
        if !topic.starts_with(EVENTS_PREFIX) {
            self.for_each_match(topic, |position| positions.push(*position));
        }
        let sealed = envelope::encode_envelope(stamp, MessageForm::of(message));
        let (bytes, state) = (sealed.map_or(0, |sealed| sealed.bytes() as u64), self.state());
        let feeds = positions.into_iter().filter_map(|position| state.feeds.get(position));
        feeds.map(|feed| (feed.head.spec.name.clone(), feed.can_accept(bytes))).collect()
    }

    /// How many feeds whose names start with `prefix` have a filter that matches the topic.
    #[must_use]
    pub fn count_matching(&self, prefix: &str, topic: &str) -> usize {
        let index = self.index.read().unwrap_or_else(PoisonError::into_inner);
        let mut positions = Vec::new();
        if let Some(filters) = &index.filters {
            filters.for_each_match(topic, |position| positions.push(*position));
        }
        positions.sort_unstable();
        positions.dedup();
        positions.into_iter().filter(|position| index.names[*position].starts_with(prefix)).count()
    }

    /// A random ID that identifies this cluster in a ring of bridges: the ID of the node that
    /// declared the first feed, or 0 before that.
    #[must_use]
    pub fn site_id(&self) -> u64 {
        self.state().site
    }

    /// All feeds, including orphans, sorted by name.
    #[must_use]
    pub fn specs(&self) -> Vec<FeedSpec> {
        self.state().feeds.iter().map(|feed| feed.head.spec.clone()).collect()
    }

    /// A feed's backlog; `None` if it does not exist.
    #[must_use]
    pub fn lag(&self, name: &str) -> Option<FeedLag> {
        self.state().get_mut(name).map(|feed| FeedLag {
            messages: feed.items.len() as u64,
            bytes: feed.bytes,
            oldest: feed.oldest().map(|number| Millis(number / NUMBERS_PER_MILLI)),
            dropped: feed.head.dropped,
        })
    }

    /// Messages in all feeds, and their bytes. A message counts in each of its feeds.
    #[must_use]
    pub fn totals(&self) -> (u64, u64) {
        self.state().feeds.iter().fold((0, 0), |(messages, bytes), feed| {
            (messages + feed.items.len() as u64, bytes + feed.bytes)
        })
    }

    /// The process of each member.
    pub(crate) fn processes(&self) -> Vec<(NodeId, u64)> {
        let state = self.state();
        let members = state.feeds.iter().flat_map(|feed| &feed.head.members);
        members.map(|member| (member.node, member.start)).collect()
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, FeedsState> {
        lock(&self.state)
    }

    /// Installs a snapshot's feeds, and returns the previous state.
    pub(crate) fn replace(&self, state: FeedsState) -> FeedsState {
        self.rebuild_index(&state);
        let mut earlier = std::mem::replace(&mut *self.state(), state);
        earlier.feeds.iter_mut().flat_map(Feed::take_wakers).for_each(Waker::wake);
        earlier
    }

    pub(crate) fn rebuild_index(&self, state: &FeedsState) {
        let mut filters = None;
        for (position, feed) in state.feeds.iter().enumerate() {
            let filters = filters.get_or_insert_with(FilterTrie::new);
            feed.head.spec.filters.iter().for_each(|filter| filters.insert(filter, position));
        }
        let names = state.feeds.iter().map(|feed| feed.head.spec.name.clone()).collect();
        let refusing =
            (0..state.feeds.len()).filter(|at| state.feeds[*at].refuses_when_full()).collect();
        self.change_index(|index| {
            (index.filters, index.names, index.refusing) = (filters, names, refusing)
        });
    }

    pub(crate) fn index_streams(&self, filters: Option<Arc<FilterTrie<usize>>>) {
        self.change_index(|index| index.streams = filters);
    }

    fn change_index(&self, change: impl FnOnce(&mut FeedIndex)) {
        let mut index = self.index.write().unwrap_or_else(PoisonError::into_inner);
        change(&mut index);
        index.changes += 1;
        let is_empty = index.names.is_empty() && index.streams.is_none();
        let version = if is_empty { 0 } else { index.changes };
        self.version.store(version, Ordering::Release);
    }

    pub(crate) fn for_each_match(&self, topic: &str, visit: impl FnMut(&usize)) {
        if self.version() != 0
            && let Some(filters) =
                &self.index.read().unwrap_or_else(PoisonError::into_inner).filters
        {
            filters.for_each_match(topic, visit);
        }
    }
}
