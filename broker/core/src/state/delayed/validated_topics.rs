//! The topics that schemas and extensions apply to. Pure and deterministic.
//!
//! The state machine reads only a record's filters. Unlike its definition, they mean the same in
//! every broker version.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_policy::records::{Kind, Opaque};
use broker_policy::{Policy, Record, RecordKey};
use serde::{Deserialize, Serialize};

use crate::topic::{FilterTrie, TopicFilter};

/// Topics that a Sparkplug schema covers implicitly.
const CERTIFICATES: &str = "$sparkplug/#";

/// The part of a schema's record that the state reads.
#[derive(Serialize, Deserialize)]
struct Filters {
    name: String,
    #[serde(default)]
    topics: Vec<String>,
}

impl Kind for Filters {
    const KIND: &'static str = "schema";

    fn name(&self) -> &str {
        &self.name
    }

    fn validate(&self) -> Result<(), String> {
        let check = |topic: &String| TopicFilter::parse_unbounded(topic).map(drop);
        self.topics.iter().try_for_each(check).map_err(|error| error.to_string())
    }
}

/// The part of an extension's record that the state reads.
#[derive(Serialize, Deserialize)]
struct Extension {
    spec: Filters,
    module: Module,
}

#[derive(Serialize, Deserialize)]
struct Module {
    hooks: Vec<String>,
}

impl Kind for Extension {
    const KIND: &'static str = "extension";

    fn name(&self) -> &str {
        &self.spec.name
    }

    fn validate(&self) -> Result<(), String> {
        self.spec.validate()
    }
}

/// A record's filters; `None` if they cover all topics or cannot be determined.
fn filters_of(record: &Opaque) -> Option<Vec<String>> {
    match record.read() {
        Some(Extension { module, .. }) if !module.hooks.iter().any(|it| it == "publish") => {
            Some(Vec::new())
        }
        Some(Extension { spec, .. }) => Some(spec.topics).filter(|topics| !topics.is_empty()),
        None => record.read().map(|schema: Filters| schema.topics),
    }
}

/// The filters of all schemas and extensions. Derived from the records, so not in snapshots.
#[derive(Debug, Default)]
pub(in crate::state) struct ValidatedTopics {
    /// The records that `filters` is made of, with their topics.
    records: BTreeMap<RecordKey, (Arc<Record>, Vec<String>)>,
    /// `None` without such records.
    filters: Option<FilterTrie<()>>,
}

impl ValidatedTopics {
    /// Reads the records that have changed since the last call.
    pub(in crate::state) fn sync_with(&mut self, policy: &Policy) {
        let of_kind = |first| policy.records().of_kind(first);
        // In the order of their keys.
        let kinds = || [RecordKey::of::<Extension>(""), RecordKey::of::<Filters>("")];
        let current = || kinds().into_iter().flat_map(of_kind);
        let known = self.records.values().map(|(record, _)| Arc::as_ptr(record));
        if current().map(std::ptr::from_ref).eq(known) {
            return;
        }
        let mut earlier = std::mem::take(self).records;
        for record in current() {
            let Record::Other(opaque) = record else { continue };
            let key = opaque.key();
            let Some(record) = policy.records().get(&key) else { continue };
            let topics = match earlier.remove(&key) {
                Some((known, topics)) if Arc::ptr_eq(&known, record) => topics,
                _ => filters_of(opaque).unwrap_or_else(|| vec!["#".to_owned()]),
            };
            let filters = self.filters.get_or_insert_with(FilterTrie::new);
            topics.iter().for_each(|topic| filters.insert(topic, ()));
            self.records.insert(key, (Arc::clone(record), topics));
        }
        if let Some(filters) = &mut self.filters {
            filters.insert(CERTIFICATES, ());
        }
    }

    /// Whether messages on this topic may need validation.
    pub(super) fn covers(&self, topic: &str) -> bool {
        let mut is_covered = false;
        if let Some(filters) = &self.filters {
            filters.for_each_match(topic, |()| is_covered = true);
        }
        is_covered
    }
}
