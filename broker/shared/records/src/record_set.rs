//! A copy-on-write record set, hashed into 256 buckets. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::change::{Change, ChangeError};
use crate::diff::{BucketKeys, Digests};
use crate::digest::{BUCKET_COUNT, BucketIndex, Digest, Revision, bucket_of};
use crate::key::RecordKey;
use crate::record_trait::{Content, Entry, entries_of};

/// The records whose keys share a hash byte, sorted by key.
#[derive(Debug, Clone)]
struct Bucket<R> {
    entries: Vec<Arc<Entry<R>>>,
    digest: Digest,
}

impl<R> Bucket<R> {
    fn empty() -> Self {
        Self { entries: Vec::new(), digest: Digest::of_bucket([]) }
    }

    fn position(&self, key: &RecordKey) -> Result<usize, usize> {
        self.entries.binary_search_by(|entry| entry.key.cmp(key))
    }

    fn update_digest(&mut self) {
        self.digest = Digest::of_bucket(self.entries.iter().map(|e| (&e.key, &e.digest)));
    }
}

/// Records in buckets. A copy shares the buckets; a change copies those it touches.
#[derive(Debug, Clone)]
pub struct RecordSet<R> {
    buckets: Vec<Arc<Bucket<R>>>,
    revision: Revision,
}

impl<R> Default for RecordSet<R> {
    fn default() -> Self {
        let empty = Arc::new(Bucket::empty());
        let buckets = vec![empty; BUCKET_COUNT];
        let revision = Revision::of_buckets(buckets.iter().map(|bucket| &bucket.digest));
        Self { buckets, revision }
    }
}

impl<R: Content> RecordSet<R> {
    /// Builds a set from records. For duplicate keys, the last record wins.
    ///
    /// # Errors
    /// The first record that is invalid.
    pub fn from_records(records: impl IntoIterator<Item = R>) -> Result<Self, R::Invalid> {
        Self::default().with_changes(records, [])
    }

    /// Returns the set with these upserts and removals applied. Removing a missing key has no
    /// effect.
    ///
    /// Cost: each affected bucket's entry references are copied, and the bucket is rehashed.
    ///
    /// # Errors
    /// The first invalid record.
    pub fn with_changes(
        &self,
        upserts: impl IntoIterator<Item = R>,
        removals: impl IntoIterator<Item = RecordKey>,
    ) -> Result<Self, R::Invalid> {
        Ok(self.with_entries(entries_of(upserts)?, removals))
    }

    /// Returns the set with the records of `other` upserted. They are shared, not rehashed.
    #[must_use]
    pub fn merged_with(&self, other: &Self) -> Self {
        self.with_entries(other.all_entries().cloned(), [])
    }

    pub(crate) fn with_entries(
        &self,
        upserts: impl IntoIterator<Item = Arc<Entry<R>>>,
        removals: impl IntoIterator<Item = RecordKey>,
    ) -> Self {
        let mut derived = self.clone();
        let mut touched = [false; BUCKET_COUNT];
        for entry in upserts {
            let index = usize::from(bucket_of(&entry.key));
            touched[index] = true;
            let bucket = Arc::make_mut(&mut derived.buckets[index]);
            match bucket.position(&entry.key) {
                Ok(at) => bucket.entries[at] = entry,
                Err(at) => bucket.entries.insert(at, entry),
            }
        }
        for key in removals {
            let index = usize::from(bucket_of(&key));
            if let Ok(at) = derived.buckets[index].position(&key) {
                touched[index] = true;
                Arc::make_mut(&mut derived.buckets[index]).entries.remove(at);
            }
        }
        for (bucket, _) in derived.buckets.iter_mut().zip(touched).filter(|(_, is)| *is) {
            Arc::make_mut(bucket).update_digest();
        }
        derived.revision = Revision::of_buckets(derived.buckets.iter().map(|b| &b.digest));
        derived
    }

