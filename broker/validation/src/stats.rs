//! Per-schema validation statistics for one broker.
//!
//! Each validator counts valid messages in its own single-writer counters, without locking.

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZero;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use broker_admin_api::{SchemaFailure, SchemaTally, VersionTally};
use broker_config::SchemaSpec;
use broker_core::types::Millis;
use broker_core::validation::Failure;

/// Recent failures kept per schema. A new one evicts the oldest.
const LAST_FAILURES_MAX: usize = 20;
/// Client-supplied topics and names are truncated to this length.
const NAME_BYTES_MAX: usize = 200;

/// The counters of all validators on a broker. Clones share them; they outlive the validators.
#[derive(Clone, Debug, Default)]
pub struct ValidationStats(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    schemas: Mutex<BTreeMap<String, SchemaStats>>,
    validator_ids: AtomicU64,
    /// The failures since the last [`ValidationStats::take_new_failures`].
    unreported_failures: AtomicU64,
}

#[derive(Debug, Default)]
struct SchemaStats {
    /// A schema without versions counts under `None`.
    passed: BTreeMap<Option<u32>, ValidCounts>,
    failed: u64,
    /// The newest first.
    last_failures: VecDeque<SchemaFailure>,
}

/// Valid messages for one schema version. The first two fields aggregate dropped validators.
#[derive(Debug, Default)]
struct ValidCounts {
    count: u64,
    last_ms: u64,
    counters: Vec<Arc<Counter>>,
}

/// One validator's message count for one schema version, on its own cache line.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(crate) struct Counter {
    count: AtomicU64,
    last_ms: AtomicU64,
}

impl Counter {
    #[inline]
    pub(crate) fn add(&self, now: Millis) {
        self.count.store(self.count.load(Relaxed) + 1, Relaxed);
        self.last_ms.store(now.0, Relaxed);
    }
}

impl ValidCounts {
    /// Returns the count and the time of the last message.
    fn read(&self) -> (u64, u64) {
        self.counters.iter().fold((self.count, self.last_ms), |(count, last_ms), one| {
            (count + one.count.load(Relaxed), last_ms.max(one.last_ms.load(Relaxed)))
        })
    }

    fn new_counter(&mut self) -> Arc<Counter> {
        self.counters.retain_mut(|counter| {
            let Some(left) = Arc::get_mut(counter) else { return true };
            self.count += *left.count.get_mut();
            self.last_ms = self.last_ms.max(*left.last_ms.get_mut());
            false
        });
        let counter = Arc::default();
        self.counters.push(Arc::clone(&counter));
        counter
    }
}

impl ValidationStats {
    /// The counters of a schema, with an entry for each version of this spec.
    #[must_use]
    pub fn counters(&self, spec: &SchemaSpec) -> SchemaTally {
        let (schemas, none) = (self.schemas(), SchemaStats::default());
        let tally = schemas.get(&spec.name).unwrap_or(&none);
        let versions = spec.versions.iter().map(|version| {
            let version = version.version;
            let (passed, last_ms) =
                tally.passed.get(&Some(version)).map_or((0, 0), ValidCounts::read);
            let last_seen = (passed > 0).then_some((last_ms / 1_000).cast_signed());
            VersionTally { version, passed, last_seen }
        });
        let mut versions: Vec<_> = versions.collect();
        versions.sort_by_key(|version| version.version);
        SchemaTally {
            passed: tally.passed.values().map(|passes| passes.read().0).sum(),
            failed: tally.failed,
            versions,
            last_failures: tally.last_failures.iter().cloned().collect(),
        }
    }

    /// Returns the failure count since the last call, and the latest failure with its schema name.
    #[must_use]
    pub fn take_new_failures(&self) -> Option<(u64, String, SchemaFailure)> {
        let count = NonZero::new(self.0.unreported_failures.swap(0, Relaxed))?;
        let schemas = self.schemas();
        let newest =
            schemas.iter().filter_map(|(name, it)| Some((name, it.last_failures.front()?)));
        let (name, failure) = newest.max_by_key(|(_, failure)| failure.at_ms)?;
        Some((count.get(), name.clone(), failure.clone()))
    }

    /// Drops the counters of deleted schemas.
    pub fn retain(&self, mut exists: impl FnMut(&str) -> bool) {
        self.schemas().retain(|name, _| exists(name));
    }

    /// Allocates a validator ID that is unique on this broker.
    pub(crate) fn next_validator_id(&self) -> u64 {
        self.0.validator_ids.fetch_add(1, Relaxed)
    }

    #[cold]
    pub(crate) fn new_counter(&self, schema: &str, version: Option<u32>) -> Arc<Counter> {
        let mut schemas = self.schemas();
        schemas
            .entry(schema.to_owned())
            .or_default()
            .passed
            .entry(version)
            .or_default()
            .new_counter()
    }

    pub(crate) fn record_failure(
        &self,
        now: Millis,
        failure: &Failure,
        topic: &str,
        client_id: &str,
    ) {
        let cut = |name: &str| name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned();
        let last = SchemaFailure {
            at_ms: now.0.cast_signed(),
            topic: cut(topic),
            client_id: cut(client_id),
            reason: failure.reason.to_string(),
            outcome: failure.outcome,
        };
        let (name, mut schemas) = (failure.schema.clone(), self.schemas());
        let tally = schemas.entry(name).or_default();
        tally.failed += 1;
        self.0.unreported_failures.fetch_add(1, Relaxed);
        tally.last_failures.truncate(LAST_FAILURES_MAX - 1);
        tally.last_failures.push_front(last);
    }

    fn schemas(&self) -> MutexGuard<'_, BTreeMap<String, SchemaStats>> {
        self.0.schemas.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
