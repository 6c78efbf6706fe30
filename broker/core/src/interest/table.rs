//! The broker-wide table of all workers' and peers' filters. Pure.
//!
//! The hub writes the table, and a worker reads it on a route cache miss. Each worker has its own
//! lock, so readers share no cache line. The hub takes all locks for each batch of changes.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::interest::{Destination, RemoteInterest};
use crate::state::is_marker;
use crate::topic::FilterTrie;

/// Bit sets of the destinations interested in a filter or topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Interested {
    /// Destinations for QoS 0 messages.
    pub all: u64,
    /// The subset that also needs QoS 1 and 2.
    pub above_qos0: u64,
}

type Filters = Arc<FilterTrie<Interested>>;

/// One worker's reference to the filters. It is `None` only while the writer holds its lock.
#[repr(align(128))]
struct Reader(Mutex<Option<Filters>>);

impl Reader {
    fn lock(&self) -> MutexGuard<'_, Option<Filters>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Maps filters to interested destinations, excluding shared subscriptions.
pub struct FilterTable {
    readers: Box<[Reader]>,
    /// How many of the filters are markers.
    markers: AtomicUsize,
}

impl FilterTable {
    /// Creates an empty table. An unpredictable `seed` prevents clients from forcing collisions.
    #[must_use]
    pub fn new(workers: u8, seed: u64) -> Self {
        let filters = Arc::new(FilterTrie::with_seed(seed));
        let reader = |_| Reader(Mutex::new(Some(Arc::clone(&filters))));
        Self { readers: (0..workers.max(1)).map(reader).collect(), markers: 0.into() }
    }

    /// Whether the table includes local workers' filters. A single worker does not need them.
    #[must_use]
    pub fn includes_workers(&self) -> bool {
        self.readers.len() > 1
    }

    /// The destinations interested in a topic, possibly including the calling `worker`.
    #[must_use]
    pub fn interested_in(&self, worker: u8, topic: &str) -> Interested {
        let mut found = Interested::default();
        let reader = self.readers.get(usize::from(worker)).unwrap_or(&self.readers[0]);
        if let Some(filters) = &*reader.lock() {
            filters.for_each_match(topic, |wanting| {
                found.all |= wanting.all;
                found.above_qos0 |= wanting.above_qos0;
            });
        }
        found
    }

    /// Applies filter additions and removals. Workers block on cache misses meanwhile.
    pub fn apply(&self, changes: &[RemoteInterest]) {
        if !changes.iter().any(RemoteInterest::is_single_filter) {
            return;
        }
        let mut locks: Vec<_> = self.readers.iter().map(Reader::lock).collect();
        let references = locks.iter_mut().filter_map(|lock| lock.take());
        let Some(mut shared) = references.reduce(|first, _| first) else { return };
        let filters = Arc::get_mut(&mut shared).expect("invariant: only readers hold references");
        for change in changes {
            let before = filters.filter_count();
            let filter = match change {
                RemoteInterest::Added(to, filter) | RemoteInterest::AddedQoS0(to, filter) => {
                    add(filters, *to, filter, matches!(change, RemoteInterest::Added(..)));
                    filter
                }
                RemoteInterest::Removed(to, filter) => {
                    remove(filters, *to, filter);
                    filter
                }
                _ => continue,
            };
            if is_marker(filter) {
                self.markers.fetch_add(filters.filter_count().wrapping_sub(before), Relaxed);
            }
        }
        for lock in &mut locks {
            **lock = Some(Arc::clone(&shared));
        }
    }

    /// Whether a full in-memory queue advertises its filters.
    #[must_use]
    pub fn has_markers(&self) -> bool {
        self.markers.load(Relaxed) > 0
    }

    /// How many different filters there are.
    #[must_use]
    pub fn filter_count(&self) -> usize {
        self.readers[0].lock().as_ref().map_or(0, |filters| filters.filter_count())
    }
}

impl fmt::Debug for FilterTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FilterTable").finish_non_exhaustive()
    }
}

fn add(filters: &mut FilterTrie<Interested>, to: Destination, filter: &str, is_above_qos0: bool) {
    let wanting = filters.get_or_insert_with(filter, Interested::default);
    wanting.all |= to.bit();
    match is_above_qos0 {
        true => wanting.above_qos0 |= to.bit(),
        false => wanting.above_qos0 &= !to.bit(),
    }
}

fn remove(filters: &mut FilterTrie<Interested>, to: Destination, filter: &str) {
    let Some(wanting) = filters.get_mut(filter).first_mut() else { return };
    wanting.all &= !to.bit();
    wanting.above_qos0 &= wanting.all;
    if wanting.all == 0 {
        filters.remove(filter, |_| true);
    }
}