    /// Returns the set with a change applied.
    ///
    /// # Errors
    /// The change has the wrong base revision, contains an invalid record, or does not produce its
    /// target revision.
    pub fn apply(&self, change: &Change<R>) -> Result<Self, ChangeError<R::Invalid>> {
        if change.from != self.revision {
            return Err(ChangeError::WrongBase { current: self.revision, from: change.from });
        }
        let derived = self
            .with_changes(change.upserts.iter().cloned(), change.removals.iter().cloned())
            .map_err(|source| ChangeError::Invalid { source })?;
        if derived.revision != change.to {
            return Err(ChangeError::WrongResult { reached: derived.revision, to: change.to });
        }
        Ok(derived)
    }

    /// Builds a change from these upserts and removals.
    ///
    /// # Errors
    /// The first record that is invalid.
    pub fn change(
        &self,
        upserts: Vec<R>,
        removals: Vec<RecordKey>,
    ) -> Result<Change<R>, R::Invalid> {
        let derived = self.with_changes(upserts.iter().cloned(), removals.iter().cloned())?;
        Ok(Change {
            from: self.revision,
            to: derived.revision,
            upserts,
            removals,
            provenance: BTreeMap::new(),
        })
    }

    /// The digest of the set's content.
    pub const fn revision(&self) -> Revision {
        self.revision
    }

    /// The record with this key.
    pub fn get(&self, key: &RecordKey) -> Option<&Arc<R>> {
        let bucket = &self.buckets[usize::from(bucket_of(key))];
        bucket.position(key).ok().map(|at| &bucket.entries[at].record)
    }

    /// All records, bucket by bucket.
    pub fn records(&self) -> impl Iterator<Item = &Arc<R>> {
        self.buckets.iter().flat_map(|bucket| bucket.entries.iter().map(|entry| &entry.record))
    }

    /// The number of records.
    pub fn len(&self) -> usize {
        self.buckets.iter().map(|bucket| bucket.entries.len()).sum()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.buckets.iter().all(|bucket| bucket.entries.is_empty())
    }

    /// The revision and every bucket's digest.
    pub fn digests(&self) -> Digests {
        Digests {
            revision: self.revision,
            buckets: self.buckets.iter().map(|bucket| bucket.digest).collect(),
        }
    }

    /// A bucket's keys with their records' digests.
    pub fn bucket_keys(&self, index: BucketIndex) -> BucketKeys {
        let entries = self.entries(index).map(|entry| (entry.key.clone(), entry.digest));
        BucketKeys { index, records: entries.collect() }
    }

    pub(crate) fn all_entries(&self) -> impl Iterator<Item = &Arc<Entry<R>>> {
        self.buckets.iter().flat_map(|bucket| &bucket.entries)
    }

    pub(crate) fn entries(&self, index: BucketIndex) -> impl Iterator<Item = &Arc<Entry<R>>> {
        self.buckets[usize::from(index)].entries.iter()
    }

    /// The keys of the records that were added, replaced or removed since an earlier set.
    /// Cheap where the two share buckets.
    pub fn keys_changed_since(&self, earlier: &Self) -> Vec<RecordKey> {
        let mut changed = Vec::new();
        for (new, old) in self.buckets.iter().zip(&earlier.buckets) {
            if Arc::ptr_eq(new, old) || new.digest == old.digest {
                continue;
            }
            let differs = |other: &Bucket<R>, entry: &Entry<R>| match other.position(&entry.key) {
                Ok(at) => other.entries[at].digest != entry.digest,
                Err(_) => true,
            };
            let upserted = new.entries.iter().filter(|entry| differs(old, entry));
            let removed = old.entries.iter().filter(|entry| new.position(&entry.key).is_err());
            changed.extend(upserted.chain(removed).map(|entry| entry.key.clone()));
        }
        changed
    }
}

impl<R> PartialEq for RecordSet<R> {
    /// Equal revisions imply equal contents.
    fn eq(&self, other: &Self) -> bool {
        self.revision == other.revision
    }
}

impl<R> Eq for RecordSet<R> {}
