//! A snapshot of the revoked certificates. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_certificates::CertificateFields;
use broker_revocation::{CertificateId, KeyId, Reason, SHARD_COUNT};
use rustls::pki_types::CertificateDer;

/// Certificates, at 24 bytes each. Collect it from [`CertificateId`]s. A clone shares them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RevokedSet(Arc<[CertificateId]>);

impl FromIterator<CertificateId> for RevokedSet {
    fn from_iter<I: IntoIterator<Item = CertificateId>>(ids: I) -> Self {
        let mut ids = Vec::from_iter(ids);
        ids.sort_unstable();
        ids.dedup();
        Self(ids.into())
    }
}

impl RevokedSet {
    fn covers(&self, id: CertificateId) -> bool {
        self.0.binary_search(&id).is_ok() || self.0.binary_search(&id.of_any_issuer()).is_ok()
    }
}

/// The revocations from all sources.
#[derive(Debug, Clone, Default)]
pub struct RevokedSnapshot {
    pub(super) version: u64,
    /// The cluster's revocation list by shard number, with each shard's version mark.
    shards: BTreeMap<usize, (u64, RevokedSet)>,
    /// The other lists, by name.
    sources: BTreeMap<String, RevokedSet>,
}

impl RevokedSnapshot {
    /// Increases with each change.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Whether there are no revocations.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.shards.is_empty() && self.sources.is_empty()
    }

    /// Whether any source revokes this certificate.
    #[must_use]
    pub fn contains(&self, id: CertificateId) -> bool {
        let own = [id.shard(), SHARD_COUNT].map(|number| self.shards.get(&number));
        let own = own.into_iter().flatten().map(|(_, set)| set);
        own.chain(self.sources.values()).any(|set| set.covers(id))
    }

    /// Whether this key is revoked, and so must not be issued a certificate.
    #[must_use]
    pub fn has_key(&self, key: KeyId) -> bool {
        self.contains(key.entry(Reason::Unspecified).id())
    }

    /// Whether any certificate in a client's chain is revoked. A client-sent root is ignored: many
    /// roots share serial number 1 with the first certificate that they issue.
    #[must_use]
    pub fn is_chain_revoked(&self, chain: &[CertificateDer<'_>]) -> bool {
        !self.is_empty()
            && chain.iter().enumerate().any(|(at, certificate)| {
                let is_root = || {
                    CertificateFields::parse(certificate)
                        .is_some_and(|facts| facts.is_self_issued())
                };
                CertificateId::of(certificate).is_some_and(|id| self.contains(id))
                    && (at == 0 || !is_root())
            })
    }

    /// The version mark of the cluster's list, for detecting stale copies.
    pub fn fingerprint(&self) -> u64 {
        self.shards.values().fold(0, |all, (mark, _)| all ^ mark)
    }

    /// The number of certificates on the cluster's list.
    pub fn cluster_entry_count(&self) -> usize {
        self.shards.values().flat_map(|(_, set)| set.0.iter()).filter(|id| !id.is_key()).count()
    }

    /// The mark 0 removes the shard.
    pub(super) fn set_shard(&mut self, number: usize, mark: u64, set: RevokedSet) {
        match mark {
            0 => self.shards.remove(&number),
            _ => self.shards.insert(number, (mark, set)),
        };
    }

    /// Returns whether the set changed.
    pub(super) fn set_source(&mut self, source: &str, set: RevokedSet) -> bool {
        match set.0.is_empty() {
            true => self.sources.remove(source).is_some(),
            false => self.sources.insert(source.to_owned(), set.clone()) != Some(set),
        }
    }
}
