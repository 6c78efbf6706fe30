//! The catalogue: an immutable map of all records, with their owners and origins. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use crate::change::{Change, ChangeError};
use crate::edit::{Edit, EditError};
use crate::journal::Journal;
use crate::key::{RecordKey, RecordKind};
use crate::owner::{Owner, Ownership};
use crate::record_set::RecordSet;
use crate::record_trait::{Content, Entry, entries_of, json_bytes};

/// Maximum length of an origin, in bytes. Longer ones are truncated.
const ORIGIN_BYTES_MAX: usize = 512;

/// The owner and origin of a record, as a snapshot stores them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label(Owner, Arc<str>);

impl Label {
    /// The record's owner.
    #[must_use]
    pub const fn owner(&self) -> Owner {
        self.0
    }
}

#[derive(Debug)]
struct Slot<R> {
    entry: Arc<Entry<R>>,
    label: Label,
}

/// Records sorted by key. Cheap to clone; an edited copy shares all unchanged records.
#[derive(Debug, Clone)]
pub struct Catalogue<R> {
    slots: RedBlackTreeMapSync<RecordKey, Slot<R>>,
    /// Only declared records are compared by digest, so only their edits update bucket digests.
    declared: Arc<RecordSet<R>>,
    journal: Journal,
}

impl<R: Content> Default for Catalogue<R> {
    fn default() -> Self {
        RecordSet::default().into()
    }
}

impl<R: Content> From<RecordSet<R>> for Catalogue<R> {
    /// The operator owns all records.
    fn from(set: RecordSet<R>) -> Self {
        let label = Label(Owner::Operator, Arc::default());
        let slots = set.all_entries().map(|entry| {
            (entry.key.clone(), Slot { entry: Arc::clone(entry), label: label.clone() })
        });
        let slots = slots.collect();
        Self { slots, declared: Arc::new(set), journal: Journal::start() }
    }
}

impl<R: Content> Catalogue<R> {
    /// Rebuilds a catalogue from its [`records`](Self::records) and [`labels`](Self::labels).
    ///
    /// # Errors
    /// The first record that is invalid.
    pub fn restore(records: impl IntoIterator<Item = (R, Label)>) -> Result<Self, R::Invalid> {
        let mut slots = RedBlackTreeMapSync::new_sync();
        for (record, label) in records {
            let entry = Arc::new(record.into_entry()?);
            slots.insert_mut(entry.key.clone(), Slot { entry, label });
        }
        let declared = slots.values().filter(|slot| slot.label.0.is_declarative());
        let declared =
            RecordSet::default().with_entries(declared.map(|slot| Arc::clone(&slot.entry)), []);
        Ok(Self { slots, declared: Arc::new(declared), journal: Journal::start() })
    }

    /// The records owned by the operator, or by a stand-alone broker's files.
    pub fn declared(&self) -> &RecordSet<R> {
        &self.declared
    }

    /// The record with this key.
    pub fn get(&self, key: &RecordKey) -> Option<&Arc<R>> {
        self.entry(key).map(|entry| &entry.record)
    }

    /// The record with this key, and its digest.
    pub fn entry(&self, key: &RecordKey) -> Option<&Arc<Entry<R>>> {
        self.slots.get(key).map(|slot| &slot.entry)
    }

    /// All records with their keys and digests, by key.
    pub fn entries(&self) -> impl Iterator<Item = &Arc<Entry<R>>> {
        self.slots.values().map(|slot| &slot.entry)
    }

    /// All records, by key.
    pub fn records(&self) -> impl Iterator<Item = &Arc<R>> {
        self.entries().map(|entry| &entry.record)
    }

    /// The labels of all records, by key.
    pub fn labels(&self) -> impl Iterator<Item = &Label> {
        self.slots.values().map(|slot| &slot.label)
    }

    /// Whether every record has this owner.
    pub fn is_owned_by(&self, owner: Owner) -> bool {
        self.labels().all(|label| label.0 == owner)
    }

    /// The records of the same kind as `first`, in name order, starting at that key.
    pub fn of_kind(&self, first: RecordKey) -> impl Iterator<Item = &R> {
        let slots = self.slots.range(first.clone()..);
        let slots = slots.take_while(move |(key, _)| key.kind_name() == first.kind_name());
        slots.map(|(_, slot)| &*slot.entry.record)
    }

    /// The owner and origin of the record with this key.
    pub fn ownership(&self, key: &RecordKey) -> Option<Ownership> {
        let Label(owner, origin) = &self.slots.get(key)?.label;
        Some(Ownership { key: key.clone(), owner: *owner, origin: origin.to_string() })
    }

    /// Checks that the key is unused or owned by the writer. Resources and files may always take
    /// over the settings record, because its key is fixed and no command deletes it.
    ///
    /// # Errors
    /// It has another owner.
    pub fn check_ownership(&self, writer: Owner, key: &RecordKey) -> Result<(), Ownership> {
        if writer.is_declarative() && key.kind() == RecordKind::Settings {
            return Ok(());
        }
        self.ownership(key).filter(|held| !writer.may_change(held.owner)).map_or(Ok(()), Err)
    }

