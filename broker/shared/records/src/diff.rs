//! Computes the changes from a broker's current policy to the desired one. Pure.
//!
//! The operator reads all bucket digests, then the keys of the buckets that differ, and sends the
//! records that differ. Editing one record costs one bucket, regardless of the policy's size.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::change::Change;
use crate::digest::{BUCKET_COUNT, BucketIndex, Digest, Revision, bucket_of};
use crate::key::RecordKey;
use crate::record_set::RecordSet;
use crate::record_trait::{Content, json_bytes};

/// A policy's revision and its bucket digests, in order. The response to `GET /v1/policy/digests`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Digests {
    /// The digest over `buckets`.
    pub revision: Revision,
    /// One digest for each of the 256 buckets.
    pub buckets: Vec<Digest>,
}

/// The keys and record digests in one bucket. The records are omitted because they contain password
/// hashes. The response to `GET /v1/policy/buckets/{n}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BucketKeys {
    /// The bucket index.
    #[serde(rename = "number")]
    pub index: BucketIndex,
    /// Digests by key.
    pub records: BTreeMap<RecordKey, Digest>,
}

impl BucketKeys {
    fn digest(&self) -> Digest {
        Digest::of_bucket(&self.records)
    }
}

/// Why a diff could not be computed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DiffError {
    /// There are not 256 digests, or they do not hash to the revision.
    #[error("the bucket digests do not match revision {revision:?}; read them again")]
    InconsistentDigests {
        /// The reported revision.
        revision: Revision,
    },
    /// A bucket differs, but its keys were not given.
    #[error("the keys of bucket {index} are missing; read them")]
    MissingBucket {
        /// The bucket index.
        index: BucketIndex,
    },
    /// A bucket's keys and the digests are from different revisions.
    #[error(
        "the keys of bucket {index} do not match revision {revision:?}; restart the comparison"
    )]
    StaleBucket {
        /// The bucket index.
        index: BucketIndex,
        /// The revision of the digests.
        revision: Revision,
    },
}

/// One upsert or removal.
enum Operation<'a, R> {
    Upsert { key: RecordKey, digest: Digest, record: &'a R },
    Remove { key: RecordKey },
}

/// Maximum encoded size of a change, unless a single record is larger. Half the brokers' command
/// size limit, so framing overhead can be ignored.
pub const CHANGE_BYTES_MAX: usize = 2 << 20;

impl<R: Content> Operation<'_, R> {
    /// The operation's encoded size.
    fn json_bytes(&self) -> usize {
        match self {
            Self::Upsert { record, .. } => json_bytes(record),
            Self::Remove { key } => key.as_str().len() + 3,
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Self::Upsert { key, .. } => key.rank(false),
            Self::Remove { key } => key.rank(true),
        }
    }
}

impl<R: Content> RecordSet<R> {
    /// The buckets that differ from `theirs`, whose keys are needed for a diff.
    ///
    /// # Errors
    /// The digests do not match their revision.
    pub fn differing_buckets(&self, theirs: &Digests) -> Result<Vec<BucketIndex>, DiffError> {
        check_digests(theirs)?;
        let ours = self.digests();
        let differs = |index: &BucketIndex| {
            let at = usize::from(*index);
            ours.buckets[at] != theirs.buckets[at]
        };
        Ok((0..=BucketIndex::MAX).filter(differs).collect())
    }

