//! A cached copy of the revocation list, with incremental synchronisation. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_policy::{Policy, RecordKey};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::entry::{Reason, Revocation};
use crate::id::CertificateId;
use crate::revoked_keys::KeyId;
use crate::serial::Serial;
use crate::shard::{DECLARED, SHARD_COUNT, Shard};

/// A response ends after the shard that reaches this many entries: about 1 MB.
const ANSWER_ENTRIES: usize = 10_000;

/// Body of `POST /v1/revocations/list`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ListQuery {
    /// The fingerprints of the caller's cached shards, by name.
    #[serde(default)]
    pub known: BTreeMap<String, u64>,
}

/// Response to a [`ListQuery`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ListChanges {
    /// The changed shards, each preceded by its fingerprint.
    pub shards: Vec<(u64, Shard)>,
    /// The known shards that no longer exist.
    pub gone: Vec<String>,
    /// Whether more shards may have changed, requiring another request.
    pub has_more: bool,
}

/// The fingerprint of a shard's content; `None` if the shard does not exist. The list's fingerprint
/// is the XOR of all shard fingerprints.
pub fn shard_fingerprint(policy: &Policy, name: &str) -> Option<u64> {
    let entry = policy.records().entry(&RecordKey::of::<Shard>(name))?;
    entry.digest.as_bytes().first_chunk().copied().map(u64::from_be_bytes)
}

impl ListQuery {
    /// Returns the changes that the caller is missing.
    pub fn missing_changes(&self, policy: &Policy) -> ListChanges {
        let (mut changes, mut entries) = (ListChanges::default(), 0);
        for name in (0..=SHARD_COUNT).map(Shard::name_of) {
            let mark = shard_fingerprint(policy, &name);
            if mark == self.known.get(&name).copied() {
                continue;
            }
            if entries >= ANSWER_ENTRIES {
                changes.has_more = true;
                break;
            }
            let Some(mark) = mark else {
                changes.gone.push(name);
                continue;
            };
            // Brokers ignore a shard that they can't read, so it counts as empty.
            let shard = policy.get(&name).unwrap_or(Shard { name, entries: Vec::new() });
            entries += shard.entries.len();
            changes.shards.push((mark, shard));
        }
        changes
    }
}

/// A copy of the list. A clone shares the shards.
#[derive(Debug, Clone, Default)]
pub struct List(BTreeMap<String, (u64, Arc<Shard>)>);

impl List {
    /// The query that updates this copy.
    pub fn query(&self) -> ListQuery {
        ListQuery { known: self.0.iter().map(|(name, (mark, _))| (name.clone(), *mark)).collect() }
    }

    /// Applies a response. Returns whether the copy is complete.
    pub fn apply(&mut self, changes: ListChanges) -> bool {
        for name in &changes.gone {
            self.0.remove(name);
        }
        for (mark, shard) in changes.shards {
            self.0.insert(shard.name.clone(), (mark, Arc::new(shard)));
        }
        !changes.has_more
    }

    /// The list's fingerprint, as reported in a broker's status; 0 for an empty list.
    pub fn fingerprint(&self) -> u64 {
        self.0.values().fold(0, |all, (mark, _)| all ^ mark)
    }

    /// Whether it has no entry.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The certificates. The declared ones come last.
    pub fn entries(&self) -> impl Iterator<Item = &Revocation> {
        self.entries_and_keys().filter(|entry| !entry.is_key())
    }

    /// The certificates and the keys.
    pub fn entries_and_keys(&self) -> impl Iterator<Item = &Revocation> {
        self.0.values().flat_map(|(_, shard)| shard.entries())
    }

    /// The entries with this serial number, whatever their issuer.
    pub fn with_serial(&self, serial: &Serial) -> impl Iterator<Item = &Revocation> {
        let own = Shard::name_of(CertificateId::new(None, serial.as_bytes()).shard());
        let shards = [self.0.get(&own), self.0.get(DECLARED)];
        shards.into_iter().flatten().flat_map(move |(_, shard)| shard.with_serial(serial))
    }

    /// The entries that cover this certificate.
    pub fn covering<'a>(
        &'a self,
        certificate: &'a Revocation,
    ) -> impl Iterator<Item = &'a Revocation> {
        let listed = self.with_serial(&certificate.serial);
        listed.filter(|entry| entry.issuer.is_none() || entry.issuer == certificate.issuer)
    }

    /// Whether an entry covers this certificate.
    pub fn covers(&self, certificate: &Revocation) -> bool {
        self.covering(certificate).next().is_some()
    }

    /// Whether this key is revoked.
    pub fn has_key(&self, key: KeyId) -> bool {
        self.covers(&key.entry(Reason::Unspecified))
    }

    /// A copy with additional entries. For look-ups only: it cannot be synchronised.
    #[must_use]
    pub fn with_entries(&self, mut more: Vec<Revocation>) -> Self {
        let mut copy = self.clone();
        let (_, declared) = copy.0.remove(DECLARED).unzip();
        more.extend(declared.iter().flat_map(|shard| shard.entries()).cloned());
        copy.0.insert(DECLARED.to_owned(), (0, Arc::new(Shard::declared(more))));
        copy
    }
}
