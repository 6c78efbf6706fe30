//! Follows the end of a stream for all caught-up readers. Each new message is examined once, and
//! wakes only the readers whose filter matches.

use std::collections::BTreeSet;

use super::{Key, READER_WORK, item_cost, read_stream};
use crate::state::streams::{Read, StreamStore};
use crate::state::{ReaderState, Selection};
use crate::topic::FilterTrie;
use crate::types::Millis;

/// Readers, ordered by the offset at which they joined.
type ReaderSet = BTreeSet<(u64, Key)>;

/// The readers that have not seen the message at `offset`.
fn readers_before(readers: &ReaderSet, offset: u64) -> impl Iterator<Item = Key> {
    readers.iter().take_while(move |(at, _)| *at <= offset).map(|(_, key)| *key)
}

#[derive(Debug)]
pub(super) struct Tail {
    /// Copied from any reader; only the stream is used.
    selection: Selection,
    /// No reader here needs a message before this offset.
    offset: u64,
    all: ReaderSet,
    by_filter: FilterTrie<ReaderSet>,
    /// Whether the stream may have new messages.
    pub(super) is_due: bool,
}

impl Tail {
    pub(super) fn new(reader: &ReaderState) -> Self {
        let (selection, by_filter) = (reader.selection.clone(), FilterTrie::new());
        Self { selection, offset: 0, all: ReaderSet::new(), by_filter, is_due: false }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn add_reader(&mut self, key: Key, reader: &ReaderState) {
        let offset = reader.position.offset;
        if self.is_empty() || offset < self.offset {
            self.offset = offset;
        }
        self.all.insert((offset, key));
        self.by_filter
            .get_or_insert_with(&reader.selection.filter, ReaderSet::new)
            .insert((offset, key));
    }

    /// Removes a reader, if present, and advances it past the messages already examined.
    pub(super) fn remove_reader(&mut self, key: Key, reader: &mut ReaderState) {
        let (entry, filter) = ((reader.position.offset, key), &reader.selection.filter);
        if self.all.remove(&entry) {
            for readers in self.by_filter.get_mut(filter) {
                readers.remove(&entry);
            }
            self.by_filter.remove(filter, ReaderSet::is_empty);
            reader.position.offset = reader.position.offset.max(self.offset);
        }
    }

    /// Examines new messages, and returns the work done. `wake` must remove its reader.
    pub(super) fn scan_new_messages(
        &mut self,
        streams: &StreamStore,
        now: Millis,
        work_max: usize,
        wake: &mut impl FnMut(&mut Self, Key),
    ) -> usize {
        let (mut work, count_max) = (0, work_max.div_ceil(READER_WORK));
        // False if the budget ran out, possibly before all readers were woken.
        let mut wake_all = |tail: &mut Self, keys: Vec<Key>, work: &mut usize| {
            let are_all = keys.len() < count_max;
            *work += keys.len() * READER_WORK;
            keys.into_iter().for_each(|key| wake(tail, key));
            are_all
        };
        while work < work_max && self.is_due {
            work += 1;
            let first = match read_stream(streams, &self.selection, self.offset, now) {
                Read::Page(page) if !self.is_empty() => {
                    for item in page.iter() {
                        self.offset = item.offset;
                        let mut keys = Vec::new();
                        self.by_filter.for_each_match(item.topic(), |readers| {
                            keys.extend(
                                readers_before(readers, item.offset).take(count_max - keys.len()),
                            );
                        });
                        if work >= work_max || !wake_all(self, keys, &mut work) {
                            return work;
                        }
                        work += item_cost(&item);
                    }
                    self.offset = page.end();
                    continue;
                }
                Read::Overtaken(first) if !self.is_empty() => first,
                Read::Gone if !self.is_empty() => u64::MAX,
                _ => {
                    self.is_due = false;
                    continue;
                }
            };
            // The woken readers detect the cause themselves.
            let keys = readers_before(&self.all, first.saturating_sub(1)).take(count_max).collect();
            if wake_all(self, keys, &mut work) {
                self.offset = first;
            }
        }
        work
    }
}
