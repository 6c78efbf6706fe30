//! One engine's connection event history, in bounded memory allocated on demand. Pure.
//!
//! Two rules stop one client from evicting the history of others. Repeats of an event within a
//! minute share one entry. A *party* (one user at one address) adds only a few entries per minute
//! to the main ring buffer; the excess goes to a shared overflow ring.

mod entry;
mod flapping;

use std::collections::VecDeque;
use std::hash::BuildHasher as _;
use std::net::IpAddr;

use broker_admin_api::ClientEventKind;
use foldhash::fast::FixedState;

pub(crate) use entry::truncate_shared;
pub use entry::{Entry, Position, truncate};
pub use flapping::{FLAPPING_WINDOW_SECONDS, FlapStats, flapping_clients};

/// The capacities of the main and overflow rings. Each entry has 136 bytes.
const ENTRIES_MAX: [usize; 2] = [16_384, 8_192];
/// A ring's budget for names and reasons, in bytes per entry.
const TEXT_BYTES_EACH: usize = 64;
/// Beyond this many entries, a ring reserves its full capacity. Untouched pages use no memory.
const GROWING_ENTRIES_MAX: usize = 512;
const MINUTE_MILLIS: u64 = 60_000;
/// Maximum main ring entries per party per minute.
const PARTY_ENTRIES_MAX: u8 = 32;
/// Slots in the two hash tables. Collisions merge fewer repeats, or make parties share a quota.
const PLACES: usize = 1_024;
/// Entries per page.
const PORTION: usize = 1_024;

/// A page of timeline entries.
#[derive(Debug)]
pub struct TimelinePage {
    /// The entries, in no order.
    pub entries: Vec<Entry>,
    /// The cursor of the next page; `None` after the last.
    pub next: Option<u64>,
    /// The time of the newest evicted event, in Unix milliseconds; 0 if none.
    pub lost_until_ms: u64,
}

#[derive(Debug, Default)]
struct Ring {
    entries: VecDeque<Entry>,
    /// The number of the first entry.
    first: u64,
    text_bytes: usize,
}

/// Encodes an entry's number and ring.
const fn encode_label(number: u64, ring: usize) -> u64 {
    number << 1 | ring as u64
}

const fn decode_label(label: u64) -> (u64, usize) {
    (label >> 1, (label & 1) as usize)
}

/// The timeline of one engine.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    rings: [Ring; 2],
    /// Labels of recent entries, by the hash of their deduplication key.
    recent: Vec<u64>,
    /// The entries that each party has added in this minute, by its hash.
    added: Vec<u8>,
    minute: u64,
    hasher: FixedState,
    events: u32,
    worker: u8,
    lost_until_ms: u64,
}

impl Timeline {
    pub(crate) fn new(seed: u64, worker: u8) -> Self {
        Self { hasher: FixedState::with_seed(seed), worker, ..Self::default() }
    }

    #[inline(always)]
    pub(crate) fn record(&mut self, mut new: Entry) {
        if self.minute != new.at_ms / MINUTE_MILLIS || self.added.is_empty() {
            self.minute = new.at_ms / MINUTE_MILLIS;
            self.recent.resize(PLACES, 0);
            self.added = vec![0; PLACES];
        }
        self.events = self.events.wrapping_add(1);
        (new.order, new.worker) = (self.events, self.worker);
        let party = self.origin_hash(&new);
        let common = (party, new.client_id.as_deref(), new.kind as u8, new.reason.len());
        let place = self.hasher.hash_one(common) as usize % PLACES;
        let (number, ring) = decode_label(self.recent[place]);
        let Ring { entries, first, .. } = &mut self.rings[ring];
        let old = number.checked_sub(*first).and_then(|at| entries.get_mut(at as usize));
        if let Some(old) = old.filter(|old| is_repeat(old, &new)) {
            (old.at_ms, old.order, old.address) = (new.at_ms, new.order, new.address);
            (old.claims[1], old.count) = (new.claims[1], old.count.saturating_add(1));
            return;
        }
        let added = &mut self.added[party as usize % PLACES];
        let ring = usize::from(*added >= PARTY_ENTRIES_MAX);
        *added = added.saturating_add(1);
        self.recent[place] = self.push(ring, new);
    }

    /// One host can use a whole /64, and a rejected client can claim any username.
    fn origin_hash(&self, entry: &Entry) -> u64 {
        let network = match entry.ip() {
            Some(IpAddr::V4(ip)) => u64::from(ip.to_bits()),
            Some(IpAddr::V6(ip)) => (ip.to_bits() >> 64) as u64,
            None => 0,
        };
        let user = entry.username.as_deref().filter(|_| entry.kind != ClientEventKind::Refused);
        self.hasher.hash_one((network, user))
    }

    #[inline(always)]
    fn push(&mut self, number: usize, new: Entry) -> u64 {
        let (ring, entries_max) = (&mut self.rings[number], ENTRIES_MAX[number]);
        ring.text_bytes += new.text_bytes();
        while (ring.entries.len() >= entries_max || ring.text_bytes > entries_max * TEXT_BYTES_EACH)
            && let Some(old) = ring.entries.pop_front()
        {
            ring.first += 1;
            ring.text_bytes -= old.text_bytes();
            self.lost_until_ms = self.lost_until_ms.max(old.at_ms);
        }
        let label = encode_label(ring.first + ring.entries.len() as u64, number);
        if ring.entries.len() == GROWING_ENTRIES_MAX {
            ring.entries.reserve_exact(entries_max - GROWING_ENTRIES_MAX);
        }
        ring.entries.push_back(new);
        label
    }

    /// The page at cursor `from`. The first cursor is 0.
    pub(crate) fn page(&self, from: u64) -> TimelinePage {
        let (start, number) = decode_label(from);
        let ring = &self.rings[number];
        let skipped = start.saturating_sub(ring.first) as usize;
        let next = match skipped + PORTION < ring.entries.len() {
            true => Some(encode_label(ring.first + (skipped + PORTION) as u64, number)),
            false => (number == 0).then_some(encode_label(0, 1)),
        };
        let entries = ring.entries.iter().skip(skipped).take(PORTION).cloned().collect();
        TimelinePage { entries, next, lost_until_ms: self.lost_until_ms }
    }

    /// Erases a user's events.
    pub(crate) fn erase_user(&mut self, username: &str) {
        for ring in &mut self.rings {
            ring.entries.retain(|entry| !entry.is_of_user(username));
            ring.text_bytes = ring.entries.iter().map(Entry::text_bytes).sum();
        }
    }
}

fn is_repeat(old: &Entry, new: &Entry) -> bool {
    old.kind == new.kind
        && new.at_ms < old.first_at_ms + MINUTE_MILLIS
        && old.client_id == new.client_id
        && old.username == new.username
        && old.ip() == new.ip()
        && old.reason == new.reason
}

#[cfg(test)]
mod timeline_test;
