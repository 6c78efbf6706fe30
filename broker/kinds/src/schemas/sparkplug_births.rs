//! Reads Sparkplug birth certificates. The current ones are retained messages. A feed also keeps the
//! recent ones, whose IDs order them among the messages in rules' queues.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};

use broker_cluster::feeds::Feeds;
use broker_cluster::raft::RaftGroup;
use broker_core::cluster_state::RetainedStore;
use broker_core::feed::{BIRTHS_FEED, FeedError, FeedSpec};
use broker_process::poison_free_lock::lock;
use broker_sql::sparkplug::{Births, CERTIFICATES, History};
use tokio::task::spawn_blocking;

const BIRTHS_MAX: u64 = 200_000;
const BIRTH_BYTES_MAX: u64 = 128 << 20;
/// Births per read.
const PAGE: usize = 4_096;

pub(super) struct StoredBirths {
    retained: Arc<RetainedStore>,
    feeds: Feeds,
    index: Mutex<Index>,
}

/// An index of the feed.
#[derive(Default)]
struct Index {
    /// The IDs and queue numbers of each topic's births, in order.
    by_topic: HashMap<String, Vec<(u64, u64)>>,
    count: u64,
    last: u64,
}

impl StoredBirths {
    pub(super) fn new(raft: &RaftGroup) -> Self {
        Self { retained: raft.retained(), feeds: Feeds::new(raft.clone()), index: Mutex::default() }
    }

    /// Brings the index up to date. It may read files.
    fn refresh_index(&self) -> Result<MutexGuard<'_, Index>, FeedError> {
        let mut index = lock(&self.index);
        if index.count > 2 * self.feeds.lag(BIRTHS_FEED).unwrap_or_default().messages {
            *index = Index::default();
        }
        while let page @ [.., last] = &self.feeds.peek(BIRTHS_FEED, index.last, PAGE)?[..] {
            (index.last, index.count) = (last.number, index.count + page.len() as u64);
            // The replay of a dead letter is not retained, and may be an old birth.
            for birth in page.iter().filter(|it| it.message.retain()) {
                index
                    .by_topic
                    .entry(birth.message.topic().to_owned())
                    .or_default()
                    .push((birth.stamp.id, birth.number));
            }
        }
        Ok(index)
    }

    /// Removes the oldest superseded births from a feed that is filling up, so that nodes which
    /// reconnect often do not evict the only birth of a steady one.
    pub(super) async fn compact(self: Arc<Self>) -> Option<()> {
        let lag = self.feeds.lag(BIRTHS_FEED)?;
        (lag.bytes > BIRTH_BYTES_MAX / 2 || lag.messages > BIRTHS_MAX / 2).then_some(())?;
        let feeds = self.feeds.clone();
        let superseded = spawn_blocking(move || {
            let mut index = self.refresh_index().ok()?;
            // By the time of their successors, so that each topic loses its oldest births first.
            let pairs = index
                .by_topic
                .values()
                .flat_map(|all| all.array_windows().map(|[old, new]| (new.1, old.1)));
            let pairs = BTreeMap::from_iter(pairs);
            let numbers = BTreeSet::from_iter(pairs.values().copied().take(pairs.len() / 4));
            index
                .by_topic
                .values_mut()
                .for_each(|all| all.retain(|(_, number)| !numbers.contains(number)));
            index.count -= numbers.len() as u64;
            Some(Vec::from_iter(numbers))
        });
        feeds.remove(BIRTHS_FEED, &superseded.await.ok()??).await.ok()
    }
}

impl Births for StoredBirths {
    fn with_birth(&self, certificate: &str, read: &mut dyn FnMut(&[u8])) {
        let message = self.retained.message(certificate);
        if let Some(publish) = message.as_ref().and_then(|message| message.as_publish()) {
            read(publish.payload);
        }
    }

    fn with_birth_before(
        &self,
        certificate: &str,
        id: u64,
        read: &mut dyn FnMut(&[u8]),
    ) -> History {
        let Ok(index) = self.refresh_index() else { return History::Superseded };
        let Some(births) = index.by_topic.get(certificate) else { return History::Empty };
        let found = births[..births.partition_point(|(born, _)| *born < id)].last().copied();
        let is_latest = found.as_ref() == births.last();
        drop(index);
        let birth = found.and_then(|(_, number)| {
            self.feeds.peek(BIRTHS_FEED, number - 1, 1).ok()?.pop().filter(|it| it.number == number)
        });
        let Some(publish) = birth.as_ref().and_then(|birth| birth.message.as_publish()) else {
            return if is_latest { History::Empty } else { History::Superseded };
        };
        read(publish.payload);
        History::Found
    }
}

impl fmt::Debug for StoredBirths {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StoredBirths")
    }
}

/// The feed of recent births.
pub(crate) fn births_feed() -> FeedSpec {
    let (name, filters) = (BIRTHS_FEED.to_owned(), vec![format!("{CERTIFICATES}#")]);
    FeedSpec {
        name,
        filters,
        messages_max: BIRTHS_MAX,
        bytes_max: BIRTH_BYTES_MAX,
        ..FeedSpec::default()
    }
}
