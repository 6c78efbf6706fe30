//! A fair queue for pending handshakes. Pure.
//!
//! Handshakes in progress come first: they have already used CPU, and their timeouts are running.
//! New ones are served round-robin by address, in arrival order. Clients with distinct addresses
//! are thus served FIFO, and many clients behind one address delay no others.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

use broker_services::network::network_of;

/// Queue length per worker above which an address cannot exceed its share.
pub(super) const WAITING_MAX: usize = 16_384;

/// New handshakes per address that count as load, so one address cannot pause the listeners. The
/// shares of 32 workers add up to half the pause threshold.
pub(super) const SHARE: usize = 4;

/// The round for handshakes in progress.
const BEGUN: u64 = 0;

/// A client's IPv4 address or IPv6 /64, which a single host may own. `None` on a Unix socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct SourcePrefix(Option<IpAddr>);

impl SourcePrefix {
    pub(super) fn of(address: Option<IpAddr>) -> Self {
        Self(address.map(network_of))
    }
}

/// A queue position; lower values go first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    round: u64,
    arrival: u64,
}

/// The queued new handshakes of one address.
#[derive(Debug, Default)]
struct Waiting {
    count: usize,
    last_round: u64,
}

/// Queued handshakes, each with a `T`.
#[derive(Debug)]
pub(super) struct Queue<T> {
    entries: BTreeMap<Place, (Option<SourcePrefix>, T)>,
    by_prefix: HashMap<SourcePrefix, Waiting>,
    /// The round of the last new handshake dequeued.
    round: u64,
    arrivals: u64,
    load: usize,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self {
            entries: BTreeMap::new(),
            by_prefix: HashMap::new(),
            round: BEGUN,
            arrivals: 0,
            load: 0,
        }
    }
}

impl<T> Queue<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The queue length, counting at most [`SHARE`] new handshakes per address.
    pub(super) const fn load(&self) -> usize {
        self.load
    }

    /// Whether a handshake in progress is queued.
    pub(super) fn has_in_progress(&self) -> bool {
        self.entries.first_key_value().is_some_and(|(place, _)| place.round == BEGUN)
    }

    /// Queues a new handshake from `site`, or one in progress without it. `None` if full.
    pub(super) fn push(&mut self, site: Option<SourcePrefix>, value: T) -> Option<Place> {
        let (mut round, mut is_load) = (BEGUN, true);
        if let Some(site) = site {
            let waiting = self.by_prefix.entry(site).or_default();
            is_load = waiting.count < SHARE;
            if !is_load && self.entries.len() >= WAITING_MAX {
                return None;
            }
            round = waiting.last_round.max(self.round) + 1;
            *waiting = Waiting { count: waiting.count + 1, last_round: round };
        }
        self.load += usize::from(is_load);
        self.arrivals += 1;
        let place = Place { round, arrival: self.arrivals };
        self.entries.insert(place, (site, value));
        Some(place)
    }

    /// Dequeues the next handshake; a new one only if `may_begin`.
    pub(super) fn pop(&mut self, may_begin: bool) -> Option<T> {
        let place = *self.entries.first_key_value()?.0;
        if place.round != BEGUN && !may_begin {
            return None;
        }
        self.round = self.round.max(place.round);
        self.remove(place)
    }

    /// `None` if already dequeued.
    pub(super) fn get_mut(&mut self, place: Place) -> Option<&mut T> {
        self.entries.get_mut(&place).map(|(_, value)| value)
    }

    pub(super) fn remove(&mut self, place: Place) -> Option<T> {
        let (site, value) = self.entries.remove(&place)?;
        let mut was_load = true;
        if let Some(site) = site
            && let Entry::Occupied(mut waiting) = self.by_prefix.entry(site)
        {
            waiting.get_mut().count -= 1;
            was_load = waiting.get().count < SHARE;
            if waiting.get().count == 0 {
                waiting.remove();
            }
        }
        self.load -= usize::from(was_load);
        if self.entries.is_empty() {
            // Release memory after a connection storm.
            self.by_prefix.shrink_to(SHARE);
        }
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site(address: &str) -> Option<SourcePrefix> {
        Some(SourcePrefix::of(Some(address.parse().unwrap())))
    }

    fn all<T>(queue: &mut Queue<T>) -> Vec<T> {
        std::iter::from_fn(|| queue.pop(true)).collect()
    }

    #[test]
    fn started_handshakes_go_first_and_new_ones_in_arrival_order() {
        let mut queue = Queue::default();
        for (site, name) in
            [(site("10.0.0.2"), "a"), (None, "b"), (site("10.0.0.1"), "c"), (None, "d")]
        {
            queue.push(site, name);
        }
        assert_eq!([(); 3].map(|()| queue.pop(false)), [Some("b"), Some("d"), None]);
        assert_eq!(all(&mut queue), ["a", "c"]);
        assert_eq!(queue.load(), 0);
    }

    #[test]
    fn many_clients_behind_one_address_neither_block_others_nor_starve() {
        let mut queue = Queue::default();
        for number in 0..1_000 {
            queue.push(site("10.0.0.1"), number);
        }
        assert_eq!(queue.load(), SHARE, "the listeners go on accepting");
        assert_eq!(queue.pop(true), Some(0));
        for number in 1..100 {
            queue.push(site(&format!("10.0.1.{number}")), -number);
            assert_eq!([queue.pop(true), queue.pop(true)], [Some(number), Some(-number)]);
        }
        assert_eq!(all(&mut queue), (100..1_000).collect::<Vec<_>>());
        assert!(queue.load() == 0 && queue.by_prefix.is_empty());
    }

    #[test]
    fn a_full_queue_rejects_only_an_address_that_has_used_its_share() {
        let mut queue = Queue::default();
        let places: Vec<_> = std::iter::from_fn(|| queue.push(site("10.0.0.1"), ())).collect();
        assert_eq!(places.len(), WAITING_MAX);
        assert!(queue.push(site("10.0.0.2"), ()).is_some() && queue.push(None, ()).is_some());
        places.into_iter().for_each(|place| queue.remove(place).unwrap());
        assert_eq!(queue.load(), 2);
    }

    #[test]
    fn addresses_of_one_ipv6_prefix_count_as_one_site() {
        assert_eq!(site("2001:db8::1"), site("2001:db8::ffff:2"));
        assert_ne!(site("2001:db8::1"), site("2001:db8:0:1::1"));
        assert_eq!(site("::ffff:10.0.0.1"), site("10.0.0.1"));
        assert_ne!(site("::ffff:10.0.0.1"), site("::ffff:10.0.0.2"));
    }
}
