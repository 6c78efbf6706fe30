//! The latest audit entries, in two rings: a flood of refusals pushes no change out.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use super::note::{Event, Note, cut};

/// Most entries of one ring. The oldest one leaves.
pub(super) const ENTRIES_MAX: usize = 5_000;
/// Most bytes of text in one ring. The oldest entry leaves.
pub(super) const BYTES_MAX: usize = 2 << 20;

/// A note in the trail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry {
    /// Counts the entries of the cluster from 1, without a gap.
    pub number: u64,
    /// The proposer's clock, in Unix milliseconds.
    pub time_millis: u64,
    /// The content.
    pub note: Note,
    /// The names that are still to be erased, each with its time in Unix milliseconds.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub erasures: BTreeMap<String, u64>,
}

/// Has a name erased from the entries that exist. A later bearer of the name is not affected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Erasure {
    /// The name.
    pub name: String,
    /// The age at which an entry loses the name, in milliseconds.
    pub term_millis: u64,
}

/// A change of the trail. Every change, also an empty one, erases the names that are due.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TrailChange {
    /// New entries.
    pub notes: Vec<Note>,
    /// They apply to the new entries too.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub erasures: Vec<Erasure>,
}

/// The latest entries. A copy is cheap.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Trail {
    changes: Ring,
    refusals: Ring,
    /// No erasure is due earlier. Its entry may have left.
    next_erasure: Option<u64>,
}

impl Trail {
    /// Applies a change, and returns the new entries, even those that have left already.
    pub fn apply(&mut self, time_millis: u64, change: TrailChange) -> Vec<Arc<AuditEntry>> {
        let numbered = (self.last() + 1..).zip(change.notes).map(|(number, note)| {
            let erasures = BTreeMap::new();
            Arc::new(AuditEntry { number, time_millis, note: note.bounded(), erasures })
        });
        let added: Vec<_> = numbered.collect();
        added.iter().for_each(|entry| self.put(Arc::clone(entry)));
        change.erasures.iter().for_each(|erasure| self.mark(time_millis, erasure));
        if self.next_erasure.is_some_and(|at| at <= time_millis) {
            self.erase_due(time_millis);
        }
        self.changes.trim();
        self.refusals.trim();
        added
    }

    /// The number of the latest entry; 0 before the first.
    #[must_use]
    pub fn last(&self) -> u64 {
        let last = |ring: &Ring| ring.entries.last().map_or(0, |(number, _)| *number);
        last(&self.changes).max(last(&self.refusals))
    }

    /// The time at which a change should be applied to erase names, in Unix milliseconds.
    #[must_use]
    pub const fn next_erasure(&self) -> Option<u64> {
        self.next_erasure
    }

    /// The entries with a higher number, the oldest first.
    #[must_use]
    pub fn after(&self, number: u64) -> Vec<Arc<AuditEntry>> {
        let range = (Bound::Excluded(number), Bound::Unbounded);
        let both = self.changes.entries.range(range).chain(self.refusals.entries.range(range));
        let mut entries: Vec<_> = both.map(|(_, entry)| Arc::clone(entry)).collect();
        entries.sort_by_key(|entry| entry.number);
        entries
    }

    fn put(&mut self, entry: Arc<AuditEntry>) {
        self.next_erasure = entry.erasures.values().copied().chain(self.next_erasure).min();
        let is_refusal = entry.note.event == Event::Refused;
        let ring = if is_refusal { &mut self.refusals } else { &mut self.changes };
        ring.bytes += entry.note.bytes();
        ring.bytes -= ring.entries.get(&entry.number).map_or(0, |old| old.note.bytes());
        ring.entries.insert_mut(entry.number, entry);
    }

    fn mark(&mut self, now: u64, Erasure { name, term_millis }: &Erasure) {
        for mut entry in self.after(0).into_iter().filter(|entry| entry.note.names(name)) {
            // The clock of the entry's proposer may be ahead.
            let due = entry.time_millis.min(now).saturating_add(*term_millis);
            let at = Arc::make_mut(&mut entry).erasures.entry(cut(name)).or_insert(due);
            *at = due.min(*at);
            self.put(entry);
        }
    }

    fn erase_due(&mut self, now: u64) {
        self.next_erasure = None;
        for mut entry in self.after(0).into_iter().filter(|entry| !entry.erasures.is_empty()) {
            let AuditEntry { note, erasures, .. } = Arc::make_mut(&mut entry);
            erasures.extract_if(.., |_, at| *at <= now).for_each(|(name, _)| note.erase(&name));
            self.put(entry);
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Ring {
    entries: RedBlackTreeMapSync<u64, Arc<AuditEntry>>,
    bytes: usize,
}

impl Ring {
    fn trim(&mut self) {
        while self.entries.size() > ENTRIES_MAX || self.bytes > BYTES_MAX {
            let Some((&number, oldest)) = self.entries.first() else { return };
            self.bytes -= oldest.note.bytes();
            self.entries.remove_mut(&number);
        }
    }
}

/// The trail in a snapshot.
#[derive(Serialize, Deserialize)]
struct Stored {
    entries: Vec<AuditEntry>,
}

impl From<Trail> for Stored {
    fn from(trail: Trail) -> Self {
        Self { entries: trail.after(0).into_iter().map(Arc::unwrap_or_clone).collect() }
    }
}

impl From<Stored> for Trail {
    fn from(stored: Stored) -> Self {
        let mut trail = Self::default();
        stored.entries.into_iter().for_each(|entry| trail.put(Arc::new(entry)));
        trail
    }
}