    /// Returns the chain of changes that makes the remote policy equal to this one; empty if it
    /// already is. Each has at most `records_max` records and [`CHANGE_BYTES_MAX`] bytes, but at
    /// least one record. Clients are removed first and added last.
    ///
    /// # Errors
    /// The digests or keys are inconsistent.
    pub fn changes_for(
        &self,
        theirs: &Digests,
        keys: &[BucketKeys],
        records_max: usize,
    ) -> Result<Vec<Change<R>>, DiffError> {
        let mut buckets = BTreeMap::new();
        let mut operations = Vec::new();
        for index in self.differing_buckets(theirs)? {
            let their_bucket = checked_bucket(index, theirs, keys)?;
            self.collect_operations(their_bucket, &mut operations);
            buckets.insert(index, their_bucket.records.clone());
        }
        operations.sort_by_key(Operation::rank);
        let mut state = Progress { digests: theirs.buckets.clone(), buckets, at: theirs.revision };
        let (mut changes, mut rest) = (Vec::new(), &operations[..]);
        while !rest.is_empty() {
            let (chunk, after) = rest.split_at(chunk_length(rest, records_max));
            changes.push(state.next_change(chunk));
            rest = after;
        }
        Ok(changes)
    }

    fn collect_operations<'a>(
        &'a self,
        theirs: &BucketKeys,
        operations: &mut Vec<Operation<'a, R>>,
    ) {
        let mut gone = theirs.records.clone();
        for entry in self.entries(theirs.index) {
            if gone.remove(&entry.key) != Some(entry.digest) {
                let (key, digest) = (entry.key.clone(), entry.digest);
                operations.push(Operation::Upsert { key, digest, record: &*entry.record });
            }
        }
        operations.extend(gone.into_keys().map(|key| Operation::Remove { key }));
    }
}

/// How many of `operations`, which must not be empty, fit in one change.
fn chunk_length<R: Content>(operations: &[Operation<'_, R>], records_max: usize) -> usize {
    let mut bytes = 0_usize;
    let fits = operations.iter().take(records_max).take_while(|operation| {
        bytes = bytes.saturating_add(operation.json_bytes());
        bytes <= CHANGE_BYTES_MAX
    });
    fits.count().max(1)
}

/// Tracks the remote policy's digests as changes are applied.
struct Progress {
    digests: Vec<Digest>,
    buckets: BTreeMap<BucketIndex, BTreeMap<RecordKey, Digest>>,
    at: Revision,
}

impl Progress {
    fn next_change<R: Content>(&mut self, operations: &[Operation<'_, R>]) -> Change<R> {
        let (mut upserts, mut removals) = (Vec::new(), Vec::new());
        let mut touched = std::collections::BTreeSet::new();
        for operation in operations {
            match operation {
                Operation::Upsert { key, digest, record } => {
                    let index = bucket_of(key);
                    touched.insert(index);
                    self.buckets.entry(index).or_default().insert(key.clone(), *digest);
                    upserts.push((*record).clone());
                }
                Operation::Remove { key } => {
                    let index = bucket_of(key);
                    touched.insert(index);
                    self.buckets.entry(index).or_default().remove(key);
                    removals.push(key.clone());
                }
            }
        }
        for index in touched {
            let digest = Digest::of_bucket(&self.buckets[&index]);
            self.digests[usize::from(index)] = digest;
        }
        let from = std::mem::replace(&mut self.at, Revision::of_buckets(&self.digests));
        Change { from, to: self.at, upserts, removals, provenance: BTreeMap::new() }
    }
}

fn check_digests(theirs: &Digests) -> Result<(), DiffError> {
    let is_whole = theirs.buckets.len() == BUCKET_COUNT;
    if is_whole && Revision::of_buckets(&theirs.buckets) == theirs.revision {
        Ok(())
    } else {
        Err(DiffError::InconsistentDigests { revision: theirs.revision })
    }
}

fn checked_bucket<'a>(
    index: BucketIndex,
    theirs: &Digests,
    keys: &'a [BucketKeys],
) -> Result<&'a BucketKeys, DiffError> {
    let bucket =
        keys.iter().find(|k| k.index == index).ok_or(DiffError::MissingBucket { index })?;
    let is_whole = bucket.digest() == theirs.buckets[usize::from(index)];
    // A key in the wrong bucket could not be found for removal.
    if is_whole && bucket.records.keys().all(|key| bucket_of(key) == index) {
        Ok(bucket)
    } else {
        Err(DiffError::StaleBucket { index, revision: theirs.revision })
    }
}
