//! Storage of recent audit entries. Two ring buffers keep a flood of rejections from evicting
//! changes.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use super::note::{Event, PendingAuditEntry, truncate};

/// Maximum entries per ring. The oldest entry is evicted.
pub(super) const ENTRIES_MAX: usize = 5_000;
/// Maximum bytes of text per ring. The oldest entry is evicted.
pub(super) const BYTES_MAX: usize = 2 << 20;

/// A numbered, timestamped entry in the trail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry {
    /// The cluster-wide sequence number, starting at 1, without gaps.
    pub number: u64,
    /// The cluster time, in milliseconds.
    pub time_millis: u64,
    /// The content.
    pub note: PendingAuditEntry,
    /// Names pending erasure, each with its due time in milliseconds.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub erasures: BTreeMap<String, u64>,
}

/// A request to erase a name from existing entries. Later users of the name are unaffected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Erasure {
    /// The name.
    pub name: String,
    /// The entry age at which the name is erased, in milliseconds.
    pub term_millis: u64,
}

impl Erasure {
    /// The first word of the audit entry that reports an erasure.
    pub const NOTE: &str = "forgot";
}

/// An update to the trail. Every update, even an empty one, performs the erasures that are due.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TrailChange {
    /// New entries.
    pub notes: Vec<PendingAuditEntry>,
    /// New erasures. They also apply to the new entries.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub erasures: Vec<Erasure>,
}

/// The most recent audit entries. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Trail {
    changes: Ring,
    refusals: Ring,
    /// A lower bound on the next erasure's due time. Its entry may have been evicted.
    next_erasure: Option<u64>,
}

impl Trail {
    /// Applies a change and returns the new entries, including any that were already evicted.
    pub fn apply(&mut self, time_millis: u64, change: TrailChange) -> Vec<Arc<AuditEntry>> {
        let numbered = (self.last_number() + 1..).zip(change.notes).map(|(number, note)| {
            let erasures = BTreeMap::new();
            Arc::new(AuditEntry { number, time_millis, note: note.truncated(), erasures })
        });
        let added: Vec<_> = numbered.collect();
        added.iter().for_each(|entry| self.put(Arc::clone(entry)));
        change.erasures.iter().for_each(|erasure| self.schedule_erasure(time_millis, erasure));
        if self.next_erasure.is_some_and(|at| at <= time_millis) {
            self.erase_due(time_millis);
        }
        self.changes.trim();
        self.refusals.trim();
        added
    }

    /// The number of the latest entry; 0 before the first.
    #[must_use]
    pub fn last_number(&self) -> u64 {
        let last = |ring: &Ring| ring.entries.last().map_or(0, |(number, _)| *number);
        last(&self.changes).max(last(&self.refusals))
    }

    /// The time at which a change should be applied to erase names, in milliseconds.
    #[must_use]
    pub const fn next_erasure(&self) -> Option<u64> {
        self.next_erasure
    }

    /// The entries after `number`, oldest first.
    #[must_use]
    pub fn entries_after(&self, number: u64) -> Vec<Arc<AuditEntry>> {
        let range = (Bound::Excluded(number), Bound::Unbounded);
        let both = self.changes.entries.range(range).chain(self.refusals.entries.range(range));
        let mut entries: Vec<_> = both.map(|(_, entry)| Arc::clone(entry)).collect();
        entries.sort_by_key(|entry| entry.number);
        entries
    }

    /// Whether personal data was erased, or may have been before the oldest entry.
    #[must_use]
    pub fn may_have_erased(&self) -> bool {
        let Ring { entries, bytes } = &self.changes;
        let is_nearly_full = entries.size() > ENTRIES_MAX / 2 || *bytes > BYTES_MAX / 2;
        is_nearly_full || self.last_erasure().is_some()
    }

    /// The time of the latest erasure that is still in the trail, in milliseconds.
    #[must_use]
    pub fn last_erasure(&self) -> Option<u64> {
        let entries = self.changes.entries.values();
        entries
            .filter(|it| it.note.detail.starts_with(Erasure::NOTE))
            .map(|it| it.time_millis)
            .max()
    }

    fn put(&mut self, entry: Arc<AuditEntry>) {
        self.next_erasure = entry.erasures.values().copied().chain(self.next_erasure).min();
        let is_refusal = entry.note.event == Event::Refused;
        let ring = if is_refusal { &mut self.refusals } else { &mut self.changes };
        ring.bytes += entry.note.bytes();
        ring.bytes -= ring.entries.get(&entry.number).map_or(0, |old| old.note.bytes());
        ring.entries.insert_mut(entry.number, entry);
    }

    fn schedule_erasure(&mut self, now: u64, Erasure { name, term_millis }: &Erasure) {
        for mut entry in self.entries_after(0).into_iter().filter(|entry| entry.note.mentions(name))
        {
            // The clock of the entry's proposer may be ahead.
            let due = entry.time_millis.min(now).saturating_add(*term_millis);
            let at = Arc::make_mut(&mut entry).erasures.entry(truncate(name)).or_insert(due);
            *at = due.min(*at);
            self.put(entry);
        }
    }

    fn erase_due(&mut self, now: u64) {
        self.next_erasure = None;
        for mut entry in
            self.entries_after(0).into_iter().filter(|entry| !entry.erasures.is_empty())
        {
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
        Self { entries: trail.entries_after(0).into_iter().map(Arc::unwrap_or_clone).collect() }
    }
}

impl From<Stored> for Trail {
    fn from(stored: Stored) -> Self {
        let mut trail = Self::default();
        stored.entries.into_iter().for_each(|entry| trail.put(Arc::new(entry)));
        trail
    }
}
