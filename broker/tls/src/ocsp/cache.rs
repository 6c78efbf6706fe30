//! The OCSP status cache and refresh schedule for client certificates. Pure.
//!
//! The cache doubles as the request queue: each certificate has one entry and one queue position.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use super::message::{Responder, Status, VerifiedResponse};
use crate::revocation_checks::{delay_after_failure, delay_after_success};

/// Maximum interned responders. Beyond it, each entry has its own copy.
const SHARED_MAX: usize = 1_024;

/// A certificate and its responder.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct StatusQuery {
    pub responder: Arc<Responder>,
    pub serial: Arc<[u8]>,
}

struct Entry {
    query: StatusQuery,
    /// The certificate's expiry.
    not_after: i64,
    /// The sequence number of its latest handshake.
    seen: u64,
    /// When the next request is due; 0 for top priority, `None` while in flight.
    due: Option<i64>,
    /// The date of the latest `good` or `revoked` response.
    as_of: i64,
    is_revoked: bool,
    failures: u32,
}

/// OCSP statistics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OcspCounts {
    /// Tracked certificates.
    pub entries: u64,
    /// Certificates with a request due.
    pub waiting: u64,
    /// Certificates evicted from the full cache.
    pub evicted: u64,
    /// `good` responses.
    pub good: u64,
    /// `revoked` responses.
    pub revoked: u64,
    /// `unknown` responses.
    pub unknown: u64,
    /// Requests without a valid response.
    pub failed: u64,
}

/// The tracked certificates. A full cache evicts the least recently seen, and revoked certificates
/// last.
pub(crate) struct Cache {
    entries_max: usize,
    refresh: u32,
    responders: HashSet<Arc<Responder>>,
    numbers: HashMap<StatusQuery, u64>,
    entries: HashMap<u64, Entry>,
    /// Ordered by due time and entry ID.
    due: BTreeSet<(i64, u64)>,
    /// Eviction order: revoked flag, latest handshake, entry ID.
    oldest: BTreeSet<(bool, u64, u64)>,
    handshakes: u64,
    /// Grows when the set of revoked certificates changes.
    generation: u64,
    counts: OcspCounts,
    /// The latest request's error.
    failure: Option<String>,
}

impl Cache {
    /// `refresh` is the maximum interval between requests for a certificate, in seconds.
    pub(crate) fn new(entries_max: usize, refresh: u32) -> Self {
        Self {
            entries_max,
            refresh,
            responders: HashSet::new(),
            numbers: HashMap::new(),
            entries: HashMap::new(),
            due: BTreeSet::new(),
            oldest: BTreeSet::new(),
            handshakes: 0,
            generation: 0,
            counts: OcspCounts::default(),
            failure: None,
        }
    }

    /// Registers a handshake's certificate, and returns whether it is known to be revoked.
    pub(crate) fn track(&mut self, responder: Responder, serial: &[u8], not_after: i64) -> bool {
        let responder =
            self.responders.get(&responder).cloned().unwrap_or_else(|| responder.into());
        if self.responders.len() < SHARED_MAX {
            self.responders.insert(Arc::clone(&responder));
        }
        let query = StatusQuery { responder, serial: serial.into() };
        self.handshakes += 1;
        let seen = self.handshakes;
        if let Some(&number) = self.numbers.get(&query)
            && let Some(entry) = self.remove(number)
        {
            let is_revoked = entry.is_revoked;
            self.insert(number, Entry { seen, ..entry });
            return is_revoked;
        }
        if self.entries.len() >= self.entries_max
            && let Some(&(is_revoked, _, number)) = self.oldest.first()
        {
            self.remove(number);
            self.counts.evicted += 1;
            self.generation += u64::from(is_revoked);
        }
        let (due, as_of) = (Some(0), i64::MIN);
        let entry = Entry { query, not_after, seen, due, as_of, is_revoked: false, failures: 0 };
        self.insert(seen, entry);
        false
    }

    fn insert(&mut self, number: u64, entry: Entry) {
        self.due.extend(entry.due.map(|due| (due, number)));
        self.oldest.insert((entry.is_revoked, entry.seen, number));
        self.numbers.insert(entry.query.clone(), number);
        self.entries.insert(number, entry);
    }

    fn remove(&mut self, number: u64) -> Option<Entry> {
        let entry = self.entries.remove(&number)?;
        if let Some(due) = entry.due {
            self.due.remove(&(due, number));
        }
        self.oldest.remove(&(entry.is_revoked, entry.seen, number));
        self.numbers.remove(&entry.query);
        Some(entry)
    }

    /// Returns the next due request. Unchecked certificates come first.
    pub(crate) fn next_query(&mut self, now: i64) -> Option<StatusQuery> {
        self.due.first().filter(|(due, _)| *due <= now)?;
        let (_, number) = self.due.pop_first()?;
        let entry = self.entries.get_mut(&number)?;
        entry.due = None;
        Some(entry.query.clone())
    }

    /// Records a request's result. Only a newer `good` overrides `revoked`.
    pub(crate) fn record_response(
        &mut self,
        question: &StatusQuery,
        result: Result<VerifiedResponse, String>,
        now: i64,
    ) {
        *match result.as_ref().map(|answer| answer.status) {
            Ok(Status::Good) => &mut self.counts.good,
            Ok(Status::Revoked) => &mut self.counts.revoked,
            Ok(Status::Unknown) => &mut self.counts.unknown,
            Err(_) => &mut self.counts.failed,
        } += 1;
        self.failure = result.as_ref().err().cloned();
        let Some(&number) = self.numbers.get(question) else { return };
        let Some(mut entry) = self.remove(number) else { return };
        let wait = match result {
            Err(_) => {
                entry.failures = entry.failures.saturating_add(1);
                delay_after_failure(entry.failures).min(self.refresh)
            }
            Ok(VerifiedResponse { status, this_update, valid_until }) => {
                let is_revoked = match status {
                    Status::Revoked => entry.is_revoked || this_update >= entry.as_of,
                    Status::Good => entry.is_revoked && this_update <= entry.as_of,
                    Status::Unknown => entry.is_revoked,
                };
                if status != Status::Unknown {
                    entry.as_of = entry.as_of.max(this_update);
                }
                self.generation += u64::from(is_revoked != entry.is_revoked);
                (entry.is_revoked, entry.failures) = (is_revoked, 0);
                delay_after_success(Some(valid_until), self.refresh, now)
            }
        };
        if entry.is_revoked || entry.not_after >= now {
            self.insert(number, Entry { due: Some(now.saturating_add(wait.into())), ..entry });
        }
    }

    /// A number that changes with [`Self::revoked`].
    pub(crate) const fn generation(&self) -> u64 {
        self.generation
    }

    /// The certificates that are known to be revoked.
    pub(crate) fn revoked(&self) -> impl Iterator<Item = &StatusQuery> {
        let revoked = self.oldest.range((true, 0, 0)..);
        revoked.filter_map(|(_, _, number)| Some(&self.entries.get(number)?.query))
    }

    /// The latest request's error.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.clone()
    }

    pub(crate) fn counts(&self, now: i64) -> OcspCounts {
        let waiting = self.due.range(..=(now, u64::MAX)).count() as u64;
        OcspCounts { entries: self.entries.len() as u64, waiting, ..self.counts }
    }
}
