//! Stream updates from log entries and snapshots. Deterministic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::chunk_format::bytes_of;
use super::stream::{Arrival, Stream, StreamHead};
use super::{Inner, StreamSpec, StreamStore, StreamsState};
use crate::feed::Stamp;
use crate::message_store::MessageStore;
use crate::state::feeds::FeedStore;
use crate::state::{Garbage, MessageForm};
use crate::topic::FilterTrie;
use crate::types::{Millis, NodeId};

/// Maximum chunks dropped per retention batch.
const TRIMMED_MAX: usize = 1_024;

impl StreamStore {
    /// The serial of the latest declaration.
    pub(crate) fn serial(&self) -> u64 {
        self.inner().state.serial
    }

    /// Replaces the set of streams, and returns the earlier state.
    pub(crate) fn declare(
        &self,
        serial: u64,
        mut specs: Vec<StreamSpec>,
        feeds: &FeedStore,
    ) -> Garbage {
        let earlier = self.snapshot();
        specs.sort_by(|a, b| a.name.cmp(&b.name));
        specs.dedup_by(|a, b| a.name == b.name);
        let mut incarnations = earlier.incarnations;
        let declared = specs.into_iter().map(|spec| match earlier.get(&spec.name).cloned() {
            Some(mut stream) => {
                let head = &mut stream.head;
                head.is_refusing &= spec.refuses && spec.bytes_max <= head.spec.bytes_max;
                head.spec = spec;
                stream
            }
            None => {
                incarnations += 1;
                Stream::new(StreamHead { spec, incarnation: incarnations, ..StreamHead::default() })
            }
        });
        let streams = declared.collect();
        self.replace(StreamsState { serial, incarnations, streams, repairs: None }, feeds)
    }

    /// Replaces the state and returns the old one. The filters reach routes through `feeds`.
    pub(crate) fn replace(&self, state: StreamsState, feeds: &FeedStore) -> Garbage {
        let mut filters = FilterTrie::new();
        for (position, stream) in state.streams.iter().enumerate() {
            stream.head.spec.filters.iter().for_each(|filter| filters.insert(filter, position));
        }
        let filters = (!state.streams.is_empty()).then(|| Arc::new(filters));
        feeds.index_streams(filters.clone());
        self.has_streams.store(filters.is_some(), Ordering::Release);
        let inner = Inner { state, filters, matched: Vec::new() };
        let earlier = std::mem::replace(&mut *self.inner(), inner);
        self.changes.raise();
        Box::new(earlier)
    }

    /// Visits each matching stream, with the message's stored size.
    fn for_each_matching(
        &self,
        topic: &str,
        stamp: &Stamp,
        message: MessageForm<'_>,
        mut visit: impl FnMut(&mut Stream, u64),
    ) {
        if self.is_empty() {
            return;
        }
        let Inner { state, filters: Some(filters), matched } = &mut *self.inner() else { return };
        matched.clear();
        filters.for_each_match(topic, |position| matched.push(*position));
        matched.sort_unstable();
        matched.dedup();
        for position in matched {
            visit(&mut state.streams[*position], bytes_of(stamp, message));
        }
    }

    /// The matching streams, and whether each has capacity.
    pub(crate) fn dry_run_offer(
        &self,
        topic: &str,
        stamp: &Stamp,
        message: MessageForm<'_>,
    ) -> BTreeMap<String, bool> {
        let mut wanting = BTreeMap::new();
        self.for_each_matching(topic, stamp, message, |stream, bytes| {
            wanting.insert(stream.head.spec.name.clone(), stream.can_accept(bytes));
        });
        wanting
    }

    /// Whether all matching streams have capacity. Full streams count a rejection.
    pub(crate) fn admit(&self, topic: &str, stamp: &Stamp, message: MessageForm<'_>) -> bool {
        let mut is_taken = true;
        self.for_each_matching(topic, stamp, message, |stream, bytes| {
            is_taken &= stream.admit(bytes)
        });
        is_taken
    }

    /// Appends a message to the matching streams with capacity. Returns its ID if any stored it.
    pub(crate) fn append(
        &self,
        topic: &str,
        (node, stamp): (NodeId, &Stamp),
        message: MessageForm<'_>,
        next_id: impl Fn() -> u64,
        messages: &dyn MessageStore,
    ) -> Option<u64> {
        let mut given = None;
        self.for_each_matching(topic, stamp, message, |stream, bytes| {
            if stream.admit(bytes) {
                let id = *given.get_or_insert_with(&next_id);
                stream.append(Arrival { id, node, stamp, message, bytes }, messages);
                self.mark_changed();
            }
        });
        given
    }

    /// See [`StreamOperation::Rewrite`](super::StreamOperation::Rewrite). False if it is stale.
    pub(crate) fn rewrite(
        &self,
        name: &str,
        first: u64,
        checksum: u32,
        body: &[u8],
        messages: &dyn MessageStore,
    ) -> bool {
        self.mark_changed();
        let state = &mut self.inner().state;
        let position = state.position(name);
        position.is_some_and(|at| state.streams[at].rewrite(first, checksum, body, messages))
    }

    /// When [`Self::trim`] has something to do.
    pub(crate) fn next_due(&self) -> Option<Millis> {
        self.inner().state.streams.iter().filter_map(|stream| stream.next_due(&self.time)).min()
    }

    /// Runs one batch of retention.
    pub(crate) fn trim(&self, now: Millis) {
        let mut left = TRIMMED_MAX;
        for stream in &mut self.inner().state.streams {
            while left > 0 && stream.next_due(&self.time).is_some_and(|at| at <= now) {
                stream.drop_oldest();
                left -= 1;
                self.mark_changed();
            }
        }
    }

    /// Increments [`Self::change_count`] at the end of the batch.
    pub(crate) fn mark_changed(&self) {
        self.has_changes.store(true, Ordering::Relaxed);
    }

    /// Wakes the readers once for a whole batch.
    pub(crate) fn end_batch(&self) {
        if self.has_changes.swap(false, Ordering::Relaxed) {
            self.changes.raise();
        }
    }
}
