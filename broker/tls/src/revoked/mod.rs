//! The registry of revoked client certificates, from cluster records, CRLs and OCSP.
//!
//! A worker checks each new connection, and rechecks all connections whenever the
//! [version](RevokedSnapshot::version) increases. Both checks run on the worker's thread, so they cannot
//! race.

mod snapshot;

use std::sync::{Arc, Mutex};

use arc_swap::{ArcSwap, Guard};
use broker_policy::{Catalogue, Policy};
use broker_records::Kind as _;
use broker_revocation::{Shard, shard_fingerprint};
use tokio::sync::watch;

pub use broker_revocation::{CertificateId, IssuerId};
pub use snapshot::{RevokedSet, RevokedSnapshot};

use broker_process::poison_free_lock::lock;

/// The registry, available from [`TlsStore::revoked`](super::TlsStore::revoked).
#[derive(Debug, Default)]
pub struct Revoked {
    snapshot: ArcSwap<RevokedSnapshot>,
    /// The serial and records of the last policy. The lock serialises all writers.
    last_policy: Mutex<(u64, Catalogue)>,
    changed: watch::Sender<()>,
}

impl Revoked {
    /// Replaces one source's revocations; an empty set removes the source. Workers then close the
    /// affected connections with 0x98.
    pub fn replace_source(&self, source: &str, set: RevokedSet) {
        let _writer = lock(&self.last_policy);
        let mut next = RevokedSnapshot::clone(&self.snapshot.load());
        if next.set_source(source, set) {
            self.store(next);
        }
    }

    /// The current snapshot. Do not hold it across an await.
    #[must_use]
    pub fn snapshot(&self) -> Guard<Arc<RevokedSnapshot>> {
        self.snapshot.load()
    }

    /// Applies the policy's revocation records. Every worker calls this; the first does the work.
    pub fn apply_policy(&self, policy: &Policy) {
        let mut followed = lock(&self.last_policy);
        if policy.serial() < followed.0 {
            return;
        }
        let mut keys = policy.records().keys_changed_since(&followed.1);
        keys.retain(|key| key.kind_name() == Shard::KIND);
        *followed = (policy.serial(), policy.records().clone());
        if keys.is_empty() {
            return;
        }
        let mut next = RevokedSnapshot::clone(&self.snapshot.load());
        for name in keys.iter().map(broker_policy::RecordKey::name) {
            let Some(number) = Shard::number_of(name) else { continue };
            let shard = policy.get::<Shard>(name);
            let ids = shard.iter().flat_map(Shard::entries).map(|entry| entry.id());
            next.set_shard(number, shard_fingerprint(policy, name).unwrap_or(0), ids.collect());
        }
        self.store(next);
    }

    /// Subscribes to changes.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    fn store(&self, mut next: RevokedSnapshot) {
        next.version += 1;
        self.snapshot.store(Arc::new(next));
        self.changed.send_replace(());
    }
}