    /// The catalogue after an edit.
    ///
    /// # Errors
    /// A record is invalid or has another owner.
    pub fn edited(&self, edit: &Edit<R>) -> Result<Self, EditError<R::Invalid>> {
        let Edit { owner, upserts, removals, origins } = edit;
        let entries = entries_of(upserts.iter().cloned()).map_err(EditError::Invalid)?;
        let mut keys: Vec<_> = entries.iter().map(|e| &e.key).chain(removals).cloned().collect();
        keys.iter()
            .try_for_each(|key| self.check_ownership(*owner, key))
            .map_err(EditError::Owned)?;
        let mut next = self.clone();
        if owner.is_declarative() && !keys.is_empty() {
            next.declared = Arc::new(self.declared.with_entries(entries.clone(), removals.clone()));
        }
        for entry in entries {
            let origin = self.slots.get(&entry.key).map(|slot| Arc::clone(&slot.label.1));
            let label = Label(*owner, origin.unwrap_or_default());
            next.slots.insert_mut(entry.key.clone(), Slot { entry, label });
        }
        for key in removals {
            next.slots.remove_mut(key);
        }
        for (key, origin) in origins {
            let label =
                Label(*owner, origin[..origin.floor_char_boundary(ORIGIN_BYTES_MAX)].into());
            let own = next.slots.get(key).filter(|slot| owner.may_change(slot.label.0));
            if let Some(slot) = own.filter(|slot| slot.label != label) {
                let entry = Arc::clone(&slot.entry);
                next.slots.insert_mut(key.clone(), Slot { entry, label });
                keys.push(key.clone());
            }
        }
        next.journal.push(keys);
        Ok(next)
    }

    /// Returns the catalogue with a change applied to the operator's records.
    ///
    /// # Errors
    /// The change specifies a wrong revision, or [`edited`](Self::edited) rejects it.
    pub fn apply(&self, change: &Change<R>) -> Result<Self, ChangeError<R::Invalid>> {
        let Change { from, to, upserts, removals, provenance } = change.clone();
        if from != self.declared.revision() {
            return Err(ChangeError::WrongBase { current: self.declared.revision(), from });
        }
        let origins = provenance.into_iter().map(|(key, of)| (key, of.origin)).collect();
        match self.edited(&Edit { owner: Owner::Operator, upserts, removals, origins }) {
            Ok(next) if next.declared.revision() == to => Ok(next),
            Ok(next) => Err(ChangeError::WrongResult { reached: next.declared.revision(), to }),
            Err(EditError::Owned(ownership)) => Err(ChangeError::Owned(ownership)),
            Err(EditError::Invalid(source)) => Err(ChangeError::Invalid { source }),
        }
    }

    /// The sorted keys of added, changed and removed records. Scans both catalogues only if
    /// `earlier` is not a recent ancestor.
    pub fn keys_changed_since(&self, earlier: &Self) -> Vec<RecordKey> {
        let touched = self.touched_since(earlier).into_iter();
        touched.filter(|key| self.differs(earlier, key)).cloned().collect()
    }

    /// The edits that transform `earlier` into this catalogue, in a safe order; empty if equal.
    /// Each contains a single record, or at most `bytes_max` bytes of JSON.
    pub fn edits_since(&self, earlier: &Self, owner: Owner, bytes_max: usize) -> Vec<Edit<R>> {
        let mut keys = Vec::from_iter(self.touched_since(earlier));
        keys.sort_by_cached_key(|key| key.rank(self.get(key).is_none()));
        let (mut edits, mut edit, mut bytes) = (Vec::new(), Edit::new(owner), 0_usize);
        let unnamed = Label(owner, Arc::default());
        for key in keys {
            let slot = self.slots.get(key);
            let before = earlier.slots.get(key).map_or(&unnamed, |slot| &slot.label);
            let has_new_owner = slot.is_some_and(|slot| !slot.label.0.may_change(before.0));
            let differs = has_new_owner || self.differs(earlier, key);
            let record = slot.filter(|_| differs).map(|slot| &*slot.entry.record);
            let origin = slot.filter(|slot| slot.label != *before).map(|slot| &*slot.label.1);
            if !differs && origin.is_none() {
                continue;
            }
            let length = json_bytes(&(key, record, origin));
            bytes = bytes.saturating_add(length);
            if bytes > bytes_max && !edit.is_empty() {
                edits.push(std::mem::replace(&mut edit, Edit::new(owner)));
                bytes = length;
            }
            edit.upserts.extend(record.cloned());
            edit.removals.extend(slot.is_none().then(|| key.clone()));
            edit.origins.extend(origin.map(|origin| (key.clone(), origin.to_owned())));
        }
        edits.extend((!edit.is_empty()).then_some(edit));
        edits
    }

    fn differs(&self, other: &Self, key: &RecordKey) -> bool {
        self.entry(key).map(|entry| entry.digest) != other.entry(key).map(|entry| entry.digest)
    }

    /// A superset of the keys whose record or label differs.
    fn touched_since<'a>(&'a self, earlier: &'a Self) -> BTreeSet<&'a RecordKey> {
        if let Some(keys) = self.journal.since(&earlier.journal) {
            return keys;
        }
        let (mut keys, mut before) = (BTreeSet::new(), earlier.slots.iter().peekable());
        for (key, slot) in &self.slots {
            while let Some((removed, _)) = before.next_if(|(old, _)| *old < key) {
                keys.insert(removed);
            }
            let old = before.next_if(|(old, _)| *old == key).map(|(_, old)| old);
            if old
                .is_none_or(|old| old.entry.digest != slot.entry.digest || old.label != slot.label)
            {
                keys.insert(key);
            }
        }
        keys.extend(before.map(|(key, _)| key));
        keys
    }
}
